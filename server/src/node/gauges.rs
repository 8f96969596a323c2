//! Metrics that are views on the node's state, set when somebody asks for them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use keelson_store::Store;

use super::leases::since_boot;
use super::status::{Sources, alarm_word};
use crate::cli::ETCD_VERSION;
use crate::config::feature_gates;
use crate::integrity::{Integrity, Kind};
use crate::observe::log::Log;
use crate::observe::metrics::Metrics;
use crate::observe::status::Status;
use crate::peer::Traffic;
use crate::raft::FEATURE_LEVEL;

/// The resolution of the oldest read view's age.
const VIEW_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Has `metrics` follow the node.
pub(super) fn follow(metrics: &Metrics, sources: Arc<Sources>, traffic: Traffic, log: Log) {
    metrics.server.identify(sources.identity.member_id.0, ETCD_VERSION);
    metrics.server.quota_backend_bytes.set(sources.quota_bytes);
    metrics.server.set_features(feature_gates());
    tokio::spawn(sample_view_age(sources.store.clone(), metrics.oldest_view_age.clone()));
    metrics.on_render(move |metrics| {
        if let Some(version) = sources.raft.agreed().version {
            metrics.server.set_cluster_version(&version.short());
        }
        let members: Vec<_> = sources.raft.members().into_iter().map(|row| row.id).collect();
        traffic.know(&members);
        for (kind, level) in [
            ("supported", FEATURE_LEVEL),
            ("available", sources.raft.available_feature_level()),
            ("required", sources.raft.required_feature_level()),
        ] {
            metrics.feature_level.with_label_values(&[kind]).set(level.into());
        }
        raise(&metrics.log_lines_dropped, log.dropped());
        let status = sources.gather(false);
        server(metrics, &status);
        stored(metrics, &status);
        own(metrics, &status);
        counted(metrics, &sources.store);
        integrity(metrics, sources.raft.integrity());
    });
}

/// Runs on a timer, so that the age does not depend on how often metrics are scraped.
async fn sample_view_age(store: Store, age: prometheus::Gauge) {
    loop {
        age.set(store.oldest_view_age(since_boot()).as_secs_f64());
        tokio::time::sleep(VIEW_SAMPLE_INTERVAL).await;
    }
}

/// A count as a gauge has it.
fn number(count: impl TryInto<i64>) -> i64 {
    count.try_into().unwrap_or(i64::MAX)
}

fn server(metrics: &Metrics, status: &Status) {
    let (server, raft) = (&metrics.server, &status.raft);
    server.has_leader.set(i64::from(raft.leader.is_some()));
    server.is_leader.set(i64::from(raft.role == "leader"));
    server.is_learner.set(i64::from(raft.role == "learner"));
    server.proposals_committed.set(number(raft.committed_index));
    server.proposals_applied.set(number(raft.applied_index));
    server.proposals_pending.set(number(status.queues.iter().map(|q| q.commands).sum::<usize>()));
    server.auth_revision.set(number(status.auth.revision));
    raise(&server.leader_changes_seen, raft.leader_changes);
}

fn stored(metrics: &Metrics, status: &Status) {
    let (mvcc, store) = (&metrics.mvcc, &status.store);
    mvcc.current_revision.set(store.revision);
    mvcc.compact_revision.set(store.compacted_revision);
    mvcc.keys.set(number(store.keys));
    mvcc.db_total_size_bytes.set(number(store.allocated_bytes));
    mvcc.db_in_use_bytes.set(number(store.in_use_bytes));
    mvcc.open_read_transactions.set(number(store.open_views));
    mvcc.pending_events.set(number(status.watch.pending_events));
}

fn own(metrics: &Metrics, status: &Status) {
    let own = &metrics.own;
    for (runtime, open) in status.connections.iter().enumerate() {
        own.connections.with_label_values(&[runtime.to_string().as_str()]).set(number(*open));
    }
    own.queued_commands.set(number(status.queues.iter().map(|q| q.commands).sum::<usize>()));
    own.queued_bytes.set(number(status.queues.iter().map(|q| q.bytes).sum::<usize>()));
    own.watch_held_bytes.set(number(status.watch.held_bytes));
    own.compaction_debt.set(number(status.store.compaction_debt_revisions));
    own.quota_used_bytes.set(number(status.quota.used_bytes));
    own.disk_free_bytes.set(number(status.quota.disk_free_bytes));
    own.leases.set(number(status.lease.count.unwrap_or(0)));
    own.far_behind.set(i64::from(status.raft.far_behind));
    own.lag.reset();
    for follower in &status.raft.followers {
        own.lag.with_label_values(&[follower.member.as_str()]).set(number(follower.lag_entries));
    }
    for certificate in &status.certificates {
        own.certificates.with_label_values(&[certificate.side]).set(certificate.not_after);
    }
}

/// What the store counts by itself.
fn counted(metrics: &Metrics, store: &Store) {
    let (mvcc, counted) = (&metrics.mvcc, store.metrics());
    raise(&mvcc.put, counted.puts.get());
    raise(&mvcc.delete, counted.deletes.get());
    raise(&mvcc.range, counted.ranges.get());
    raise(&mvcc.txn, counted.txns.get());
    mvcc.total_put_size_bytes.set(number(counted.put_bytes.get()));
    let view = store.view();
    let alarms = view.alarms().iter().map(|alarm| (alarm.member, alarm_word(alarm.kind)));
    metrics.server.set_alarms(alarms);
}

fn integrity(metrics: &Metrics, integrity: &Integrity) {
    let (shown, counts) = (&metrics.integrity, &integrity.counts);
    let number = |count: &AtomicU64| count.load(Ordering::Relaxed);
    shown.quarantined.set(i64::from(integrity.is_quarantined()));
    for kind in Kind::ALL {
        raise(&shown.findings.with_label_values(&[kind.word()]), counts.findings(kind));
    }
    raise(&metrics.uncompared, number(&counts.uncompared));
    raise(&shown.heals, number(&counts.heals));
    raise(&shown.scrubbed_bytes, number(&counts.scrubbed_bytes));
    raise(&shown.passes, number(&counts.passes));
    shown.last_pass.set(i64::try_from(number(&counts.last_pass_unix)).unwrap_or(i64::MAX));
    for (of, count) in [("digest", &counts.digests_compared), ("hash", &counts.hashes_compared)] {
        raise(&shown.comparisons.with_label_values(&[of]), number(count));
    }
}

/// A counter that somebody else counts.
fn raise(counter: &prometheus::IntCounter, to: u64) {
    counter.inc_by(to.saturating_sub(counter.get()));
}
