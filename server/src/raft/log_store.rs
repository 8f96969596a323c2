//! openraft's log storage on the wal.
//!
//! Vote, entries, truncation and purge all go into the wal's one ordered stream, so that none of
//! them can become durable before an earlier one. Only the vote is waited for here: openraft
//! awaits it before it sends anything that depends on it. Entries report through their callback
//! once they are on disk; the commit mark is a hint and rides along with the next group.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use futures_util::{Stream, stream};
use keelson_wal as wal;
use keelson_wal::Wal;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use tokio::sync::{Mutex, RwLock, oneshot};

use super::codec;
use super::types::{Entry, LogId, TypeConfig, Vote};
use super::write_here::WriteHere;

/// Entries are handed to apply and replication in pieces of about this many bytes, so that a long
/// backlog never sits in memory whole.
pub(super) const READ_CHUNK_BYTES: usize = 4 << 20;

/// The log as openraft sees it; clones share one wal.
#[derive(Clone, Debug)]
pub(crate) struct LogStore {
    pub(super) wal: Wal,
    write_here: Arc<WriteHere>,
    /// Whose turn it is while the log is short of room.
    pub(super) turns: Arc<Mutex<()>>,
    /// Held by who hands batches to Raft, or by one who keeps all of them back.
    pub(super) gate: Arc<RwLock<()>>,
    /// When this leader stops taking proposals unless a quorum answers first; `None` for a single voter.
    /// Another member may lead by then, and the proposals would be lost.
    pub(super) lease_end: Arc<parking_lot::Mutex<Option<tokio::time::Instant>>>,
    /// The highest entry that replication could not read. Housekeeping purges the log past it.
    pub(super) unreadable: Arc<parking_lot::Mutex<Option<u64>>>,
}

impl LogStore {
    pub(crate) fn new(wal: Wal, write_here: Arc<WriteHere>) -> Self {
        Self {
            wal,
            write_here,
            turns: Arc::default(),
            gate: Arc::default(),
            lease_end: Arc::default(),
            unreadable: Arc::default(),
        }
    }

    /// Reads entries of `range` that are in the log, up to `bytes_max`, at least one if there is
    /// one.
    pub(super) fn read(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let entries = self.wal.entries(range, bytes_max).map_err(io::Error::other)?;
        entries.into_iter().map(decode_entry).collect()
    }

    /// The next piece of `range`. What is in memory no more is read by another thread: a member that was away
    /// has missed it, and its disk may take its time.
    async fn read_piece(&self, range: Range<u64>) -> io::Result<Vec<Entry>> {
        if self.wal.is_in_memory(wal::LogIndex(range.start)) {
            return self.read(range, READ_CHUNK_BYTES);
        }
        let log = self.clone();
        let reading = tokio::task::spawn_blocking(move || log.read(range, READ_CHUNK_BYTES));
        reading.await.map_err(io::Error::other)?
    }

    /// Like `read_piece`, but returns nothing for a corrupt entry, because any error would stop Raft.
    /// The follower gets a snapshot once the entry is purged.
    async fn read_for_follower(&self, range: Range<u64>) -> io::Result<Vec<Entry>> {
        let mut range = self.clip(&range);
        loop {
            match self.read_piece(range.clone()).await {
                Err(error) if is_corruption(&error) && range.end - range.start > 1 => {
                    range.end = range.start.midpoint(range.end);
                }
                Err(error) if is_corruption(&error) => {
                    let (mut known, index) = (self.unreadable.lock(), range.start);
                    if *known < Some(index) {
                        *known = Some(index);
                        tracing::error!(%error, index, "cannot read a WAL entry: the follower gets a snapshot");
                    }
                    return Ok(Vec::new());
                }
                read => return read,
            }
        }
    }

    /// The first entry that is there, or would be the next.
    pub(super) fn first_index(&self) -> u64 {
        self.wal.state().purged.map_or(0, |id| id.index.0 + 1)
    }

    /// The last entry, or where the log begins.
    pub(crate) fn last(&self) -> Option<LogId> {
        let state = self.wal.state();
        state.last.or(state.purged).map(log_id)
    }

    /// Whether the log holds just this entry, or did before it was purged. The disk is not asked.
    pub(crate) fn holds(&self, id: &LogId) -> bool {
        let found = self.wal.entry_id(wal::LogIndex(id.index));
        let is_there = found.is_ok_and(|found| found.map(log_id) == Some(*id));
        // Looked at last, as what was there may go meanwhile.
        is_there || self.wal.state().purged.is_some_and(|purged| id.index <= purged.index.0)
    }

    /// The part of `range` that the log holds.
    fn clip(&self, range: &impl RangeBounds<u64>) -> Range<u64> {
        let state = self.wal.state();
        let first = state.purged.map_or(0, |id| id.index.0 + 1);
        let end = state.last.map_or(0, |id| id.index.0 + 1);
        let from = match range.start_bound() {
            Bound::Included(&index) => index,
            Bound::Excluded(&index) => index.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(&index) => index.saturating_add(1),
            Bound::Excluded(&index) => index,
            Bound::Unbounded => u64::MAX,
        };
        from.max(first)..to.min(end)
    }
}

