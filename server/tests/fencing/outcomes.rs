//! What the calls answer, case by case; errors are those that real etcd gives to the same mistake.

use std::time::{Duration, Instant};

use bytes::Bytes;
use keelson_api::etcdserverpb::compare::CompareResult;
use keelson_api::etcdserverpb::{LeaseKeepAliveRequest, PutRequest, RequestOp, TxnRequest};
use keelson_api::keelson::v1::verify_request::Lock as Named;
use keelson_api::keelson::v1::{LockRequest, LockResponse, NotHeld, UnlockRequest};
use keelson_api::v3lockpb::{LockRequest as EtcdLockRequest, UnlockRequest as EtcdUnlockRequest};
use tonic::Code;

use super::common::requests::{IntoOp, delete, get, if_mod, op, put, txn};
use super::common::{Kind, Reply, Request, Server, now, send, within};
use super::hands::{
    BOUND, grant, guard, leases_left, lock, of_lease, of_ttl, queue, queued, revoke, try_guard,
    try_verify, unlock, until_gone, until_lease_gone, value, verify, waiting, write,
};

/// Shorter leases, for those that are to run out.
const SHORT_LEASES: [&str; 2] = ["--heartbeat-interval=20", "--election-timeout=200"];

/// Seconds of a lease that is to run out, but not before the next step, however busy the machine is.
const SHORT_TTL: i64 = 8;

fn one_put(key: &'static str, value: &'static str) -> Vec<RequestOp> {
    vec![op(put(key, value))]
}

/// Whether that is what a lease of ten minutes has left which was granted after `begun`.
fn is_left(millis: i64, begun: Instant) -> bool {
    // Clocks may tick differently.
    let passed = i64::try_from(begun.elapsed().as_millis()).unwrap() + 10;
    (600_000 - passed..=600_000).contains(&millis)
}

#[tokio::test]
async fn a_token_holds_until_the_lock_is_given_back() {
    let server = Server::start(Kind::Keelson);
    let client = server.client().await;
    let begun = now();
    grant(&client, 10, 600).await;
    let held = lock(&client, of_lease("lock", 10)).await.unwrap();
    let LockResponse { header, key, token, lease_id, granted_ttl, time_left_millis } = held.clone();
    assert_eq!((&key[..], lease_id, granted_ttl), (&b"lock/a"[..], 10, 600));
    assert!(is_left(time_left_millis, begun), "{time_left_millis}");
    assert!(header.unwrap().revision >= token);
    // Whoever has it has it, with the same token.
    let again = lock(&client, of_lease("lock", 10)).await.unwrap();
    assert_eq!((again.key, again.token), (held.key, token));

    let done = guard(&client, &key, token, one_put("x", "1")).await;
    assert_eq!((done.held, done.not_held()), (true, NotHeld::None));
    let answer = done.txn.unwrap();
    assert!(answer.succeeded);
    assert_eq!((answer.responses.len(), answer.header), (1, done.header));
    assert_eq!(value(&client, b"x").await.unwrap(), "1");
    let verified = verify(&client, &key, token).await;
    assert_eq!((verified.held, verified.lease_id, verified.granted_ttl), (true, 10, 600));
    assert!(is_left(verified.time_left_millis, begun), "{verified:?}");

    assert!(unlock(&client, &key, token).await);
    let late = guard(&client, &key, token, one_put("x", "2")).await;
    assert_eq!((late.held, late.not_held(), late.txn), (false, NotHeld::Gone, None));
    // It was locked twice, written under, and unlocked.
    assert_eq!(late.header.unwrap().revision, token + 3);
    let verified = verify(&client, &key, token).await;
    assert_eq!((verified.held, verified.not_held()), (false, NotHeld::Gone));
    assert_eq!((verified.lease_id, verified.time_left_millis), (0, 0));
    assert_eq!(value(&client, b"x").await.unwrap(), "1");
}

