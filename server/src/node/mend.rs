//! A start with a store that cannot be relied on: another member's takes its place before this one
//! takes part again. Log and vote are this member's own and stay.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use keelson_store::{Applier, Held, Store};
use keelson_wal as wal;
use keelson_wal::Wal;
use keelson_wal::disk::RealDisk;
use tokio::sync::oneshot;

use super::boot::{BootError, Damage, open_as_store};
use super::bootstrap;
use super::identity::Identity;
use crate::config::Config;
use crate::integrity::{Fetch, Finding, Integrity, Kind, fetch, known_members};
use crate::peer::{
    Dialer, GrpcTransport, OriginId, PeerError, PeerTransport, Refusal, Traffic, ask_members,
};
use crate::raft::{MemberId, Stores};

/// Pause between two rounds over the other members: they may be starting too.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// While no peer answers, every fifth round is logged.
const LOG_EVERY_ROUNDS: u64 = 5;

/// The same where this member's disk has no room for a copy: each offer of one costs a flush there.
const ROOM_PAUSE: Duration = Duration::from_secs(15);

/// How long another member may take to say who the members are.
const ASK_TIMEOUT: Duration = Duration::from_secs(1);

/// What there is to start with.
pub(super) struct Mend<'a> {
    pub(super) config: &'a Config,
    pub(super) dialer: &'a Dialer,
    pub(super) traffic: &'a Traffic,
    pub(super) identity: &'a Identity,
    pub(super) origin: &'a OriginId,
    pub(super) wal: &'a Wal,
    pub(super) stores: &'a Arc<Stores>,
    pub(super) integrity: &'a Arc<Integrity>,
}

