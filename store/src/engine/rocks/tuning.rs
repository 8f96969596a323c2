//! How RocksDB is set up, and why. Figures are from runs of this layout on two cores.

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompressionType,
    DataBlockIndexType, LruCacheOptions, Options, WriteBufferManager,
};

use crate::schema::Table;

use super::filter::DeletedFloor;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// Tables that RocksDB keeps open, each a file.
pub const OPEN_TABLES_MAX: i32 = 512;

/// Flushes and compactions at a time.
const BACKGROUND_JOBS_MAX: i32 = 8;

/// Room that RocksDB may take in memory. With 48 MB of memtables and 32 MB of block cache a store
/// of a million keys has 190 MB resident; 64 MB for each family took 390 to 530 MB and bought a
/// third of the CPU of a uniformly random overwrite.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RocksOptions {
    /// Bytes of all memtables together before they are flushed. At least 1 MiB.
    pub memtable_bytes: usize,
    /// Bytes of the cache for data, index and filter blocks. At least 1 MiB.
    pub block_cache_bytes: usize,
}

impl Default for RocksOptions {
    fn default() -> Self {
        Self { memtable_bytes: 96 * MIB, block_cache_bytes: 64 * MIB }
    }
}

pub(super) fn configure(
    options: &RocksOptions,
    deleted_floor: &DeletedFloor,
) -> (Options, Vec<ColumnFamilyDescriptor>) {
    let memtables = options.memtable_bytes.max(MIB);
    let cache = block_cache(options.block_cache_bytes.max(MIB));
    let families = Table::ALL.map(|table| {
        let family = family(table, memtables, &cache, deleted_floor);
        ColumnFamilyDescriptor::new(table.name(), family)
    });
    (database(memtables), Vec::from(families))
}

/// A block that is larger than its shard is read from disk for every lookup. RocksDB's default shards
/// have as little as 512 KiB, and SST files of earlier releases have filter blocks of several MiB.
fn block_cache(bytes: usize) -> Cache {
    let shards = (bytes / (8 * MIB)).clamp(1, 64);
    let mut options = LruCacheOptions::default();
    options.set_capacity(bytes);
    options.set_num_shard_bits(shards.ilog2().cast_signed());
    Cache::new_lru_cache_opts(&options)
}

fn database(memtables: usize) -> Options {
    let mut db = Options::default();
    db.create_if_missing(true);
    db.create_missing_column_families(true);
    // Without RocksDB's own log this is what makes a crash leave one point in time in all tables.
    db.set_atomic_flush(true);
    // One budget for all families: they flush together, so whichever grows fastest sets the pace.
    // No stalling: the proposer's bounded queue is where back pressure belongs.
    db.set_write_buffer_manager(&WriteBufferManager::new_write_buffer_manager(memtables, false));
    // One thread writes, so the machinery for many costs without a gain.
    db.set_allow_concurrent_memtable_write(false);
    db.set_enable_pipelined_write(false);
    db.set_max_background_jobs(background_jobs());
    // Writes back as it goes instead of in one burst at the end of a file.
    db.set_bytes_per_sync(MIB as u64);
    db.set_max_open_files(OPEN_TABLES_MAX);
    // The list of tables begins anew beyond this, once it has grown to several times what it says.
    // Each start reads it, and whoever looks for damage again and again; by default it may grow to
    // a gigabyte.
    db.set_max_manifest_file_size(4 * MIB);
    // A start reads nothing it need not.
    db.set_skip_stats_update_on_db_open(true);
    // Files are unlinked in the background, never by the reader that was last to let go.
    db.set_avoid_unnecessary_blocking_io(true);
    db.set_keep_log_file_num(2);
    db.set_stats_dump_period_sec(0);
    db
}

/// One flush and one compaction beside the server's own threads. Where there are more cores RocksDB may
/// use them, and does so only while compactions are behind: otherwise it would have to stop writers.
fn background_jobs() -> i32 {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    i32::try_from(cores).unwrap_or(i32::MAX).clamp(2, BACKGROUND_JOBS_MAX)
}

