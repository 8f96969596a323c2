//! Where everything will lie, found out from lengths alone.
//!
//! A tree is written from its first key to its last: leaves as they fill up, and each branch behind
//! the last of its children, as soon as it is full. So the only things kept are one open page of each
//! level, and page numbers are given out in the order of writing. [`Shape`] decides where pages end;
//! the plan and the writer both ask it, one with nothing but lengths, the other with the bytes too,
//! and hear the same.

use crate::error::WriteError;
use crate::format::{BUCKET, ELEMENT, HEADER, KEY_MAX, VALUE_MAX};

/// Bytes of a page.
pub(crate) const PAGE: usize = 4096;

/// The first page behind the meta records and the free list.
const FIRST: u64 = 3;

/// Where the (empty) list of free pages lies.
pub(crate) const FREE_LIST: u64 = 2;

/// Elements that a full branch has at the least. It is closed without its last one, which goes into
/// the next together with what did not fit: so each branch has two, and bbolt, which joins and
/// splits pages, finds none with an only child.
const FULL_MIN: usize = 3;

/// A page that has come to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Closed {
    /// 0 is a leaf.
    pub(crate) level: usize,
    /// How many of the open elements are in it, from the first on.
    pub(crate) count: usize,
    pub(crate) id: u64,
    /// How many pages it takes.
    pub(crate) pages: u64,
}

/// A page that elements are still added to.
#[derive(Clone, Copy, Debug, Default)]
struct Open {
    count: usize,
    /// Of elements, keys and values.
    bytes: usize,
    first_key: usize,
    last_key: usize,
}

impl Open {
    fn add(&mut self, key: usize, value: usize) {
        if self.count == 0 {
            self.first_key = key;
        }
        self.count += 1;
        self.bytes += ELEMENT + key + value;
        self.last_key = key;
    }

    fn has_room(&self, key: usize, value: usize) -> bool {
        HEADER + self.bytes + ELEMENT + key + value <= PAGE
    }

    fn pages(&self) -> u64 {
        (HEADER + self.bytes).div_ceil(PAGE) as u64
    }
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Shape {
    next_page: u64,
    /// The open pages of the tree in hand, the leaf first.
    levels: Vec<Open>,
}

impl Shape {
    pub(crate) const fn new() -> Self {
        Self { next_page: FIRST, levels: Vec::new() }
    }

    pub(crate) const fn pages(&self) -> u64 {
        self.next_page
    }

    /// Adds an entry to the tree; which pages have come to their end before it.
    pub(crate) fn entry(&mut self, key: usize, value: usize, closed: &mut Vec<Closed>) {
        if self.levels.is_empty() {
            self.levels.push(Open::default());
        }
        let leaf = &self.levels[0];
        if leaf.count > 0 && !leaf.has_room(key, value) {
            let count = leaf.count;
            self.close(0, count, closed);
        }
        self.levels[0].add(key, value);
    }

    /// Ends the tree; which pages come to their end, and where its root is, if it has any entry.
    pub(crate) fn end(&mut self, closed: &mut Vec<Closed>) -> Option<u64> {
        let mut level = 0;
        while level < self.levels.len() {
            let open = self.levels[level];
            if level + 1 == self.levels.len() {
                self.take(level, open.count, closed);
            } else {
                self.close(level, open.count, closed);
            }
            level += 1;
        }
        self.levels.clear();
        closed.last().map(|root| root.id)
    }

    /// Closes a page with its first `count` elements, and has its parent lead to it.
    fn close(&mut self, level: usize, count: usize, closed: &mut Vec<Closed>) {
        let key = self.levels[level].first_key;
        self.take(level, count, closed);
        self.child(level + 1, key, closed);
    }

    fn take(&mut self, level: usize, count: usize, closed: &mut Vec<Closed>) {
        let open = &mut self.levels[level];
        let mut rest = Open::default();
        if count < open.count {
            assert_eq!(count + 1, open.count, "one element goes over at the most");
            rest.add(open.last_key, 0);
        }
        open.bytes -= rest.bytes;
        let pages = open.pages();
        *open = rest;
        closed.push(Closed { level, count, id: self.next_page, pages });
        self.next_page += pages;
    }

