//! The applier: takes committed entries, writes them as one batch, publishes what came of it.

use std::sync::Arc;

use crate::auth::AuthChange;
use crate::command::codec;
use crate::digest::Chain;
use crate::engine::{self, Blocks, Bounds, Direction, Engine, Snapshot, WriteBatch};
use crate::error::{Error, corrupt};
use crate::events::Fresh;
use crate::lease::LeaseChange;
use crate::metrics::{Metrics, Tally};
use crate::mvcc::compaction::{Cuts, Pin};
use crate::mvcc::counted_index::{Builder, CountedIndex, Cut, Overfull};
use crate::mvcc::dead_zones::DeadZones;
use crate::mvcc::kept_counts::{self, Read};
use crate::mvcc::living::Living;
use crate::mvcc::meta_cache::MetaCache;
use crate::mvcc::view::{Aside, View};
use crate::options::Options;
use crate::response::Outcome;
use crate::schema::meta::{self, State};
use crate::schema::{Table, current};
use crate::source::Written;
use crate::store::{Opened, Shared};
use crate::types::{LogPosition, Revision};

use super::key_filter::KeyFilter;
use super::known_leases::KnownLeases;
use super::machine::Machine;
use super::overlay::{Overlay, Pending, Run};
use super::{LogEntry, Payload};

/// Batches that go by before buckets of the counted index are cut again, after one had too many dead in
/// it to be read. They go when the engine compacts; trying in vain until then takes next to no time.
const UNCUT_BATCHES: u32 = 1024;

/// How far a call has come that was broken off.
#[derive(Debug, Default)]
struct Begun {
    /// Of the entries that are done.
    outcomes: Vec<Vec<Outcome>>,
    /// Commands of the next entry that are done,
    commands: usize,
    /// and their outcomes, if they are wanted.
    of_entry: Vec<Outcome>,
}

/// The store's only writer. Belongs to one thread at a time.
#[derive(Debug)]
pub struct Applier {
    shared: Arc<Shared>,
    machine: Machine,
    counts: CountedIndex,
    zones: DeadZones,
    /// Batches that are still to go by, see [`UNCUT_BATCHES`].
    uncut: u32,
    pin: Arc<Pin>,
    options: Options,
    /// Bytes of the batch's entries, of which its events may be slices.
    entry_bytes: usize,
    /// The batch contains a revision jump.
    jumped: bool,
    /// What the next call goes on with.
    begun: Option<Begun>,
    /// See [`Applier::is_late`].
    late: bool,
    /// An error came up half-way; what is in memory is not to be used any more.
    stopped: bool,
}

impl Applier {
    pub(crate) fn new(
        shared: Arc<Shared>,
        state: State,
        cuts: Cuts,
        start: Start,
        options: Options,
    ) -> Self {
        let base = shared.view();
        let (auth, alarms) = (Arc::clone(base.auth()), Arc::clone(base.alarms()));
        let filter_bytes = options.meta_cache_bytes / 4;
        let machine = Machine {
            engine: Arc::clone(&shared.source().engine),
            metrics: Arc::clone(shared.metrics()),
            state,
            cuts,
            overlay: Overlay::default(),
            batch_bytes_max: options.batch_bytes_max,
            cache: MetaCache::new(options.meta_cache_bytes - filter_bytes),
            key_filter: KeyFilter::new(filter_bytes),
            base,
            events: Fresh::new(options.event_log_bytes),
            changes: 0,
            wanted: false,
            position: LogPosition::default(),
            accepted: Chain::begin(LogPosition::default().index),
            points: Vec::new(),
            leases: KnownLeases::default(),
            lease_changes: Vec::new(),
            auth,
            auth_changes: Vec::new(),
            alarms,
            live_bytes: start.live_bytes,
            tally: Tally::default(),
        };
        let pin = Arc::clone(machine.base.pin());
        Self {
            shared,
            machine,
            counts: start.counts,
            zones: start.zones,
            uncut: 0,
            pin,
            options,
            entry_bytes: 0,
            jumped: false,
            begun: None,
            late: false,
            stopped: false,
        }
    }

    /// Applies entries, in log order, as one batch: after this all of them are visible at once,
    /// and a crash keeps all of them or none. Those that were applied before are skipped.
    ///
    /// Answers one list for each entry: an outcome per command if the entry carries commands, is
    /// new, and its outcomes are wanted; otherwise nothing.
    ///
    /// # Errors
    /// The node must stop: an entry cannot be read, or the engine failed. Nothing of the call was
    /// published, and every later call fails too. After a full disk there is another way, to
    /// [begin again](Self::begin_again).
    pub fn apply(&mut self, entries: &[LogEntry]) -> Result<Vec<Vec<Outcome>>, Error> {
        let outcomes = self.apply_while(entries, &mut || true)?;
        Ok(outcomes.expect("it goes on to the end"))
    }

