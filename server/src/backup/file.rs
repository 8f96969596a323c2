//! A snapshot file, verified from end to end before anything is done with it.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use keelson_bolt::{Bucket, Checked, Database};
use keelson_store::auth::Auth;
use keelson_store::types::Revision;

use super::auth::{self, AuthError};
use super::progress::{Progress, Step};
use super::schema::{self, Malformed};

/// Bytes of the hash behind the database.
const HASH_LEN: u64 = 32;

/// What a database's length is a multiple of, so that a hash behind it shows.
const UNIT: u64 = 512;

/// What is hashed at a time.
const HASHED_BYTES: usize = 1 << 20;

/// Whether a file must have its hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HashCheck {
    /// It must, and it must be right.
    Required,
    /// It may lack it, as a database taken out of a data directory does.
    Skipped,
}

/// Whether a file looks as if it had its hash: then it is checked.
///
/// # Errors
/// The file cannot be read.
pub fn hash_check_of(path: &Path) -> Result<HashCheck, FileError> {
    let failed = |source| FileError::Io { path: path.to_owned(), source };
    let len = std::fs::metadata(path).map_err(failed)?.len();
    Ok(if len % UNIT == HASH_LEN { HashCheck::Required } else { HashCheck::Skipped })
}

/// Why a file is not taken.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The disk.
    #[error("cannot read {path}")]
    Io {
        /// The file.
        path: PathBuf,
        /// What went wrong.
        #[source]
        source: io::Error,
    },
    /// It is no snapshot as `snapshot save` writes them.
    #[error(
        "{path} has no checksum, so it may be truncated; if it is member/snap/db from an etcd \
         data directory, pass --skip-hash-check"
    )]
    NoHash {
        /// The file.
        path: PathBuf,
    },
    /// It has changed since it was written.
    #[error("{path} is corrupt: its SHA-256 is {got}, expected {want}")]
    Hash {
        /// The file.
        path: PathBuf,
        /// What its end says.
        want: String,
        /// What its bytes give.
        got: String,
    },
    /// It is not a database, or a damaged one.
    #[error("{path} is corrupt or is not a snapshot")]
    Database {
        /// The file.
        path: PathBuf,
        /// Page, offset and what is wrong there.
        #[source]
        source: keelson_bolt::Error,
    },
    /// It is a database, but not etcd's.
    #[error("{path} is not an etcd database: it has no \"key\" bucket")]
    NotEtcd {
        /// The file.
        path: PathBuf,
    },
    /// A record is not what etcd keeps.
    #[error("{path} is corrupt: bucket {bucket}, {key}")]
    Record {
        /// The file.
        path: PathBuf,
        /// The bucket.
        bucket: &'static str,
        /// The record's key, printable.
        key: String,
        /// What is wrong with it.
        #[source]
        source: Malformed,
    },
}

/// A file in which every page is in order.
#[derive(Debug)]
pub struct SnapshotFile {
    path: PathBuf,
    pub(super) database: Database<File>,
    /// What there is in it.
    pub checked: Checked,
    /// The store's revision.
    pub revision: Revision,
    /// Its compacted revision, or [`Revision::NEVER`].
    pub compacted: Revision,
    /// Its users and roles.
    pub auth: Auth,
}

impl SnapshotFile {
    /// Opens a file and looks at all of it.
    ///
    /// # Errors
    /// It cannot be read, or is not whole.
    pub fn open(
        path: &Path,
        hash: HashCheck,
        progress: &mut Progress<'_>,
    ) -> Result<Self, FileError> {
        let failed = |source| FileError::Io { path: path.to_owned(), source };
        let file = File::open(path).map_err(failed)?;
        let metadata = file.metadata().map_err(failed)?;
        if metadata.is_dir() {
            return Err(failed(io::ErrorKind::IsADirectory.into()));
        }
        let len = metadata.len();
        let has_hash = len % UNIT == HASH_LEN;
        let database_len = if has_hash { len - HASH_LEN } else { len };
        match (hash, has_hash) {
            (HashCheck::Required, false) => {
                return Err(FileError::NoHash { path: path.to_owned() });
            }
            (HashCheck::Required, true) => check_hash(path, &file, database_len, progress)?,
            (HashCheck::Skipped, _) => {}
        }
        let damaged = |source| FileError::Database { path: path.to_owned(), source };
        let database = Database::open(file, database_len).map_err(damaged)?;
        let pages = database.bytes() / 4096;
        let checked = database
            .check(&mut |page| progress(Step::Checking, page, pages.max(page)))
            .map_err(damaged)?;
        let auth = auth::read(&database).map_err(|error| match error {
            AuthError::File(source) => damaged(source),
            AuthError::Record { bucket, key, source } => {
                FileError::Record { path: path.to_owned(), bucket, key, source }
            }
        })?;
        let mut opened = Self {
            path: path.to_owned(),
            database,
            checked,
            revision: Revision::EMPTY,
            compacted: Revision::NEVER,
            auth,
        };
        opened.read_revisions()?;
        Ok(opened)
    }