impl Mend<'_> {
    /// A store like the others'. Tries until there is one, or until another member says that this one
    /// has been removed: then there is none.
    pub(super) async fn run(self, damage: Damage) -> Result<Option<(Store, Applier)>, BootError> {
        let Damage { what, opened } = damage;
        // Whatever was opened of it is closed before its folder goes.
        drop(opened);
        // Who is to go on alone has nobody to heal from.
        let alone = self.config.member.force_new_cluster;
        let addresses = if alone { Vec::new() } else { self.addresses() };
        if addresses.is_empty() {
            let marker = self.integrity.marker();
            return Err(BootError::Damaged { what, marker });
        }
        tracing::error!(what, "the store is unusable: copying a peer's store before startup");
        if !self.integrity.is_quarantined() {
            // Whatever ends this process, the next one goes on with it.
            self.integrity.quarantine(Finding { kind: Kind::Store, what });
        }
        let mut rounds = 0_u64;
        loop {
            let mut pause = RETRY_PAUSE;
            let others = self.others(&addresses).await;
            if others.is_empty() && rounds.is_multiple_of(LOG_EVERY_ROUNDS) {
                tracing::info!(
                    waiting_for = "a peer to copy the store from",
                    ?addresses,
                    "not serving clients yet"
                );
            }
            rounds += 1;
            for (from, urls) in others {
                match Box::pin(self.mend_from(from, &urls)).await {
                    Ok(mended) => {
                        self.integrity.healed();
                        return Ok(Some(mended));
                    }
                    Err(error) if says_removed(&error) => return Ok(None),
                    Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                        pause = ROOM_PAUSE;
                        self.stores.expire_replaced(true);
                        let damaged = self.stores.current_dir();
                        tracing::error!(
                            %error,
                            %from,
                            damaged = %damaged.display(),
                            "not enough disk space for the repair: free some or, if the other \
                             members are healthy, remove the corrupt store"
                        );
                    }
                    Err(error) => {
                        tracing::warn!(%error, %from, "repair failed: retrying");
                    }
                }
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Where other members were reached last, or are by the flags.
    fn addresses(&self) -> Vec<String> {
        let member = self.config.member.data_dir.join("member");
        let own = self.identity.member_id;
        let known = known_members(&RealDisk, &member).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the peer list used for repair");
            None
        });
        if let Some(known) = known {
            let others = known.into_iter().filter(|(id, _)| *id != own);
            return others.flat_map(|(_, urls)| urls).collect();
        }
        let flags = &self.config.member;
        let others = flags.initial_cluster.iter().filter(|other| other.name != flags.name);
        others.flat_map(|other| bootstrap::text(&other.peer_urls)).collect()
    }

    /// The other members of this cluster, as the first to answer knows them.
    async fn others(&self, addresses: &[String]) -> BTreeMap<MemberId, Vec<String>> {
        for url in addresses {
            match ask_members(self.dialer, url, ASK_TIMEOUT).await {
                Ok(cluster) if cluster.id == self.identity.cluster_id => {
                    let rows = cluster.members.into_iter();
                    return rows
                        .filter(|row| row.id != self.identity.member_id)
                        .map(|row| (row.id, row.peer_urls))
                        .collect();
                }
                Ok(cluster) => {
                    tracing::warn!(url, cluster = %cluster.id, "the peer belongs to another cluster")
                }
                Err(error) => tracing::debug!(%error, "fetching the member list from peers"),
            }
        }
        BTreeMap::new()
    }

    async fn mend_from(&self, from: MemberId, urls: &[String]) -> io::Result<(Store, Applier)> {
        let Identity { cluster_id, member_id } = *self.identity;
        let patience = self.config.raft.election_timeout;
        let transport = GrpcTransport::new(
            cluster_id,
            member_id,
            self.dialer.clone(),
            patience,
            self.traffic.clone(),
        )
        .with_origin(Arc::clone(self.origin));
        transport.know(from, urls);
        let bytes_per_second = self.config.storage.snapshot_bytes_per_second;
        let healing = self.stores.healing();
        // All that there is: this member writes nothing else yet, and raises no alarm.
        let to_spare = &|| free(&self.config.member.data_dir);
        let copy = Fetch { transport: &transport, from, bytes_per_second, to_spare };
        fetch(copy, &healing).await?;
        let candidate = self.stores.candidate_of(&healing)?;
        let held = Held::read(&**candidate.engine()).map_err(io::Error::other)?;
        self.make_room_for(&held).await?;
        let engine = candidate.adopt_as_repair()?;
        self.stores.tidy();
        open_as_store(self.config, engine).map_err(io::Error::other)
    }

    /// The log must go on where the copy ends, and say the same up to there: what it holds besides
    /// at that place was never committed, and goes, as it would if the leader had said so.
    async fn make_room_for(&self, held: &Held) -> io::Result<()> {
        let Some(applied) = held.applied else {
            return Err(io::Error::other("the peer's store is empty"));
        };
        let index = applied.index.0;
        let state = self.wal.state();
        if state.purged.is_some_and(|purged| purged.index.0 > index) {
            return Err(io::Error::other("the copy is older than the first WAL entry"));
        }
        let there = self.wal.entry_id(wal::LogIndex(index)).map_err(io::Error::other)?;
        let Some(there) = there.filter(|there| there.term.0 != applied.term.0) else {
            return Ok(());
        };
        let last_kept = match index.checked_sub(1) {
            Some(before) => {
                self.wal.entry_id(wal::LogIndex(before)).map_err(io::Error::other)?.or(state.purged)
            }
            None => None,
        };
        tracing::warn!(%there, "discarding uncommitted entries at the end of the WAL");
        let (done, truncated) = oneshot::channel();
        let done = Box::new(move |result| drop(done.send(result)));
        self.wal.truncate_after(last_kept, done).map_err(io::Error::other)?;
        let result = truncated.await.map_err(io::Error::other)?;
        result.map_err(io::Error::other)
    }
}

/// Bytes that the disk has left; any number if it does not say.
fn free(dir: &Path) -> u64 {
    let disk = rustix::fs::statvfs(dir);
    disk.map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Whether another member has refused this one because it was removed for good.
fn says_removed(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<PeerError>());
    matches!(cause, Some(PeerError::Refused { refused, .. }) if refused.why == Refusal::Removed)
}
