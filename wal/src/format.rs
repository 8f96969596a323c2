//! The bytes of a segment file. Nothing else in the crate builds or reads them.
//!
//! All numbers are little-endian. `lsn(offset) = base_lsn + offset - 4096`.
//!
//! ```text
//! segment file  <seq:016x>-<first_index:016x>.wal, segment_bytes long from the start
//! ┌──────────────┬─────────┬─────────┬─────┬──────────────────────────────────┐
//! │ header 4096  │ frame   │ frame   │ ... │ zeros, or stale bytes of a former │
//! │              │ n×512   │ n×512   │     │ life of the file (other nonce)    │
//! └──────────────┴─────────┴─────────┴─────┴──────────────────────────────────┘
//!
//! header        0 magic[8]   8 version u32   12 flags u32   16 crc u32      20 zero u32
//!              24 seq        32 nonce        40 file length 48 base_lsn     56 first batch_seq
//!              64 first_index                72 previous seq, or 0          80 previous nonce
//!              88 present u32 (1 vote, 2 committed, 4 purged, 8 last)       92 zero u32
//!              96 purged term, index        112 last term, index
//!             128 vote length u32           132 committed length u32
//!             136 vote bytes, committed bytes, zeros up to 4096
//!               crc covers the whole block except itself
//!
//! frame         0 magic u32  4 crc u32       8 batch_seq    16 lsn          24 durable_upto
//!              32 payload length u32        36 records u32  40 records_crc u32
//!              44 zeros up to 64, then the records, then zeros up to a multiple of 512
//!               crc covers bytes 8..64, seeded; records_crc covers the CRCs of the records in
//!               order, so that a mixture of two frames never passes for one
//!
//! record        0 crc u32    4 length u32    8 kind u8   9 flags u8   10 zeros up to 16
//!              16 term      24 index        32 payload, zeros up to a multiple of 8
//!               crc covers bytes 4..32+length, seeded
//! ```
//!
//! *Seeded* means that the checksum starts with the segment's nonce and the LSN of the frame or
//! record. A byte range is therefore valid at one place in one life of one file only: what a
//! recycled file holds from before can never be taken for a frame, whatever its payloads are.
//!
//! *durable_upto* is the LSN up to which everything was synced when the frame was built. A valid
//! frame behind an invalid one proves by it that the invalid one was once durable.
//!
//! The version is looked at before any checksum, so that a newer format is reported as that and
//! not as corruption. Kinds and flags are never reused.

mod fields;
mod frame;
mod header;
mod record;

pub use frame::{FrameBuilder, FrameHeader, RecordsCrc};
pub use header::{Checkpoint, SegmentHeader};
pub use record::{DecodedRecord, RecordRef, record_len};

/// The format this build writes and reads.
pub const VERSION: u32 = 1;
/// Length of the segment header; the first frame begins here.
pub const HEADER_LEN: usize = 4096;
/// Frames begin and end at multiples of this, the unit in which disks write.
pub const SECTOR: usize = 512;
/// Length of a frame's header.
pub const FRAME_HEADER_LEN: usize = 64;
/// Length of a record's header.
pub const RECORD_HEADER_LEN: usize = 32;
/// The longest vote or committed mark; both fit into the segment header.
pub const MARK_LEN_MAX: usize = 1024;

const _: () = assert!(HEADER_LEN.is_multiple_of(SECTOR) && FRAME_HEADER_LEN <= SECTOR);

/// Why bytes are not what they should be.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// The bytes end before the structure does.
    #[error("{what} is truncated")]
    Short {
        /// The structure.
        what: &'static str,
    },
    /// The bytes are not such a structure at all.
    #[error("{what} has wrong magic bytes {got:02x?}")]
    Magic {
        /// The structure.
        what: &'static str,
        /// The bytes in its place.
        got: Vec<u8>,
    },
    /// A version from another build.
    #[error("format version is {found}, this build reads {VERSION}")]
    Version {
        /// The version found.
        found: u32,
    },
    /// The checksum does not match the bytes.
    #[error("{what} has checksum {got:08x}, expected {want:08x}")]
    Checksum {
        /// The structure.
        what: &'static str,
        /// The checksum in the bytes.
        got: u32,
        /// The checksum of the bytes.
        want: u32,
    },
    /// A field has a value that cannot be.
    #[error("{field} is {got}, want {want}")]
    Field {
        /// The field.
        field: &'static str,
        /// The value found.
        got: u64,
        /// What it must be.
        want: String,
    },
}

impl FormatError {
    pub(crate) fn field(field: &'static str, got: u64, want: impl Into<String>) -> Self {
        Self::Field { field, got, want: want.into() }
    }
}

#[cfg(test)]
mod tests;
