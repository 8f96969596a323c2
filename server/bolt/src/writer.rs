//! The second pass: the bytes, in the order in which they lie in the file.

use std::io::Write;

use crate::error::WriteError;
use crate::format::{
    BRANCH_PAGE, BranchElement, ELEMENT, FREE_PAGE, HEADER, Header, IS_BUCKET, LEAF_PAGE,
    LeafElement, META_PAGE, Meta,
};
use crate::plan::{
    Closed, FREE_LIST, Layout, PAGE, PlannedBucket, Shape, bucket_value_len, check_lengths,
};

/// Writes a database to anything that takes bytes. Keeps one open page of each level: those of a leaf
/// and, for each branch above it, as many keys as fit a page.
#[derive(Debug)]
pub struct Writer<W> {
    out: W,
    layout: Layout,
    shape: Shape,
    closed: Vec<Closed>,
    leaf: Leaf,
    /// Open branches, the lowest first: first keys and page numbers.
    branches: Vec<Vec<(Vec<u8>, u64)>>,
    /// Buckets that have been begun, and entries of the last one.
    begun: usize,
    entries: u64,
}

/// A leaf's elements, and their keys and values one behind the other.
#[derive(Debug, Default)]
struct Leaf {
    elements: Vec<(u32, usize, usize)>,
    bytes: Vec<u8>,
    last_key: Vec<u8>,
}