fn is_corruption(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
    matches!(cause, Some(wal::Error::Corrupt { .. } | wal::Error::Io { .. }))
}

fn decode_entry(entry: wal::Entry) -> io::Result<Entry> {
    let payload = codec::decode_payload(&entry.payload)?;
    Ok(Entry { log_id: log_id(entry.id), payload })
}

fn log_id(id: wal::EntryId) -> LogId {
    codec::log_id(id.term.0, id.index.0)
}

pub(super) fn entry_id(id: &LogId) -> wal::EntryId {
    wal::EntryId { term: wal::Term(id.leader_id.term), index: wal::LogIndex(id.index) }
}

/// A completion that wakes a waiting task.
pub(super) fn waited() -> (wal::Done, oneshot::Receiver<Result<(), wal::Error>>) {
    let (sender, receiver) = oneshot::channel();
    // A waiter that is gone needs no answer: openraft has been stopped meanwhile.
    (Box::new(move |result| drop(sender.send(result))), receiver)
}

/// A completion nobody waits for: a failure poisons the wal, and the next call reports it.
fn unwatched() -> wal::Done {
    Box::new(drop)
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let mut rest = self.clip(&range);
        let mut entries = Vec::new();
        while rest.start < rest.end {
            let piece = self.read(rest.clone(), READ_CHUNK_BYTES)?;
            let Some(last) = piece.last() else { break };
            rest.start = last.log_id.index + 1;
            entries.extend(piece);
        }
        Ok(entries)
    }

    /// What is sent to another member. If the first of it has been purged meanwhile that is nothing:
    /// behind a gap the other log would refuse it, and end.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        // Another leader's may take their place before they are read. What was sent before does not lead to
        // those.
        let first = self.wal.entry_id(wal::LogIndex(start)).map_err(io::Error::other)?;
        let mut entries = self.read_for_follower(start..end).await?;
        if entries.first().map(|entry| entry_id(&entry.log_id)) != first {
            entries.clear();
        }
        Ok(entries)
    }

    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let state = (self.clone(), self.clip(&range), VecDeque::new());
        stream::unfold(state, |(log, mut rest, mut ready)| async move {
            let item = next_entry(&log, &mut rest, &mut ready).await.transpose()?;
            Some((item, (log, rest, ready)))
        })
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        #[cfg(feature = "planted-defects")]
        if super::defects::forgets_votes() {
            return Ok(super::defects::vote_of(self.last()));
        }
        self.wal.vote().map(codec::decode_vote).transpose().map_err(Into::into)
    }
}

