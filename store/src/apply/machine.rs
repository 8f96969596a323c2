//! The state machine at work: puts, compactions, and what all changes share.

use std::sync::Arc;

use bytes::Bytes;

use crate::alarm::Alarms;
use crate::auth::{Auth, AuthChange, Caller};
use crate::command::{AlarmCommand, Command, Compact, Put};
use crate::digest::{Chain, Point};
use crate::engine::Engine;
use crate::error::{Error, corrupt};
use crate::events::{Event, Fresh};
use crate::lease::LeaseChange;
use crate::metrics::{Metrics, Tally};
use crate::mvcc::compaction::Cuts;
use crate::mvcc::meta_cache::MetaCache;
use crate::mvcc::view::View;
use crate::response::{AlarmResponse, CompactResponse, Outcome, PutResponse, Rejection, Response};
use crate::schema::far::Far;
use crate::schema::log::{Prev, Record};
use crate::schema::meta::{self, State};
use crate::schema::{Table, alarm as rows, current};
use crate::types::{KeyMeta, KeyValue, LeaseId, LogPosition, Revision, SubRevision};

use super::ahead;
use super::key_filter::KeyFilter;
use super::known_leases::KnownLeases;
use super::overlay::{Living, Overlaid, Overlay};

/// Why a command came to an end early.
#[derive(Debug)]
pub(super) enum Failure {
    /// It is refused; what it did so far is taken back.
    Rejected(Rejection),
    /// The store cannot go on.
    Broken(Error),
}

impl From<Rejection> for Failure {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Broken(error)
    }
}

impl From<crate::engine::Error> for Failure {
    fn from(error: crate::engine::Error) -> Self {
        Self::Broken(error.into())
    }
}

/// A key's living version as a command finds it.
#[derive(Clone, Debug)]
pub(super) struct Prior {
    pub(super) meta: KeyMeta,
    /// Its value, where it was asked for.
    pub(super) value: Option<Bytes>,
}

/// The state that the batch in the making has reached.
#[derive(Debug)]
pub(super) struct Machine {
    pub(super) engine: Arc<dyn Engine>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) state: State,
    pub(super) cuts: Cuts,
    pub(super) overlay: Overlay,
    /// Bytes of the batch after which its log records go [ahead](super::ahead).
    pub(super) batch_bytes_max: usize,
    pub(super) cache: MetaCache<KeyMeta>,
    pub(super) key_filter: KeyFilter,
    /// The state before the batch.
    pub(super) base: Arc<View>,
    /// What the batch has changed, in order.
    pub(super) events: Fresh,
    /// Changes that the command in hand has made: the next one's sub-revision.
    pub(super) changes: u32,
    /// Whether somebody waits for the outcome.
    pub(super) wanted: bool,
    /// Where the entry in hand stands.
    pub(super) position: LogPosition,
    /// The chain if the command in hand is carried out, with what it has changed so far.
    pub(super) accepted: Chain,
    /// The chain at the entries of the batch.
    pub(super) points: Vec<Point>,
    pub(super) leases: KnownLeases,
    /// What the batch has done to leases.
    pub(super) lease_changes: Vec<LeaseChange>,
    /// Users and roles as the batch has left them so far.
    pub(super) auth: Arc<Auth>,
    /// What the batch has done to users.
    pub(super) auth_changes: Vec<AuthChange>,
    pub(super) alarms: Arc<Alarms>,
    /// Bytes of the living keys and their values.
    pub(super) live_bytes: u64,
    /// The commands of the batch.
    pub(super) tally: Tally,
}

