//! A backup of one view of the store.

use std::io::Write;
use std::sync::Arc;

use keelson_bolt::{Layout, Plan, WriteError, Writer};
use keelson_store::history::{Change, History, HistoryError, Scratch};
use keelson_store::types::{LeaseId, Revision, SubRevision};
use keelson_store::{Error as StoreError, View};
use prost::Message;

use super::auth;
use super::schema::{self, BUCKETS, LeaseRecord};
use crate::raft::{MemberId, Row};

/// Leases read at a time.
const LEASES_SLICE: usize = 1024;

/// Why there is no backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The store, or what it puts aside.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// Where it was to go.
    #[error(transparent)]
    Write(#[from] WriteError),
}

impl From<StoreError> for BackupError {
    fn from(error: StoreError) -> Self {
        Self::History(error.into())
    }
}

/// What a backup says of the cluster.
#[derive(Clone, Debug, Default)]
pub struct ClusterFacts {
    /// Who is in it.
    pub members: Vec<Row>,
    /// Who was.
    pub removed: Vec<MemberId>,
}

/// A backup whose length is known, and that can be written. Holds the view.
#[derive(Debug)]
pub struct Backup {
    contents: Contents,
    layout: Layout,
}

impl Backup {
    /// Plans a backup of a view: reads all of it once. Large stores are sorted in `scratch`. Whether
    /// it is `wanted` still is asked often.
    ///
    /// # Errors
    /// The store failed, the scratch folder cannot be written, or it is wanted no more.
    pub fn of(
        view: Arc<View>,
        cluster: ClusterFacts,
        scratch: Scratch<'_>,
        wanted: &dyn Fn() -> bool,
    ) -> Result<Self, BackupError> {
        let contents = Contents { history: History::of(view, scratch, wanted)?, cluster };
        let mut planning = Planning { plan: Plan::default(), wanted };
        contents.put(&mut planning)?;
        Ok(Self { contents, layout: planning.plan.finish() })
    }

    /// Bytes that it will have.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.layout.bytes()
    }

    /// Writes it: reads all of the view once more.
    ///
    /// # Errors
    /// The store failed, or `out` did.
    pub fn write<W: Write>(self, out: W) -> Result<W, BackupError> {
        let mut writer = Target { writer: Writer::new(out, self.layout)?, value: Vec::new() };
        self.contents.put(&mut writer)?;
        Ok(writer.writer.finish()?)
    }
}

/// Either pass.
trait Pass {
    fn bucket(&mut self, name: &str) -> Result<(), BackupError>;

    fn entry(
        &mut self,
        key: &[u8],
        len: usize,
        encode: &dyn Fn(&mut Vec<u8>),
    ) -> Result<(), BackupError>;
}

struct Planning<'a> {
    plan: Plan,
    wanted: &'a dyn Fn() -> bool,
}

impl Pass for Planning<'_> {
    fn bucket(&mut self, name: &str) -> Result<(), BackupError> {
        Ok(self.plan.bucket(name.as_bytes())?)
    }

    fn entry(
        &mut self,
        key: &[u8],
        len: usize,
        _: &dyn Fn(&mut Vec<u8>),
    ) -> Result<(), BackupError> {
        if !(self.wanted)() {
            return Err(HistoryError::Unwanted.into());
        }
        Ok(self.plan.entry(key.len(), len)?)
    }
}

struct Target<W> {
    writer: Writer<W>,
    value: Vec<u8>,
}

impl<W: Write> Pass for Target<W> {
    fn bucket(&mut self, name: &str) -> Result<(), BackupError> {
        Ok(self.writer.bucket(name.as_bytes())?)
    }

    fn entry(
        &mut self,
        key: &[u8],
        len: usize,
        encode: &dyn Fn(&mut Vec<u8>),
    ) -> Result<(), BackupError> {
        self.value.clear();
        encode(&mut self.value);
        assert_eq!(self.value.len(), len, "a record is as long as it was said to be");
        Ok(self.writer.entry(key, &self.value)?)
    }
}

#[derive(Debug)]
struct Contents {
    history: History,
    cluster: ClusterFacts,
}

