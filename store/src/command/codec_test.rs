//! Round trips, and what is refused.

use super::*;
use crate::alarm::{Alarm, AlarmKind};
use crate::auth::{Caller, Permission, PermissionKind};
use crate::command::{
    AlarmCommand, AuthCommand, Expiry, LeaseCheckpoint, LeaseGrant, LeaseRevoke, Remaining,
};
use crate::types::{LogIndex, Term};

fn b(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

fn everything() -> Vec<Command> {
    let put = Put {
        key: b("k"),
        value: b("a value"),
        lease: LeaseId(i64::MIN),
        prev_kv: true,
        ignore_value: false,
        ignore_lease: true,
    };
    let delete = DeleteRange { range: KeyRange { key: b("a"), end: b("\0") }, prev_kv: true };
    let range = Range {
        range: KeyRange { key: b("x"), end: b("y") },
        limit: -3,
        revision: Revision(i64::MAX),
        sort_order: SortOrder::Descend,
        sort_target: SortTarget::Value,
        keys_only: true,
        count_only: true,
        min_mod_revision: Revision(1),
        max_mod_revision: Revision(2),
        min_create_revision: Revision(3),
        max_create_revision: Revision(-4),
    };
    let compare =
        |result, target| Compare { range: KeyRange { key: b("c"), end: b("") }, result, target };
    let txn = Txn {
        compare: vec![
            compare(CompareResult::Equal, CompareTarget::Version(1)),
            compare(CompareResult::Greater, CompareTarget::Create(Revision(2))),
            compare(CompareResult::Less, CompareTarget::Mod(Revision(3))),
            compare(CompareResult::NotEqual, CompareTarget::Value(b("v"))),
            compare(CompareResult::Equal, CompareTarget::Lease(LeaseId(4))),
        ],
        success: vec![Op::Put(put.clone()), Op::Range(range), Op::Txn(Txn::default())],
        failure: vec![Op::DeleteRange(delete.clone())],
    };
    let expiry = Expiry { term: Term(u64::MAX), granted: LogIndex(400) };
    let left = Remaining { id: LeaseId(-4), granted: LogIndex(7), ttl: 1 << 40 };
    let user = Caller::User { name: b("u"), revision: 1 << 40 };
    let mut all = vec![
        Command::Put(put.clone()).on_behalf_of(user),
        Command::Compact(Compact { revision: Revision(3) }).on_behalf_of(Caller::Node),
        Command::Put(put),
        Command::DeleteRange(delete),
        Command::Txn(txn),
        Command::Compact(Compact { revision: Revision(300) }),
        Command::LeaseGrant(LeaseGrant { id: LeaseId(i64::MAX), ttl: -1 }),
        Command::LeaseRevoke(LeaseRevoke { id: LeaseId(9), expiry: None }),
        Command::LeaseRevoke(LeaseRevoke { id: LeaseId(9), expiry: Some(expiry) }),
        Command::LeaseCheckpoint(LeaseCheckpoint { term: Term(3), leases: vec![left, left] }),
    ];
    for (raise, kind) in [(true, AlarmKind::NoSpace), (false, AlarmKind::Corrupt)] {
        all.push(Command::Alarm(AlarmCommand { raise, alarm: Alarm { member: 1 << 60, kind } }));
    }
    all.extend(auth_commands().into_iter().map(|command| Command::Auth(Box::new(command))));
    all
}

fn auth_commands() -> Vec<AuthCommand> {
    let (name, user, role, password) = (b("n"), b("u"), b("r"), b("$2a$"));
    let range = KeyRange { key: b("a"), end: b("\0") };
    let mut all = vec![
        AuthCommand::Enable,
        AuthCommand::Disable,
        AuthCommand::Authenticate { user: user.clone(), letters: b("abc"), revision: 7 },
        AuthCommand::UserAdd { name: name.clone(), password: password.clone(), no_password: false },
        AuthCommand::UserAdd { name: name.clone(), password: b(""), no_password: true },
        AuthCommand::UserDelete { name: name.clone() },
        AuthCommand::UserChangePassword { name: name.clone(), password },
        AuthCommand::UserGrantRole { user: user.clone(), role: role.clone() },
        AuthCommand::UserRevokeRole { user, role: role.clone() },
        AuthCommand::RoleAdd { name: name.clone() },
        AuthCommand::RoleDelete { name },
        AuthCommand::RoleRevokePermission { role: role.clone(), range: range.clone() },
    ];
    for kind in [PermissionKind::Read, PermissionKind::Write, PermissionKind::ReadWrite] {
        let permission = Permission { kind, range: range.clone() };
        all.push(AuthCommand::RoleGrantPermission { role: role.clone(), permission });
    }
    all
}

#[test]
fn nobody_asks_on_behalf_of_two() {
    let put = Command::Put(Put { key: b("k"), ..Put::default() });
    let twice = put.on_behalf_of(Caller::Node).on_behalf_of(Caller::Node);
    assert_eq!(decode(&encode(&[twice])), Err(DecodeError::Malformed("caller")));
    let mut endless = Writer { out: BytesMut::new() };
    endless.byte(VERSION);
    endless.length(1);
    endless.bytes(&[TAG_ON_BEHALF, 0].repeat(1 << 20));
    assert_eq!(decode(&endless.out.freeze()), Err(DecodeError::Malformed("caller")));
}

/// What is logged of a command must not help anybody to get in.
#[test]
fn hashes_and_tokens_are_not_printed() {
    for command in auth_commands() {
        let printed = format!("{command:?}");
        assert!(!printed.contains("$2a$") && !printed.contains("abc"), "{printed}");
    }
}

fn nested(depth: usize) -> Command {
    let deepen = |txn, _| Txn { success: vec![Op::Txn(txn)], ..Txn::default() };
    Command::Txn((1..depth).fold(Txn::default(), deepen))
}

#[test]
fn round_trips_without_copying() {
    let commands = everything();
    let bytes = encode(&commands);
    let back = decode(&bytes).unwrap();
    assert_eq!(back, commands);
    let Command::Put(put) = back[0].parts().1 else { panic!("a put comes first") };
    assert!(bytes.as_ptr_range().contains(&put.value.as_ptr()));
    assert_eq!(decode(&encode(&[])), Ok(vec![]));
}

/// Logs and snapshots of earlier versions hold these bytes.
#[test]
fn old_bytes_keep_their_meaning() {
    let old = Bytes::from_static(&[1, 2, 6, 1, 0, 14, 1, b'k', 0, 3, 4, 0xd8, 4]);
    let put = Put { key: b("k"), lease: LeaseId(7), ..Put::default() };
    let compact = Compact { revision: Revision(300) };
    assert_eq!(decode(&old), Ok(vec![Command::Put(put), Command::Compact(compact)]));
    let grant = Bytes::from_static(&[1, 1, 3, 6, 14, 120]);
    let granted = LeaseGrant { id: LeaseId(7), ttl: 60 };
    assert_eq!(decode(&grant), Ok(vec![Command::LeaseGrant(granted)]));
}

#[test]
fn every_prefix_and_every_longer_one_is_refused() {
    let bytes = encode(&everything());
    for cut in 0..bytes.len() {
        assert!(decode(&bytes.slice(..cut)).is_err(), "cut at {cut}");
    }
    let longer = Bytes::from([&bytes[..], b"x"].concat());
    assert_eq!(decode(&longer), Err(DecodeError::Trailing(1)));
}

#[test]
fn any_changed_byte_decodes_or_is_refused_but_never_panics() {
    let bytes = encode(&everything());
    let mut refused = 0;
    for at in 0..bytes.len() {
        for bit in 0..8 {
            let mut changed = bytes.to_vec();
            changed[at] ^= 1 << bit;
            refused += usize::from(decode(&Bytes::from(changed)).is_err());
        }
    }
    assert!(refused > bytes.len());
}

#[test]
fn nesting_and_lengths_are_bounded() {
    let deepest = [nested(DEPTH_MAX)];
    assert_eq!(decode(&encode(&deepest)).unwrap(), deepest);
    assert_eq!(decode(&encode(&[nested(DEPTH_MAX + 1)])), Err(DecodeError::TooDeep));
    let huge = [VERSION, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f];
    assert!(matches!(decode(&Bytes::from(huge.to_vec())), Err(DecodeError::Truncated(_))));
    let newer = Bytes::from_static(&[VERSION + 1, 0]);
    assert_eq!(decode(&newer), Err(DecodeError::Version(2)));
}

#[test]
fn encoded_len_is_exact() {
    let large = Put { key: b("k"), value: vec![0; 20_000].into(), ..Put::default() };
    for command in everything().into_iter().chain([Command::Put(large)]) {
        assert_eq!(encode(&[]).len() + encoded_len(&command), encode(&[command]).len());
    }
}