impl Machine {
    /// Carries out one command, wholly or not at all.
    pub(super) fn execute(&mut self, command: &Command) -> Result<Outcome, Error> {
        if command.has_empty_key() {
            self.metrics.rejections.add(1);
            self.tally.note(command, false);
            self.chain().command(false);
            return Ok(Err(Rejection::EmptyKey));
        }
        let mark = (self.overlay.mark(), self.events.mark(), self.live_bytes);
        self.changes = 0;
        self.accepted = *self.chain();
        self.accepted.command(true);
        let (caller, command) = command.parts();
        let run = self.run(caller, command);
        self.tally.note(command, run.is_ok());
        match run {
            Ok(response) => {
                self.state.revision = self.reached();
                self.chain_accepted();
                Ok(Ok(response))
            }
            Err(Failure::Rejected(rejection)) => {
                self.metrics.rejections.add(1);
                let (overlay, events, live_bytes) = mark;
                self.live_bytes = live_bytes;
                if self.overlay.roll_back(overlay) {
                    ahead::take_back(&*self.engine, self.state.revision)?;
                }
                self.events.roll_back(events);
                self.chain().command(false);
                Ok(Err(rejection))
            }
            Err(Failure::Broken(error)) => Err(error),
        }
    }

    /// The chain of the entry in hand.
    fn chain(&mut self) -> &mut Chain {
        self.state.chain.get_or_insert(Chain::begin(self.position.index))
    }

    /// Takes what the command has done into the chain: all versions and deletions, and then the rows.
    fn chain_accepted(&mut self) {
        for (row, value) in self.overlay.meta_since_mark() {
            self.accepted.row(row, value);
        }
        self.state.chain = Some(self.accepted);
    }

    /// Ends the entry in hand.
    pub(super) fn end_entry(&mut self) {
        let index = self.position.index;
        let chain = self.chain();
        chain.entry(index);
        let point = Point { index, chain: *chain };
        self.points.push(point);
        self.state.applied = Some(self.position);
    }

    fn run(&mut self, caller: &Caller, command: &Command) -> Result<Response, Failure> {
        self.permit(caller, command)?;
        match self.alarms.admit(command) {
            // What the node writes puts something right, and takes next to no room.
            Err(Rejection::NoSpace) if *caller == Caller::Node => {}
            admitted => admitted?,
        }
        match command {
            Command::Put(put) => self.put(put).map(Response::Put),
            Command::DeleteRange(delete) => self.delete_range(delete).map(Response::DeleteRange),
            Command::Txn(txn) => {
                self.metrics.txns.add(1);
                self.txn(txn).map(Response::Txn)
            }
            Command::Compact(compact) => self.compact(*compact).map(Response::Compact),
            Command::LeaseGrant(grant) => self.lease_grant(*grant).map(Response::LeaseGrant),
            Command::LeaseRevoke(revoke) => self.lease_revoke(*revoke).map(Response::LeaseRevoke),
            Command::LeaseCheckpoint(checkpoint) => {
                self.lease_checkpoint(checkpoint).map(Response::LeaseCheckpoint)
            }
            Command::Auth(command) => self.auth(command).map(Response::Auth),
            Command::Alarm(command) => Ok(Response::Alarm(self.alarm(*command))),
            Command::OnBehalf(_) => unreachable!("what is decoded is on behalf of one at most"),
        }
    }

    /// Writes everything, and in the same batch how far it goes.
    pub(super) fn write(&mut self) -> Result<(), Error> {
        self.overlay.write_current();
        self.overlay.write_deleted();
        self.overlay.write_meta();
        let batch = &mut self.overlay.batch;
        if self.state.compacted != self.base.compacted() {
            let pending = self.cuts.pending();
            batch.put_with(Table::Meta, meta::COMPACTION, |out| {
                meta::encode_compaction(pending, out);
            });
        }
        let (state, live_bytes) = (self.state, self.live_bytes);
        batch.put_with(Table::Meta, meta::STATE, |out| state.encode(out));
        batch.put_with(Table::Meta, meta::LIVE, |out| {
            meta::encode_live(state.applied, live_bytes, out);
        });
        self.hand_over()
    }

