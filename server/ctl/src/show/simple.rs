//! The form for people and shell scripts: keys and values a line each, a sentence for the rest.

#![expect(clippy::wildcard_enum_match_arm, reason = "what is not named here is shown in one way")]

use keelson_api::authpb::Permission;
use keelson_api::authpb::permission::Type;
use keelson_api::etcdserverpb::response_op::Response;
use keelson_api::etcdserverpb::{
    AlarmResponse, AlarmType, AuthRoleGetResponse, DeleteRangeResponse, LeaseTimeToLiveResponse,
    PutResponse, RangeResponse, ResponseHeader, TxnResponse, WatchResponse,
};
use keelson_api::mvccpb::KeyValue;
use keelson_api::mvccpb::event::EventType;

use super::Look;
use super::answer::{Answer, Health};
use super::table;
use crate::keys::prefix_end;

pub(super) fn show(answer: &Answer<'_>, look: Look) -> Vec<u8> {
    match answer {
        Answer::Get(response) => get(response, look),
        Answer::Put(response) => put(response, look),
        Answer::Del(response) => del(response, look),
        Answer::Txn(response) => txn(response, look),
        Answer::Watch(response) => watch(response, look),
        other => sentence(other).into_bytes(),
    }
}

fn bytes(out: &mut Vec<u8>, bytes: &[u8], look: Look) {
    if look.hex {
        bytes.iter().for_each(|byte| out.extend_from_slice(format!("\\x{byte:02x}").as_bytes()));
    } else {
        out.extend_from_slice(bytes);
    }
    out.push(b'\n');
}

fn key_value(out: &mut Vec<u8>, kv: &KeyValue, look: Look) {
    if !look.value_only {
        bytes(out, &kv.key, look);
    }
    bytes(out, &kv.value, look);
}

fn get(response: &RangeResponse, look: Look) -> Vec<u8> {
    let mut out = Vec::new();
    response.kvs.iter().for_each(|kv| key_value(&mut out, kv, look));
    out
}

fn put(response: &PutResponse, look: Look) -> Vec<u8> {
    let mut out = b"OK\n".to_vec();
    response.prev_kv.iter().for_each(|kv| key_value(&mut out, kv, look));
    out
}

fn del(response: &DeleteRangeResponse, look: Look) -> Vec<u8> {
    let mut out = format!("{}\n", response.deleted).into_bytes();
    response.prev_kvs.iter().for_each(|kv| key_value(&mut out, kv, look));
    out
}

fn txn(response: &TxnResponse, look: Look) -> Vec<u8> {
    let mut out = if response.succeeded { b"SUCCESS\n".to_vec() } else { b"FAILURE\n".to_vec() };
    for response in &response.responses {
        out.push(b'\n');
        let shown = match &response.response {
            Some(Response::ResponseRange(range)) => get(range, look),
            Some(Response::ResponsePut(done)) => put(done, look),
            Some(Response::ResponseDeleteRange(done)) => del(done, look),
            Some(Response::ResponseTxn(inner)) => txn(inner, look),
            None => Vec::new(),
        };
        out.extend_from_slice(&shown);
    }
    out
}

fn watch(response: &WatchResponse, look: Look) -> Vec<u8> {
    let mut out = Vec::new();
    for event in &response.events {
        let kind = if event.r#type() == EventType::Delete { "DELETE" } else { "PUT" };
        out.extend_from_slice(format!("{kind}\n").as_bytes());
        let both = event.prev_kv.iter().chain(event.kv.iter());
        both.for_each(|kv| key_value(&mut out, kv, look));
    }
    out
}

fn cluster(header: Option<&ResponseHeader>) -> u64 {
    header.map_or(0, |header| header.cluster_id)
}

