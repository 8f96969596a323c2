//! RocksDB as an engine: the only folder that names it. Its own log is off for every write without
//! exception, and all column families flush as one (`atomic_flush`); the two together are what
//! makes a crash leave an exact prefix of the batches written.

mod damage;
mod filter;
mod snapshot;
mod tuning;

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{ColumnFamily, DB, FlushOptions, ReadOptions, ReadTier, WriteOptions, properties};

use crate::schema::{Table, log};
use crate::types::Revision;

use super::{Effect, Engine, Error, Sizes, Snapshot, TableFile, WriteBatch};
use filter::DeletedFloor;
pub use tuning::{OPEN_TABLES_MAX, RocksOptions};

/// See the module.
pub struct RocksEngine {
    db: Arc<Db>,
    without_log: WriteOptions,
    deleted_floor: DeletedFloor,
    /// Bytes written to the `log` column family since the database was opened.
    log_written: AtomicU64,
    /// The value of `log_written` before the last completed [`Engine::flush`].
    log_flushed: AtomicU64,
}

/// The database with its column families at hand.
struct Db {
    inner: DB,
    stale_steps: AtomicU64,
    /// The first damage that anybody has met.
    damage: OnceLock<String>,
}

impl Db {
    /// Like the function of the same name, and remembers damage.
    fn failed(&self, doing: &'static str) -> impl Fn(rocksdb::Error) -> Error + '_ {
        move |cause| {
            let error = failed(doing)(cause);
            if error.damage {
                self.damage.get_or_init(|| error.to_string());
            }
            error
        }
    }

    fn family(&self, table: Table) -> &ColumnFamily {
        self.inner.cf_handle(table.name()).expect("opened with every table")
    }
}

impl std::fmt::Debug for RocksEngine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RocksEngine").field("path", &self.db.inner.path()).finish_non_exhaustive()
    }
}

impl RocksEngine {
    /// Opens the database in `dir`, making it if there is none.
    ///
    /// # Errors
    /// It cannot be opened: held by another process, damaged, or the disk fails.
    pub fn open(dir: &Path, options: &RocksOptions) -> Result<Self, Error> {
        let deleted_floor = DeletedFloor::default();
        let (db_options, families) = tuning::configure(options, &deleted_floor);
        let inner =
            DB::open_cf_descriptors(&db_options, dir, families).map_err(failed("opening"))?;
        let mut without_log = WriteOptions::default();
        without_log.disable_wal(true);
        Ok(Self {
            db: Arc::new(Db { inner, stale_steps: AtomicU64::new(0), damage: OnceLock::new() }),
            without_log,
            deleted_floor,
            log_written: AtomicU64::new(0),
            log_flushed: AtomicU64::new(0),
        })
    }

    fn int_property(&self, table: Table, name: &properties::PropName) -> Result<u64, Error> {
        let family = self.db.family(table);
        let value = self.db.inner.property_int_value_cf(family, name);
        Ok(value.map_err(self.db.failed("reading sizes"))?.unwrap_or(0))
    }
}

impl Engine for RocksEngine {
    fn write(&self, batch: &WriteBatch) -> Result<(), Error> {
        let families = Table::ALL.map(|table| self.db.family(table));
        // Each record has a little of its own around key and value.
        let room = batch.bytes() + batch.len() * 16;
        let mut native = rocksdb::WriteBatch::with_capacity_bytes(room);
        let mut log_bytes = 0;
        for write in batch.iter() {
            if let (Table::Log, Effect::Put(value)) = (write.table, &write.effect) {
                log_bytes += write.key.len() + value.len();
            }
            let family = families[write.table as usize];
            match write.effect {
                Effect::Put(value) => native.put_cf(family, write.key, value),
                Effect::Delete => native.delete_cf(family, write.key),
                Effect::DeleteUpTo(end) => native.delete_range_cf(family, write.key, end),
            }
        }
        self.db.inner.write_opt(native, &self.without_log).map_err(self.db.failed("writing"))?;
        self.log_written.fetch_add(log_bytes as u64, Ordering::Release);
        Ok(())
    }

    fn get_with(
        &self,
        table: Table,
        key: &[u8],
        read: &mut dyn FnMut(&[u8]),
    ) -> Result<bool, Error> {
        let found = self.db.inner.get_pinned_cf(self.db.family(table), key);
        Ok(found.map_err(self.db.failed("reading"))?.map(|value| read(&value)).is_some())
    }

