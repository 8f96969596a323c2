//! A bucket: a tree of keys, each with a value or with another bucket.

use crate::cursor::{Content, Cursor};
use crate::database::Database;
use crate::error::Error;
use crate::format::{BUCKET, u64_at};
use crate::page::Page;
use crate::source::Source;

/// See the module. Holds its root page.
#[derive(Debug)]
pub struct Bucket<'a, S> {
    pub(crate) database: &'a Database<S>,
    pub(crate) root: Page,
}

impl<'a, S: Source> Bucket<'a, S> {
    pub(crate) fn at(database: &'a Database<S>, root: u64) -> Result<Self, Error> {
        Ok(Self { database, root: database.page(root, true)? })
    }

    /// The bucket that an entry of `page` is.
    pub(crate) fn from_value(
        database: &'a Database<S>,
        page: &Page,
        value: &[u8],
    ) -> Result<Self, Error> {
        let short = || page.bad(0, "contains a truncated bucket".to_owned());
        match u64_at(value, 0).filter(|_| value.len() >= BUCKET).ok_or_else(short)? {
            0 => {
                let inside = value.get(BUCKET..).ok_or_else(short)?.to_vec();
                let root = Page::new(page.id(), page.offset(), inside, true)?;
                if root.is_leaf() {
                    return Ok(Self { database, root });
                }
                Err(page.bad(0, "contains an inline bucket with a branch page".to_owned()))
            }
            root => Self::at(database, root),
        }
    }

    /// All entries, in the order of their keys.
    #[must_use]
    pub fn cursor(&self) -> Cursor<'_, S> {
        Cursor::new(self)
    }

    /// The value at a key.
    ///
    /// # Errors
    /// On the way there is something that should not be.
    pub fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        let mut cursor = self.cursor();
        match cursor.seek(key)? {
            Some(Content::Value(value)) => Ok(Some(value.to_vec())),
            Some(Content::Bucket(_)) | None => Ok(None),
        }
    }

    /// The last key there is.
    ///
    /// # Errors
    /// On the way there is something that should not be.
    pub fn last_key(&self) -> Result<Option<Vec<u8>>, Error> {
        let mut cursor = self.cursor();
        cursor.seek_last()?;
        let page = cursor.page();
        page.count().checked_sub(1).map(|last| Ok(page.key(last)?.to_vec())).transpose()
    }

    /// The bucket at a key.
    ///
    /// # Errors
    /// On the way there is something that should not be.
    pub fn bucket(&self, name: &[u8]) -> Result<Option<Bucket<'a, S>>, Error> {
        let mut cursor = self.cursor();
        let value = match cursor.seek(name)? {
            Some(Content::Bucket(value)) => value.to_vec(),
            Some(Content::Value(_)) | None => return Ok(None),
        };
        Self::from_value(self.database, cursor.page(), &value).map(Some)
    }
}