fn sentence(answer: &Answer<'_>) -> String {
    let in_cluster = cluster(answer.header());
    match answer {
        Answer::Get(_) | Answer::Put(_) | Answer::Del(_) | Answer::Txn(_) | Answer::Watch(_) => {
            unreachable!("these have keys and values, and are shown above")
        }
        Answer::LeaseGrant(r) => format!("lease {:016x} granted with TTL({}s)\n", r.id, r.ttl),
        Answer::LeaseRevoke(id, _) => format!("lease {id:016x} revoked\n"),
        Answer::KeepAlive(r) => format!("lease {:016x} keepalived with TTL({})\n", r.id, r.ttl),
        Answer::TimeToLive { response, with_keys } => time_to_live(response, *with_keys),
        Answer::Leases(r) => {
            let ids = r.leases.iter().map(|lease| format!("{:016x}\n", lease.id));
            format!("found {} leases\n{}", r.leases.len(), ids.collect::<String>())
        }
        Answer::MemberAdd(r) => {
            let id = r.member.as_ref().map_or(0, |member| member.id);
            format!("Member {id:16x} added to cluster {in_cluster:16x}\n")
        }
        Answer::MemberRemove(id, _) => {
            format!("Member {id:16x} removed from cluster {in_cluster:16x}\n")
        }
        Answer::MemberUpdate(id, _) => {
            format!("Member {id:16x} updated in cluster {in_cluster:16x}\n")
        }
        Answer::MemberPromote(id, _) => {
            format!("Member {id:16x} promoted in cluster {in_cluster:16x}\n")
        }
        Answer::MemberList(r) => lines(table::member_rows(r)),
        Answer::Health(list) => {
            list.iter().filter(|health| health.is_healthy).map(healthy).collect()
        }
        Answer::Status(list) => lines(table::status_rows(list)),
        Answer::HashKv(list) => lines(table::hash_rows(list)),
        Answer::Alarms(r) => alarms(r),
        Answer::MoveLeader { from, to, .. } => {
            format!("Leadership transferred from {from:x} to {to:x}\n")
        }
        Answer::Downgrade { action, response } => {
            format!("Downgrade {action} success, cluster version {}\n", response.version)
        }
        Answer::AuthStatus(r) => {
            format!("Authentication Status: {}\nAuthRevision: {}\n", r.enabled, r.auth_revision)
        }
        Answer::RoleAdd(role, _) => format!("Role {role} created\n"),
        Answer::RoleGet(role, r) => format!("Role {role}\n{}", permissions(r)),
        Answer::RoleDelete(role, _) => format!("Role {role} deleted\n"),
        Answer::RoleList(r) => r.roles.iter().map(|role| format!("{role}\n")).collect(),
        Answer::RoleGrant(role, _) => format!("Role {role} updated\n"),
        Answer::RoleRevoke { role, key, range_end, .. } => revoked(role, key, range_end),
        Answer::UserAdd(user, _) => format!("User {user} created\n"),
        Answer::UserGet(user, r) => {
            let roles: String = r.roles.iter().map(|role| format!(" {role}")).collect();
            format!("User: {user}\nRoles:{roles}\n")
        }
        Answer::UserList(r) => r.users.iter().map(|user| format!("{user}\n")).collect(),
        Answer::UserPassword(_) => "Password updated\n".to_owned(),
        Answer::UserGrantRole { user, role, .. } => {
            format!("Role {role} is granted to user {user}\n")
        }
        Answer::UserRevokeRole { user, role, .. } => {
            format!("Role {role} is revoked from user {user}\n")
        }
        Answer::UserDelete(user, _) => format!("User {user} deleted\n"),
    }
}

fn lines(rows: Vec<Vec<String>>) -> String {
    rows.into_iter().map(|row| format!("{}\n", row.join(", "))).collect()
}

fn healthy(health: &Health) -> String {
    let Health { endpoint, took, .. } = health;
    format!("{endpoint} is healthy: successfully committed proposal: took = {took}\n")
}

fn time_to_live(r: &LeaseTimeToLiveResponse, with_keys: bool) -> String {
    if r.granted_ttl == 0 && r.ttl == -1 {
        return format!("lease {:016x} already expired\n", r.id);
    }
    let head =
        format!("lease {:016x} granted with TTL({}s), remaining({}s)", r.id, r.granted_ttl, r.ttl);
    if !with_keys {
        return format!("{head}\n");
    }
    let keys = r.keys.iter().map(|key| String::from_utf8_lossy(key).into_owned());
    format!("{head}, attached keys([{}])\n", keys.collect::<Vec<_>>().join(" "))
}

fn alarms(r: &AlarmResponse) -> String {
    let line = |alarm: &keelson_api::etcdserverpb::AlarmMember| {
        let kind = AlarmType::try_from(alarm.alarm).unwrap_or(AlarmType::None).as_str_name();
        format!("memberID:{} alarm:{kind} \n", alarm.member_id)
    };
    r.alarms.iter().map(line).collect()
}

/// What a role may read, and what it may write.
pub(super) fn permissions(r: &AuthRoleGetResponse) -> String {
    let list = |kinds: [Type; 2]| -> String {
        let of = r.perm.iter().filter(|perm| kinds.contains(&perm.perm_type()));
        of.map(|perm| format!("\t{}\n", interval(perm))).collect()
    };
    let reads = list([Type::Read, Type::Readwrite]);
    let writes = list([Type::Write, Type::Readwrite]);
    format!("KV Read:\n{reads}KV Write:\n{writes}")
}

fn interval(perm: &Permission) -> String {
    let key = String::from_utf8_lossy(&perm.key);
    if perm.range_end.is_empty() {
        return key.into_owned();
    }
    let text = span(&perm.key, &perm.range_end);
    if perm.key.is_empty() || perm.range_end != prefix_end(&perm.key) {
        return text;
    }
    format!("{text} (prefix {key})")
}

fn span(key: &[u8], range_end: &[u8]) -> String {
    let key = String::from_utf8_lossy(key);
    match range_end {
        [0] => format!("[{key}, <open ended>"),
        end => format!("[{key}, {})", String::from_utf8_lossy(end)),
    }
}

fn revoked(role: &str, key: &[u8], range_end: &[u8]) -> String {
    if range_end.is_empty() {
        let key = String::from_utf8_lossy(key);
        return format!("Permission of key {key} is revoked from role {role}\n");
    }
    format!("Permission of range {} is revoked from role {role}\n", span(key, range_end))
}
