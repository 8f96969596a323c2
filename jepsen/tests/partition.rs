//! What each side of a partition does, and that the sides come together without a storm of
//! elections: a cluster of three in namespaces, one member cut off in both directions or in one.

#![expect(clippy::unwrap_used, clippy::print_stdout, reason = "a test's helpers")]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use keelson_api::client::Client;
use keelson_api::etcdserverpb::{PutRequest, RangeRequest};
use keelson_jepsen::clock::Clock;
use keelson_jepsen::cluster::{Cluster, Kind, Mode, Network, Probe, Subject, leftovers, status};
use tokio::task::JoinHandle;

const NODES: usize = 3;
/// Longer than a busy machine has a member stand still: each election is to have a cause.
const ELECTION_MS: u64 = 3000;
const ELECTION: Duration = Duration::from_millis(ELECTION_MS);
/// A side that serves does so by then: an election, and connections made anew.
const SERVES_WITHIN: Duration = Duration::from_secs(60);
/// A side that cannot serve is asked for this long.
const REFUSES_FOR: Duration = ELECTION.saturating_mul(2);
/// Between two requests to it; none of them waits for the one before.
const ASK_EVERY: Duration = Duration::from_millis(150);
/// Terms may grow by so many while the sides come together. A storm is one every election timeout.
const TERMS_AFTER_HEALING_MAX: u64 = 1;
/// Time after healing in which elections are counted: several election timeouts.
const WATCHED: Duration = ELECTION.saturating_mul(3);

/// Directions that die, given who is cut off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cut {
    Both,
    /// What it sends is lost.
    Mute,
    /// What is sent to it is lost.
    Deaf,
}

impl Cut {
    fn links(self, victim: usize) -> BTreeSet<(usize, usize)> {
        let others = (0..NODES).filter(move |node| *node != victim);
        let out = others.clone().map(|other| (victim, other));
        let back = others.map(|other| (other, victim));
        match self {
            Self::Both => out.chain(back).collect(),
            Self::Mute => out.collect(),
            Self::Deaf => back.collect(),
        }
    }
}

fn keelson() -> PathBuf {
    let beside = Path::new(env!("CARGO_BIN_EXE_keelson-jepsen")).with_file_name("keelson");
    std::env::var_os("KEELSON_BINARY").map_or(beside, PathBuf::from)
}

/// A cluster as clients see it.
struct Seen {
    clients: Vec<Client>,
    addresses: Vec<String>,
}

impl Seen {
    async fn of(cluster: &Cluster) -> Self {
        let addresses = cluster.endpoints().addresses.clone();
        let mut clients = Vec::new();
        for address in &addresses {
            clients.push(Client::connect(&[address]).await.unwrap());
        }
        Self { clients, addresses }
    }

    async fn put(&self, node: usize, key: &str, value: &str, within: Duration) -> bool {
        let (key, value) = (key.to_owned().into(), value.to_owned().into());
        let request = PutRequest { key, value, ..PutRequest::default() };
        let mut kv = self.clients[node].kv();
        matches!(tokio::time::timeout(within, kv.put(request)).await, Ok(Ok(_)))
    }

    /// The value of a key, if there is an answer.
    async fn get(&self, node: usize, key: &str, serializable: bool) -> Option<String> {
        let request =
            RangeRequest { key: key.to_owned().into(), serializable, ..RangeRequest::default() };
        let mut kv = self.clients[node].kv();
        let answer = tokio::time::timeout(REFUSES_FOR, kv.range(request)).await.ok()?.ok()?;
        let kvs = answer.into_inner().kvs;
        Some(
            kvs.first()
                .map_or_else(String::new, |kv| String::from_utf8(kv.value.to_vec()).unwrap()),
        )
    }

    /// Puts until it succeeds; bounded.
    async fn put_at_last(&self, node: usize, key: &str, value: &str) {
        let clock = Clock::start();
        while !self.put(node, key, value, REFUSES_FOR).await {
            assert!(clock.elapsed() < SERVES_WITHIN, "n{} takes no writes", node + 1);
        }
    }

