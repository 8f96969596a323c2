//! All that a store still knows, in the order in which it happened: what a backup is made of.
//!
//! From the compacted revision on that is every change; of what lies below it, the version that
//! each key had then. [`History`] reads it from a view, as often as is wanted and each time the
//! same; [`Importer`](crate::Importer) makes a store of it.

mod export;
mod sorter;

use crate::error::Error;
use crate::types::KeyValueRef;

pub use export::{History, SORTED_IN_MEMORY_MAX};
pub use sorter::Scratch;

/// What happened to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// It was written.
    Version(KeyValueRef<'a>),
    /// It was deleted.
    Deletion(&'a [u8]),
}

/// History cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The store failed: stop the node.
    #[error(transparent)]
    Store(#[from] Error),
    /// Nobody wants it any more.
    #[error("the read was cancelled")]
    Unwanted,
    /// What does not fit in memory could not be put aside, or not be read back: give up.
    #[error("sorting a backup in {dir}")]
    Scratch {
        /// The folder it was put into.
        dir: String,
        /// What went wrong.
        #[source]
        source: std::io::Error,
    },
}

impl From<crate::engine::Error> for HistoryError {
    fn from(error: crate::engine::Error) -> Self {
        Self::Store(error.into())
    }
}
