//! A look at everything that a database consists of.

use crate::bucket::Bucket;
use crate::cursor::Content;
use crate::database::Database;
use crate::error::Error;
use crate::format::{COUNT_INSIDE, FREE_PAGE, HEADER, Header, NO_FREE_LIST, u64_at};
use crate::page::Page;
use crate::source::Source;

/// Pages on the way to one, through all the buckets around it; bounds the stack.
const DEPTH_MAX: usize = 128;

/// What was found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checked {
    /// Pages in use, those of meta records and of the free list among them.
    pub pages: u64,
    /// Entries of all buckets that are no buckets.
    pub entries: u64,
    /// Buckets.
    pub buckets: u64,
}

impl<S: Source> Database<S> {
    /// Looks at every page that is in use: each belongs to one place, is what it should be there, and
    /// all keys are where they would be looked for. Takes a bit of memory for each page. `progress`
    /// is told now and then how many pages have been looked at.
    ///
    /// # Errors
    /// Something is not as it should be.
    pub fn check(&self, progress: &mut dyn FnMut(u64)) -> Result<Checked, Error> {
        let seen = Seen::new(self.meta().pages);
        let mut walk = Walk { database: self, seen, found: Checked::default(), progress };
        walk.found.pages = 2;
        walk.claim(self.meta().root)?;
        walk.bucket(&self.root()?, Place { nesting: 0, depth: 0 })?;
        if self.meta().free_list != NO_FREE_LIST {
            walk.free_list(self.meta().free_list)?;
        }
        Ok(walk.found)
    }
}

struct Walk<'a, S> {
    database: &'a Database<S>,
    seen: Seen,
    found: Checked,
    progress: &'a mut dyn FnMut(u64),
}

/// Where in the database a page is.
#[derive(Clone, Copy)]
struct Place {
    nesting: usize,
    depth: usize,
}

/// Keys that a page may have: from the first on, and below the second.
#[derive(Clone, Copy)]
struct Within<'a> {
    from: &'a [u8],
    to: Option<&'a [u8]>,
}

impl<S: Source> Walk<'_, S> {
    fn bucket(&mut self, bucket: &Bucket<'_, S>, place: Place) -> Result<(), Error> {
        self.found.buckets += u64::from(place.nesting > 0);
        self.page(&bucket.root, Within { from: &[], to: None }, place)
    }

    /// Counts a page, and all it overflows into, as in use.
    fn claim(&mut self, id: u64) -> Result<Vec<u8>, Error> {
        let bytes = self.database.raw_page(id)?;
        let pages = bytes.len() as u64 / u64::from(self.database.meta().page_size);
        for page in id..id + pages {
            if !self.seen.insert(page) {
                let what = "is referenced twice".to_owned();
                return Err(Error::Corrupt { page, offset: self.database.offset(page), what });
            }
        }
        self.found.pages += pages;
        (self.progress)(self.found.pages);
        Ok(bytes)
    }

    fn page(&mut self, page: &Page, within: Within<'_>, place: Place) -> Result<(), Error> {
        if place.depth > DEPTH_MAX {
            return Err(page.bad(0, format!("is nested more than {DEPTH_MAX} pages deep")));
        }
        let below = Place { depth: place.depth + 1, ..place };
        let mut before: Option<&[u8]> = None;
        let mut free_from = 0;
        for index in 0..page.count() {
            let key = page.key(index)?;
            // bbolt writes one element's bytes behind the other's. If they could be shared, a few
            // kilobytes of buckets in buckets would take years to look at.
            let (start, end) = page.extent(index)?;
            if start < free_from {
                return Err(
                    page.bad(index, format!("element {index} overlaps the previous element"))
                );
            }
            free_from = end;
            let follows = before.map_or(key >= within.from, |before| key > before);
            if !follows || within.to.is_some_and(|to| key >= to) {
                return Err(page.bad(index, format!("key of element {index} is out of order")));
            }
            before = Some(key);
            if page.is_leaf() {
                self.entry(page, index, below)?;
                continue;
            }
            let is_last = index + 1 == page.count();
            let to = if is_last { within.to } else { Some(page.key(index + 1)?) };
            let id = page.child(index)?.1;
            let bytes = self.claim(id)?;
            let child = Page::new(id, self.database.offset(id), bytes, false)?;
            self.page(&child, Within { from: key, to }, below)?;
        }
        Ok(())
    }

    fn entry(&mut self, page: &Page, index: usize, place: Place) -> Result<(), Error> {
        let (key, content) = page.entry(index)?;
        if key.is_empty() {
            return Err(page.bad(index, format!("key of element {index} is empty")));
        }
        let Content::Bucket(value) = content else {
            self.found.entries += 1;
            return Ok(());
        };
        // Of one that lies in the value there is nothing to claim.
        if let Some(root) = u64_at(value, 0).filter(|root| *root != 0) {
            self.claim(root)?;
        }
        let bucket = Bucket::from_value(self.database, page, value)?;
        self.bucket(&bucket, Place { nesting: place.nesting + 1, ..place })
    }

    fn free_list(&mut self, id: u64) -> Result<(), Error> {
        self.claim(id)?;
        let offset = self.database.offset(id);
        let bad = |what: String| Error::Corrupt { page: id, offset, what };
        let bytes = self.database.raw_page(id)?;
        let header = Header::decode(&bytes).expect("a page is longer than its header");
        if header.flags != FREE_PAGE {
            return Err(bad(format!("is not a freelist page (flags {:#x})", header.flags)));
        }
        let mut numbers = bytes[HEADER..].chunks_exact(8).map(|number| u64_at(number, 0));
        let count = match header.count {
            COUNT_INSIDE => numbers.next().flatten().unwrap_or(u64::MAX),
            count => u64::from(count),
        };
        if count > numbers.len() as u64 {
            return Err(bad(format!("is too small for {count} freelist entries")));
        }
        for free in numbers.flatten().take(usize::try_from(count).unwrap_or(usize::MAX)) {
            if free < 2 || free >= self.database.meta().pages || !self.seen.insert(free) {
                return Err(bad(format!("lists invalid page {free} as free")));
            }
        }
        Ok(())
    }
}

/// A bit for each page.
struct Seen(Vec<u64>);

impl Seen {
    /// `pages` are no more than the file has room for.
    fn new(pages: u64) -> Self {
        let words = usize::try_from(pages.div_ceil(64)).expect("less than what fits a file");
        let mut seen = Self(vec![0; words]);
        assert!(seen.insert(0) && seen.insert(1), "the pages of the meta records");
        seen
    }

    /// Whether it was not there.
    fn insert(&mut self, page: u64) -> bool {
        let word = usize::try_from(page / 64).ok().and_then(|word| self.0.get_mut(word));
        let Some(word) = word else { return false };
        let bit = 1 << (page % 64);
        let is_new = *word & bit == 0;
        *word |= bit;
        is_new
    }
}
