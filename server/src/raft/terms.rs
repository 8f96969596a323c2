//! Terms that are too far ahead to be true.
//!
//! Raft takes any higher term for a newer one, keeps it, and counts on from there. One message of a
//! damaged member, or of a hostile one, could so leave a cluster without a next term, and with it
//! without a leader for good.
//!
//! What leaves terms enough is taken, however far it is ahead: members that are new, or were away while
//! the others took such a term, have to follow them.

use std::time::Duration;

use super::types::Vote;

/// The last term that is taken from anybody: three times as many are left.
pub(super) const UNDOUBTED_MAX: u64 = 1 << 62;

/// How far a term beyond that may be ahead: by more elections than there are in a century.
const LEAP_MAX: u64 = 1 << 32;

/// A term that nobody can have come to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("term {told} is implausibly far ahead of term {known}: the sender's state may be corrupt")]
pub(super) struct Leap {
    told: u64,
    known: u64,
}

/// Doubts a vote that is too far ahead of the term that this member knows.
pub(super) fn check(vote: &Vote, known: u64) -> Result<(), Leap> {
    let told = vote.leader_id().term;
    if told > UNDOUBTED_MAX && told.saturating_sub(known) > LEAP_MAX {
        return Err(Leap { told, known });
    }
    Ok(())
}

/// Recovery terms count hundredths of a second from this Unix time, 2025-01-01. Revisions jump to 1,000
/// times the term, and so have at most 14 digits until 2056. Lua clients print no more than that.
const EPOCH: Duration = Duration::from_secs(1_735_689_600);

/// How far a recovery raises the term if the clock is of no use.
const RECOVERY_STEP: u64 = 1_000_000;

/// The first term after a restore or `--force-new-cluster`. Clients may have seen terms above `known`,
/// from lost members or from an earlier recovery of the same data. Only the clock orders those.
pub(super) fn after_recovery(known: u64, unix_time: Duration) -> u64 {
    let by_clock = u64::try_from(unix_time.saturating_sub(EPOCH).as_millis() / 10).unwrap_or(0);
    if by_clock > known.max(RECOVERY_STEP) { by_clock } else { known.saturating_add(RECOVERY_STEP) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::MemberId;

    #[test]
    fn a_recovery_raises_the_term_even_if_the_clock_is_wrong() {
        let (now, term) = (EPOCH + Duration::from_secs(60_000_000), 6_000_000_000);
        assert_eq!(after_recovery(7, now), term);
        assert_eq!(after_recovery(7, Duration::from_secs(30)), 7 + RECOVERY_STEP);
        assert_eq!(after_recovery(term + 5, now), term + 5 + RECOVERY_STEP);
    }

    #[test]
    fn only_what_leaves_too_few_terms_is_doubted() {
        for (told, known, is_taken) in [
            (3, 7, true),
            (UNDOUBTED_MAX, 0, true),
            (UNDOUBTED_MAX + 1, 0, false),
            (u64::MAX, 7, false),
            (UNDOUBTED_MAX + 1, UNDOUBTED_MAX, true),
            (UNDOUBTED_MAX + LEAP_MAX + 1, UNDOUBTED_MAX, false),
        ] {
            let vote = Vote::new(told, MemberId(1));
            assert_eq!(check(&vote, known).is_ok(), is_taken, "{told} where {known} is known");
        }
    }
}
