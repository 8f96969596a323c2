//! Passwords, and their hashes in bcrypt.
//!
//! A hash costs what `--bcrypt-cost` says, a twentieth of a second of a core by default, so each is
//! made on the blocking pool, a few at once, and no more wait than can be served while their clients
//! do. That holds for all runtimes together. Anybody may ask for one, so those that come from one
//! network take turns with those from others: who guesses passwords waits for its own guesses.
//!
//! Of passwords beyond 72 bytes bcrypt sees the beginning. As with Go's library, such a one is
//! refused where a hash is made and cut where one is checked, so that hashes that an older etcd has
//! made of long passwords go on working.

use std::collections::HashMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use zeroize::Zeroizing;

use super::Chance;
use crate::node::for_client;

/// What bcrypt looks at.
const PASSWORD_BYTES_MAX: usize = 72;

/// Hashes that wait for their turn and are asked for by one network: about what half of a small
/// machine gets through, at the default cost, in the seconds that a client waits for an answer. Beyond,
/// it is better told at once.
const WAITING_MAX: usize = 256;

/// Those of all networks together.
const ALL_WAITING_MAX: usize = 4 * WAITING_MAX;

/// What follows the cost in a hash that no password is known for: a salt and a digest.
const NOBODYS_HASH: &str = "KeelsonHasNoSuchUser..KeelsonHasNoSuchUserKeelsonHas.";

/// A password in plain text. Not shown, and wiped when it is dropped; what it was decoded from is
/// not, as that belongs to the connection.
pub(crate) struct Password(Zeroizing<Vec<u8>>);

impl From<String> for Password {
    fn from(text: String) -> Self {
        Self(Zeroizing::new(text.into_bytes()))
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password")
    }
}

/// Why a password was neither hashed nor checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PasswordError {
    /// As many wait as may. Try again later.
    #[error("too many requests")]
    TooManyRequests,
    /// No hash would tell it from others. In the words of Go's library, which etcd passes on.
    #[error("bcrypt: password length exceeds 72 bytes")]
    TooLong,
    /// It ended in a panic, or the node stops.
    #[error("password hashing was cancelled")]
    BrokenOff,
}

/// Options of [`Passwords`].
#[derive(Clone)]
pub(crate) struct PasswordOptions {
    /// `--bcrypt-cost`.
    pub(crate) cost: u32,
    /// Hashes made at once; see [`PasswordOptions::half_of`].
    pub(crate) at_once: usize,
    /// For salts.
    pub(crate) chance: Chance,
}

impl PasswordOptions {
    /// As many at once as leave half of the cores to those who are logged in already.
    pub(crate) fn half_of(cores: usize) -> usize {
        (cores / 2).max(1)
    }
}

/// Makes and checks hashes; one for the process.
pub(crate) struct Passwords {
    options: PasswordOptions,
    /// Checked in the place of a user's that does not exist.
    nobodys: String,
    turns: Arc<Semaphore>,
    inside: Arc<Mutex<Inside>>,
}

/// Those that have a turn, and those that wait for one.
#[derive(Default)]
struct Inside {
    count: usize,
    /// By where they come from; none is a socket file, or whoever manages users.
    networks: HashMap<Option<IpAddr>, Network>,
}

struct Network {
    count: usize,
    /// Who has none of these does not stand in the way of other networks yet.
    turns: Arc<Semaphore>,
}

impl fmt::Debug for Passwords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PasswordOptions { cost, at_once, .. } = self.options;
        f.debug_struct("Passwords")
            .field("cost", &cost)
            .field("at_once", &at_once)
            .finish_non_exhaustive()
    }
}

impl Passwords {
    pub(crate) fn new(options: PasswordOptions) -> Self {
        let nobodys = format!("$2a${:02}${NOBODYS_HASH}", options.cost);
        assert!(is_hash(nobodys.as_bytes()), "the hash that stands in for others is one");
        let turns = Arc::new(Semaphore::new(options.at_once));
        Self { options, nobodys, turns, inside: Arc::default() }
    }

    /// The hash to keep, 60 characters.
    pub(crate) async fn hash(&self, password: Password) -> Result<String, PasswordError> {
        if password.0.len() > PASSWORD_BYTES_MAX {
            return Err(PasswordError::TooLong);
        }
        let mut salt = [0; 16];
        (self.options.chance)(&mut salt);
        let cost = self.options.cost;
        self.apart(None, move || {
            let hash = bcrypt::hash_with_salt(&*password.0, cost, salt);
            let hash = hash.expect("the flag's bounds are those of bcrypt");
            // The version that Go's library writes.
            hash.format_for_version(bcrypt::Version::TwoA)
        })
        .await
    }