fn family(table: Table, memtables: usize, cache: &Cache, floor: &DeletedFloor) -> Options {
    let mut family = Options::default();
    // A single family may use the whole budget before it forces a flush on its own.
    family.set_write_buffer_size(memtables / 2);
    family.set_max_write_buffer_number(4);
    family.set_level_compaction_dynamic_level_bytes(true);
    family.set_level_zero_file_num_compaction_trigger(4);
    family.set_level_zero_slowdown_writes_trigger(20);
    family.set_level_zero_stop_writes_trigger(36);
    family.set_target_file_size_base(32 * MIB as u64);
    family.set_max_bytes_for_level_base(128 * MIB as u64);
    // The two youngest levels are rewritten soon; below them lz4 halves the disk.
    let mut compression = [DBCompressionType::Lz4; 7];
    compression[..2].fill(DBCompressionType::None);
    family.set_compression_per_level(&compression);

    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(cache);
    blocks.set_cache_index_and_filter_blocks(true);
    blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);
    // With partitions, a cache miss reads 4 KiB instead of a file's whole index or filter.
    blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    blocks.set_partition_filters(true);
    blocks.set_pin_top_level_index_and_filter(true);
    blocks.set_format_version(6);
    // 16 KB keeps a range at 0.27 µs a row (4 KB: 0.45); point reads are a tenth dearer for it.
    blocks.set_block_size(16 * KIB);
    match table {
        Table::Current => {
            // Under random inserts, compactions write less than with the default of 10. The upper
            // levels take up to 25 % of the last level's size instead of 11 %.
            family.set_max_bytes_for_level_multiplier(5.0);
            // New keys are looked up in vain: 0.8 µs with the filter.
            blocks.set_bloom_filter(10.0, false);
            // A fifth off a Get.
            blocks.set_data_block_index_type(DataBlockIndexType::BinaryAndHash);
            blocks.set_data_block_hash_ratio(0.75);
            // A memtable keeps every version of a hot key until it is flushed. A scan steps over
            // them at some 0.1 µs each; seeking past them instead, as RocksDB does after 8 by
            // default, is dearer until there are hundreds: with some forty each, a hundred rows
            // took 500 µs stepping, 860 µs by default and 5.6 ms seeking always.
            family.set_max_sequential_skip_in_iterations(1000);
            // Queues delete at the head: without this a look-up there steps over every tombstone
            // ever left, 0.4 µs each, even in files that have settled.
            family.add_compact_on_deletion_collector_factory(1000, 500, 0.5);
        }
        Table::Log => {
            // Its files do not overlap. Compressed on leaving level 0, they are rewritten only once.
            compression[1] = DBCompressionType::Lz4;
            family.set_compression_per_level(&compression);
        }
        Table::Deleted => family.set_compaction_filter_factory(floor.clone()),
        // Its memtable stays as large as the others': it gets a record a batch, and whichever
        // memtable fills first flushes all.
        Table::Meta => family.set_compression_type(DBCompressionType::None),
    }
    family.set_block_based_table_factory(&blocks);
    family
}

#[cfg(test)]
mod tests {
    use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};

    use super::*;
    use crate::engine::{Engine, RocksEngine, WriteBatch};

    /// Every insert looks up its key first.
    #[test]
    fn a_missing_key_costs_little_when_the_filters_exceed_the_cache() {
        // One SST file with 1.25 MB of filter.
        const KEYS: u32 = 1_000_000;
        const LOOKUPS: u32 = 1000;
        let dir = tempfile::tempdir().unwrap();
        let options = RocksOptions { block_cache_bytes: MIB, ..RocksOptions::default() };
        let engine = RocksEngine::open(dir.path(), &options).unwrap();
        let mut batch = WriteBatch::default();
        for number in 0..KEYS {
            batch.put(Table::Current, &(2 * number).to_be_bytes(), b"");
        }
        engine.write(&batch).unwrap();
        engine.flush().unwrap();
        let family = engine.db.family(Table::Current);
        engine.db.inner.compact_range_cf(family, None::<&[u8]>, None::<&[u8]>);
        // A file that was opened in level 0 keeps its filter pinned until it is closed.
        drop(engine);
        let engine = RocksEngine::open(dir.path(), &options).unwrap();

        set_perf_stats(PerfStatsLevel::EnableCount);
        let mut counters = PerfContext::default();
        counters.reset();
        for number in 0..LOOKUPS {
            let key = 2 * (number * 618_033 % KEYS) + 1;
            assert!(!engine.get_with(Table::Current, &key.to_be_bytes(), &mut |_| {}).unwrap());
        }
        let bytes = counters.metric(PerfMetric::BlockReadByte) / u64::from(LOOKUPS);
        assert!((1..8192).contains(&bytes), "{bytes} bytes read per lookup");
    }
}
