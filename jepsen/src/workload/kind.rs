//! The workloads that can be asked for by name.

use anyhow::ensure;
use clap::ValueEnum;

/// A kind of requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Workload {
    /// Reads, writes, deletions and compare-and-swap of single keys
    Register,
    /// Unique elements added, all read by range; also as one list in one key
    Set,
    /// Transactions that read and append to several lists
    Append,
    /// Transactions that change several keys at once, and watchers of everything
    Watch,
    /// Critical sections with and without fencing tokens; combines only with `lease`
    Lock,
    /// Leases that are renewed and then expire; combines only with `lock`
    Lease,
}

impl Workload {
    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Register => "register",
            Self::Set => "set",
            Self::Append => "append",
            Self::Watch => "watch",
            Self::Lock => "lock",
            Self::Lease => "lease",
        }
    }

    /// Whether it makes revisions that no request of a client accounts for: such a load is judged
    /// by checkers of its own.
    pub fn is_leased(self) -> bool {
        matches!(self, Self::Lock | Self::Lease)
    }

    /// Whether these can be asked for together.
    ///
    /// # Errors
    /// They cannot.
    pub fn check(workloads: &[Self]) -> anyhow::Result<()> {
        let leased = workloads.iter().filter(|workload| workload.is_leased()).count();
        ensure!(!workloads.is_empty(), "--workload must not be empty");
        ensure!(
            leased == 0 || leased == workloads.len(),
            "the lock and lease workloads create extra revisions: run them without other workloads"
        );
        Ok(())
    }

    /// Of so many requests of a mixed load, how many are of this kind. Transactions count twice,
    /// since each reads first.
    pub(super) fn weight(self) -> u64 {
        match self {
            Self::Register => 6,
            Self::Set | Self::Append | Self::Watch => 2,
            Self::Lock | Self::Lease => 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_of_the_command_line() {
        for workload in Workload::value_variants() {
            assert_eq!(workload.to_possible_value().unwrap().get_name(), workload.name());
        }
    }

    #[test]
    fn what_makes_revisions_of_its_own_stands_alone() {
        use Workload::{Lease, Lock, Register, Watch};
        assert!(
            Workload::check(&[Lock, Lease]).is_ok() && Workload::check(&[Register, Watch]).is_ok()
        );
        assert!(Workload::check(&[Lock, Watch]).is_err() && Workload::check(&[]).is_err());
    }
}