    /// A bucket that need not be there.
    pub(super) fn bucket(&self, name: &str) -> Result<Option<Bucket<'_, File>>, FileError> {
        self.database.bucket(name.as_bytes()).map_err(|source| self.damaged(source))
    }

    pub(super) fn damaged(&self, source: keelson_bolt::Error) -> FileError {
        FileError::Database { path: self.path.clone(), source }
    }

    pub(super) fn wrong(&self, bucket: &'static str, key: &[u8], source: Malformed) -> FileError {
        let key = key.escape_ascii().to_string();
        FileError::Record { path: self.path.clone(), bucket, key, source }
    }

    /// The Raft term in which the file was written; 0 if it does not say, as before etcd 3.5.
    pub(super) fn term(&self) -> Result<u64, FileError> {
        let Some(meta) = self.bucket(schema::META)? else { return Ok(0) };
        let value = meta.get(schema::TERM.as_bytes()).map_err(|source| self.damaged(source))?;
        Ok(value.and_then(|value| value[..].try_into().ok()).map_or(0, u64::from_be_bytes))
    }

    fn read_revisions(&mut self) -> Result<(), FileError> {
        let not_etcd = || FileError::NotEtcd { path: self.path.clone() };
        let keys = self.bucket(schema::KEY)?.ok_or_else(not_etcd)?;
        let last = keys.last_key().map_err(|source| self.damaged(source))?;
        let mut revision = Revision::EMPTY;
        if let Some(last) = last {
            let at = schema::decode_revision(&last);
            let (at, _) = at.map_err(|wrong| self.wrong(schema::KEY, &last, wrong))?;
            revision = revision.max(at.main);
        }
        let mut compacted = Revision::NEVER;
        if let Some(meta) = self.bucket(schema::META)? {
            // One that is scheduled counts for all who ask, however far its removal has come.
            for name in [schema::SCHEDULED_COMPACT, schema::FINISHED_COMPACT] {
                let value = meta.get(name.as_bytes()).map_err(|source| self.damaged(source))?;
                let Some(value) = value else { continue };
                let at = schema::decode_revision(&value);
                let (at, _) =
                    at.map_err(|wrong| self.wrong(schema::META, name.as_bytes(), wrong))?;
                compacted = compacted.max(at.main);
            }
        }
        (self.revision, self.compacted) = (revision.max(compacted), compacted);
        Ok(())
    }
}

fn check_hash(
    path: &Path,
    file: &File,
    len: u64,
    progress: &mut Progress<'_>,
) -> Result<(), FileError> {
    let failed = |source| FileError::Io { path: path.to_owned(), source };
    let mut digest = ring::digest::Context::new(&ring::digest::SHA256);
    let mut buffer = vec![0; HASHED_BYTES];
    let mut done = 0;
    while done < len {
        let piece = usize::try_from(len - done).unwrap_or(usize::MAX).min(buffer.len());
        file.read_exact_at(&mut buffer[..piece], done).map_err(failed)?;
        digest.update(&buffer[..piece]);
        done += piece as u64;
        progress(Step::Hashing, done, len);
    }
    let got = digest.finish();
    let mut want = [0; 32];
    file.read_exact_at(&mut want, len).map_err(failed)?;
    if got.as_ref() == want {
        return Ok(());
    }
    Err(FileError::Hash { path: path.to_owned(), want: hex(&want), got: hex(got.as_ref()) })
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
