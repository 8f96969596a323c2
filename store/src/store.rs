//! The store as everybody but the applier holds it: views to read, and the upkeep that no answer
//! depends on.

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::Mutex;

use crate::alarm::Alarms;
use crate::apply::Applier;
use crate::auth::Auth;
use crate::digest::{Chain, Point, Points};
use crate::engine::{Engine, RocksEngine, RocksOptions, Sizes, Table, TableFile, WriteBatch};
use crate::error::{Error, corrupt};
use crate::events::{EventLog, Fresh};
use crate::metrics::Metrics;
use crate::mvcc::compaction::Cuts;
use crate::mvcc::view::{Aside, View};
use crate::options::Options;
use crate::schema::meta::{self, State};
use crate::source::{PhysicalProgress, Source, Written};
use crate::types::{LogIndex, LogPosition, Revision};

use crate::apply::{Start, ahead};

/// A handle to the store. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Store {
    shared: Arc<Shared>,
}

/// What the handles and the applier share.
#[derive(Debug)]
pub(crate) struct Shared {
    source: ArcSwap<Source>,
    view: ArcSwap<View>,
    /// Oldest first.
    superseded: Mutex<Vec<Superseded>>,
    events: EventLog,
    points: Mutex<Points>,
    metrics: Arc<Metrics>,
}

/// A view that a reader still held when a newer one was published.
#[derive(Debug)]
struct Superseded {
    view: Weak<View>,
    /// When [`Store::oldest_view_age`] first saw it.
    since: Option<Duration>,
}

/// What is read when a store begins, before anything is applied to it.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) source: Source,
    pub(crate) state: State,
    pub(crate) cuts: Cuts,
    pub(crate) start: Start,
    pub(crate) view: View,
}

impl Opened {
    pub(crate) fn read(
        engine: Arc<dyn Engine>,
        metrics: &Arc<Metrics>,
        options: &Options,
    ) -> Result<Self, Error> {
        check_schema(&*engine)?;
        let state = read_state(engine.snapshot().get(Table::Meta, meta::STATE)?)?;
        ahead::take_back(&*engine, state.revision)?;
        let snapshot = engine.snapshot();
        let cuts = read_cuts(snapshot.get(Table::Meta, meta::COMPACTION)?)?;
        let live_bytes = match snapshot.get(Table::Meta, meta::LIVE)? {
            Some(record) if !options.recount => meta::decode_live(&record, state.applied)
                .map_err(corrupt(Table::Meta, meta::LIVE))?,
            _ => None,
        };
        let start = Start::read(&*snapshot, state.revision, live_bytes)?;
        let aside = Aside {
            auth: Arc::new(Auth::read(&*snapshot)?),
            alarms: Arc::new(Alarms::read(&*snapshot)?),
            live_bytes: start.live_bytes,
            written_bytes: metrics.written_bytes.get(),
        };
        let counts = start.written.map(|written| Written { at: aside.written_bytes, ..written });
        let source = Source::new(engine, counts, options.start_bytes_max);
        let view = View::new(
            state,
            snapshot,
            start.counts.view(),
            (start.zones.map(), start.zones.reports()),
            aside,
            Arc::clone(metrics),
            source.pin(state.compacted),
        );
        if options.recount {
            // Nor is the next start to go by what was written down before.
            let mut batch = WriteBatch::default();
            batch.put_with(Table::Meta, meta::LIVE, |out| {
                meta::encode_live(state.applied, start.live_bytes, out);
            });
            source.engine.write(&batch)?;
            source.renew_counts(&view)?;
        }
        Ok(Self { source, state, cuts, start, view })
    }
}

/// What an engine holds, as far as consensus is concerned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    /// The last log entry in it.
    pub applied: Option<LogPosition>,
    /// What the consensus layer stored about the members.
    pub membership: Option<Bytes>,
}

impl Held {
    /// Reads it from an engine that no store has been opened on.
    ///
    /// # Errors
    /// It cannot be read, or another version of this code wrote it.
    pub fn read(engine: &dyn Engine) -> Result<Self, Error> {
        check_schema(engine)?;
        let snapshot = engine.snapshot();
        let state = read_state(snapshot.get(Table::Meta, meta::STATE)?)?;
        let membership = snapshot.get(Table::Meta, meta::MEMBERSHIP)?;
        Ok(Self { applied: state.applied, membership })
    }
}

impl Store {
    /// Opens the store in a folder, making it if there is none.
    ///
    /// # Errors
    /// It cannot be opened or read.
    pub fn open_dir(
        dir: &Path,
        rocks: &RocksOptions,
        options: Options,
    ) -> Result<(Self, Applier), Error> {
        Self::open(Arc::new(RocksEngine::open(dir, rocks)?), options)
    }

