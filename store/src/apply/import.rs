//! A store made of somebody's history, in bulk: the same tables as if it had all been applied here.
//!
//! Changes come in the order in which they happened. Each takes the way of a command that is
//! applied and finds what was before it, but brings its own revision and version. Below the
//! compacted revision only what a key is in the end can be seen, so that nothing is noted of it but
//! that.

use bytes::Bytes;

use crate::auth::Auth;
use crate::error::Error;
use crate::history::Change;
use crate::lease::Lease;
use crate::mvcc::view::View;
use crate::schema::far::Far;
use crate::schema::log::{Prev, Record};
use crate::schema::{auth as rows, lease, meta};
use crate::types::{KeyMeta, KeyValueRef, LeaseId, LogPosition, Revision, SubRevision};

use super::Applier;
use super::machine::{Machine, Prior, length};
use super::overlay::Living;

/// Bytes of keys and values after which a batch is written.
const BATCH_BYTES: usize = 4 << 20;

/// Changes after which a batch is written, as each has something of its own in memory.
const BATCH_CHANGES: usize = 8192;

/// Why a history was not taken.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] Error),
    /// The store has something already.
    #[error("the store is not empty")]
    NotEmpty,
    /// A change does not follow from those before it.
    #[error("revision {}.{}, key \"{key}\": {what}", at.main.0, at.sub)]
    Change {
        /// Its place.
        at: SubRevision,
        /// Its key, printable.
        key: String,
        /// What is wrong with it.
        what: &'static str,
    },
    /// A lease cannot be one.
    #[error("lease {0:x}: {1}")]
    Lease(i64, &'static str),
}

/// What a store is besides its history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportEnd {
    /// Its revision, no less than that of the last change.
    pub revision: Revision,
    /// Its compacted revision, no less than what was said at the beginning.
    pub compacted: Revision,
    /// The log entry that it is to have applied last.
    pub applied: LogPosition,
    /// Who the members are, in the consensus layer's bytes.
    pub membership: Bytes,
}

/// See the module. What has been imported cannot be read before it is all there.
#[derive(Debug)]
pub struct Importer {
    machine: Machine,
    last: SubRevision,
    bytes: usize,
    changes: usize,
}

impl Importer {
    /// Begins to fill the store of `applier`, which must be empty. `compacted` is the compacted
    /// revision of the history, or [`Revision::NEVER`].
    ///
    /// # Errors
    /// It is not empty.
    pub fn begin(applier: Applier, compacted: Revision) -> Result<Self, ImportError> {
        let mut machine = applier.into_machine();
        let base: &View = &machine.base;
        if base.applied().is_some() || base.revision() != Revision::EMPTY {
            return Err(ImportError::NotEmpty);
        }
        machine.state.compacted = compacted;
        machine.state.revision = compacted.max(Revision::EMPTY);
        if compacted > Revision::NEVER {
            // Nothing below is in the log, so nothing points there.
            machine.cuts.push(compacted, compacted);
        }
        Ok(Self { machine, last: SubRevision::default(), bytes: 0, changes: 0 })
    }

    /// Adds a lease. All leases come before the changes of keys that hang on them.
    ///
    /// # Errors
    /// It has no id, or the store failed.
    pub fn lease(&mut self, lease: Lease) -> Result<(), ImportError> {
        if lease.id == LeaseId::NONE {
            return Err(ImportError::Lease(lease.id.0, "has no id"));
        }
        let record = lease::encode(&lease);
        self.machine.overlay.set_meta(&lease::key(lease.id), Some(record));
        self.count(size_of::<Lease>())
    }

    /// Adds users, roles, and whether they matter.
    ///
    /// # Errors
    /// The store failed.
    pub fn auth(&mut self, auth: &Auth) -> Result<(), ImportError> {
        for user in auth.users() {
            let record = rows::encode_user(user);
            self.machine.overlay.set_meta(&rows::user_key(&user.name), Some(record));
        }
        for role in auth.roles() {
            let record = rows::encode_role(role);
            self.machine.overlay.set_meta(&rows::role_key(&role.name), Some(record));
        }
        let state = rows::encode_state(auth.enabled(), auth.revision());
        self.machine.overlay.set_meta(rows::STATE, Some(state));
        self.write()
    }

    /// Adds the change that comes next.
    ///
    /// # Errors
    /// It does not follow from those before it, or the store failed.
    pub fn change(&mut self, at: SubRevision, change: Change<'_>) -> Result<(), ImportError> {
        let key = match change {
            Change::Version(row) => row.key,
            Change::Deletion(key) => key,
        };
        let wrong = |what| ImportError::Change { at, key: key.escape_ascii().to_string(), what };
        if at <= self.last || at.main <= Revision(0) {
            return Err(wrong("is out of order"));
        }
        if key.is_empty() {
            return Err(wrong("has no key"));
        }
        self.last = at;
        let bytes = key.len();
        let key = Bytes::copy_from_slice(key);
        self.machine.overlay.mark();
        let compacted = self.machine.state.compacted;
        let is_visible = at.main > compacted;
        let prior = self.machine.prior(&key, |meta| is_visible && meta.at.main <= compacted)?;
        let value = match change {
            Change::Version(row) => {
                check(at, &row, prior.as_ref(), is_visible).map_err(wrong)?;
                self.version(at, &key, &row, prior)?;
                row.value.len()
            }
            Change::Deletion(_) => {
                let prior = match prior {
                    None if is_visible => return Err(wrong("deletes a key that does not exist")),
                    prior => prior,
                };
                self.deletion(at, &key, prior)?;
                0
            }
        };
        drop(self.machine.events.take());
        self.machine.state.revision = self.machine.state.revision.max(at.main);
        self.count(2 * (bytes + value))
    }

