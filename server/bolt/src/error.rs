//! What can go wrong with a file.

use std::io;

/// A file is not what it should be, or cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The disk.
    #[error("reading {len} bytes at offset {offset}")]
    Read {
        /// Where.
        offset: u64,
        /// How many bytes.
        len: usize,
        /// What went wrong.
        #[source]
        source: io::Error,
    },
    /// Neither of the two places where a database says what it is holds anything valid.
    #[error("not a bbolt database: page 0 (offset 0) {first}, page 1 {second}")]
    NoMeta {
        /// What is wrong with the first.
        first: &'static str,
        /// And with the second.
        second: &'static str,
    },
    /// The file is shorter than it says.
    #[error("truncated: expected {want} bytes, found {got}")]
    CutShort {
        /// Bytes that there should be.
        want: u64,
        /// Bytes that there are.
        got: u64,
    },
    /// A page is not what it should be.
    #[error("page {page} at offset {offset}: {what}")]
    Corrupt {
        /// The page's number.
        page: u64,
        /// Where in the file the mistake lies, or its page begins.
        offset: u64,
        /// What is wrong.
        what: String,
    },
}

/// A database could not be written.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// Where it was to go.
    #[error("writing")]
    Write(#[from] io::Error),
    /// The format has no room for it.
    #[error("a key of {key} bytes with a value of {value} bytes does not fit the format")]
    TooLarge {
        /// Length of the key.
        key: usize,
        /// Length of the value.
        value: usize,
    },
    /// Names of buckets and keys in them must ascend.
    #[error("{0} out of order")]
    Order(&'static str),
    /// What is written is not what was planned.
    #[error("the database differs from its plan: {0}")]
    Unplanned(&'static str),
}