    /// Opens the store that an engine holds, and the one applier that may write to it.
    ///
    /// # Errors
    /// It cannot be read, or another version of this code wrote it.
    pub fn open(engine: Arc<dyn Engine>, options: Options) -> Result<(Self, Applier), Error> {
        let metrics = Arc::new(Metrics::default());
        let Opened { source, state, cuts, start, view } = Opened::read(engine, &metrics, &options)?;
        let points = Mutex::new(Points::of(&state));
        let shared = Arc::new(Shared {
            source: ArcSwap::from_pointee(source),
            events: EventLog::new(options.event_log_bytes, view.revision()),
            view: ArcSwap::from_pointee(view),
            superseded: Mutex::default(),
            points,
            metrics,
        });
        // Once is enough.
        let options = Options { recount: false, ..options };
        let applier = Applier::new(Arc::clone(&shared), state, cuts, start, options);
        Ok((Self { shared }, applier))
    }

    /// Superseded versions that readers have stepped over; a flush makes them go away.
    #[must_use]
    pub fn stale_steps(&self) -> u64 {
        self.shared.source().engine.stale_steps()
    }

    /// Whether whatever is applied now may have to wait, for seconds maybe, until flushes and
    /// compactions have caught up.
    #[must_use]
    pub fn holds_back(&self) -> bool {
        self.shared.source().engine.holds_back()
    }

    /// The newest published state.
    #[must_use]
    pub fn view(&self) -> Arc<View> {
        self.shared.view()
    }

    /// How long the oldest open view has been superseded, or zero if no such view is open. A
    /// superseded view keeps compaction from freeing disk space.
    ///
    /// The store has no clock: a view's age counts from the first call that sees it. Call this
    /// periodically, with `now` from one monotonic clock.
    #[must_use]
    pub fn oldest_view_age(&self, now: Duration) -> Duration {
        let mut superseded = self.shared.superseded.lock();
        superseded.retain(|held| held.view.strong_count() > 0);
        let oldest = superseded.iter_mut().map(|held| *held.since.get_or_insert(now)).min();
        now.saturating_sub(oldest.unwrap_or(now))
    }

    /// The newest events. They are published after the view that they led to.
    #[must_use]
    pub fn events(&self) -> &EventLog {
        &self.shared.events
    }

    /// The last log entry that has been applied and published.
    #[must_use]
    pub fn applied(&self) -> Option<LogPosition> {
        self.view().applied()
    }

    /// The last log entry whose effects a crash right now would leave: the log may be purged up
    /// to here, and no further.
    ///
    /// # Errors
    /// The store failed.
    pub fn persisted(&self) -> Result<Option<LogPosition>, Error> {
        Ok(self.shared.source().persisted_state()?.applied)
    }

    /// What the consensus layer last stored about the members.
    ///
    /// # Errors
    /// The store failed.
    pub fn membership(&self) -> Result<Option<Bytes>, Error> {
        self.view().membership()
    }

    /// Makes everything applied so far durable. Blocks for as long as that takes.
    ///
    /// # Errors
    /// The store failed.
    pub fn flush(&self) -> Result<(), Error> {
        Ok(self.shared.source().engine.flush()?)
    }

    /// Does the same, and sees to it that the next start has little to read. For the end, when nothing
    /// is applied any more.
    ///
    /// # Errors
    /// The store failed.
    pub fn settle(&self) -> Result<(), Error> {
        self.shared.source().settle(&self.view())
    }

    /// Copies the store into `dir`, which must not exist. The copy holds everything applied
    /// before the call, and maybe more: what it holds is read from inside it.
    ///
    /// # Errors
    /// The store failed, or `dir` cannot be made.
    pub fn checkpoint(&self, dir: &Path) -> Result<(), Error> {
        Ok(self.shared.source().engine.checkpoint(dir)?)
    }

    /// How much room the store takes.
    ///
    /// # Errors
    /// The store failed.
    pub fn sizes(&self) -> Result<Sizes, Error> {
        Ok(self.shared.source().engine.sizes()?)
    }

    /// About how many bytes of history can be read: what came after the compacted revision.
    ///
    /// # Errors
    /// The store failed.
    pub fn history_bytes(&self) -> Result<u64, Error> {
        let first = Revision(self.view().compacted().0 + 1);
        Ok(self.shared.source().engine.log_bytes_from(first)?)
    }

    /// What applying has done, at no more than `limit` of the entries that it passed lately, the
    /// newest first. Members that have done the same have the same chain at the same entry.
    #[must_use]
    pub fn digests(&self, limit: usize) -> Vec<Point> {
        self.shared.points.lock().sample(limit)
    }

