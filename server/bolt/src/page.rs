//! One page of a tree, in memory, its elements checked as they are looked at.

use crate::cursor::Content;
use crate::error::Error;
use crate::format::{
    BRANCH_PAGE, BranchElement, ELEMENT, HEADER, Header, IS_BUCKET, LEAF_PAGE, LeafElement,
};

/// A page with those it overflows into, or the page that lies in a bucket's value.
#[derive(Clone, Debug)]
pub(crate) struct Page {
    /// Its number; that of the page around it if it lies in a value.
    id: u64,
    /// Where it begins in the file.
    offset: u64,
    is_leaf: bool,
    count: usize,
    bytes: Vec<u8>,
}

impl Page {
    /// `bytes` is all of the page. Only a tree's root may be empty.
    pub(crate) fn new(id: u64, offset: u64, bytes: Vec<u8>, is_root: bool) -> Result<Self, Error> {
        let bad = |what: String| Error::Corrupt { page: id, offset, what };
        let header = Header::decode(&bytes).ok_or_else(|| bad("has no header".to_owned()))?;
        let is_leaf = match header.flags {
            LEAF_PAGE => true,
            BRANCH_PAGE => false,
            flags => return Err(bad(format!("neither leaf nor branch (flags {flags:#x})"))),
        };
        let count = usize::from(header.count);
        if count == 0 && !(is_root && is_leaf) {
            return Err(bad("is empty".to_owned()));
        }
        if HEADER + ELEMENT * count > bytes.len() {
            return Err(bad(format!("is too small for {count} elements")));
        }
        Ok(Self { id, offset, is_leaf, count, bytes })
    }

    pub(crate) const fn id(&self) -> u64 {
        self.id
    }

    pub(crate) const fn offset(&self) -> u64 {
        self.offset
    }

    pub(crate) const fn is_leaf(&self) -> bool {
        self.is_leaf
    }

    pub(crate) const fn count(&self) -> usize {
        self.count
    }

    /// The key of an element, of a leaf or of a branch.
    pub(crate) fn key(&self, index: usize) -> Result<&[u8], Error> {
        if self.is_leaf { Ok(self.entry(index)?.0) } else { Ok(self.child(index)?.0) }
    }

    /// A leaf's key and what it has there.
    pub(crate) fn entry(&self, index: usize) -> Result<(&[u8], Content<'_>), Error> {
        assert!(self.is_leaf, "only leaves have entries");
        let element = self.within(index, LeafElement::decode(&self.bytes, index))?;
        let key = self.slice(index, element.key, element.key_len)?;
        let value = self.slice(index, element.key + element.key_len, element.value_len)?;
        match element.flags {
            0 => Ok((key, Content::Value(value))),
            IS_BUCKET => Ok((key, Content::Bucket(value))),
            flags => Err(self.bad(index, format!("element {index} has unknown flags {flags:#x}"))),
        }
    }

    /// A branch's key and the page it leads to.
    pub(crate) fn child(&self, index: usize) -> Result<(&[u8], u64), Error> {
        assert!(!self.is_leaf, "only branches have children");
        let element = self.within(index, BranchElement::decode(&self.bytes, index))?;
        Ok((self.slice(index, element.key, element.key_len)?, element.page))
    }

    /// Where the key of an element begins in the page, and where the element's last byte ends.
    pub(crate) fn extent(&self, index: usize) -> Result<(u64, u64), Error> {
        let (key, len) = if self.is_leaf {
            let element = self.within(index, LeafElement::decode(&self.bytes, index))?;
            (element.key, element.key_len + element.value_len)
        } else {
            let element = self.within(index, BranchElement::decode(&self.bytes, index))?;
            (element.key, element.key_len)
        };
        Ok((key, key + len))
    }

    /// How many elements come before the first one whose key is beyond `key`.
    pub(crate) fn upto(&self, key: &[u8]) -> Result<usize, Error> {
        let (mut low, mut high) = (0, self.count);
        while low < high {
            let middle = low.midpoint(high);
            if self.key(middle)? <= key { low = middle + 1 } else { high = middle }
        }
        Ok(low)
    }

    pub(crate) fn bad(&self, index: usize, what: String) -> Error {
        let offset = self.offset + (HEADER + ELEMENT * index) as u64;
        Error::Corrupt { page: self.id, offset, what }
    }

    fn within<T>(&self, index: usize, element: Option<T>) -> Result<T, Error> {
        let element = element.filter(|_| index < self.count);
        element.ok_or_else(|| self.bad(index, format!("has no element {index}")))
    }

    /// `at` and `len` come from numbers of 32 bits, so their sums do not overflow.
    fn slice(&self, index: usize, at: u64, len: u64) -> Result<&[u8], Error> {
        let elements_end = (HEADER + ELEMENT * self.count) as u64;
        let range = usize::try_from(at).ok().zip(usize::try_from(at + len).ok());
        let bytes = range.and_then(|(from, to)| self.bytes.get(from..to));
        bytes
            .filter(|_| at >= elements_end)
            .ok_or_else(|| self.bad(index, format!("element {index} extends past the page")))
    }
}
