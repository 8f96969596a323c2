//! Detects clusters that mix restored members with members that started empty.
//!
//! A restore gives the cluster a new id, so such members normally refuse each other. Directories that
//! were restored at feature level 1 have the id of an empty cluster. They differ in where their digest
//! chain begins: an empty member applied entry 0 itself, and a restored one did not.

use keelson_store::alarm::{Alarm, AlarmKind};
use keelson_store::types::LogIndex;

use super::compare::{Comparer, DIGEST_TIMEOUT, SAMPLE_MAX, raise_corrupt};
use super::condition::{Finding, Kind};
use super::wire::{Answer, Question};

const EMPTY: LogIndex = LogIndex(0);
const RESTORED: LogIndex = LogIndex(1);

impl Comparer {
    /// Returns true if a peer has another origin. The usual majority rule must not run then: it would
    /// replace restored data with the data of an empty majority.
    pub(super) async fn check_origins_differ(&self) -> bool {
        let sample = self.store.digests(SAMPLE_MAX);
        let other = match sample.first().map(|point| point.chain.since) {
            Some(EMPTY) => RESTORED,
            Some(RESTORED) => EMPTY,
            _ => return false,
        };
        let question = Question::Digests(sample.iter().map(|point| (point.index, other)).collect());
        let answers = self.ask_all(&question, DIGEST_TIMEOUT).await.into_iter();
        let peers: Vec<_> = answers
            .filter(|(_, answer)| matches!(answer, Answer::Digests(points) if !points.is_empty()))
            .map(|(id, _)| id)
            .collect();
        if peers.is_empty() {
            return false;
        }
        let voters = self.voters();
        let outvoted = 2 * peers.iter().filter(|id| voters.contains(id)).count() > voters.len();
        tracing::error!(
            ?peers,
            restored_here = other == EMPTY,
            "some members were restored from a backup and others started empty"
        );
        if other == RESTORED && outvoted {
            let what = format!("this member started empty, but {peers:?} were restored");
            self.integrity.quarantine(Finding { kind: Kind::Digest, what });
        } else if other == RESTORED || outvoted {
            let alarm = Alarm { member: 0, kind: AlarmKind::Corrupt };
            raise_corrupt(&self.store, &self.proposer, alarm).await;
        }
        true
    }
}