    /// The same at one entry, if it is remembered.
    #[must_use]
    pub fn digest_at(&self, index: LogIndex) -> Option<Chain> {
        self.shared.points.lock().at(index)
    }

    /// The files that hold flushed records. None of them changes for as long as it is named here.
    ///
    /// # Errors
    /// The store failed.
    pub fn table_files(&self) -> Result<Vec<TableFile>, Error> {
        Ok(self.shared.source().engine.table_files()?)
    }

    /// The first damage to its files that the store has met, whoever met it.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        self.shared.source().engine.damage()
    }

    /// What the store did since it was opened.
    #[must_use]
    pub fn metrics(&self) -> &Metrics {
        &self.shared.metrics
    }

    /// Removes what compaction has made unreadable, as far as it may be, and writes down for the next
    /// start how many keys live where, if it would have much to read: nobody can observe either,
    /// and members may differ in it. To be called now and then, after compactions and until
    /// [`PhysicalProgress::done`] is what was wanted, from a thread of the caller's; it works for
    /// as long as it takes to rewrite the table of deletions, and flushes first if the compaction
    /// is not durable yet. May be stopped at any moment by a crash.
    ///
    /// # Errors
    /// The store failed.
    pub fn physical_compaction_step(&self) -> Result<PhysicalProgress, Error> {
        self.shared.source().step(&self.view())
    }
}

impl Shared {
    pub(crate) fn view(&self) -> Arc<View> {
        self.view.load_full()
    }

    fn set_view(&self, view: Arc<View>) {
        let old = self.view.swap(view);
        if Arc::strong_count(&old) > 1 {
            let mut superseded = self.superseded.lock();
            if superseded.len() == superseded.capacity() {
                superseded.retain(|held| held.view.strong_count() > 0);
            }
            superseded.push(Superseded { view: Arc::downgrade(&old), since: None });
        }
    }

    /// Shows a view, and then what led to it: whoever sees events can read what they led to.
    pub(crate) fn publish(&self, view: Arc<View>, events: Option<Fresh>, entry_bytes: usize) {
        let revision = view.revision();
        self.set_view(view);
        match events {
            Some(events) => self.events.append(events, revision, entry_bytes),
            // The revision jumped. The event log holds no gaps, so watchers read the table.
            None => self.events.restart(revision),
        }
    }

    pub(crate) fn source(&self) -> Arc<Source> {
        self.source.load_full()
    }

    pub(crate) fn remember_points(&self, fresh: &mut Vec<Point>) {
        let mut points = self.points.lock();
        fresh.drain(..).for_each(|point| points.push(point));
    }

    /// Shows another source's data from now on.
    pub(crate) fn replace(&self, source: Source, state: &State, view: View) {
        // A step of removal that is under way keeps to the source it began with. One that begins
        // between the two lines finds nothing it might remove too early: the new source's pins
        // are held by the view that is about to be shown.
        self.source.store(Arc::new(source));
        *self.points.lock() = Points::of(state);
        let revision = view.revision();
        self.set_view(Arc::new(view));
        self.events.restart(revision);
    }

    pub(crate) fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
    }
}

/// A new store is marked with the version of its schema, an old one must have this code's.
fn check_schema(engine: &dyn Engine) -> Result<(), Error> {
    let known = meta::SCHEMA_VERSION;
    let mut found = None;
    engine.get_with(Table::Meta, meta::SCHEMA, &mut |bytes| found = bytes.first().copied())?;
    match found {
        Some(found) if found == known => Ok(()),
        Some(found) => Err(Error::Schema { found, known }),
        None => {
            let mut batch = WriteBatch::default();
            batch.put(Table::Meta, meta::SCHEMA, &[known]);
            engine.write(&batch)?;
            // Empty as it is, it is this code's from now on.
            Ok(engine.flush()?)
        }
    }
}

pub(crate) fn read_state(record: Option<Bytes>) -> Result<State, Error> {
    let Some(record) = record else { return Ok(State::EMPTY) };
    check_format(&record, meta::FORMAT_CHAINED)?;
    State::decode(&record).map_err(corrupt(Table::Meta, meta::STATE))
}

pub(crate) fn read_cuts(record: Option<Bytes>) -> Result<Cuts, Error> {
    let Some(record) = record else { return Ok(Cuts::default()) };
    check_format(&record, meta::FORMAT)?;
    let pending =
        meta::decode_compaction(&record).map_err(corrupt(Table::Meta, meta::COMPACTION))?;
    Ok(Cuts::new(pending))
}

/// The record has passed the engine's checksum, so a higher format means a newer release. Reporting
/// corruption would have the member replace its store.
fn check_format(record: &[u8], known: u8) -> Result<(), Error> {
    match record.first() {
        Some(&found) if found > known => Err(Error::Schema { found, known }),
        _ => Ok(()),
    }
}
