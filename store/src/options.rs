//! What may differ between members without any answer differing.

/// Options of a [`Store`](crate::Store).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Bytes for what the applier remembers of keys, so that overwriting a warm key reads nothing;
    /// 0 turns it off. 32 MiB remembers about 100,000 keys of 48 bytes. A quarter goes to the filter that
    /// spares new keys their lookup.
    pub meta_cache_bytes: usize,
    /// Buffer bytes that the applier keeps from one batch to the next; a larger batch gives back
    /// what it took beyond.
    pub batch_bytes_kept: usize,
    /// Bytes of a batch in the making after which what is finished of it goes to the engine ahead
    /// of the rest, so that deleting much takes no memory for what goes.
    pub batch_bytes_max: usize,
    /// Bytes of the newest events that stay in memory for whoever follows the store.
    pub event_log_bytes: usize,
    /// Bytes that the next start may have to read to know how many keys live where: beyond that it is
    /// [written down](crate::Store::physical_compaction_step) anew.
    pub start_bytes_max: u64,
    /// Whether to read every key, whatever is written down, and to write it down anew. It is there for
    /// the next start after a [flush](crate::Store::flush).
    pub recount: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            meta_cache_bytes: 32 << 20,
            batch_bytes_kept: 4 << 20,
            batch_bytes_max: 8 << 20,
            event_log_bytes: 16 << 20,
            start_bytes_max: 64 << 20,
            recount: false,
        }
    }
}
