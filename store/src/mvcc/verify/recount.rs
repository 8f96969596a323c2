//! Whether as many keys live as the counted index says.

use super::VerifyError;
use crate::mvcc::counted_index::Counts;

/// Holds the living keys, in their order, against what the counted index says of them.
pub(super) struct Recount<'a> {
    counts: &'a Counts,
    keys: u64,
    /// The bucket in hand: the first key beyond it, how many keys it has, and how many of them have not
    /// come yet.
    bucket: Option<(Option<&'a [u8]>, u64, u64)>,
}

impl<'a> Recount<'a> {
    pub(super) const fn new(counts: &'a Counts) -> Self {
        Self { counts, keys: 0, bucket: None }
    }

    pub(super) fn key(&mut self, key: &[u8]) -> Result<(), VerifyError> {
        self.keys += 1;
        let inside = |(hi, ..): &(Option<&[u8]>, u64, u64)| hi.is_none_or(|hi| key < hi);
        if !self.bucket.as_ref().is_some_and(inside) {
            self.end_bucket()?;
            let (hi, keys) = self.counts.bucket_of(key);
            self.bucket = Some((hi, keys, keys));
        }
        let (_, keys, left) = self.bucket.as_mut().expect("just put there");
        match left.checked_sub(1) {
            Some(fewer) => *left = fewer,
            None => return Err(wrong_count(key, *keys)),
        }
        Ok(())
    }

    fn end_bucket(&mut self) -> Result<(), VerifyError> {
        match self.bucket {
            Some((hi, keys, left)) if left > 0 => Err(wrong_count(hi.unwrap_or_default(), keys)),
            _ => Ok(()),
        }
    }

    pub(super) fn end(mut self) -> Result<(), VerifyError> {
        self.end_bucket()?;
        let total = self.counts.total();
        if self.keys == total {
            return Ok(());
        }
        Err(VerifyError::Sum(format!(
            "found {} live keys, but the counter says {total}",
            self.keys
        )))
    }
}

fn wrong_count(key: &[u8], keys: u64) -> VerifyError {
    let key = key.escape_ascii();
    VerifyError::Sum(format!("the key count {keys} near {key} is wrong"))
}