    /// Gives the engine what the batch holds.
    pub(super) fn hand_over(&self) -> Result<(), Error> {
        let batch = &self.overlay.batch;
        self.engine.write(batch)?;
        self.metrics.batches.add(1);
        self.metrics.written_bytes.add(batch.bytes() as u64);
        Ok(())
    }

    /// The state that the batch in the making has reached.
    pub(super) fn snapshot(&self) -> Overlaid<'_> {
        self.overlay.over(self.base.snapshot(), &*self.engine)
    }

    /// The revision as the command in hand has left it so far.
    pub(super) const fn reached(&self) -> Revision {
        Revision(self.state.revision.0 + if self.changes > 0 { 1 } else { 0 })
    }

    /// Checks the lease before the key, as etcd does.
    pub(super) fn put(&mut self, put: &Put) -> Result<PutResponse, Failure> {
        self.check_lease(put.lease)?;
        if put.key.is_empty() {
            return Err(Rejection::EmptyKey.into());
        }
        let compacted = self.state.compacted;
        let needs_value = (put.prev_kv && self.wanted) || put.ignore_value;
        let prior = self.prior(&put.key, |meta| needs_value || meta.at.main <= compacted)?;
        if (put.ignore_value || put.ignore_lease) && prior.is_none() {
            return Err(Rejection::KeyNotFound.into());
        }
        let lease = match &prior {
            Some(prior) if put.ignore_lease => prior.meta.lease,
            _ => put.lease,
        };
        // What hangs on nothing goes on so, unless there is a lease under the id by now.
        let kept = prior.as_ref().filter(|_| put.ignore_lease);
        let loose = kept.is_some_and(|kept| kept.meta.loose) && !self.has_lease(lease)?;
        let value = match &prior {
            Some(prior) if put.ignore_value => prior.loaded_value().clone(),
            _ => put.value.clone(),
        };
        let len = length(&value)?;
        let at = self.next_place()?;
        let meta = match &prior {
            None => KeyMeta { at, create: at.main, version: 1, lease, loose, far: Far::NONE, len },
            Some(Prior { meta, .. }) => KeyMeta {
                at,
                len,
                create: meta.create,
                version: meta.version + 1,
                lease,
                loose,
                far: meta.far.next(meta.version, meta.at, compacted),
            },
        };
        let now = Living { meta, value: value.clone() };
        self.overlay.set_current(&put.key, prior.is_some(), Some(now));
        self.log(&put.key, prior.as_ref(), meta, Some(&value))?;
        self.metrics.puts.add(1);
        self.metrics.put_bytes.add((put.key.len() + value.len()) as u64);
        let prev_kv = prior.filter(|_| put.prev_kv && self.wanted);
        let prev_kv = prev_kv.map(|prior| prior.into_key_value(put.key.clone()));
        Ok(PutResponse { revision: self.reached(), prev_kv })
    }

    fn compact(&mut self, compact: Compact) -> Result<CompactResponse, Failure> {
        let Compact { revision } = compact;
        if revision <= self.state.compacted {
            return Err(Rejection::Compacted.into());
        }
        if revision > self.state.revision {
            return Err(Rejection::FutureRevision.into());
        }
        self.state.compacted = revision;
        self.cuts.push(revision, self.state.revision);
        Ok(CompactResponse { revision: self.state.revision })
    }

    fn alarm(&mut self, command: AlarmCommand) -> AlarmResponse {
        let AlarmCommand { raise, alarm } = command;
        let changed = self.alarms.contains(alarm) != raise;
        if changed {
            let alarms = Arc::make_mut(&mut self.alarms);
            let _was_there: bool =
                if raise { alarms.0.insert(alarm) } else { alarms.0.remove(&alarm) };
            self.overlay.set_meta(&rows::key(alarm), raise.then(Vec::new));
        }
        AlarmResponse { revision: self.reached(), changed }
    }

    /// The place of the next change.
    pub(super) fn next_place(&mut self) -> Result<SubRevision, Error> {
        let main = self.state.revision.0.checked_add(1).ok_or(Error::Exhausted("revisions"))?;
        let sub = self.changes;
        self.changes = sub.checked_add(1).ok_or(Error::Exhausted("changes in one revision"))?;
        Ok(SubRevision { main: Revision(main), sub })
    }

    /// Notes a new version in the log, or a deletion if there is no value, and on which lease the key hangs
    /// from now on. What the key is itself is set apart from that.
    pub(super) fn log(
        &mut self,
        key: &Bytes,
        prior: Option<&Prior>,
        meta: KeyMeta,
        value: Option<&Bytes>,
    ) -> Result<(), Error> {
        self.count_bytes(key, prior.map(|prior| prior.meta), value.map(|_| meta));
        let mut embedded = Vec::new();
        let prev = match prior {
            None => Prev::None,
            Some(prior) if prior.meta.at.main > self.state.compacted => {
                Prev::Pointer(prior.meta.at)
            }
            // Its own log record may be cut, so a pointer might lead nowhere.
            Some(prior) => {
                current::encode(&prior.meta, prior.loaded_value(), &mut embedded);
                Prev::Embedded(&embedded)
            }
        };
        let event = Event::new(key, meta, value, prev);
        self.accepted.event(&event);
        self.events.push(event);
        let (deletion, value) = (value.is_none(), value.map_or(&[][..], |value| &value[..]));
        self.overlay.record(&Record { deletion, key, meta, prev, value });
        self.attach(
            key,
            prior.map_or(LeaseId::NONE, |prior| prior.meta.hangs_on()),
            meta.hangs_on(),
        );
        self.make_room()
    }

    pub(super) fn count_bytes(&mut self, key: &Bytes, was: Option<KeyMeta>, now: Option<KeyMeta>) {
        let bytes = |meta: KeyMeta| key.len() as u64 + u64::from(meta.len);
        self.live_bytes += now.map_or(0, bytes);
        let gone = was.map_or(0, bytes);
        self.live_bytes = self.live_bytes.checked_sub(gone).expect("what goes was counted");
    }

    /// What is known of a living key; its value too, if `needs_value` says so.
    pub(super) fn prior(
        &mut self,
        key: &[u8],
        needs_value: impl Fn(&KeyMeta) -> bool,
    ) -> Result<Option<Prior>, Error> {
        if let Some(pending) = self.overlay.get(key) {
            let prior = |now: &Living| Prior { meta: now.meta, value: Some(now.value.clone()) };
            return Ok(pending.now.as_deref().map(prior));
        }
        if self.overlay.cleared().around(key).is_some() {
            return Ok(None);
        }
        if let Some(meta) = self.cache.get(key)
            && !needs_value(meta)
        {
            return Ok(Some(Prior { meta: *meta, value: None }));
        }
        if self.key_filter.excludes(key) {
            return Ok(None);
        }
        let mut found = None;
        self.engine.get_with(Table::Current, key, &mut |record| {
            found = Some(current::decode(record).map(|version| Prior {
                meta: version.meta,
                value: needs_value(&version.meta).then(|| Bytes::copy_from_slice(version.value)),
            }));
        })?;
        let prior = found.transpose().map_err(corrupt(Table::Current, key))?;
        Ok(prior)
    }
}

/// What is proposed is far smaller; what is not cannot be counted.
pub(super) fn length(value: &Bytes) -> Result<u32, Error> {
    u32::try_from(value.len()).map_err(|_| Error::Exhausted("bytes in one value"))
}

impl Prior {
    fn loaded_value(&self) -> &Bytes {
        self.value.as_ref().expect("a value that is used was asked for")
    }

    pub(super) fn into_key_value(self, key: Bytes) -> KeyValue {
        let value = self.loaded_value().clone();
        let KeyMeta { at, create, version, lease, .. } = self.meta;
        KeyValue { key, create_revision: create, mod_revision: at.main, version, lease, value }
    }
}