    /// As before, once there is an answer; bounded.
    async fn get_at_last(&self, node: usize, key: &str, serializable: bool) -> String {
        let clock = Clock::start();
        loop {
            if let Some(value) = self.get(node, key, serializable).await {
                return value;
            }
            assert!(clock.elapsed() < SERVES_WITHIN, "n{} answers no read", node + 1);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// What a member says of itself, once it does; bounded.
    async fn probe(&self, node: usize) -> Probe {
        let clock = Clock::start();
        loop {
            if let Some(probe) = status(&self.addresses[node]).await {
                return probe;
            }
            assert!(clock.elapsed() < SERVES_WITHIN, "n{} says nothing", node + 1);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    async fn look(&self) -> Vec<Probe> {
        let mut looks = Vec::new();
        for address in &self.addresses {
            looks.extend(status(address).await);
        }
        looks
    }

    /// Where the leader is and its term, once all agree; bounded.
    async fn agreed(&self) -> (usize, u64) {
        let clock = Clock::start();
        loop {
            let looks = self.look().await;
            let same = |a: &Probe, b: &Probe| (a.term, a.leader) == (b.term, b.leader);
            let all = looks.len() == NODES && looks.windows(2).all(|pair| same(&pair[0], &pair[1]));
            if let Some(at) = looks.iter().position(|probe| all && probe.leader == probe.member) {
                return (at, looks[at].term);
            }
            assert!(clock.elapsed() < SERVES_WITHIN, "no agreement: {looks:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    async fn highest_term(&self) -> u64 {
        let mut highest = 0;
        for node in 0..NODES {
            highest = highest.max(self.probe(node).await.term);
        }
        highest
    }
}

/// Requests to a member that is cut off. None may be answered as long as it is; those that still wait
/// when it is healed may be, but not with what was before they were asked.
struct Asked {
    healed: Arc<AtomicBool>,
    asking: JoinHandle<Vec<JoinHandle<()>>>,
}

impl Asked {
    /// Reads a key that does not hold `"before"` any more, and puts another.
    fn start(client: &Client, name: &str) -> Self {
        let healed = Arc::new(AtomicBool::new(false));
        let (is_healed, client, name) = (Arc::clone(&healed), client.clone(), name.to_owned());
        let asking = tokio::spawn(async move {
            let mut asked = Vec::new();
            while !is_healed.load(Ordering::SeqCst) {
                for puts in [false, true] {
                    let (client, name) = (client.clone(), name.clone());
                    asked.push(tokio::spawn(ask(client, name, puts, Arc::clone(&is_healed))));
                }
                tokio::time::sleep(ASK_EVERY).await;
            }
            asked
        });
        Self { healed, asking }
    }

    /// To be called before healing.
    fn heals(&self) {
        self.healed.store(true, Ordering::SeqCst);
    }

    /// All that were asked end.
    async fn end(self) {
        let asked = self.asking.await.unwrap();
        assert!(asked.len() > 20, "{} requests show little", asked.len());
        for asked in asked {
            let ended = tokio::time::timeout(SERVES_WITHIN, asked).await;
            if let Err(panic) = ended.expect("every request ends") {
                std::panic::resume_unwind(panic.into_panic());
            }
        }
    }
}

async fn ask(client: Client, name: String, puts: bool, healed: Arc<AtomicBool>) {
    let mut kv = client.kv();
    if puts {
        let key = format!("{name}, minority").into();
        let request = PutRequest { key, value: "x".into(), ..PutRequest::default() };
        if kv.put(request).await.is_ok() {
            assert!(healed.load(Ordering::SeqCst), "{name}: took a write");
        }
        return;
    }
    let request = RangeRequest { key: name.clone().into(), ..RangeRequest::default() };
    if let Ok(answer) = kv.range(request).await {
        let kvs = answer.into_inner().kvs;
        let value = kvs.first().map(|kv| String::from_utf8_lossy(&kv.value).into_owned());
        assert!(healed.load(Ordering::SeqCst), "{name}: answered a fresh read with {value:?}");
        assert_ne!(value.as_deref(), Some("before"), "{name}: answered what was no more");
    }
}

/// Cuts one member off, looks at both sides, heals, and counts elections.
async fn scenario(cluster: &mut Cluster, seen: &Seen, cut: Cut, leads: bool) {
    let (leader, before) = seen.agreed().await;
    let victim = if leads { leader } else { (leader + 1) % NODES };
    let other = (0..NODES).find(|node| *node != leader && *node != victim).unwrap();
    let name = format!("{cut:?} of {}", if leads { "the leader" } else { "a follower" });
    seen.put_at_last(leader, &name, "before").await;
    for node in 0..NODES {
        assert_eq!(seen.get_at_last(node, &name, false).await, "before", "{name}");
    }

    cluster.cut(&cut.links(victim)).unwrap();
    // The majority takes writes, with a new leader where the old one is on the other side.
    seen.put_at_last(other, &name, "after").await;
    // The minority acknowledges nothing (who is deaf alone may still be heard, so a key of its own),
    // and has no answer that must be fresh.
    let asked = Asked::start(&seen.clients[victim], &name);
    tokio::time::sleep(REFUSES_FOR).await;
    // Who has long not been heard by the others, or not heard them, names no leader; what the
    // kernel still holds for one that only cannot speak may reach it.
    let clock = Clock::start();
    while (leads || cut != Cut::Mute) && seen.probe(victim).await.leader != 0 {
        assert!(clock.elapsed() < SERVES_WITHIN, "{name}: names a leader");
        tokio::time::sleep(ASK_EVERY).await;
    }
    let stale = seen.get_at_last(victim, &name, true).await;
    // Who is not heard may hear of the write all the same.
    let heard = cut == Cut::Mute && stale == "after";
    assert!(heard || stale == "before", "{name}: serves {stale:?}");
    assert_eq!(seen.get_at_last(other, &name, false).await, "after", "{name}");
    let during = seen.highest_term().await;

    asked.heals();
    cluster.cut(&BTreeSet::new()).unwrap();
    let (_, healed) = seen.agreed().await;
    seen.put_at_last(victim, &name, "healed").await;
    asked.end().await;
    tokio::time::sleep(WATCHED).await;
    let (_, after) = seen.agreed().await;
    println!("{name}: term {before}, {during} while cut, {healed} when healed, {after} later");
    assert!(after - during <= TERMS_AFTER_HEALING_MAX, "{name}: terms {during} to {after}");
    // A follower that is cut off does not make the others vote.
    let elections = u64::from(leads);
    assert!(during - before <= elections + 1, "{name}: terms {before} to {during} while cut");
    for node in 0..NODES {
        assert_eq!(seen.get_at_last(node, &name, false).await, "healed", "{name}");
    }
}

async fn all(network: Network, folder: &Path) {
    let subject = Subject {
        kind: Kind::Keelson,
        program: Subject::find(Kind::Keelson, Some(&keelson())).unwrap(),
        extra: Vec::new(),
        env: Vec::new(),
        steps_clocks: false,
        heartbeat_ms: 100,
        election_ms: ELECTION_MS,
    };
    let mut cluster = Cluster::new(&subject, network, folder).unwrap();
    cluster.start_all().unwrap();
    cluster.wait_until_served(Clock::start(), Duration::from_secs(120)).await.unwrap();
    let seen = Seen::of(&cluster).await;
    for cut in [Cut::Both, Cut::Mute, Cut::Deaf] {
        for leads in [true, false] {
            scenario(&mut cluster, &seen, cut, leads).await;
        }
    }
    assert_eq!(cluster.crashed(), Vec::<String>::new());
}

#[test]
#[ignore = "needs root for network namespaces"]
fn a_minority_refuses_and_comes_back_quietly() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().to_owned();
    // In a thread of its own, which moves into the network's namespace; those of the runtime follow.
    let test = std::thread::spawn(move || {
        let (_guard, run) = leftovers::begin().unwrap();
        let (network, _) = Network::make(Mode::Netns, &run, NODES).unwrap();
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
        runtime.unwrap().block_on(all(network, &path));
    });
    if let Err(panic) = test.join() {
        std::panic::resume_unwind(panic);
    }
}
