//! A database file, open for reading.

use crate::bucket::Bucket;
use crate::error::Error;
use crate::format::{HEADER, Header, META, META_PAGE, Meta};
use crate::page::Page;
use crate::source::Source;

/// The largest page that is taken into memory, with all it overflows into: it is as large as its
/// largest value, and that was one request.
const PAGE_BYTES_MAX: u64 = 512 << 20;

/// See the crate. Reads page by page and keeps none but those that a cursor stands on.
#[derive(Debug)]
pub struct Database<S> {
    source: S,
    meta: Meta,
}

impl<S: Source> Database<S> {
    /// Opens the database that the first `len` bytes of `source` are.
    ///
    /// # Errors
    /// They are none, or less than they should be.
    pub fn open(source: S, len: u64) -> Result<Self, Error> {
        let meta = newest_meta(&source, len)?;
        let want = meta.pages.max(2).saturating_mul(u64::from(meta.page_size));
        if want > len {
            return Err(Error::CutShort { want, got: len });
        }
        Ok(Self { source, meta })
    }

    /// The bucket that holds all others.
    ///
    /// # Errors
    /// Its page is none.
    pub fn root(&self) -> Result<Bucket<'_, S>, Error> {
        Bucket::at(self, self.meta.root)
    }

    /// A bucket of the outermost level.
    ///
    /// # Errors
    /// On the way there is something that should not be.
    pub fn bucket(&self, name: &[u8]) -> Result<Option<Bucket<'_, S>>, Error> {
        self.root()?.bucket(name)
    }

    /// Bytes that the database takes, free pages among them.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.meta.pages * u64::from(self.meta.page_size)
    }

    pub(crate) const fn meta(&self) -> &Meta {
        &self.meta
    }

    /// A page of a tree.
    pub(crate) fn page(&self, id: u64, is_root: bool) -> Result<Page, Error> {
        let bytes = self.raw_page(id)?;
        Page::new(id, self.offset(id), bytes, is_root)
    }

    /// All bytes of a page whose header is in order.
    pub(crate) fn raw_page(&self, id: u64) -> Result<Vec<u8>, Error> {
        let offset = self.offset(id);
        let bad = |what: String| Error::Corrupt { page: id, offset, what };
        if id < 2 || id >= self.meta.pages {
            return Err(bad(format!("is outside the valid range 2 to {}", self.meta.pages)));
        }
        let page_size = u64::from(self.meta.page_size);
        let mut bytes = vec![0; usize::try_from(page_size).expect("32 bits")];
        read(&self.source, &mut bytes, offset)?;
        let header = Header::decode(&bytes).expect("a page is longer than its header");
        if header.id != id {
            return Err(bad(format!("has page id {} in its header", header.id)));
        }
        let pages = u64::from(header.overflow) + 1;
        if pages > self.meta.pages - id {
            return Err(bad(format!(
                "has {} overflow pages, which extend past the end of the file",
                pages - 1
            )));
        }
        let len = pages * page_size;
        if len > PAGE_BYTES_MAX {
            return Err(bad(format!("has {len} bytes; the limit is {PAGE_BYTES_MAX}")));
        }
        let first = bytes.len();
        bytes.resize(usize::try_from(len).expect("bounded above"), 0);
        read(&self.source, &mut bytes[first..], offset + page_size)?;
        Ok(bytes)
    }

    /// Where a page begins; of one that cannot be, as far as numbers go.
    pub(crate) fn offset(&self, id: u64) -> u64 {
        id.saturating_mul(u64::from(self.meta.page_size))
    }
}

pub(crate) fn read(source: &impl Source, bytes: &mut [u8], offset: u64) -> Result<(), Error> {
    let len = bytes.len();
    source.read_exact_at(bytes, offset).map_err(|source| Error::Read { offset, len, source })
}

/// The valid meta record of the later transaction.
fn newest_meta(source: &impl Source, len: u64) -> Result<Meta, Error> {
    let first = meta_at(source, len, 0, 0)?;
    let second = match first {
        Ok(meta) => meta_at(source, len, u64::from(meta.page_size), 1)?,
        // Where the second page begins is what the first would have said.
        Err(_) => {
            let mut found = None;
            for size in Meta::page_sizes() {
                let meta = meta_at(source, len, u64::from(size), 1)?;
                found = found.or(meta.ok().filter(|meta| meta.page_size == size));
            }
            found.ok_or("was not found")
        }
    };
    match (first, second) {
        (Ok(first), Ok(second)) if second.transaction > first.transaction => Ok(second),
        (Ok(meta), _) | (Err(_), Ok(meta)) => Ok(meta),
        (Err(first), Err(second)) => Err(Error::NoMeta { first, second }),
    }
}

fn meta_at(
    source: &impl Source,
    len: u64,
    offset: u64,
    id: u64,
) -> Result<Result<Meta, &'static str>, Error> {
    let mut bytes = [0; HEADER + META];
    if offset + (HEADER + META) as u64 > len {
        return Ok(Err("is missing"));
    }
    read(source, &mut bytes, offset)?;
    let header = Header::decode(&bytes).expect("long enough");
    if header.id != id || header.flags & META_PAGE == 0 {
        return Ok(Err("is not a meta page"));
    }
    Ok(Meta::decode(&bytes[HEADER..]))
}
