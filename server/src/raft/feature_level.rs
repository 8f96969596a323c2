//! Feature levels gate log entries, stored formats and peer messages between Keelson releases.
//!
//! | Level | Adds |
//! |---|---|
//! | 1 | the first release |
//! | 2 | revision jumps after a restore or `--force-new-cluster` |
//!
//! Each member publishes the level that its binary supports. The lowest of them is *available*. Before
//! a feature is first used, its level is committed as *required*, and older binaries refuse to start or
//! join from then on. Until then an upgrade can be rolled back.
//!
//! A level is the patch number of a member's [`Version`] or of the cluster's. The first release stores
//! and replicates that number unchanged, publishes 1, and refuses a cluster version whose patch is not
//! 0. Clients see the cluster version without it.

use super::change::ChangeError;
use super::change_wire::Answer;
use super::handle::RaftHandle;
use super::version::{Agreed, Agreement, Version};

/// The highest feature level that this binary supports.
pub const FEATURE_LEVEL: u16 = 2;

/// The level of [`keelson_store::Payload::REVISION_JUMP`].
pub(super) const REVISION_JUMP: u16 = 2;

/// A newer release has written data that this binary cannot read.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "the data requires feature level {0}, but this binary supports levels up to {FEATURE_LEVEL}: run a \
     newer Keelson release"
)]
pub(crate) struct UnsupportedLevel(u16);

pub(crate) const fn check_level(required: u16) -> Result<(), UnsupportedLevel> {
    if required > FEATURE_LEVEL { Err(UnsupportedLevel(required)) } else { Ok(()) }
}

impl Agreed {
    pub(crate) fn required_level(&self) -> u16 {
        self.version.map_or(1, |version| version.patch.max(1))
    }

    /// The log entry that makes `level` required and keeps the cluster version.
    pub(super) fn requiring(&self, level: u16, own: Version) -> Agreement {
        Agreement::Version(Version { patch: level, ..self.version.unwrap_or(own) })
    }
}

impl RaftHandle {
    /// The feature level that a binary needs to be a member of this cluster.
    #[must_use]
    pub fn required_feature_level(&self) -> u16 {
        self.roster.agreed().required_level()
    }

    /// The feature level that all members support, including those that are down.
    #[must_use]
    pub fn available_feature_level(&self) -> u16 {
        let levels =
            self.members().into_iter().map(|row| row.member.version.map_or(0, |v| v.patch));
        levels.min().unwrap_or(0).max(self.required_feature_level())
    }

    /// Commits `level` as required. The leader must call this before it first uses a feature of that
    /// level. Returns false if a member does not support the level yet.
    ///
    /// # Errors
    /// This member is not the leader, or the entry was not committed in time.
    pub async fn require_feature_level(&self, level: u16) -> Result<bool, ChangeError> {
        if level <= self.required_feature_level() {
            return Ok(true);
        }
        let require = async {
            let _membership_is_fixed = self.reconfigurer.busy.lock().await;
            if level > self.available_feature_level() {
                return Ok(false);
            }
            let agreement = self.roster.agreed().requiring(level, self.version);
            match self.reconfigurer.agree(agreement).await {
                Answer::Made(_) => Ok(true),
                Answer::Refused(error) => Err(error),
                Answer::Again => Err(ChangeError::Timeout),
            }
        };
        let done = tokio::time::timeout(self.reconfigurer.rules.timeout, require).await;
        done.unwrap_or(Err(ChangeError::Timeout))
    }

    /// The cluster version with the required level, for members that want to join.
    pub(crate) fn agreed_with_level(&self) -> Agreed {
        self.roster.agreed()
    }
}
