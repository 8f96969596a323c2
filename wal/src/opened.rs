//! Opening a folder: the log that is there, or the first segment of a new one.

use std::sync::Arc;

use crate::error::Error;
use crate::format::{Checkpoint, HEADER_LEN, SegmentHeader};
use crate::memory::Memory;
use crate::options::Options;
use crate::recovery::{self, Recovery, Replay};
use crate::segment::pipeline::Pipeline;
use crate::segment::{Folder, SegmentFile};
use crate::types::{EntryId, LogIndex, Lsn, SegmentSeq};
use crate::writer::{Tail, nonce};

/// What opening found or made, ready to run.
pub(crate) struct Opened {
    pub(crate) memory: Memory,
    pub(crate) segments: Vec<Arc<SegmentFile>>,
    pub(crate) tail: Tail,
    pub(crate) pipeline: Pipeline,
    pub(crate) recovery: Recovery,
}

impl Opened {
    /// Reads the segments of `listing`. Entries up to `purged` need not be in them.
    pub(crate) fn open(
        folder: &Folder,
        options: &Options,
        listing: &recovery::Listing,
        purged: Option<EntryId>,
    ) -> Result<Self, Error> {
        let (disk, dir) = (&*folder.disk, &*folder.path);
        if listing.segments.is_empty() {
            let pipeline = Self::pipeline(folder, options, listing)?;
            return Self::begin(folder, options, pipeline);
        }
        let found = recovery::open_files(disk, dir, listing, true)?;
        let mut replay = Replay::default();
        let scanned = recovery::scan(found, &mut replay)?;
        let segments = scanned.segments.clone();
        let (first, active) =
            segments.first().zip(segments.last()).expect("the listing has at least one segment");
        if let Some(upto) = purged {
            replay.purge_unrecorded(upto)?;
        }
        replay.check_complete(first)?;
        let recovery = Recovery {
            fresh: false,
            clean: replay.clean && scanned.torn_tail.is_none(),
            torn_tail: scanned.torn_tail.clone(),
            segments: segments.len(),
            frames: replay.frames,
            records: replay.records,
            entries: replay.memory.index.end().0 - replay.memory.index.first().0,
            bytes: replay.bytes,
        };
        recovery::repair(disk, dir, &scanned, &recovery)?;
        segments.iter().rev().skip(1).for_each(|sealed| sealed.seal());
        let tail = Tail {
            active: Arc::clone(active),
            offset: scanned.offset,
            batch_seq: scanned.batch_seq,
            checkpoint: replay.checkpoint(),
        };
        let pipeline = Self::pipeline(folder, options, listing)?;
        Ok(Self { memory: replay.memory, segments, tail, pipeline, recovery })
    }

    fn pipeline(
        folder: &Folder,
        options: &Options,
        listing: &recovery::Listing,
    ) -> Result<Pipeline, Error> {
        let len = options.segment_bytes;
        let spares = recovery::adopt_spares(&*folder.disk, &folder.path, &listing.others, len)?;
        let next_id = recovery::next_spare_id(&listing.others);
        Ok(Pipeline::new(folder.clone(), len, spares, next_id))
    }

    /// The first segment of a new log.
    fn begin(folder: &Folder, options: &Options, pipeline: Pipeline) -> Result<Self, Error> {
        let spare = match pipeline.try_take() {
            Some(spare) => spare,
            None => pipeline.prepare_now()?,
        };
        let seq = SegmentSeq(1);
        let header = SegmentHeader {
            seq,
            nonce: nonce(options.nonce_seed, seq, 0),
            file_len: spare.len,
            base_lsn: Lsn(0),
            batch_seq: 1,
            first_index: LogIndex(0),
            previous: None,
            recycled: spare.recycled,
            checkpoint: Checkpoint::default(),
        };
        let active = Arc::new(SegmentFile::publish(folder, spare, header)?);
        let tail = Tail {
            active: Arc::clone(&active),
            offset: HEADER_LEN as u64,
            batch_seq: 1,
            checkpoint: Checkpoint::default(),
        };
        let recovery = Recovery { fresh: true, ..Recovery::default() };
        let (memory, segments) = (Memory::default(), vec![active]);
        Ok(Self { memory, segments, tail, pipeline, recovery })
    }
}
