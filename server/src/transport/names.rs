//! Names of hosts, looked up apart from everything else.
//!
//! Where no name server answers, the system takes half a minute or more to say so, and nothing stops
//! it. Tokio has that done on the runtime's blocking pool, where a member that is tried again every
//! second would soon have all threads wait: no batch would be applied there, and nothing flushed, until
//! names are known again. So each question has a thread of its own, and whoever asks it once more waits
//! for the same answer.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::thread;

use parking_lot::Mutex;
use tokio::sync::watch;

/// Questions of each kind under way at once: more than a cluster has members, and few threads.
const UNDER_WAY_MAX: usize = 32;

static ADDRESSES: Lookups<String, Result<Vec<SocketAddr>, String>> =
    Lookups::new(|host| match (host.as_str(), 0).to_socket_addrs() {
        Ok(found) => Ok(found.collect()),
        Err(error) => Err(error.to_string()),
    });

static HOSTS: Lookups<IpAddr, Option<String>> =
    Lookups::new(|address| dns_lookup::lookup_addr(address).ok());

/// Where a host is reached, by its name or its address.
///
/// # Errors
/// The name is not known, or cannot be looked up now.
pub(crate) async fn addresses_of(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(address, port)]);
    }
    let mut found = ADDRESSES.ask(host.to_owned()).await?.map_err(io::Error::other)?;
    for address in &mut found {
        address.set_port(port);
    }
    Ok(found)
}

/// The name of the host that has an address, if it is known.
pub(crate) async fn host_at(address: IpAddr) -> Option<String> {
    HOSTS.ask(address).await.ok().flatten()
}

/// Questions of one kind, to something that may take its time.
struct Lookups<Q, A> {
    look_up: fn(&Q) -> A,
    under_way: Mutex<BTreeMap<Q, watch::Receiver<Option<A>>>>,
}

impl<Q, A> Lookups<Q, A> {
    const fn new(look_up: fn(&Q) -> A) -> Self {
        Self { look_up, under_way: Mutex::new(BTreeMap::new()) }
    }
}

impl<Q, A> Lookups<Q, A>
where
    Q: Clone + Ord + Send + 'static,
    A: Clone + Send + Sync + 'static,
{
    /// The answer, however long it takes; it is looked up to the end also if nobody waits for it any
    /// more.
    async fn ask(&'static self, question: Q) -> io::Result<A> {
        let mut answer = self.begin(question)?;
        let answered = answer.wait_for(Option::is_some).await.map_err(io::Error::other)?;
        Ok((*answered).clone().expect("it was waited for"))
    }

    fn begin(&'static self, question: Q) -> io::Result<watch::Receiver<Option<A>>> {
        let mut under_way = self.under_way.lock();
        if let Some(answer) = under_way.get(&question) {
            return Ok(answer.clone());
        }
        if under_way.len() >= UNDER_WAY_MAX {
            return Err(io::Error::other("too many concurrent DNS lookups"));
        }
        let (told, answer) = watch::channel(None);
        let asked = question.clone();
        thread::Builder::new().name("names".into()).spawn(move || {
            let found = (self.look_up)(&asked);
            self.under_way.lock().remove(&asked);
            told.send_replace(Some(found));
        })?;
        under_way.insert(question, answer.clone());
        Ok(answer)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::FutureExt;

    use super::*;

    static SILENCE: Mutex<()> = Mutex::new(());
    static ASKED: AtomicUsize = AtomicUsize::new(0);
    static SLOW: Lookups<usize, usize> = Lookups::new(|question| {
        ASKED.fetch_add(1, Ordering::Relaxed);
        drop(SILENCE.lock());
        question + 1
    });

    #[tokio::test(flavor = "current_thread")]
    async fn what_is_asked_again_while_nobody_answers_is_one_question() {
        let waiting: Vec<_> = {
            let _silence = SILENCE.lock();
            // Whoever asked first has given up.
            for question in 0..UNDER_WAY_MAX {
                assert!(SLOW.ask(question).now_or_never().is_none());
            }
            let beyond = SLOW.ask(UNDER_WAY_MAX).now_or_never();
            assert!(beyond.is_some_and(|refused| refused.is_err()), "there is a bound");
            (0..UNDER_WAY_MAX).map(|question| SLOW.begin(question).unwrap()).collect()
        };
        for (question, mut answer) in waiting.into_iter().enumerate() {
            let answered = *answer.wait_for(Option::is_some).await.unwrap();
            assert_eq!(answered, Some(question + 1));
        }
        assert_eq!(ASKED.load(Ordering::Relaxed), UNDER_WAY_MAX);
        assert_eq!(SLOW.ask(7).await.unwrap(), 8, "and asked anew later");
    }

    #[tokio::test(flavor = "current_thread")]
    async fn addresses_are_their_own_names() {
        let found = addresses_of("::1", 7).now_or_never().expect("nobody is asked").unwrap();
        assert_eq!((found.len(), found[0].to_string()), (1, "[::1]:7".to_owned()));
        let found = addresses_of("localhost", 7).await.unwrap();
        assert!(found.iter().all(|address| address.ip().is_loopback() && address.port() == 7));
    }
}
