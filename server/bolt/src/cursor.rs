//! A walk through a bucket, in the order of its keys.

use crate::bucket::Bucket;
use crate::error::Error;
use crate::page::Page;
use crate::source::Source;

/// Levels of a tree: each branch of a sound one leads to two pages at least, so that this is more
/// than there are bits in a page's number.
const DEPTH_MAX: usize = 64;

/// What a bucket has at a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content<'a> {
    /// A value.
    Value(&'a [u8]),
    /// Another bucket, in the format's own bytes.
    Bucket(&'a [u8]),
}

/// A key and what is there.
pub type Entry<'a> = (&'a [u8], Content<'a>);

/// See the module. Holds the pages from the root to where it stands, and the last key.
///
/// It ends, whatever the file holds: no page but the root may be empty, and keys must ascend, so that
/// no leaf is passed twice.
#[derive(Debug)]
pub struct Cursor<'a, S> {
    bucket: &'a Bucket<'a, S>,
    /// Pages below the root with the element that is next; the root's own stands apart.
    below: Vec<(Page, usize)>,
    root_next: usize,
    last: Option<Vec<u8>>,
}

impl<'a, S: Source> Cursor<'a, S> {
    pub(crate) const fn new(bucket: &'a Bucket<'a, S>) -> Self {
        Self { bucket, below: Vec::new(), root_next: 0, last: None }
    }

    /// The next entry; `None` past the last one.
    ///
    /// # Errors
    /// There is something that should not be. Not to be called again then.
    #[expect(clippy::should_implement_trait, reason = "an entry is lent, not given")]
    pub fn next(&mut self) -> Result<Option<Entry<'_>>, Error> {
        loop {
            let (page, next) = self.top();
            if next == page.count() {
                if self.below.pop().is_none() {
                    return Ok(None);
                }
            } else if page.is_leaf() {
                break;
            } else {
                let child = page.child(next)?.1;
                self.set_next(next + 1);
                self.descend(child)?;
            }
        }
        let next = self.top().1;
        self.set_next(next + 1);
        self.check_order(next)?;
        self.top().0.entry(next).map(Some)
    }

    /// Goes to a key, to be called on a new cursor; what is there, if there is anything.
    pub(crate) fn seek(&mut self, key: &[u8]) -> Result<Option<Content<'_>>, Error> {
        loop {
            let page = self.top().0;
            let upto = page.upto(key)?;
            if page.is_leaf() {
                let found = match upto.checked_sub(1) {
                    Some(index) if page.key(index)? == key => index,
                    Some(_) | None => return Ok(None),
                };
                return self.top().0.entry(found).map(|(_, content)| Some(content));
            }
            // What is before the first key of a branch would be in its first child.
            let index = upto.saturating_sub(1);
            let child = page.child(index)?.1;
            self.set_next(index + 1);
            self.descend(child)?;
        }
    }

    /// Goes to the last leaf, to be called on a new cursor.
    pub(crate) fn seek_last(&mut self) -> Result<(), Error> {
        loop {
            let page = self.top().0;
            if page.is_leaf() {
                return Ok(());
            }
            let last = page.count().saturating_sub(1);
            let child = page.child(last)?.1;
            self.descend(child)?;
        }
    }

    /// The bucket that the entry just handed out is.
    ///
    /// # Errors
    /// It is none, or its page is none.
    pub fn bucket_of(&self, content: &[u8]) -> Result<Bucket<'a, S>, Error> {
        Bucket::from_value(self.bucket.database, self.page(), content)
    }

    /// The page it stands on.
    pub(crate) fn page(&self) -> &Page {
        self.top().0
    }

    fn top(&self) -> (&Page, usize) {
        match self.below.last() {
            Some((page, next)) => (page, *next),
            None => (&self.bucket.root, self.root_next),
        }
    }

    fn set_next(&mut self, next: usize) {
        match self.below.last_mut() {
            Some((_, at)) => *at = next,
            None => self.root_next = next,
        }
    }

    fn descend(&mut self, child: u64) -> Result<(), Error> {
        if self.below.len() >= DEPTH_MAX {
            let page = self.page();
            return Err(page.bad(0, format!("is nested more than {DEPTH_MAX} levels deep")));
        }
        self.below.push((self.bucket.database.page(child, false)?, 0));
        Ok(())
    }

    fn check_order(&mut self, index: usize) -> Result<(), Error> {
        let mut last = self.last.take().unwrap_or_default();
        let page = self.page();
        let key = page.key(index)?;
        // The empty key would come first, and no key is empty.
        if key <= last.as_slice() {
            return Err(page.bad(index, format!("key of element {index} is out of order")));
        }
        last.clear();
        last.extend_from_slice(key);
        self.last = Some(last);
        Ok(())
    }
}
