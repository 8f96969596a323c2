//! Rules that hold between settings, and bounds that a kind alone cannot say.

use std::collections::BTreeSet;
use std::time::Duration;

use super::member_config::{Client, Config, LogOutput, Member, Peer, Raft};
use super::mistake::{Mistake, Rejected};
use super::read::Settings;
use super::transport_security;
use super::url::Url;

/// An election must outlast this many heartbeats, so that one lost packet does not start it.
const HEARTBEATS_PER_ELECTION: u32 = 5;
/// Longer than this, the loss of a leader is not noticed in any useful time.
const ELECTION_TIMEOUT_MAX: Duration = Duration::from_millis(50_000);
/// A log file holds at least this many of the largest requests, so that rotation is the rare case.
const REQUESTS_PER_SEGMENT: u64 = 2;
/// Log files are made of whole blocks of this size.
const SEGMENT_STEP_BYTES: u64 = 4096;

impl Config {
    /// Every mistake in these settings at once; empty if they can be used.
    pub fn validate(&self) -> Vec<Mistake> {
        config(self)
    }

    /// Whether a member can begin with these settings, which is to be asked before its first start. At
    /// later ones its data says who the others are, and `--initial-cluster` may be long out of date.
    ///
    /// # Errors
    /// Every mistake at once.
    pub fn validate_first_start(&self) -> Result<(), Rejected> {
        let mut mistakes = Vec::new();
        initial_cluster(&self.member, &self.peer, &mut mistakes);
        transport_security::authorities_to_connect(self, &mut mistakes);
        if mistakes.is_empty() { Ok(()) } else { Err(Rejected { mistakes }) }
    }

    /// Whether a data directory can be made for a member with these settings. How it secures its
    /// connections is asked when it starts.
    ///
    /// # Errors
    /// Every mistake at once.
    pub fn validate_restore(&self) -> Result<(), Rejected> {
        let mut mistakes = Vec::new();
        initial_cluster(&self.member, &self.peer, &mut mistakes);
        if mistakes.is_empty() { Ok(()) } else { Err(Rejected { mistakes }) }
    }
}

pub(super) fn config(config: &Config) -> Vec<Mistake> {
    let mut found = Vec::new();
    member_name(&config.member.name, &mut found);
    client(&config.client, &mut found);
    peer(&config.peer, &mut found);
    listen_urls("--listen-metrics-urls", &config.metrics.listen_urls, &mut found);
    addresses_apart(config, &mut found);
    transport_security::validate(config, &mut found);
    raft(&config.raft, &mut found);
    storage(config, &mut found);
    if config.watch.progress_notify_interval.is_zero() {
        found.push(Mistake::new("--watch-progress-notify-interval", "must be more than zero"));
    }
    if config.logging.outputs.is_empty() {
        found.push(Mistake::new("--log-outputs", "must name at least one output"));
    }
    if config.logging.outputs.iter().any(is_bad_path) {
        found.push(Mistake::new("--log-outputs", "a path must not contain a zero byte"));
    }
    found
}

/// Rules about what was given and what was left out, which the `Config` no longer shows.
pub(super) fn given_together(settings: &Settings) -> Vec<Mistake> {
    let mut found = Vec::new();
    if settings.is_set("listen-client-urls") && !settings.is_set("advertise-client-urls") {
        found.push(Mistake::new(
            settings.setting("listen-client-urls"),
            "needs --advertise-client-urls too, the URLs at which clients reach this member",
        ));
    }
    found
}

fn is_bad_path(output: &LogOutput) -> bool {
    match output {
        LogOutput::File(path) => path.as_os_str().as_encoded_bytes().contains(&0),
        LogOutput::Stderr | LogOutput::Stdout => false,
    }
}

fn member_name(name: &str, found: &mut Vec<Mistake>) {
    if name.is_empty() {
        found.push(Mistake::new("--name", "must not be empty"));
    }
    if name.contains(['=', ',', '\0']) {
        found.push(Mistake::new("--name", "must not contain '=', ',' or a zero byte"));
    }
}

fn initial_cluster(member: &Member, peer: &Peer, found: &mut Vec<Mistake>) {
    let name = &member.name;
    let own = member.initial_cluster.iter().find(|entry| entry.name == *name);
    let setting = "--initial-cluster";
    match own {
        None => found.push(Mistake::new(setting, format!("does not name this member, {name:?}"))),
        Some(entry) if sorted(&entry.peer_urls) != sorted(&peer.advertise_urls) => {
            let text = format!(
                "gives {} for {name:?}, but --initial-advertise-peer-urls gives {}",
                joined(&entry.peer_urls),
                joined(&peer.advertise_urls)
            );
            found.push(Mistake::new(setting, text));
        }
        Some(_) => {}
    }
    let mut taken = BTreeSet::new();
    for url in member.initial_cluster.iter().flat_map(|entry| sorted(&entry.peer_urls)) {
        if !taken.insert(url) {
            found.push(Mistake::new(setting, format!("{url} is given to two members")));
        }
    }
}