async fn next_entry(
    log: &LogStore,
    rest: &mut Range<u64>,
    ready: &mut VecDeque<Entry>,
) -> io::Result<Option<Entry>> {
    if ready.is_empty() && rest.start < rest.end {
        ready.extend(log.read_piece(rest.clone()).await?);
        rest.start = ready.back().map_or(rest.end, |entry| entry.log_id.index + 1);
    }
    Ok(ready.pop_front())
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let state = self.wal.state();
        let last_purged_log_id = state.purged.map(log_id);
        Ok(LogState {
            last_purged_log_id,
            last_log_id: state.last.map(log_id).or(last_purged_log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        #[cfg(feature = "planted-defects")]
        if super::defects::forgets_votes() {
            return Ok(());
        }
        let (done, saved) = waited();
        self.wal.save_vote(codec::encode_vote(vote), done).map_err(io::Error::other)?;
        let result = saved.await.map_err(|_| io::Error::other("the WAL stopped"))?;
        result.map_err(io::Error::other)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let mark = codec::encode_committed(committed.as_ref());
        self.wal.save_committed(mark).map_err(io::Error::other)
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        let mark = self.wal.committed().map(codec::decode_committed).transpose()?;
        Ok(mark.flatten())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let encode = |entry: Entry| wal::Entry {
            id: entry_id(&entry.log_id),
            payload: codec::encode_payload(entry.payload),
        };
        let entries: Vec<_> = entries.into_iter().map(encode).collect();
        self.wait_for_room(&entries).await;
        let bytes = entries.iter().map(|entry| entry.payload.len()).sum();
        let done = move |result: Result<(), wal::Error>| {
            callback.io_completed(result.map_err(io::Error::other));
        };
        let append = if self.write_here.suits(bytes) { Wal::append_here } else { Wal::append };
        append(&self.wal, entries, Box::new(done)).map_err(io::Error::other)
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        let last_kept = last_log_id.as_ref().map(entry_id);
        self.wal.truncate_after(last_kept, unwatched()).map_err(io::Error::other)
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        self.wal.purge(entry_id(&log_id), unwatched()).map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::pin::pin;
    use std::sync::mpsc;

    use futures_util::FutureExt;
    use keelson_wal::disk::{FaultyDisk, Keep};
    use keelson_wal::{Options, WriterMode};
    use openraft::EntryPayload;
    use tokio::runtime::Builder;

    use super::super::types::MemberId;
    use super::*;

    fn open(disk: &FaultyDisk) -> LogStore {
        let options = Options { segment_bytes: 1 << 20, ..Options::default() };
        let (wal, _) = Wal::open(Arc::new(disk.clone()), Path::new("/wal"), options).unwrap();
        LogStore::new(wal, Arc::default())
    }

    #[tokio::test]
    async fn what_is_sent_begins_where_it_was_asked_for() {
        let mut log = open(&FaultyDisk::new(1));
        let payload = codec::encode_payload(EntryPayload::Blank);
        let entry =
            |index| wal::Entry { id: wal::EntryId::new(1, index), payload: payload.clone() };
        log.wal.append((1..6).map(entry).collect(), unwatched()).unwrap();
        log.wal.purge(wal::EntryId::new(1, 3), unwatched()).unwrap();
        for (start, expected) in [(2, vec![]), (3, vec![]), (4, vec![4, 5]), (5, vec![5])] {
            let entries = log.limited_get_log_entries(start, 6).await.unwrap();
            let found: Vec<_> = entries.iter().map(|entry| entry.log_id.index).collect();
            assert_eq!(found, expected, "from {start}");
        }
    }

    /// They follow an entry that this log has no more, and the other member does.
    #[test]
    fn what_another_leader_has_put_there_meanwhile_is_not_sent() {
        let options = Options {
            segment_bytes: 1 << 20,
            ring_bytes: 0,
            writer: WriterMode::Inline,
            ..Options::default()
        };
        let disk = Arc::new(FaultyDisk::new(1));
        let (log, _) = Wal::open(disk, Path::new("/wal"), options).unwrap();
        let payload = codec::encode_payload(EntryPayload::Blank);
        let append = |term, indexes: Range<u64>| {
            let id = |index| wal::EntryId::new(term, index);
            let entry = |index| wal::Entry { id: id(index), payload: payload.clone() };
            log.append(indexes.map(entry).collect(), unwatched()).unwrap();
        };
        append(1, 1..6);

        let one_thread = Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
        let sent = one_thread.block_on(async {
            let (go_on, told) = mpsc::channel::<()>();
            let busy = tokio::task::spawn_blocking(move || told.recv());
            let mut reader = LogStore::new(log.clone(), Arc::default());
            let mut reading = pin!(reader.limited_get_log_entries(4, 6));
            assert!(reading.as_mut().now_or_never().is_none(), "the other thread is busy");
            log.truncate_after(Some(wal::EntryId::new(1, 2)), unwatched()).unwrap();
            append(2, 3..6);
            go_on.send(()).unwrap();
            busy.await.unwrap().unwrap();
            reading.await.unwrap()
        });
        assert!(sent.is_empty(), "{sent:?}");
    }

    /// Each heartbeat asks it, and the disk may take its time.
    #[test]
    fn whether_an_entry_is_there_is_known_without_the_disk() {
        let disk = FaultyDisk::new(1);
        let options = Options {
            segment_bytes: 1 << 20,
            ring_bytes: 0,
            writer: WriterMode::Inline,
            ..Options::default()
        };
        let (wal, _) = Wal::open(Arc::new(disk.clone()), Path::new("/wal"), options).unwrap();
        let log = LogStore::new(wal, Arc::default());
        let payload = codec::encode_payload(EntryPayload::Blank);
        let entry =
            |index| wal::Entry { id: wal::EntryId::new(1, index), payload: payload.clone() };
        log.wal.append((1..6).map(entry).collect(), unwatched()).unwrap();
        log.wal.purge(wal::EntryId::new(1, 2), unwatched()).unwrap();
        disk.kill();
        assert!(log.read(3..4, 1).is_err(), "it is on the disk alone");
        let holds = |term, index| log.holds(&codec::log_id(term, index));
        assert!((1..6).all(|index| holds(1, index)));
        assert!(!holds(2, 3) && !holds(1, 6));
    }

    /// A member that forgot a vote could give another one in the same term.
    #[tokio::test]
    async fn votes_outlive_a_power_cut() {
        let disk = FaultyDisk::new(1);
        let mut log = open(&disk);
        assert_eq!(log.read_vote().await.unwrap(), None);
        for vote in [Vote::new(3, MemberId(2)), Vote::new_committed(3, MemberId(2))] {
            log.save_vote(&vote).await.unwrap();
            disk.crash(Keep::Nothing);
            // Its threads may be busy with files whose names the next one gives again.
            drop(log);
            log = open(&disk);
            assert_eq!(log.read_vote().await.unwrap(), Some(vote));
        }
    }
}