    /// Whether a password is the one that a hash was made of. Give none for a user that does not
    /// exist or has no password: the answer is no, and takes as long. `from` is the network that asks.
    pub(crate) async fn verify(
        &self,
        from: Option<IpAddr>,
        password: Password,
        hash: Option<&[u8]>,
    ) -> Result<bool, PasswordError> {
        let hash = hash.filter(|hash| is_hash(hash)).and_then(|hash| str::from_utf8(hash).ok());
        let known = hash.is_some();
        let hash = hash.unwrap_or(&self.nobodys).to_owned();
        let fits = move || bcrypt::verify(&*password.0, &hash).unwrap_or(false);
        Ok(self.apart(from, fits).await? && known)
    }

    /// Does it on another thread when it is its turn. Its turn ends with the work, whether or not
    /// somebody still waits for what comes of it.
    async fn apart<T: Send + 'static>(
        &self,
        from: Option<IpAddr>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, PasswordError> {
        let turn = self.turn(from).await?;
        let working = for_client(move || {
            let done = work();
            drop(turn);
            done
        });
        working.await.map_err(|_| PasswordError::BrokenOff)
    }

    async fn turn(&self, from: Option<IpAddr>) -> Result<Turn, PasswordError> {
        const OPEN: &str = "the semaphores are never closed";
        let place = self.place(from)?;
        let of_network = Arc::clone(&place.turns).acquire_owned().await.expect(OPEN);
        let of_all = Arc::clone(&self.turns).acquire_owned().await.expect(OPEN);
        Ok(Turn { _of_all: of_all, _of_network: of_network, _place: place })
    }

    fn place(&self, from: Option<IpAddr>) -> Result<Place, PasswordError> {
        let at_once = self.options.at_once;
        let mut inside = self.inside.lock();
        let of_network = inside.networks.get(&from).map_or(0, |network| network.count);
        if inside.count >= at_once + ALL_WAITING_MAX || of_network >= at_once + WAITING_MAX {
            return Err(PasswordError::TooManyRequests);
        }
        inside.count += 1;
        let network = inside
            .networks
            .entry(from)
            .or_insert_with(|| Network { count: 0, turns: Arc::new(Semaphore::new(at_once)) });
        network.count += 1;
        let turns = Arc::clone(&network.turns);
        Ok(Place { inside: Arc::clone(&self.inside), from, turns })
    }
}

/// One that is inside until this is dropped.
struct Place {
    inside: Arc<Mutex<Inside>>,
    from: Option<IpAddr>,
    turns: Arc<Semaphore>,
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut inside = self.inside.lock();
        inside.count -= 1;
        let network = inside.networks.get_mut(&self.from).expect("it has this place");
        network.count -= 1;
        if network.count == 0 {
            inside.networks.remove(&self.from);
        }
    }
}

struct Turn {
    _of_all: OwnedSemaphorePermit,
    _of_network: OwnedSemaphorePermit,
    _place: Place,
}