fn sorted(urls: &[Url]) -> BTreeSet<&Url> {
    urls.iter().collect()
}

fn joined(urls: &[Url]) -> String {
    urls.iter().map(Url::to_string).collect::<Vec<_>>().join(",")
}

fn client(client: &Client, found: &mut Vec<Mistake>) {
    listen_urls("--listen-client-urls", &client.listen_urls, found);
    listen_urls("--listen-client-http-urls", &client.listen_http_urls, found);
    at_least_one("--listen-client-urls", &client.listen_urls, found);
    at_least_one("--advertise-client-urls", &client.advertise_urls, found);
    if client.max_concurrent_streams == 0 {
        found.push(Mistake::new("--max-concurrent-streams", "must be more than zero"));
    }
}

fn peer(peer: &Peer, found: &mut Vec<Mistake>) {
    listen_urls("--listen-peer-urls", &peer.listen_urls, found);
    at_least_one("--listen-peer-urls", &peer.listen_urls, found);
    at_least_one("--initial-advertise-peer-urls", &peer.advertise_urls, found);
}

fn at_least_one(setting: &str, urls: &[Url], found: &mut Vec<Mistake>) {
    if urls.is_empty() {
        found.push(Mistake::new(setting, "must name at least one URL"));
    }
}

/// A name would have to be resolved, and what it resolves to may change under a running member.
fn listen_urls(setting: &str, urls: &[Url], found: &mut Vec<Mistake>) {
    for url in urls {
        if url.socket_file().is_none() && url.bind_address().is_none() {
            let text = format!("{url}: the host must be an IP address or localhost");
            found.push(Mistake::new(setting, text));
        }
    }
}

/// No two listeners may want the same address, but for `http` and `https` of the same setting: they
/// are told apart by how a connection begins.
fn addresses_apart(config: &Config, found: &mut Vec<Mistake>) {
    let mut taken: Vec<(&str, &Url)> = Vec::new();
    for (setting, urls) in [
        ("--listen-client-urls", &config.client.listen_urls),
        ("--listen-client-http-urls", &config.client.listen_http_urls),
        ("--listen-peer-urls", &config.peer.listen_urls),
        ("--listen-metrics-urls", &config.metrics.listen_urls),
    ] {
        for url in urls {
            let clashes = |(other, known): &(&str, &Url)| {
                let either = *other == setting && url.socket_file().is_none();
                same_address(known, url) && !(either && known.scheme != url.scheme)
            };
            if taken.iter().any(clashes) {
                let address = url.bind_address().map_or(url.host.clone(), |a| a.to_string());
                found.push(Mistake::new(setting, format!("{address} is used by two listeners")));
            }
            taken.push((setting, url));
        }
    }
}

fn same_address(one: &Url, other: &Url) -> bool {
    match (one.bind_address(), other.bind_address()) {
        (Some(one), Some(other)) => one == other && one.port() != 0,
        (None, None) => one.socket_file().is_some() && one.socket_file() == other.socket_file(),
        (Some(_), None) | (None, Some(_)) => false,
    }
}

fn raft(raft: &Raft, found: &mut Vec<Mistake>) {
    let (beat, election) = (raft.heartbeat_interval, raft.election_timeout);
    if beat.is_zero() {
        found.push(Mistake::new("--heartbeat-interval", "must be more than zero"));
    }
    if election < beat.saturating_mul(HEARTBEATS_PER_ELECTION) || election.is_zero() {
        let text = format!(
            "must be at least {HEARTBEATS_PER_ELECTION} times --heartbeat-interval; got {}ms and {}ms",
            election.as_millis(),
            beat.as_millis()
        );
        found.push(Mistake::new("--election-timeout", text));
    }
    if election > ELECTION_TIMEOUT_MAX {
        let (max, got) = (ELECTION_TIMEOUT_MAX.as_millis(), election.as_millis());
        let text = format!("must be at most {max}ms; got {got}ms");
        found.push(Mistake::new("--election-timeout", text));
    }
}

fn storage(config: &Config, found: &mut Vec<Mistake>) {
    let request = u64::try_from(config.limits.max_request_bytes).unwrap_or(u64::MAX);
    let needed = request.saturating_mul(REQUESTS_PER_SEGMENT);
    let (setting, segment) = ("--keelson-wal-segment-bytes", config.storage.wal_segment_bytes);
    if segment < needed {
        let text = format!(
            "must be at least {REQUESTS_PER_SEGMENT} times --max-request-bytes, {needed}; got \
             {segment}"
        );
        found.push(Mistake::new(setting, text));
    }
    if !segment.is_multiple_of(SEGMENT_STEP_BYTES) {
        let text = format!("must be a multiple of {SEGMENT_STEP_BYTES}; got {segment}");
        found.push(Mistake::new(setting, text));
    }
}