    /// The same for a thread that has others waiting: `may_go_on` is asked between two commands, as each may
    /// have to read its key from disk. Answers nothing if it said no. Then nothing of it can be seen yet, and
    /// the next call, which must be with the same entries, goes on from there, on whichever thread.
    ///
    /// # Errors
    /// As for [`apply`](Self::apply).
    pub fn apply_while(
        &mut self,
        entries: &[LogEntry],
        may_go_on: &mut dyn FnMut() -> bool,
    ) -> Result<Option<Vec<Vec<Outcome>>>, Error> {
        if self.stopped {
            return Err(Error::Stopped);
        }
        // Taken back when all went well.
        self.stopped = true;
        let mut begun = self.begun.take().unwrap_or_else(|| {
            self.machine.lease_changes.clear();
            self.machine.auth_changes.clear();
            self.machine.tally = Tally::default();
            Begun::default()
        });
        for entry in &entries[begun.outcomes.len()..] {
            if !self.entry(entry, &mut begun, may_go_on)? {
                self.begun = Some(begun);
                self.stopped = false;
                return Ok(None);
            }
            begun.commands = 0;
            begun.outcomes.push(std::mem::take(&mut begun.of_entry));
        }
        if self.machine.state.applied != self.machine.base.applied() {
            self.machine.write()?;
            self.publish(may_go_on)?;
        }
        self.stopped = false;
        Ok(Some(begun.outcomes))
    }

    /// Forgets what a call of [`apply`](Self::apply) had come to that met a full disk, so that the same
    /// entries can be applied again.
    ///
    /// # Errors
    /// The disk is full still, or the engine has failed in another way.
    pub fn begin_again(&mut self) -> Result<(), Error> {
        let engine = Arc::clone(&self.shared.source().engine);
        // Says whether writes are taken, before everything is read.
        engine.write(&WriteBatch::default())?;
        let Opened { state, cuts, start, .. } =
            Opened::read(engine, self.shared.metrics(), &self.options)?;
        *self = Self::new(Arc::clone(&self.shared), state, cuts, start, self.options);
        Ok(())
    }

    /// Puts the state that `engine` holds in the place of this one, as after the installation of a
    /// snapshot: views that are held go on reading the former state, new ones read this. It must
    /// be flushed already, because what went into it is not in this member's log.
    ///
    /// # Errors
    /// It cannot be read, or is older than what has been applied; then nothing has changed.
    pub fn replace(&mut self, engine: Arc<dyn Engine>) -> Result<(), Error> {
        let Opened { source, state, cuts, start, view } =
            Opened::read(engine, self.shared.metrics(), &self.options)?;
        let applied = |state: &State| state.applied.map(|at| at.index);
        if applied(&state) < applied(&self.machine.state) {
            return Err(Error::Older { applied: self.machine.state.applied, held: state.applied });
        }
        self.shared.replace(source, &state, view);
        *self = Self::new(Arc::clone(&self.shared), state, cuts, start, self.options);
        Ok(())
    }

    /// Whether there was no time for something that the next call does as well, and that may take long: it is
    /// not for a thread that has others waiting.
    #[must_use]
    pub fn is_late(&self) -> bool {
        self.late
    }

    /// The last entry applied.
    #[must_use]
    pub fn applied(&self) -> Option<LogPosition> {
        self.machine.base.applied()
    }

    /// What the last call of [`apply`](Self::apply) did to leases, in order. What
    /// [`replace`](Self::replace) brings is not in it: then all are to be looked at anew.
    #[must_use]
    pub fn lease_changes(&self) -> &[LeaseChange] {
        &self.machine.lease_changes
    }

    /// What the last call of [`apply`](Self::apply) did to users, for who keeps their tokens, in
    /// order. After [`replace`](Self::replace) no token is known to be good.
    #[must_use]
    pub fn auth_changes(&self) -> &[AuthChange] {
        &self.machine.auth_changes
    }

    /// The commands of the last call of [`apply`](Self::apply).
    #[must_use]
    pub fn tally(&self) -> &Tally {
        &self.machine.tally
    }

