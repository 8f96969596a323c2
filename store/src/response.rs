//! What the store answers: one [`Outcome`] per command, whatever the command was.

use crate::types::{KeyValue, LogIndex, Revision};

/// The answer to one command. A [`Rejection`] left no trace in the store.
pub type Outcome = Result<Response, Rejection>;

/// The answer to a command that was carried out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// To a put.
    Put(PutResponse),
    /// To a delete.
    DeleteRange(DeleteRangeResponse),
    /// To a txn.
    Txn(TxnResponse),
    /// To a compaction.
    Compact(CompactResponse),
    /// To a grant.
    LeaseGrant(LeaseGrantResponse),
    /// To a revocation.
    LeaseRevoke(LeaseRevokeResponse),
    /// To a checkpoint.
    LeaseCheckpoint(LeaseCheckpointResponse),
    /// To a change of users and roles, or to a request for a token.
    Auth(AuthResponse),
    /// To raising or clearing an alarm.
    Alarm(AlarmResponse),
}

/// `PutResponse`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PutResponse {
    /// For the header: the revision this put made.
    pub revision: Revision,
    /// The version before, when asked for and there was one.
    pub prev_kv: Option<KeyValue>,
}

/// `DeleteRangeResponse`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteRangeResponse {
    /// For the header: the new revision, or the unchanged one when nothing matched.
    pub revision: Revision,
    /// How many keys were deleted.
    pub deleted: i64,
    /// The deleted versions in key order, when asked for.
    pub prev_kvs: Vec<KeyValue>,
}

/// `TxnResponse`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnResponse {
    /// For the header: the store's revision after the txn.
    pub revision: Revision,
    /// Whether every compare held.
    pub succeeded: bool,
    /// One per operation of the branch that ran, in order.
    pub responses: Vec<OpResponse>,
}

/// The answer to one operation of a txn. The revision in each is the store's revision as that
/// operation left it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpResponse {
    /// To a range.
    Range(RangeResponse),
    /// To a put.
    Put(PutResponse),
    /// To a delete.
    DeleteRange(DeleteRangeResponse),
    /// To a nested txn.
    Txn(TxnResponse),
}

/// `RangeResponse`, for ranges inside a txn; other ranges hand their rows to a sink.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeResponse {
    /// For the header.
    pub revision: Revision,
    /// The rows.
    pub kvs: Vec<KeyValue>,
    /// There was more than the limit let through.
    pub more: bool,
    /// Live keys in the interval, whatever limit and filters say.
    pub count: i64,
}

/// `CompactionResponse`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactResponse {
    /// For the header: the store's current revision.
    pub revision: Revision,
}

/// `LeaseGrantResponse`; what was granted is what was asked for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseGrantResponse {
    /// For the header: the store's revision, which a grant does not move.
    pub revision: Revision,
}

/// `LeaseRevokeResponse`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseRevokeResponse {
    /// For the header: the new revision, or the unchanged one when nothing hung on the lease.
    pub revision: Revision,
    /// How many keys went with the lease.
    pub deleted: i64,
}

/// `LeaseCheckpointResponse`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseCheckpointResponse {
    /// For the header: the store's current revision.
    pub revision: Revision,
}

/// The answer to a change of users and roles, or to a request for a token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AuthResponse {
    /// For the header: the store's revision, which none of this moves.
    pub revision: Revision,
    /// The entry that did it, whose index is the last part of a token.
    pub index: LogIndex,
}

/// The answer to raising or clearing an alarm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AlarmResponse {
    /// For the header: the store's revision, which alarms do not move.
    pub revision: Revision,
    /// Whether it was not as was asked for already.
    pub changed: bool,
}

/// Why a command was refused. Each maps to one etcd error; none leaves a trace in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// A key was empty.
    #[error("key is not provided")]
    EmptyKey,
    /// `ignore_value` or `ignore_lease` on a key that does not exist at that point, or an
    /// operation that holds no request.
    #[error("key not found")]
    KeyNotFound,
    /// A put on a lease that does not exist, or a revocation of one.
    #[error("requested lease not found")]
    LeaseNotFound,
    /// A grant of an id that is in use.
    #[error("lease already exists")]
    LeaseExists,
    /// A leader's word on a lease, in an entry of a term that it did not lead in.
    #[error("lease command rejected: issued in a stale leader term")]
    StaleTerm,
    /// A revision below the compacted one.
    #[error("required revision has been compacted")]
    Compacted,
    /// A revision that does not exist yet.
    #[error("required revision is a future revision")]
    FutureRevision,
    /// Auth is to be enabled without a user `root`.
    #[error("root user does not exist")]
    RootUserNotFound,
    /// Auth is to be enabled, and the user `root` has not the role `root`.
    #[error("root user does not have root role")]
    RootRoleNotGranted,
    /// Nobody says who asks, or a user without a name is to be added.
    #[error("user name is empty")]
    UserEmpty,
    /// A user of that name is there.
    #[error("user name already exists")]
    UserExists,
    /// There is no user of that name.
    #[error("user name not found")]
    UserNotFound,
    /// A role without a name is to be added.
    #[error("role name is empty")]
    RoleEmpty,
    /// A role of that name is there.
    #[error("role name already exists")]
    RoleExists,
    /// There is no role of that name.
    #[error("role name not found")]
    RoleNotFound,
    /// The user has not the role that is to be taken from it.
    #[error("role is not granted to the user")]
    RoleNotGranted,
    /// The role has not the permission that is to be taken from it.
    #[error("permission is not granted to the role")]
    PermissionNotGranted,
    /// What would lock everybody out, or an interval that holds no key.
    #[error("invalid auth management")]
    InvalidAuthManagement,
    /// A token is asked for where none is needed.
    #[error("authentication is not enabled")]
    AuthNotEnabled,
    /// The user that has shown its password is gone.
    #[error("authentication failed, invalid user ID or password")]
    AuthFailed,
    /// The caller may not do all of it.
    #[error("permission denied")]
    PermissionDenied,
    /// Users or roles have changed since the caller showed who it is.
    #[error("revision of auth store is old")]
    OldAuthRevision,
    /// An alarm says that there is no room for more data.
    #[error("database space exceeded")]
    NoSpace,
    /// An alarm says that members do not hold the same data.
    #[error("corrupt cluster")]
    Corrupt,
}