    /// Makes the revision jump when log entry 1 is applied, as [`Payload::REVISION_JUMP`] does, and
    /// compacts up to the new revision.
    ///
    /// [`Payload::REVISION_JUMP`]: super::Payload::REVISION_JUMP
    pub fn jump_at_first_entry(&mut self) {
        self.machine.overlay.set_meta(meta::JUMP_AFTER_IMPORT, Some(Vec::new()));
    }

    /// Writes what is left, and makes everything durable.
    ///
    /// # Errors
    /// The store failed.
    pub fn finish(mut self, end: ImportEnd) -> Result<(), ImportError> {
        let ImportEnd { revision, compacted, applied, membership } = end;
        let machine = &mut self.machine;
        assert!(revision >= machine.state.revision, "revisions never go back");
        assert!(compacted >= machine.state.compacted && compacted <= revision, "nor do these");
        if compacted > machine.state.compacted {
            machine.cuts.push(compacted, revision);
        }
        machine.state.revision = revision;
        machine.state.compacted = compacted;
        machine.state.applied = Some(applied);
        machine.overlay.set_meta(meta::MEMBERSHIP, Some(membership.to_vec()));
        self.write()?;
        Ok(self.machine.engine.flush().map_err(Error::from)?)
    }

    fn version(
        &mut self,
        at: SubRevision,
        key: &Bytes,
        row: &KeyValueRef<'_>,
        prior: Option<Prior>,
    ) -> Result<(), ImportError> {
        let machine = &mut self.machine;
        let compacted = machine.state.compacted;
        let far = prior.as_ref().map_or(Far::NONE, |prior| {
            prior.meta.far.next(prior.meta.version, prior.meta.at, compacted)
        });
        let (create, version, lease) = (row.create_revision, row.version, row.lease);
        // etcd's keys may name leases that are gone; what is granted under the id later is another.
        let loose = lease != LeaseId::NONE && !machine.has_lease(lease)?;
        let value = Bytes::copy_from_slice(row.value);
        let meta = KeyMeta { at, create, version, lease, loose, far, len: length(&value)? };
        let now = Living { meta, value: value.clone() };
        machine.overlay.set_current(key, prior.is_some(), Some(now));
        if at.main > compacted {
            return Ok(machine.log(key, prior.as_ref(), meta, Some(&value))?);
        }
        if at.main == compacted {
            // Who begins to watch there is told of it, but nobody looks behind it.
            let record = Record { deletion: false, key, meta, prev: Prev::None, value: &value };
            machine.overlay.record(&record);
        }
        let before = prior.map(|prior| prior.meta);
        machine.count_bytes(key, before, Some(meta));
        let hung_on = before.map_or(LeaseId::NONE, |before| before.hangs_on());
        machine.attach(key, hung_on, meta.hangs_on());
        Ok(())
    }

    fn deletion(
        &mut self,
        at: SubRevision,
        key: &Bytes,
        prior: Option<Prior>,
    ) -> Result<(), Error> {
        let machine = &mut self.machine;
        let order = at.main.cmp(&machine.state.compacted);
        match &prior {
            Some(prior) if order.is_gt() => return machine.delete(at, key, prior),
            Some(prior) => {
                machine.count_bytes(key, Some(prior.meta), None);
                machine.attach(key, prior.meta.hangs_on(), LeaseId::NONE);
            }
            None => {}
        }
        if order.is_eq() {
            // Who begins to watch there is told of it. Which generation it ended nobody asks.
            let meta = KeyMeta { at, create: at.main, ..KeyMeta::default() };
            let record = Record { deletion: true, key, meta, prev: Prev::None, value: &[] };
            machine.overlay.record(&record);
        }
        machine.overlay.set_current(key, prior.is_some(), None);
        Ok(())
    }

    fn count(&mut self, bytes: usize) -> Result<(), ImportError> {
        self.bytes += bytes;
        self.changes += 1;
        if self.bytes < BATCH_BYTES && self.changes < BATCH_CHANGES {
            return Ok(());
        }
        self.write()
    }

    fn write(&mut self) -> Result<(), ImportError> {
        let machine = &mut self.machine;
        machine.write()?;
        machine.remember();
        machine.overlay.clear(BATCH_BYTES);
        (self.bytes, self.changes) = (0, 0);
        Ok(())
    }
}

/// Whether a version follows from the one before it. What is not visible may have come from anywhere.
fn check(
    at: SubRevision,
    row: &KeyValueRef<'_>,
    prior: Option<&Prior>,
    is_visible: bool,
) -> Result<(), &'static str> {
    if row.mod_revision != at.main {
        return Err("has a mod revision that differs from its position");
    }
    if row.create_revision > at.main || row.create_revision <= Revision(0) || row.version <= 0 {
        return Err("has an invalid create revision or version");
    }
    if !is_visible {
        return Ok(());
    }
    match prior.map(|prior| prior.meta) {
        None if row.version == 1 && row.create_revision == at.main => Ok(()),
        None => Err("has a version above 1 but no previous version"),
        Some(meta) if row.version == meta.version + 1 && row.create_revision == meta.create => {
            Ok(())
        }
        Some(_) => Err("does not follow the key's previous version"),
    }
}

impl Machine {
    /// What is in memory about keys becomes what was written.
    fn remember(&mut self) {
        for (key, pending) in self.overlay.changed() {
            match &pending.now {
                Some(living) => self.cache.put(key, living.meta),
                None => drop(self.cache.remove(key)),
            }
        }
    }
}