impl Contents {
    /// All buckets, in order.
    fn put(&self, pass: &mut dyn Pass) -> Result<(), BackupError> {
        let users = self.history.view().auth();
        for name in BUCKETS {
            pass.bucket(name)?;
            match name {
                schema::ALARM => put_all(pass, auth::alarms(self.history.view()))?,
                schema::AUTH => put_all(pass, auth::state(users))?,
                schema::AUTH_ROLES => put_all(pass, auth::roles(users))?,
                schema::AUTH_USERS => put_all(pass, auth::users(users))?,
                schema::KEY => self.put_keys(pass)?,
                schema::LEASE => self.put_leases(pass)?,
                schema::MEMBERS => {
                    for (key, value) in by_hex(&self.cluster.members, |row| row.id, schema::member)
                    {
                        put(pass, key.as_bytes(), &value)?;
                    }
                }
                schema::MEMBERS_REMOVED => {
                    let removed = |_: &MemberId| b"removed".to_vec();
                    for (key, value) in by_hex(&self.cluster.removed, |id| *id, removed) {
                        put(pass, key.as_bytes(), &value)?;
                    }
                }
                schema::META => self.put_meta(pass)?,
                _ => {}
            }
        }
        Ok(())
    }

    fn put_keys(&self, pass: &mut dyn Pass) -> Result<(), BackupError> {
        let view = self.history.view();
        let mut last = view.compacted().max(Revision::EMPTY);
        self.history.for_each(&mut |at, change| {
            last = last.max(at.main);
            match change {
                Change::Version(row) => {
                    let len = schema::key_value_len(&row);
                    let encode = |out: &mut Vec<u8>| schema::put_key_value(out, &row);
                    pass.entry(&schema::revision(at), len, &encode)
                }
                Change::Deletion(key) => {
                    let len = schema::deleted_len(key);
                    let encode = |out: &mut Vec<u8>| schema::put_deleted(out, key);
                    pass.entry(&schema::deletion(at), len, &encode)
                }
            }
        })?;
        if last < view.revision() {
            // Nothing was written since a revision jump. An empty record carries the revision, as after
            // `etcdutl snapshot restore --bump-revision`.
            put(pass, &schema::revision(SubRevision { main: view.revision(), sub: 0 }), &[])?;
        }
        Ok(())
    }

    fn put_leases(&self, pass: &mut dyn Pass) -> Result<(), BackupError> {
        // Ids with a sign come last in the bytes of etcd, and first in numbers.
        for (mut from, last) in [(0, i64::MAX), (i64::MIN, -1)] {
            loop {
                let leases = self.history.view().leases(LeaseId(from), LEASES_SLICE)?;
                let Some(end) = leases.last().map(|lease| lease.id.0) else { break };
                for lease in leases.into_iter().take_while(|lease| lease.id.0 <= last) {
                    let record =
                        LeaseRecord { id: lease.id.0, ttl: lease.ttl, remaining: lease.remaining };
                    put(pass, &schema::lease_key(lease.id.0), &record.encode_to_vec())?;
                }
                if end >= last {
                    break;
                }
                from = end + 1;
            }
        }
        Ok(())
    }

    fn put_meta(&self, pass: &mut dyn Pass) -> Result<(), BackupError> {
        let view = self.history.view();
        let applied = view.applied().unwrap_or_default();
        put(pass, schema::CONF_STATE.as_bytes(), &schema::conf_state(&self.cluster.members))?;
        put(pass, schema::CONSISTENT_INDEX.as_bytes(), &applied.index.0.to_be_bytes())?;
        let compacted = view.compacted();
        let place = schema::revision(SubRevision { main: compacted, sub: 0 });
        if compacted > Revision::NEVER {
            put(pass, schema::FINISHED_COMPACT.as_bytes(), &place)?;
            put(pass, schema::SCHEDULED_COMPACT.as_bytes(), &place)?;
        }
        put(pass, schema::TERM.as_bytes(), &applied.term.0.to_be_bytes())
    }
}

fn put(pass: &mut dyn Pass, key: &[u8], value: &[u8]) -> Result<(), BackupError> {
    pass.entry(key, value.len(), &|out| out.extend_from_slice(value))
}

fn put_all(
    pass: &mut dyn Pass,
    records: impl IntoIterator<Item = (Vec<u8>, Vec<u8>)>,
) -> Result<(), BackupError> {
    records.into_iter().try_for_each(|(key, value)| put(pass, &key, &value))
}

/// Records under ids in hexadecimal, in the order of their text.
fn by_hex<T>(
    all: &[T],
    id: impl Fn(&T) -> MemberId,
    record: impl Fn(&T) -> Vec<u8>,
) -> Vec<(String, Vec<u8>)> {
    let mut records: Vec<_> = all.iter().map(|one| (id(one).to_string(), record(one))).collect();
    records.sort_unstable();
    records
}