impl<W: Write> Writer<W> {
    /// Writes everything that comes before the first bucket.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn new(out: W, layout: Layout) -> Result<Self, WriteError> {
        let mut writer = Self {
            out,
            layout,
            shape: Shape::new(),
            closed: Vec::new(),
            leaf: Leaf::default(),
            branches: Vec::new(),
            begun: 0,
            entries: 0,
        };
        for id in [0, 1] {
            let meta = Meta {
                page_size: u32::try_from(PAGE).expect("a page is small"),
                root: writer.layout.root,
                sequence: 0,
                free_list: FREE_LIST,
                pages: writer.layout.pages,
                // The transaction that follows goes where the older one is.
                transaction: id,
            };
            writer.page(Header { id, flags: META_PAGE, count: 0, overflow: 0 }, &meta.encode())?;
        }
        writer.page(Header { id: FREE_LIST, flags: FREE_PAGE, count: 0, overflow: 0 }, &[])?;
        Ok(writer)
    }

    /// Begins the next bucket.
    ///
    /// # Errors
    /// It is not the planned one, or something cannot be written.
    pub fn bucket(&mut self, name: &[u8]) -> Result<(), WriteError> {
        self.end_bucket()?;
        if self.layout.buckets.get(self.begun).is_none_or(|planned| planned.name != name) {
            return Err(WriteError::Unplanned("unexpected bucket"));
        }
        self.begun += 1;
        self.entries = 0;
        Ok(())
    }

    /// Adds an entry to the bucket that was begun last. Keys ascend.
    ///
    /// # Errors
    /// It is out of order, or something cannot be written.
    pub fn entry(&mut self, key: &[u8], value: &[u8]) -> Result<(), WriteError> {
        if self.begun == 0 {
            return Err(WriteError::Order("entry outside a bucket"));
        }
        self.entries += 1;
        self.add(0, key, value)
    }

    /// Writes what is left, and gives back what was written to.
    ///
    /// # Errors
    /// There was less than planned, or something cannot be written.
    pub fn finish(mut self) -> Result<W, WriteError> {
        self.end_bucket()?;
        if self.begun != self.layout.buckets.len() {
            return Err(WriteError::Unplanned("fewer buckets"));
        }
        for PlannedBucket { name, root, .. } in std::mem::take(&mut self.layout.buckets) {
            // Root and sequence; and if it is empty, an empty leaf.
            let mut value = root.unwrap_or(0).to_le_bytes().to_vec();
            value.extend_from_slice(&0_u64.to_le_bytes());
            if root.is_none() {
                let empty = Header { id: 0, flags: LEAF_PAGE, count: 0, overflow: 0 };
                value.extend_from_slice(&empty.encode());
            }
            assert_eq!(value.len(), bucket_value_len(root), "as planned");
            self.add(IS_BUCKET, &name, &value)?;
        }
        let mut pages = self.shape.pages();
        let root = match self.end_tree()? {
            Some(root) => root,
            None => {
                let id = pages;
                pages += 1;
                self.page(Header { id, flags: LEAF_PAGE, count: 0, overflow: 0 }, &[])?;
                id
            }
        };
        let pages = pages.max(self.shape.pages());
        if root != self.layout.root || pages != self.layout.pages {
            return Err(WriteError::Unplanned("unexpected length"));
        }
        self.out.flush()?;
        Ok(self.out)
    }

    fn end_bucket(&mut self) -> Result<(), WriteError> {
        let root = self.end_tree()?;
        let Some(index) = self.begun.checked_sub(1) else { return Ok(()) };
        let planned = &self.layout.buckets[index];
        if planned.entries != self.entries || planned.root != root {
            return Err(WriteError::Unplanned("unexpected entries in a bucket"));
        }
        Ok(())
    }

    fn add(&mut self, flags: u32, key: &[u8], value: &[u8]) -> Result<(), WriteError> {
        check_lengths(key.len(), value.len())?;
        if key <= self.leaf.last_key.as_slice() {
            return Err(WriteError::Order("key"));
        }
        self.shape.entry(key.len(), value.len(), &mut self.closed);
        self.write_closed()?;
        self.leaf.elements.push((flags, key.len(), value.len()));
        self.leaf.bytes.extend_from_slice(key);
        self.leaf.bytes.extend_from_slice(value);
        self.leaf.last_key.clear();
        self.leaf.last_key.extend_from_slice(key);
        Ok(())
    }

    fn end_tree(&mut self) -> Result<Option<u64>, WriteError> {
        let root = self.shape.end(&mut self.closed);
        self.write_closed()?;
        self.leaf.last_key.clear();
        self.branches.clear();
        Ok(root)
    }

    fn write_closed(&mut self) -> Result<(), WriteError> {
        for index in 0..self.closed.len() {
            let closed = self.closed[index];
            let first_key = match closed.level {
                0 => self.write_leaf(closed)?,
                _ => self.write_branch(closed)?,
            };
            if self.branches.len() == closed.level {
                self.branches.push(Vec::new());
            }
            self.branches[closed.level].push((first_key, closed.id));
        }
        self.closed.clear();
        Ok(())
    }

    /// Writes the open leaf; its first key.
    fn write_leaf(&mut self, closed: Closed) -> Result<Vec<u8>, WriteError> {
        let Leaf { elements, bytes, .. } = std::mem::take(&mut self.leaf);
        assert_eq!(elements.len(), closed.count, "a leaf is closed whole");
        let mut body = Vec::with_capacity(elements.len() * ELEMENT);
        let mut data = 0;
        for (index, (flags, key, value)) in elements.iter().enumerate() {
            let position = position(elements.len() - index, data);
            body.extend_from_slice(&LeafElement::encode(
                *flags,
                position,
                short(*key),
                short(*value),
            ));
            data += key + value;
        }
        self.closed_page(closed, LEAF_PAGE, &[&body, &bytes])?;
        let first_key = bytes[..elements[0].1].to_vec();
        Ok(first_key)
    }

    /// Writes an open branch, or as much of it as is closed; its first key.
    fn write_branch(&mut self, closed: Closed) -> Result<Vec<u8>, WriteError> {
        let open = &mut self.branches[closed.level - 1];
        let rest = open.split_off(closed.count);
        let elements = std::mem::replace(open, rest);
        let (mut body, mut keys) = (Vec::with_capacity(PAGE), Vec::with_capacity(PAGE));
        for (index, (key, page)) in elements.iter().enumerate() {
            let position = position(elements.len() - index, keys.len());
            body.extend_from_slice(&BranchElement::encode(position, short(key.len()), *page));
            keys.extend_from_slice(key);
        }
        self.closed_page(closed, BRANCH_PAGE, &[&body, &keys])?;
        let first = elements.into_iter().next();
        Ok(first.expect("a branch has two elements").0)
    }

    fn closed_page(
        &mut self,
        closed: Closed,
        flags: u16,
        parts: &[&[u8]],
    ) -> Result<(), WriteError> {
        let Closed { count, id, pages, .. } = closed;
        let count = u16::try_from(count).expect("a page has room for some hundred");
        let overflow = u32::try_from(pages - 1).expect("bounded by the length of a value");
        self.out.write_all(&Header { id, flags, count, overflow }.encode())?;
        let mut len = HEADER;
        for part in parts {
            self.out.write_all(part)?;
            len += part.len();
        }
        assert_eq!(len.div_ceil(PAGE) as u64, pages, "as long as planned");
        self.pad(len)
    }

    fn page(&mut self, header: Header, body: &[u8]) -> Result<(), WriteError> {
        self.out.write_all(&header.encode())?;
        self.out.write_all(body)?;
        self.pad(HEADER + body.len())
    }

    fn pad(&mut self, len: usize) -> Result<(), WriteError> {
        let zeros = [0; PAGE];
        Ok(self.out.write_all(&zeros[..len.next_multiple_of(PAGE) - len])?)
    }
}

/// From an element's beginning to its key: over the elements that are left, itself included, and the
/// data before.
fn position(elements_left: usize, data: usize) -> u32 {
    short(elements_left * ELEMENT + data)
}

fn short(len: usize) -> u32 {
    u32::try_from(len)
        .expect("lengths are checked, and a page has more than one only if they fit it")
}