/// Whether a text is a hash that can be checked against: `$2a$`, `$2b$`, `$2x$` or `$2y$`, with a
/// cost from 4 to 31.
pub(crate) fn is_hash(text: &[u8]) -> bool {
    let parts = str::from_utf8(text).ok().and_then(|text| text.parse::<bcrypt::HashParts>().ok());
    parts.is_some_and(|parts| (4..=31).contains(&parts.get_cost()))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::FutureExt;

    use super::*;

    /// The least that bcrypt takes.
    const CHEAP: u32 = 4;

    fn passwords(at_once: usize) -> Passwords {
        let chance: Chance = Arc::new(|into| into.fill(7));
        Passwords::new(PasswordOptions { cost: CHEAP, at_once, chance })
    }

    fn password(text: &str) -> Password {
        Password::from(text.to_owned())
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_hash_fits_its_own_password_alone() {
        let passwords = passwords(2);
        for text in ["s3cret", "", "with\0zero", "pässwörd", &"x".repeat(72)] {
            let hash = passwords.hash(password(text)).await.unwrap();
            assert!(hash.starts_with("$2a$04$") && hash.len() == 60, "{hash}");
            let fits =
                |text: String| passwords.verify(None, Password::from(text), Some(hash.as_bytes()));
            assert!(fits(text.to_owned()).await.unwrap(), "{text:?}");
            assert!(!fits(format!("y{text}")).await.unwrap(), "{text:?}");
        }
    }

    /// The first is of Go's own tests, made by its library.
    #[tokio::test(flavor = "current_thread")]
    async fn hashes_of_others_fit_whatever_their_version() {
        let passwords = passwords(2);
        let go = "$2a$10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga";
        for version in ["$2a$", "$2b$", "$2y$"] {
            let hash = go.replace("$2a$", version);
            let fits = |text| passwords.verify(None, password(text), Some(hash.as_bytes()));
            assert!(fits("allmine").await.unwrap(), "{version}");
            assert!(!fits("allmin").await.unwrap(), "{version}");
        }
    }

    #[tokio::test(flavor = "current_thread")]
    async fn long_passwords_make_no_hash_and_are_cut_where_one_is_checked() {
        let passwords = passwords(2);
        let longest = "x".repeat(72);
        let refused = passwords.hash(password(&format!("{longest}x"))).await;
        assert_eq!(refused, Err(PasswordError::TooLong));
        let hash = passwords.hash(password(&longest)).await.unwrap();
        let longer = password(&format!("{longest} and more"));
        assert!(passwords.verify(None, longer, Some(hash.as_bytes())).await.unwrap());
    }

    #[tokio::test(flavor = "current_thread")]
    async fn nobody_has_no_password_and_rubbish_is_no_hash() {
        let passwords = passwords(2);
        let damaged =
            ["", "$2a$", "rubbish", "$2a$99$KeelsonHasNoSuchUser..KeelsonHasNoSuchUserKeelsonHas."];
        for hash in damaged {
            assert!(!is_hash(hash.as_bytes()), "{hash:?}");
            assert!(!passwords.verify(None, password(""), Some(hash.as_bytes())).await.unwrap());
        }
        assert!(!is_hash(&[0xff; 60]));
        for text in ["", "KeelsonHasNoSuchUser"] {
            assert!(!passwords.verify(None, password(text), None).await.unwrap(), "{text:?}");
        }
    }

    /// Even if somebody found a password that the stand-in's hash fits.
    #[tokio::test(flavor = "current_thread")]
    async fn a_match_with_the_stand_in_is_none() {
        let mut passwords = passwords(2);
        passwords.nobodys = passwords.hash(password("found")).await.unwrap();
        assert!(!passwords.verify(None, password("found"), None).await.unwrap());
    }

    #[tokio::test(flavor = "current_thread")]
    async fn no_more_wait_than_may_and_who_leaves_makes_room() {
        let passwords = Arc::new(passwords(1));
        let turn = passwords.turn(None).await.unwrap();
        let mut waiting = tokio::task::JoinSet::new();
        for _ in 0..WAITING_MAX {
            let passwords = Arc::clone(&passwords);
            waiting.spawn(async move { passwords.verify(None, password("x"), None).await });
        }
        while passwords.inside.lock().count < 1 + WAITING_MAX {
            tokio::task::yield_now().await;
        }
        let refused = passwords.hash(password("x")).await;
        assert_eq!(refused, Err(PasswordError::TooManyRequests));
        waiting.shutdown().await;
        drop(turn);
        passwords.hash(password("x")).await.unwrap();
        assert_eq!(passwords.inside.lock().count, 0, "everybody has left");
    }

    #[tokio::test(flavor = "current_thread")]
    async fn who_guesses_much_keeps_nobody_else_from_logging_in() {
        let passwords = passwords(1);
        let [guessing, other] = [1, 2].map(|host| Some(IpAddr::from([10, 0, 0, host])));
        let running = passwords.turn(guessing).await.unwrap();
        let mut guesses: Vec<_> =
            (0..WAITING_MAX).map(|_| Box::pin(passwords.turn(guessing))).collect();
        for guess in &mut guesses {
            assert!(guess.now_or_never().is_none());
        }
        let refused = passwords.turn(guessing).now_or_never();
        assert!(refused.is_some_and(|turn| turn.is_err()), "one network has its share");
        let mut login = Box::pin(passwords.turn(other));
        assert!((&mut login).now_or_never().is_none());
        drop(running);
        assert!((&mut login).now_or_never().is_some(), "it is before all guesses but one");
        drop((guesses, login));
        assert!(passwords.inside.lock().networks.is_empty(), "nothing is kept of who has left");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn as_many_at_once_as_may() {
        let passwords = Arc::new(passwords(2));
        let (now, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
        let mut all = tokio::task::JoinSet::new();
        for _ in 0..12 {
            let (passwords, now, most) =
                (Arc::clone(&passwords), Arc::clone(&now), Arc::clone(&most));
            all.spawn(async move {
                let work = move || {
                    most.fetch_max(now.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                    let hash = bcrypt::hash_with_salt("x", 6, [1; 16]).unwrap();
                    now.fetch_sub(1, Ordering::SeqCst);
                    hash.get_cost()
                };
                passwords.apart(None, work).await
            });
        }
        let done = all.join_all().await;
        assert!(done.iter().all(|cost| *cost == Ok(6)));
        assert!(most.load(Ordering::SeqCst) <= 2, "{most:?}");
    }

    #[test]
    fn a_password_is_not_shown() {
        assert_eq!(format!("{:?}", password("s3cret")), "Password");
    }
}