/// The whole txn stands under the guard, whichever branch it would take.
#[tokio::test]
async fn no_branch_escapes_the_guard() {
    let server = Server::start(Kind::Keelson);
    let client = server.client().await;
    grant(&client, 10, 600).await;
    let LockResponse { key, token, .. } = lock(&client, of_lease("lock", 10)).await.unwrap();
    let met = || vec![if_mod("missing", CompareResult::Equal, 0)];
    let not_met = || vec![if_mod("missing", CompareResult::Equal, 9)];
    let ops = |text: &'static str| vec![op(put("x", text)), op(get("x"))];
    let both = |compare, sign: [&'static str; 2]| txn(compare, ops(sign[0]), ops(sign[1]));
    let nested =
        |inner: TxnRequest| txn(vec![], vec![RequestOp { request: Some(inner.into_op()) }], vec![]);
    // The txn, whether its condition holds, and what x is afterwards.
    let cases: Vec<(TxnRequest, bool, &str)> = vec![
        (txn(vec![], ops("plain"), vec![]), true, "plain"),
        (txn(met(), ops("met"), vec![]), true, "met"),
        (txn(not_met(), ops("not met"), vec![]), false, "met"),
        (txn(not_met(), vec![], ops("else alone")), false, "else alone"),
        (both(met(), ["then", "never"]), true, "then"),
        (both(not_met(), ["never", "else"]), false, "else"),
        (both(vec![], ["unconditional", "never"]), true, "unconditional"),
        (nested(both(not_met(), ["never", "nested"])), true, "nested"),
        (TxnRequest::default(), true, "nested"),
        (txn(vec![], vec![op(get("x"))], vec![]), true, "nested"),
        (txn(not_met(), vec![], vec![op(get("x"))]), false, "nested"),
    ];
    for (request, succeeded, left) in cases.clone() {
        let answer = try_guard(&client, &key, token, Some(request.clone())).await.unwrap();
        assert!(answer.held, "{request:?}");
        let inner = answer.txn.unwrap();
        assert_eq!(inner.succeeded, succeeded, "{request:?}");
        let ran = if succeeded { &request.success } else { &request.failure };
        assert_eq!(inner.responses.len(), ran.len(), "{request:?}");
        assert_eq!(value(&client, b"x").await.unwrap(), left, "{request:?}");
    }
    assert!(try_guard(&client, &key, token, None).await.unwrap().held);
    // By somebody whom the member knows to have held the lock, and by somebody it does not know.
    let fresh = Server::start(Kind::Keelson);
    let other = fresh.client().await;
    write(&other, "x", "nested").await;
    unlock(&client, &key, token).await;
    for client in [&client, &other] {
        for (request, ..) in cases.clone() {
            let answer = try_guard(client, &key, token, Some(request.clone())).await.unwrap();
            assert_eq!((answer.held, answer.not_held()), (false, NotHeld::Gone), "{request:?}");
            assert_eq!(answer.txn, None);
            assert_eq!(value(client, b"x").await.unwrap(), "nested", "{request:?}");
        }
    }
}

#[tokio::test]
async fn who_waits_guards_nothing() {
    let server = Server::start(Kind::Keelson);
    let client = server.client().await;
    for id in [10, 11] {
        grant(&client, id, 600).await;
    }
    let first = lock(&client, of_lease("lock", 10)).await.unwrap();
    let second = waiting(&client, of_lease("lock", 11));
    queued(&client, "lock", 2).await;
    let Ok(Reply::Range(found)) = send(&client, &Request::Range(get("lock/b"))).await else {
        panic!("the place is not readable");
    };
    let token = found.kvs[0].create_revision;
    let early = guard(&client, b"lock/b", token, one_put("x", "early")).await;
    assert_eq!((early.held, early.not_held()), (false, NotHeld::Waiting));
    let verified = verify(&client, b"lock/b", token).await;
    assert_eq!((verified.held, verified.not_held()), (false, NotHeld::Waiting));
    assert_eq!((verified.lease_id, verified.granted_ttl), (11, 600));
    // Nor does a token that nobody was given, or another's.
    for (key, token) in [("lock/a", token), ("lock/b", first.token), ("lock/a", token + 1)] {
        let odd = guard(&client, key.as_bytes(), token, one_put("x", "odd")).await;
        assert_eq!((odd.held, odd.not_held()), (false, NotHeld::Gone), "{key} {token}");
    }
    assert_eq!(value(&client, b"x").await, None);
    assert!(unlock(&client, &first.key, first.token).await);
    let second = within(BOUND, "the second", second).await.unwrap().unwrap();
    assert_eq!((&second.key[..], second.token), (&b"lock/b"[..], token));
    assert!(second.token > first.token);
    assert!(guard(&client, &second.key, second.token, one_put("x", "in turn")).await.held);
}

/// The lease is the same, and so is the key: only the token tells the one from the other.
#[tokio::test]
async fn a_newer_holder_is_safe_from_the_older() {
    let server = Server::start(Kind::Keelson);
    let client = server.client().await;
    grant(&client, 10, 600).await;
    let old = lock(&client, of_lease("lock", 10)).await.unwrap();
    assert!(guard(&client, &old.key, old.token, one_put("x", "old")).await.held);
    assert!(unlock(&client, &old.key, old.token).await);
    let new = lock(&client, of_lease("lock", 10)).await.unwrap();
    assert_eq!(new.key, old.key);
    assert!(new.token > old.token);
    for _ in 0..3 {
        let late = guard(&client, &old.key, old.token, one_put("x", "late")).await;
        assert_eq!((late.held, late.not_held()), (false, NotHeld::Gone));
        assert!(!verify(&client, &old.key, old.token).await.held);
        assert!(!unlock(&client, &old.key, old.token).await, "a late one gives nothing back");
    }
    assert!(verify(&client, &new.key, new.token).await.held);
    assert!(guard(&client, &new.key, new.token, one_put("x", "new")).await.held);
    assert_eq!(value(&client, b"x").await.unwrap(), "new");
    assert!(unlock(&client, &new.key, new.token).await);
    assert!(!unlock(&client, &new.key, new.token).await);
}

#[tokio::test]
async fn one_queue_with_etcds_locks() {
    let server = Server::start(Kind::Keelson);
    let client = server.client().await;
    for id in [10, 11, 12] {
        grant(&client, id, 600).await;
    }
    let mut etcds = client.lock();
    let request = |lease| EtcdLockRequest { name: "lock".into(), lease };
    etcds.lock(request(10)).await.unwrap();
    let ours = waiting(&client, of_lease("lock", 11));
    queued(&client, "lock", 2).await;
    let mut theirs = client.lock();
    let theirs = tokio::spawn(async move { theirs.lock(request(12)).await });
    queued(&client, "lock", 3).await;
    assert!(!ours.is_finished() && !theirs.is_finished());
    etcds.unlock(EtcdUnlockRequest { key: "lock/a".into() }).await.unwrap();
    let ours = within(BOUND, "ours", ours).await.unwrap().unwrap();
    assert!(!theirs.is_finished());
    assert!(guard(&client, &ours.key, ours.token, one_put("x", "ours")).await.held);
    assert!(unlock(&client, &ours.key, ours.token).await);
    let theirs = within(BOUND, "theirs", theirs).await.unwrap().unwrap().into_inner();
    assert_eq!(theirs.key, "lock/c");
    // Who locked with etcd's service has a token, too: the key's create revision.
    let Ok(Reply::Range(found)) = send(&client, &Request::Range(get("lock/c"))).await else {
        panic!("the place is not readable");
    };
    assert!(verify(&client, b"lock/c", found.kvs[0].create_revision).await.held);
}

#[tokio::test]
async fn a_lease_of_the_servers_own_is_told_of() {
    let server = Server::start_with(Kind::Keelson, &SHORT_LEASES);
    let client = server.client().await;
    let held = lock(&client, of_ttl("lock", SHORT_TTL)).await.unwrap();
    assert_eq!((held.granted_ttl, &held.key[..5]), (SHORT_TTL, &b"lock/"[..]));
    assert!((1..=1000 * SHORT_TTL).contains(&held.time_left_millis), "{held:?}");
    let requests = futures_util::stream::iter([LeaseKeepAliveRequest { id: held.lease_id }]);
    let mut answers = client.lease().lease_keep_alive(requests).await.unwrap().into_inner();
    assert_eq!(answers.message().await.unwrap().unwrap().ttl, SHORT_TTL);
    // Nobody keeps it alive any more: it ends, and the lock with it.
    let next = lock(&client, of_ttl("lock", 600)).await.unwrap();
    assert!(next.token > held.token);
    assert!(!guard(&client, &held.key, held.token, one_put("x", "late")).await.held);
    assert!(guard(&client, &next.key, next.token, one_put("x", "in time")).await.held);
    // A TTL below the least is raised to it.
    let usual = Server::start(Kind::Keelson);
    let raised = lock(&usual.client().await, of_ttl("lock", 1)).await.unwrap();
    assert_eq!(raised.granted_ttl, 2);
}

/// Before the call is answered nobody but the server can renew the lease that it has made.
#[tokio::test]
async fn a_wait_may_outlast_the_ttl_of_the_servers_own_lease() {
    let server = Server::start_with(Kind::Keelson, &SHORT_LEASES);
    let client = server.client().await;
    let first = lock(&client, of_ttl("lock", SHORT_TTL + 3)).await.unwrap();
    // The first one's lease ends, as nobody renews it.
    let second = lock(&client, of_ttl("lock", SHORT_TTL - 3)).await.unwrap();
    assert!(second.token > first.token);
}

#[tokio::test]
async fn who_waits_without_a_lease_is_told_at_once() {
    let server = Server::start_with(Kind::Keelson, &SHORT_LEASES);
    let client = server.client().await;
    for id in [10, 11] {
        grant(&client, id, 600).await;
    }
    let first = lock(&client, of_lease("lock", 10)).await.unwrap();
    for lease in [11, 12] {
        if lease == 12 {
            grant(&client, lease, SHORT_TTL).await;
        }
        let waiting = waiting(&client, of_lease("lock", lease));
        queued(&client, "lock", 2).await;
        if lease == 11 {
            revoke(&client, lease).await;
        }
        // The holder holds on: it is the end of the own lease that is told.
        let told = within(BOUND, "the end", waiting).await.unwrap().unwrap_err();
        assert_eq!((told.code(), told.message()), (Code::Unknown, "mutex: session is expired"));
        assert_eq!(queue(&client, "lock").await, ["lock/a"]);
    }
    assert!(verify(&client, &first.key, first.token).await.held);
}

#[tokio::test]
async fn a_wait_has_a_limit_and_leaves_nothing_behind() {
    let server = Server::start(Kind::Keelson);
    let client = server.client().await;
    for id in [10, 11] {
        grant(&client, id, 600).await;
    }
    let limited =
        |request: LockRequest, millis| LockRequest { wait_limit_millis: Some(millis), ..request };
    let first = lock(&client, limited(of_lease("lock", 10), 0)).await.unwrap();
    for request in [of_lease("lock", 11), of_ttl("lock", 1000)] {
        for millis in [0, 50] {
            let late = lock(&client, limited(request.clone(), millis)).await.unwrap_err();
            assert_eq!(late.code(), Code::DeadlineExceeded);
            assert_eq!(late.message(), "keelson: timed out waiting for the lock");
            assert_eq!(queue(&client, "lock").await, ["lock/a"], "before the answer");
        }
    }
    leases_left(&client, &[10, 11]).await;
    let waiting = waiting(&client, limited(of_lease("lock", 11), i64::MAX));
    queued(&client, "lock", 2).await;
    assert!(unlock(&client, &first.key, first.token).await);
    assert!(within(BOUND, "the second", waiting).await.unwrap().is_ok());
}

/// Whoever goes away while waiting leaves neither a place nor a lease that was made for it.
#[tokio::test]
async fn who_goes_away_takes_the_servers_lease_along() {
    let server = Server::start(Kind::Keelson);
    let client = server.client().await;
    grant(&client, 10, 600).await;
    lock(&client, of_lease("lock", 10)).await.unwrap();
    let gone = waiting(&client, of_ttl("lock", 100_000));
    queued(&client, "lock", 2).await;
    let keys = queue(&client, "lock").await;
    let lease = i64::from_str_radix(keys[1].strip_prefix("lock/").unwrap(), 16).unwrap();
    gone.abort();
    queued(&client, "lock", 1).await;
    until_lease_gone(&client, lease).await;
}

/// Whoever hangs up leaves no place, however early; and whoever holds, asks again and hangs up, holds
/// on.
#[tokio::test]
async fn who_hangs_up_early_leaves_nothing() {
    let server = Server::start(Kind::Keelson);
    let client = server.client().await;
    grant(&client, 10, 600).await;
    let held = lock(&client, of_lease("lock", 10)).await.unwrap();
    for round in 0..200 {
        let again = waiting(&client, of_lease("lock", 10));
        // Each has a lease of its own, so that none is found by the next.
        let other = waiting(&client, of_ttl("lock", 600));
        tokio::time::sleep(Duration::from_micros(20 * round)).await;
        again.abort();
        other.abort();
    }
    // What was on its way is taken, and given back, while these go the same way.
    for _ in 0..50 {
        write(&client, "other", "x").await;
    }
    leases_left(&client, &[10]).await;
    assert_eq!(queue(&client, "lock").await, ["lock/a"]);
    assert!(verify(&client, &held.key, held.token).await.held);
}

/// An unlock overtakes a guarded write on its way: then nothing is written, though the lock was held
/// when the write was asked for.
#[tokio::test]
async fn an_unlock_on_the_way_undoes_a_guard() {
    let server = Server::start(Kind::Keelson);
    let client = server.client().await;
    grant(&client, 10, 600).await;
    let (mut before, mut after) = (0, 0);
    for round in 0..200 {
        let held = lock(&client, of_lease("lock", 10)).await.unwrap();
        let request = UnlockRequest { key: held.key.clone(), token: held.token };
        let mut locks = client.fenced_lock();
        let mark = format!("mark-{round}");
        let nested = round % 2 == 0;
        // With an else the guard has another form.
        let compare = vec![if_mod("missing", CompareResult::Equal, 0)];
        let ops = || vec![op(put(mark.clone(), "v"))];
        let request_txn = txn(compare, ops(), if nested { ops() } else { vec![] });
        let (unlocked, guarded) = tokio::join!(
            locks.unlock(request),
            try_guard(&client, &held.key, held.token, Some(request_txn)),
        );
        let unlocked = unlocked.unwrap().into_inner();
        assert!(unlocked.released);
        let found = send(&client, &Request::Range(get(mark.clone()))).await;
        let Ok(Reply::Range(found)) = found else { panic!("{found:?}") };
        let written = found.kvs.first().map(|kv| kv.mod_revision);
        assert_eq!(guarded.unwrap().held, written.is_some());
        match written {
            Some(written) => {
                assert!(written < unlocked.header.unwrap().revision, "written after the unlock");
                before += 1;
            }
            None => after += 1,
        }
    }
    println!("{before} writes came before the unlock, {after} after");
    assert!(after > 0, "no unlock has come first, so nothing was tried");
}

/// A key that somebody has taken off its lease holds until it is unlocked, and Verify says so.
#[tokio::test]
async fn a_place_without_a_lease_is_told_as_such() {
    let server = Server::start(Kind::Keelson);
    let client = server.client().await;
    grant(&client, 10, 600).await;
    let held = lock(&client, of_lease("lock", 10)).await.unwrap();
    write(&client, "lock/a", "").await;
    revoke(&client, 10).await;
    let verified = verify(&client, &held.key, held.token).await;
    assert_eq!((verified.held, verified.lease_id, verified.time_left_millis), (true, 0, 0));
    assert!(unlock(&client, &held.key, held.token).await);
    until_gone(&client, &held.key).await;
}

#[tokio::test]
async fn bad_requests_are_named() {
    let server = Server::start(Kind::Keelson);
    let client = server.client().await;
    grant(&client, 10, 600).await;
    let held = lock(&client, of_lease("lock", 10)).await.unwrap();
    let no_key = "etcdserver: key is not provided";
    let no_lease = "keelson: a lock needs a lease, or a ttl for a new lease";
    let both = LockRequest { ttl: 5, ..of_lease("lock", 10) };
    let limit = LockRequest { wait_limit_millis: Some(-1), ..of_lease("lock", 10) };
    for (request, code, text) in [
        (of_lease("", 10), Code::InvalidArgument, no_key),
        (of_lease("other", 99), Code::NotFound, "etcdserver: requested lease not found"),
        (of_ttl("other", 0), Code::InvalidArgument, no_lease),
        (of_ttl("other", -1), Code::InvalidArgument, no_lease),
        (of_ttl("other", 10_000_000_000), Code::OutOfRange, "etcdserver: too large lease TTL"),
        (both, Code::InvalidArgument, "keelson: set either lease or ttl, not both"),
        (limit, Code::InvalidArgument, "keelson: the wait limit must not be negative"),
    ] {
        let refused = lock(&client, request.clone()).await.unwrap_err();
        assert_eq!((refused.code(), refused.message()), (code, text), "{request:?}");
    }
    assert_eq!(queue(&client, "other").await, [""; 0]);

    let no_token = "keelson: the fencing token must be positive";
    let odd_key = "keelson: the key is not a lock key";
    for (key, token, text) in [
        (&b""[..], held.token, no_key),
        // A key that is missing was created at 0.
        (b"lock/b", 0, no_token),
        (b"lock/a", -1, no_token),
        (b"lock/a", i64::MIN, no_token),
        (b"lock", held.token, odd_key),
        (b"/a", held.token, odd_key),
    ] {
        let mut refused = vec![try_guard(&client, key, token, None).await.unwrap_err()];
        let named = Some(Named::Key(Bytes::copy_from_slice(key)));
        refused.push(try_verify(&client, named, token).await.unwrap_err());
        let request = UnlockRequest { key: key.to_vec().into(), token };
        refused.push(client.fenced_lock().unlock(request).await.unwrap_err());
        for refused in refused {
            assert_eq!(
                (refused.code(), refused.message()),
                (Code::InvalidArgument, text),
                "{key:?}"
            );
        }
    }
    for (named, token, text) in [
        (None, held.token, no_key),
        (Some(Named::Name(Bytes::new())), held.token, no_key),
        (Some(Named::Name("lock".into())), 0, no_token),
    ] {
        let refused = try_verify(&client, named, token).await.unwrap_err();
        assert_eq!((refused.code(), refused.message()), (Code::InvalidArgument, text));
    }
}

/// A txn that etcd refuses is refused under a guard with the same words.
#[tokio::test]
async fn a_bad_txn_is_refused_as_etcd_refuses_it() {
    let (ours, etcd) = (Server::start(Kind::Keelson), Server::etcd());
    let (client, theirs) = (ours.client().await, etcd.client().await);
    grant(&client, 10, 600).await;
    let held = lock(&client, of_lease("lock", 10)).await.unwrap();
    let many = |count: usize| (0..count).map(|n| op(put(format!("k{n}"), "v"))).collect::<Vec<_>>();
    let then = |ops| txn(vec![], ops, vec![]);
    let deep = |levels: usize| {
        let wrap = |inner: TxnRequest, _| then(vec![RequestOp { request: Some(inner.into_op()) }]);
        (0..levels).fold(then(one_put("deep", "v")), wrap)
    };
    let valued = PutRequest { ignore_value: true, ..put("x", "v") };
    let leased = PutRequest { lease: 99, ..put("x", "v") };
    let future = keelson_api::etcdserverpb::RangeRequest { revision: 1_000_000, ..get("x") };
    let bad = [
        then(many(129)),
        txn(vec![], vec![], many(129)),
        txn((0..129).map(|_| if_mod("x", CompareResult::Equal, 0)).collect(), vec![], vec![]),
        then(vec![op(put("x", "1")), op(put("x", "2"))]),
        then(vec![op(put("x", "1")), op(delete("x"))]),
        then(one_put("", "v")),
        txn(vec![if_mod("", CompareResult::Equal, 0)], vec![], vec![]),
        then(vec![RequestOp { request: None }]),
        then(vec![op(valued)]),
        then(vec![op(leased)]),
        then(vec![op(future)]),
        then(vec![op(put("x", vec![b'v'; 1_600_000]))]),
    ];
    for request in bad {
        let brief = format!("{request:?}").chars().take(200).collect::<String>();
        let theirs = send(&theirs, &Request::Txn(request.clone())).await.unwrap_err();
        let plain = send(&client, &Request::Txn(request.clone())).await.unwrap_err();
        assert_eq!(plain, theirs, "{brief}");
        let refused = try_guard(&client, &held.key, held.token, Some(request)).await.unwrap_err();
        assert_eq!((refused.code(), refused.message().to_owned()), theirs, "{brief}");
    }
    // What is just allowed is allowed under a guard.
    let nested = RequestOp { request: Some(then(one_put("nested", "v")).into_op()) };
    for (good, label) in [
        (then(many(128)), "128 operations"),
        (txn(vec![if_mod("x", CompareResult::Equal, 7)], many(128), many(128)), "of both kinds"),
        (then(vec![nested]), "nested"),
        (deep(40), "deep"),
        (then(vec![op(put("x", vec![b'v'; 1_500_000]))]), "large"),
    ] {
        let done = try_guard(&client, &held.key, held.token, Some(good)).await;
        assert!(done.unwrap().held, "{label}");
    }
}
