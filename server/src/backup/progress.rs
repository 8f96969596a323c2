//! How far long work has come.

/// What is being done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The file's bytes are summed up.
    Hashing,
    /// Its pages are looked at.
    Checking,
    /// Its entries are summed up.
    Summing,
    /// The store is built.
    Restoring,
}

impl Step {
    /// In a word or two.
    #[must_use]
    pub const fn text(self) -> &'static str {
        match self {
            Self::Hashing => "verifying the checksum",
            Self::Checking => "checking pages",
            Self::Summing => "computing the hash",
            Self::Restoring => "restoring",
        }
    }
}

/// Told now and then what is being done, how much of it is done, and of how much.
pub type Progress<'a> = dyn FnMut(Step, u64, u64) + 'a;