    fn child(&mut self, level: usize, key: usize, closed: &mut Vec<Closed>) {
        if level == self.levels.len() {
            self.levels.push(Open::default());
        }
        let branch = self.levels[level];
        if branch.count >= FULL_MIN && !branch.has_room(key, 0) {
            self.close(level, branch.count - 1, closed);
        }
        self.levels[level].add(key, 0);
    }
}

/// The first pass: told of all buckets and of the lengths of what will be in them, in order.
#[derive(Debug)]
pub struct Plan {
    shape: Shape,
    buckets: Vec<PlannedBucket>,
    closed: Vec<Closed>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PlannedBucket {
    pub(crate) name: Vec<u8>,
    pub(crate) entries: u64,
    /// Where its tree has its root, if it has anything.
    pub(crate) root: Option<u64>,
}

/// What the second pass keeps to.
#[derive(Debug)]
pub struct Layout {
    pub(crate) buckets: Vec<PlannedBucket>,
    pub(crate) root: u64,
    pub(crate) pages: u64,
}

impl Layout {
    /// How long the database will be.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.pages * PAGE as u64
    }
}

impl Default for Plan {
    fn default() -> Self {
        Self { shape: Shape::new(), buckets: Vec::new(), closed: Vec::new() }
    }
}

impl Plan {
    /// Begins a bucket. Names ascend.
    ///
    /// # Errors
    /// It is out of order, or too long.
    pub fn bucket(&mut self, name: &[u8]) -> Result<(), WriteError> {
        check_lengths(name.len(), 0)?;
        self.end_bucket();
        if self.buckets.last().is_some_and(|last| last.name.as_slice() >= name) {
            return Err(WriteError::Order("bucket name"));
        }
        self.buckets.push(PlannedBucket { name: name.to_vec(), entries: 0, root: None });
        Ok(())
    }

    /// Adds an entry to the bucket that was begun last.
    ///
    /// # Errors
    /// It is too long, or there is no bucket.
    pub fn entry(&mut self, key: usize, value: usize) -> Result<(), WriteError> {
        check_lengths(key, value)?;
        let bucket = self.buckets.last_mut().ok_or(WriteError::Order("entry outside a bucket"))?;
        bucket.entries += 1;
        self.shape.entry(key, value, &mut self.closed);
        self.closed.clear();
        Ok(())
    }

    /// All is known.
    #[must_use]
    pub fn finish(mut self) -> Layout {
        self.end_bucket();
        for bucket in &self.buckets {
            let value = bucket_value_len(bucket.root);
            self.shape.entry(bucket.name.len(), value, &mut self.closed);
            self.closed.clear();
        }
        // Without any bucket the root is a page still, an empty leaf.
        let root = self.shape.end(&mut self.closed);
        let pages = self.shape.pages() + u64::from(root.is_none());
        Layout { buckets: self.buckets, root: root.unwrap_or(FIRST), pages }
    }

    fn end_bucket(&mut self) {
        if let Some(bucket) = self.buckets.last_mut() {
            bucket.root = self.shape.end(&mut self.closed);
            self.closed.clear();
        }
    }
}

/// An empty bucket lies in its own value: a page without elements.
pub(crate) const fn bucket_value_len(root: Option<u64>) -> usize {
    if root.is_some() { BUCKET } else { BUCKET + HEADER }
}

pub(crate) const fn check_lengths(key: usize, value: usize) -> Result<(), WriteError> {
    if key == 0 || key > KEY_MAX || value > VALUE_MAX {
        return Err(WriteError::TooLarge { key, value });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lays out a tree of keys of one length; how many elements each closed page has.
    fn closed(entries: usize, key: usize, value: usize) -> Vec<Closed> {
        let (mut shape, mut closed) = (Shape::new(), Vec::new());
        for _ in 0..entries {
            shape.entry(key, value, &mut closed);
        }
        let root = shape.end(&mut closed);
        assert_eq!(root, closed.last().map(|last| last.id));
        let mut next = FIRST;
        for page in &closed {
            assert_eq!(page.id, next, "numbers in the order of writing, without a gap");
            next += page.pages;
        }
        assert_eq!(next, shape.pages());
        closed
    }

    #[test]
    fn no_branch_has_an_only_child_and_none_is_lost() {
        for entries in (1..2000).chain([20_000, 20_001, 20_002]) {
            for (key, value) in [(18, 4000), (1000, 3000), (30_000, 10), (2000, 0), (1, 1)] {
                if key == 30_000 && entries > 100 {
                    continue;
                }
                let closed = closed(entries, key, value);
                let mut below = entries;
                for level in 0.. {
                    let at_level: Vec<_> = closed.iter().filter(|c| c.level == level).collect();
                    if at_level.is_empty() {
                        assert_eq!(below, 1, "one root");
                        break;
                    }
                    assert_eq!(at_level.iter().map(|c| c.count).sum::<usize>(), below);
                    assert!(level == 0 || at_level.iter().all(|c| c.count >= 2), "{entries} {key}");
                    below = at_level.len();
                }
            }
        }
    }

    #[test]
    fn full_pages_are_full_and_large_values_take_pages_of_their_own() {
        // 16 of header, and 8 elements of 16 + 14 + 480 bytes: just a page.
        assert!(
            closed(80, 14, 480)
                .iter()
                .filter(|c| c.level == 0)
                .all(|c| c.count == 8 && c.pages == 1)
        );
        assert!(closed(80, 14, 481).iter().filter(|c| c.level == 0).all(|c| c.count <= 7));
        assert!(
            closed(3, 14, 9000)
                .iter()
                .filter(|c| c.level == 0)
                .all(|c| (c.count, c.pages) == (1, 3))
        );
    }
}