    /// Without what is only for those who read.
    pub(super) fn into_machine(self) -> Machine {
        self.machine
    }

    /// Applies an entry, or goes on with it; false if that was broken off.
    fn entry(
        &mut self,
        entry: &LogEntry,
        begun: &mut Begun,
        may_go_on: &mut dyn FnMut() -> bool,
    ) -> Result<bool, Error> {
        let LogEntry { position, payload, wanted } = entry;
        let machine = &mut self.machine;
        if machine.state.applied.is_some_and(|applied| position.index <= applied.index) {
            return Ok(true);
        }
        machine.wanted = *wanted;
        machine.position = *position;
        match payload {
            Payload::Blank => {}
            Payload::Membership(bytes) => {
                machine.overlay.set_meta(meta::MEMBERSHIP, Some(bytes.to_vec()));
            }
            Payload::Commands(bytes) if bytes == Payload::REVISION_JUMP => {}
            Payload::Commands(bytes) => {
                let commands = codec::decode(bytes)
                    .map_err(|source| Error::Entry { position: *position, source })?;
                for command in &commands[begun.commands..] {
                    if !may_go_on() {
                        return Ok(false);
                    }
                    let outcome = machine.execute(command)?;
                    if *wanted {
                        begun.of_entry.push(outcome);
                    }
                    begun.commands += 1;
                }
                self.entry_bytes += bytes.len();
            }
        }
        self.jumped |= machine.jump_if_due(payload)?;
        machine.end_entry();
        machine.metrics.entries.add(1);
        Ok(true)
    }

    /// Brings what is in memory up to what was written, and shows both to readers as one.
    fn publish(&mut self, may_go_on: &mut dyn FnMut() -> bool) -> Result<(), Error> {
        self.forget_cleared()?;
        self.remember();
        let machine = &mut self.machine;
        machine.overlay.clear(self.options.batch_bytes_kept);
        let snapshot = machine.engine.snapshot();
        let (revision, reports) = (machine.state.revision, self.zones.reports());
        let living = Living::new(Arc::clone(&snapshot), revision, self.zones.map(), reports);
        self.late = false;
        if self.uncut > 0 {
            self.uncut -= 1;
        } else if !split_overfull(&mut self.counts, &living, may_go_on)? {
            self.late = !may_go_on();
            self.uncut = if self.late { 0 } else { UNCUT_BATCHES };
        }
        machine.key_filter.scan(&living, may_go_on);
        if machine.state.compacted != machine.base.compacted() {
            self.pin = self.shared.source().pin(machine.state.compacted);
        }
        let view = Arc::new(View::new(
            machine.state,
            snapshot,
            self.counts.view(),
            (self.zones.map(), self.zones.reports()),
            Aside {
                auth: Arc::clone(&machine.auth),
                alarms: Arc::clone(&machine.alarms),
                live_bytes: machine.live_bytes,
                written_bytes: machine.metrics.written_bytes.get(),
            },
            Arc::clone(&machine.metrics),
            Arc::clone(&self.pin),
        ));
        machine.base = Arc::clone(&view);
        self.shared.remember_points(&mut machine.points);
        let events = Some(machine.events.take()).filter(|_| !std::mem::take(&mut self.jumped));
        self.shared.publish(view, events, std::mem::take(&mut self.entry_bytes));
        Ok(())
    }

    /// Forgets what was cleared. Which keys that were, the state before the batch knows.
    fn forget_cleared(&mut self) -> Result<(), Error> {
        let Self { machine, counts, zones, .. } = self;
        for Run { first, end } in machine.overlay.cleared().iter() {
            let (run, forward) = (Bounds { lower: first, upper: Some(end) }, Direction::Forward);
            let before = machine.base.snapshot();
            let mut cursor = before.cursor(Table::Current, run, forward, Blocks::Pass)?;
            let mut keys = 0;
            while let Some((key, _)) = cursor.row() {
                machine.cache.remove(key);
                counts.remove(key);
                keys += 1;
                cursor.advance()?;
            }
            zones.cleared(first, end, keys);
        }
        Ok(())
    }