    fn persisted_meta(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::Persisted);
        let found = self.db.inner.get_pinned_cf_opt(self.db.family(Table::Meta), key, &options);
        let found = found.map_err(self.db.failed("reading the persisted state"))?;
        Ok(found.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(snapshot::RocksSnapshot::new(Arc::clone(&self.db)))
    }

    fn holds_back(&self) -> bool {
        // Both are about the whole database, whichever family is asked.
        [properties::IS_WRITE_STOPPED, properties::ACTUAL_DELAYED_WRITE_RATE]
            .iter()
            .any(|name| self.int_property(Table::Meta, name).is_ok_and(|value| value > 0))
    }

    fn stale_steps(&self) -> u64 {
        self.db.stale_steps.load(Ordering::Relaxed)
    }

    fn flush(&self) -> Result<(), Error> {
        // All families in one call: only those named flush as one.
        let families = Table::ALL.map(|table| self.db.family(table));
        let mut options = FlushOptions::default();
        options.set_wait(true);
        let written = self.log_written.load(Ordering::Acquire);
        self.db.inner.flush_cfs_opt(&families, &options).map_err(self.db.failed("flushing"))?;
        self.log_flushed.fetch_max(written, Ordering::Release);
        Ok(())
    }

    fn checkpoint(&self, dir: &Path) -> Result<(), Error> {
        let checkpoint =
            Checkpoint::new(&self.db.inner).map_err(self.db.failed("checkpointing"))?;
        checkpoint.create_checkpoint(dir).map_err(self.db.failed("checkpointing"))
    }

    fn cut_log_below(&self, revision: Revision) -> Result<(), Error> {
        // The end of the interval counts as inside, so it ends one change earlier.
        let last = Revision(revision.0 - 1);
        if last < Revision::EMPTY {
            return Ok(());
        }
        let first = log::first_key_of(Revision(0));
        let last = log::last_key_of(last);
        let family = self.db.family(Table::Log);
        self.db
            .inner
            .delete_file_in_range_cf(family, first, last)
            .map_err(self.db.failed("cutting the log"))
    }

    fn log_bytes_from(&self, revision: Revision) -> Result<u64, Error> {
        let first = log::first_key_of(revision);
        let last = log::last_key_of(Revision(i64::MAX));
        let family = self.db.family(Table::Log);
        let range = rocksdb::Range::new(&first, &last);
        let flushed = self.db.inner.get_approximate_sizes_cf(family, &[range]);
        let memtables = self.int_property(Table::Log, properties::CUR_SIZE_ALL_MEM_TABLES)?;
        // RocksDB reports memtables in arena blocks of 1 MiB, which alone exceed a small quota.
        let written_before_flush = self.log_flushed.load(Ordering::Acquire);
        let unflushed_max = self.log_written.load(Ordering::Acquire) - written_before_flush;
        Ok(flushed.into_iter().sum::<u64>() + memtables.min(unflushed_max))
    }

    fn set_deleted_floor(&self, revision: Revision) {
        self.deleted_floor.set(revision);
    }

    fn sweep_deleted(&self) -> Result<(), Error> {
        let family = self.db.family(Table::Deleted);
        self.db.inner.compact_range_cf(family, None::<&[u8]>, None::<&[u8]>);
        Ok(())
    }

    fn is_read(&self) -> bool {
        Arc::strong_count(&self.db) > 1
    }

    fn table_files(&self) -> Result<Vec<TableFile>, Error> {
        let files = self.db.inner.live_files().map_err(self.db.failed("listing files"))?;
        let file = |file: rocksdb::LiveFile| TableFile {
            name: file.name.trim_start_matches('/').to_owned(),
            size: file.size as u64,
        };
        Ok(files.into_iter().map(file).collect())
    }

    fn damage(&self) -> Option<String> {
        self.db.damage.get().cloned()
    }

    fn sizes(&self) -> Result<Sizes, Error> {
        let mut sizes = Sizes::default();
        for table in Table::ALL {
            let memtables = self.int_property(table, properties::CUR_SIZE_ALL_MEM_TABLES)?;
            sizes.allocated +=
                memtables + self.int_property(table, properties::TOTAL_SST_FILES_SIZE)?;
            sizes.in_use +=
                memtables + self.int_property(table, properties::ESTIMATE_LIVE_DATA_SIZE)?;
        }
        Ok(sizes)
    }
}

fn failed(doing: &'static str) -> impl Fn(rocksdb::Error) -> Error {
    move |cause| {
        let damage = damage::is_damage(cause.kind(), cause.as_ref());
        Error { doing, cause: cause.into_string(), damage }
    }
}