    fn remember(&mut self) {
        let Self { machine, counts, zones, .. } = self;
        let mut born: Vec<(Revision, &[u8])> = Vec::new();
        for (key, Pending { was_alive, now }) in machine.overlay.changed() {
            match now {
                Some(living) => {
                    machine.cache.put(key, living.meta);
                    if !was_alive {
                        counts.insert(key);
                        born.push((living.meta.create, key));
                    }
                }
                None => {
                    machine.cache.remove(key);
                    if *was_alive {
                        counts.remove(key);
                        zones.deleted(key);
                    }
                }
            }
        }
        machine.key_filter.update(born.iter().map(|(_, key)| *key), counts.view().total());
        born.sort_unstable();
        for (revision, key) in born {
            zones.created(revision, key);
        }
        zones.absorb();
        let Metrics { meta_cache_hits, meta_cache_misses, .. } = &*machine.metrics;
        meta_cache_hits.set(machine.cache.hits());
        meta_cache_misses.set(machine.cache.misses());
    }
}

/// What a store keeps in memory about its keys, made when it is opened.
#[derive(Debug)]
pub(crate) struct Start {
    pub(crate) counts: CountedIndex,
    pub(crate) zones: DeadZones,
    pub(crate) live_bytes: u64,
    /// Where the counts come from, if not from all keys.
    pub(crate) written: Option<Written>,
}

impl Start {
    /// Reads what was written down about the keys, and what has happened since. Where that, or how many
    /// `live_bytes` there are, is not known, every living key is read with its value: 0.25 s for a
    /// million small ones.
    pub(crate) fn read(
        snapshot: &dyn Snapshot,
        revision: Revision,
        live_bytes: Option<u64>,
    ) -> Result<Self, Error> {
        let zones = DeadZones::new(revision);
        if let Some(live_bytes) = live_bytes
            && let Some(read) = kept_counts::read(snapshot, revision)?
        {
            let Read { mut counts, revision, bytes, since } = read;
            split_overfull(&mut counts, snapshot, &mut || true)?;
            let written = Some(Written { revision, bytes, since, at: 0 });
            return Ok(Self { counts, zones, live_bytes, written });
        }
        let mut counts = Builder::default();
        let everything = Bounds { lower: &[], upper: None };
        let mut cursor =
            snapshot.cursor(Table::Current, everything, Direction::Forward, Blocks::Pass)?;
        let mut live_bytes = 0;
        while let Some((key, record)) = cursor.row() {
            let version = current::decode(record).map_err(corrupt(Table::Current, key))?;
            live_bytes += key.len() as u64 + u64::from(version.meta.len);
            counts.push(key);
            cursor.advance()?;
        }
        Ok(Self { counts: counts.finish(), zones, live_bytes, written: None })
    }
}

/// Cuts the counted index's overgrown buckets. Answers whether all could be read: a range that is filled
/// again soon after all in it was deleted is one bucket, with as many dead in it. And keys lie beside their
/// values, so that a bucket of large ones is some hundred megabytes, for which there may be no time.
fn split_overfull(
    counts: &mut CountedIndex,
    snapshot: &dyn Snapshot,
    may_go_on: &mut dyn FnMut() -> bool,
) -> Result<bool, Error> {
    let mut put_off = Vec::new();
    while let Some(bucket) = counts.next_overfull() {
        match read_bucket(bucket.clone(), snapshot, may_go_on) {
            Ok(cut) => counts.split(cut),
            Err(Error::Engine(error)) if error.has_given_up() => put_off.push(bucket),
            Err(error) => return Err(error),
        }
    }
    let all_read = put_off.is_empty();
    put_off.into_iter().for_each(|bucket| counts.put_off(bucket));
    Ok(all_read)
}

/// Reads a bucket's keys, and does not look for more behind the last of them.
fn read_bucket(
    bucket: Overfull,
    snapshot: &dyn Snapshot,
    may_go_on: &mut dyn FnMut() -> bool,
) -> Result<Cut, Error> {
    let (lo, hi) = (bucket.lo.clone(), bucket.hi.clone());
    let (bounds, forward) = (Bounds { lower: &lo, upper: hi.as_deref() }, Direction::Forward);
    let mut cut = Cut::new(bucket);
    let mut cursor = snapshot.cursor(Table::Current, bounds, forward, Blocks::KeepInHaste)?;
    while let Some((key, _)) = cursor.row() {
        cut.push(key);
        if cut.is_complete() {
            break;
        }
        if !may_go_on() {
            return Err(engine::Error::given_up().into());
        }
        cursor.advance()?;
    }
    Ok(cut)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Store;
    use crate::command::{Command, DeleteRange, KeyRange, Put};
    use crate::engine::MemoryEngine;
    use crate::mvcc::counted_index::BUCKET_KEYS_MAX;
    use crate::types::{LogIndex, Term};

    #[test]
    fn what_is_broken_off_after_each_command_comes_to_the_same() {
        let range = KeyRange { key: "a".into(), end: "c".into() };
        let put = |key: &'static str| {
            Command::Put(Put { key: key.into(), prev_kv: true, ..Put::default() })
        };
        let delete = Command::DeleteRange(DeleteRange { range, prev_kv: true });
        let commands = [put("a"), put("b"), delete, put("a")];
        let entry = |(index, wanted)| LogEntry {
            position: LogPosition { term: Term(1), index: LogIndex(index) },
            payload: Payload::Commands(codec::encode(&commands)),
            wanted,
        };
        let entries = [(1, true), (2, false), (3, true)].map(entry);
        let open = || Store::open(Arc::new(MemoryEngine::new()), Options::default()).unwrap();
        let ((whole, mut at_once), (parts, mut in_parts)) = (open(), open());
        let expected = at_once.apply(&entries).unwrap();

        for _ in 1..entries.len() * commands.len() {
            let mut has_time = true;
            let mut one = || std::mem::replace(&mut has_time, false);
            assert_eq!(in_parts.apply_while(&entries, &mut one).unwrap(), None);
            assert_eq!(parts.applied(), None, "nothing can be seen before the end");
        }
        assert_eq!(in_parts.apply(&entries).unwrap(), expected);
        assert_eq!(parts.digests(entries.len()), whole.digests(entries.len()));
        assert_eq!(parts.applied(), whole.applied());
    }

    /// Whoever has others waiting reads a part of them and leaves it to the next batch.
    #[test]
    fn a_bucket_that_takes_long_to_read_is_cut_later() {
        let (_, mut applier) =
            Store::open(Arc::new(MemoryEngine::new()), Options::default()).unwrap();
        let put = |n: u64| Command::Put(Put { key: format!("{n:04}").into(), ..Put::default() });
        let entry = |index, keys: std::ops::Range<u64>| LogEntry {
            position: LogPosition { term: Term(1), index: LogIndex(index) },
            payload: Payload::Commands(codec::encode(&keys.map(put).collect::<Vec<_>>())),
            wanted: false,
        };
        let keys = BUCKET_KEYS_MAX + 1;
        let mut asked = 0;
        let mut has_time = || {
            asked += 1;
            asked < keys + keys / 2
        };
        let done = applier.apply_while(&[entry(1, 0..keys)], &mut has_time).unwrap();
        assert!(done.is_some() && applier.is_late());
        assert_eq!(applier.counts.view().buckets(), 1);
        applier.apply(&[entry(2, 0..1)]).unwrap();
        assert!(!applier.is_late());
        assert_eq!(applier.counts.view().buckets(), 2);
    }

    /// So many keys that their bucket is to be cut, among thousands that have died.
    fn refilled(alive: std::ops::Range<usize>) -> (MemoryEngine, CountedIndex) {
        let (engine, mut counts) = (MemoryEngine::new(), CountedIndex::default());
        let keys: Vec<_> = (0..5000).map(|n| format!("{n:04}")).collect();
        let (mut before, mut after) = (WriteBatch::default(), WriteBatch::default());
        for (n, key) in keys.iter().enumerate() {
            before.put(Table::Current, key.as_bytes(), b"");
            if alive.contains(&n) {
                counts.insert(key.as_bytes());
            } else {
                after.delete(Table::Current, key.as_bytes());
            }
        }
        engine.write(&before).unwrap();
        engine.write(&after).unwrap();
        (engine, counts)
    }

    #[test]
    fn a_bucket_is_cut_without_a_step_over_the_dead_behind_it() {
        let alive = usize::try_from(BUCKET_KEYS_MAX).unwrap() + 1;
        let (engine, mut counts) = refilled(0..alive);
        assert!(split_overfull(&mut counts, &*engine.snapshot(), &mut || true).unwrap());
        assert_eq!(counts.view().buckets(), 2);
    }

    #[test]
    fn a_bucket_is_cut_later_if_many_have_died_before_its_keys() {
        let alive = usize::try_from(BUCKET_KEYS_MAX).unwrap() + 1;
        let (engine, mut counts) = refilled(5000 - alive..5000);
        assert!(!split_overfull(&mut counts, &*engine.snapshot(), &mut || true).unwrap());
        assert_eq!(counts.view().buckets(), 1);
        // As after a compaction.
        engine.flush().unwrap();
        assert!(split_overfull(&mut counts, &*engine.crash().snapshot(), &mut || true).unwrap());
        assert_eq!(counts.view().buckets(), 2);
    }
}
