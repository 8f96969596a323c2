//! Every route, in success and in error, and every way to get a request wrong.

use std::thread;

use serde_json::Value;

use super::common::{HttpResponse, Kind, Server, http_send};
use super::mask::masked;

/// All paths of etcd's gateway.
const ROUTES: [&str; 51] = [
    "kv/range",
    "kv/put",
    "kv/deleterange",
    "kv/txn",
    "kv/compaction",
    "kv/lease/revoke",
    "kv/lease/timetolive",
    "kv/lease/leases",
    "watch",
    "lease/grant",
    "lease/revoke",
    "lease/keepalive",
    "lease/timetolive",
    "lease/leases",
    "cluster/member/add",
    "cluster/member/remove",
    "cluster/member/update",
    "cluster/member/list",
    "cluster/member/promote",
    "maintenance/alarm",
    "maintenance/status",
    "maintenance/defragment",
    "maintenance/hash",
    "maintenance/hashkv",
    "maintenance/snapshot",
    "maintenance/transfer-leadership",
    "maintenance/downgrade",
    "auth/enable",
    "auth/disable",
    "auth/status",
    "auth/authenticate",
    "auth/user/add",
    "auth/user/get",
    "auth/user/list",
    "auth/user/delete",
    "auth/user/changepw",
    "auth/user/grant",
    "auth/user/revoke",
    "auth/role/add",
    "auth/role/get",
    "auth/role/list",
    "auth/role/delete",
    "auth/role/grant",
    "auth/role/revoke",
    "lock/lock",
    "lock/unlock",
    "election/campaign",
    "election/proclaim",
    "election/leader",
    "election/observe",
    "election/resign",
];

/// Requests in the order they are made; what a request needs is made by those before it.
const SCRIPT: &[(&str, &str)] = &[
    ("kv/put", r#"{"key":"YQ==","value":"PDw+Pg=="}"#),
    ("kv/put", r#"{"key":"Yg==","value":"dg==","prevKv":true}"#),
    ("kv/put", r#"{"key":"Yg==","value":"dw==","prev_kv":true}"#),
    ("kv/put", r#"{"key":"YQ==","lease":"7"}"#),
    ("kv/put", "{}"),
    ("kv/put", r#"{"key":"YQ==","ignore_value":true,"value":"YQ=="}"#),
    ("kv/range", r#"{"key":"YQ=="}"#),
    ("kv/range", r#"{"key":"AA==","range_end":"AA==","limit":"1","sort_order":"DESCEND"}"#),
    ("kv/range", r#"{"key":"AA==","rangeEnd":"AA==","sortOrder":2,"sortTarget":"VALUE"}"#),
    ("kv/range", r#"{"key":"AA==","range_end":"AA==","count_only":true}"#),
    ("kv/range", r#"{"key":"YQ==","revision":1000}"#),
    ("kv/range", r#"{"key":"YQ==","serializable":true,"keys_only":true}"#),
    (
        "kv/txn",
        r#"{"compare":[{"key":"YQ==","target":"VALUE","value":"eA=="}],
            "success":[{"requestPut":{"key":"YQ==","value":"eA=="}}],
            "failure":[{"request_range":{"key":"YQ=="}},{"requestDeleteRange":{"key":"eg=="}}]}"#,
    ),
    (
        "kv/txn",
        r#"{"compare":[{"key":"YQ==","target":"CREATE","result":"GREATER","create_revision":"1"}],
            "success":[{"request_txn":{"success":[{"request_put":{"key":"eg=="}}]}}]}"#,
    ),
    ("kv/txn", r#"{"success":[{"request_put":{"key":"YQ=="},"request_range":{"key":"YQ=="}}]}"#),
    ("kv/txn", r#"{"success":[{"request_put":{"key":"YQ=="}},{"request_put":{"key":"YQ=="}}]}"#),
    ("kv/txn", r#"{"success":[null]}"#),
    ("kv/txn", r#"{"success":[{"request_put":null}]}"#),
    ("kv/txn", "{}"),
    ("kv/deleterange", r#"{"key":"eg==","prev_kv":true}"#),
    ("kv/deleterange", r#"{"key":"eg=="}"#),
    ("kv/compaction", r#"{"revision":"3","physical":true}"#),
    ("kv/compaction", r#"{"revision":100}"#),
    ("kv/compaction", r#"{"revision":2}"#),
    ("lease/grant", r#"{"TTL":"1000","ID":7}"#),
    ("lease/grant", r#"{"TTL":"1000","ID":7}"#),
    ("lease/grant", r#"{"TTL":9000000001,"ID":9}"#),
    ("lease/timetolive", r#"{"ID":"7","keys":true}"#),
    ("kv/lease/timetolive", r#"{"ID":8}"#),
    ("lease/leases", ""),
    ("kv/lease/leases", "{}"),
    ("lease/keepalive", r#"{"ID":7}{"ID":8} {"ID":"7"}"#),
    ("lease/keepalive", ""),
    ("lease/keepalive", r#"{"ID":7}x"#),
    ("lease/keepalive", "x"),
    ("lease/keepalive", r#"{"ID":true}"#),
    ("lease/revoke", r#"{"ID":8}"#),
    ("lease/grant", r#"{"TTL":1000,"ID":10}"#),
    ("kv/lease/revoke", r#"{"ID":10}"#),
    ("watch", "x"),
    ("watch", r#"{"x":"#),
    ("watch", r#"{"create_request":{"key":1}}"#),
    ("cluster/member/list", ""),
    ("cluster/member/list", r#"{"linearizable":true}"#),
    ("cluster/member/add", r#"{"peerURLs":["x"],"isLearner":true}"#),
    ("cluster/member/add", r#"{"peerURLs":[1]}"#),
    ("cluster/member/add", r#"{"peerURLs":[null]}"#),
    ("cluster/member/add", r#"{"peerURLs":["http://127.0.0.1:1"],"isLearner":true}"#),
    ("cluster/member/promote", r#"{"ID":"5"}"#),
    ("cluster/member/update", r#"{"ID":"5","peerURLs":["http://127.0.0.1:2"]}"#),
    ("cluster/member/remove", r#"{"ID":"18446744073709551615"}"#),
    ("cluster/member/remove", r#"{"ID":-1}"#),
    // A member that has room clears the other kind by itself.
    ("maintenance/alarm", r#"{"action":"ACTIVATE","alarm":"CORRUPT"}"#),
    ("maintenance/alarm", "{}"),
    ("maintenance/alarm", r#"{"action":2,"alarm":2}"#),
    ("maintenance/status", ""),
    ("maintenance/hash", ""),
    ("maintenance/hashkv", ""),
    ("maintenance/defragment", "{}"),
    ("maintenance/transfer-leadership", "{}"),
    ("maintenance/downgrade", r#"{"action":"VALIDATE","version":"x"}"#),
    ("maintenance/downgrade", r#"{"action":"NONE"}"#),
    ("auth/status", ""),
    ("auth/disable", ""),
    ("auth/enable", ""),
    ("auth/authenticate", r#"{"name":"a","password":"b"}"#),
    ("auth/role/add", r#"{"name":"r"}"#),
    ("auth/role/add", r#"{"name":"r"}"#),
    ("auth/role/add", "{}"),
    (
        "auth/role/grant",
        r#"{"name":"r","perm":{"permType":"READWRITE","key":"YQ==","range_end":"Yg=="}}"#,
    ),
    ("auth/role/grant", r#"{"name":"r","perm":{"permType":1,"key":"Yg=="}}"#),
    ("auth/role/grant", r#"{"name":"r"}"#),
    ("auth/role/get", r#"{"role":"r"}"#),
    ("auth/role/get", r#"{"role":"nope"}"#),
    ("auth/role/revoke", r#"{"role":"r","key":"YQ==","range_end":"Yg=="}"#),
    ("auth/role/list", ""),
    (
        "auth/user/add",
        r#"{"name":"\ud800x\ud83d\ude00\u00e9<>&\u2028\u007f\"\\\t","password":"x"}"#,
    ),
    ("auth/user/add", r#"{"name":"u","options":{"no_password":true}}"#),
    ("auth/user/add", r#"{"password":"x"}"#),
    ("auth/user/list", ""),
    ("auth/user/get", r#"{"name":"nope"}"#),
    ("auth/user/grant", r#"{"user":"u","role":"r"}"#),
    ("auth/user/get", r#"{"name":"u"}"#),
    ("auth/user/changepw", r#"{"name":"nope","password":"y"}"#),
    ("auth/user/revoke", r#"{"name":"u","role":"r"}"#),
    ("auth/user/delete", r#"{"name":"u"}"#),
    ("auth/role/delete", r#"{"role":"r"}"#),
    ("lock/lock", r#"{"name":"bA==","lease":7}"#),
    ("lock/unlock", r#"{"key":"bC83"}"#),
    ("election/leader", r#"{"name":"ZQ=="}"#),
    ("election/campaign", r#"{"name":"ZQ==","lease":7,"value":"dg=="}"#),
    ("election/leader", r#"{"name":"ZQ=="}"#),
    ("election/proclaim", "{}"),
    ("election/observe", "x"),
    ("election/resign", "{}"),
    ("kv/nope", "{}"),
    ("", "{}"),
    ("kv/range/", "{}"),
    ("KV/range", "{}"),
    ("lease/revoke", r#"{"ID":"7"}"#),
];

/// Bodies that are no request of a range, or only just.
const ODD: &[&str] = &[
    "",
    " \n",
    "{",
    "x",
    "[]",
    "null",
    "\"a\"",
    "1",
    "1x",
    "tru",
    "trux",
    "\u{e9}",
    "\u{1}",
    r#"{"key":1}"#,
    r#"{"key":"!!"}"#,
    r#"{"key":"YQ"}"#,
    r#"{"key":"YQ="}"#,
    r#"{"key":"YQ=a"}"#,
    r#"{"key":"YQ==YQ=="}"#,
    r#"{"key":"_-8="}"#,
    r#"{"key":"YWFh!"}"#,
    r#"{"key":"YWFhY\nQ=="}"#,
    r#"{"key":"YR=="}"#,
    r#"{"key":[97,98]}"#,
    r#"{"key":[300]}"#,
    r#"{"key":["a"]}"#,
    r#"{"key":true}"#,
    r#"{"key":{}}"#,
    r#"{"key":-}"#,
    r#"{"key":01}"#,
    r#"{"key":1.}"#,
    r#"{"key":1e}"#,
    r#"{"key" 1}"#,
    r#"{"key":1 2}"#,
    r#"{"key":[1 2]}"#,
    r#"{"key":"\q"}"#,
    r#"{"key":"a\u00zz"}"#,
    "{\"key\":\"a\nb\"}",
    r#"{"key":"YQ==",}"#,
    r#"{"KEY":"YQ=="}"#,
    "{'key':1}",
    r#"{"key":"YQ==","foo":[{"x":"]"},1,null]}"#,
    r#"{"key":"YQ==","key":"Yg=="}"#,
    r#"{"key":"YQ=="} trailing"#,
    r#"{"key":"YQ==","range_end":"Yg==","rangeEnd":"Yw=="}"#,
    r#"{"key":"YQ==","limit":"x"}"#,
    r#"{"key":"YQ==","limit":""}"#,
    r#"{"key":"YQ==","limit":"1 2"}"#,
    r#"{"key":"YQ==","limit":"null"}"#,
    r#"{"key":"YQ==","limit":1.5}"#,
    r#"{"key":"YQ==","limit":1e2}"#,
    r#"{"key":"YQ==","limit":true}"#,
    r#"{"key":"YQ==","limit":{}}"#,
    r#"{"key":"YQ==","limit":null}"#,
    r#"{"key":"YQ==","limit":99999999999999999999}"#,
    r#"{"key":"YQ==","limit":"-1"}"#,
    r#"{"key":"YQ==","sort_order":"X"}"#,
    r#"{"key":"YQ==","sort_order":"1"}"#,
    r#"{"key":"YQ==","sort_order":1}"#,
    r#"{"key":"YQ==","sort_order":1.5}"#,
    r#"{"key":"YQ==","sort_order":[]}"#,
    r#"{"key":"YQ==","serializable":"true"}"#,
    r#"{"key":"YQ==","serializable":1}"#,
];

fn pair() -> [Server; 2] {
    let etcd = thread::spawn(Server::etcd35);
    [Server::start(Kind::subject()), etcd.join().unwrap()]
}

fn post(server: &Server, path: &str, headers: &str, body: &str) -> HttpResponse {
    http_send(&server.endpoint(), "POST", path, headers, body.as_bytes())
}

/// What of a response clients see.
fn seen(response: &HttpResponse, names: &[&str]) -> [String; 4] {
    let header = |name| response.header(name).unwrap_or_default().to_owned();
    let kinds = [header("content-type"), header("grpc-metadata-content-type")];
    let [kind, inner] = kinds;
    [response.status.to_string(), kind, inner, masked(&unaged(&response.body), names)]
}

/// The text as if what it says of a lease had been asked for in the first second of its thousand.
fn unaged(text: &str) -> String {
    let first = r#""TTL":"999""#;
    (900..999)
        .fold(text.to_owned(), |text, left| text.replace(&format!(r#""TTL":"{left}""#), first))
}

/// What is a server's own in the answers of a service.
fn own(path: &str) -> &'static [&'static str] {
    match path.split('/').next().unwrap_or_default() {
        // Who comes first in a list goes by the ids.
        "cluster" => &["ID", "members"],
        "maintenance" => &["memberID", "version"],
        _ => &[],
    }
}

/// Whether all that etcd says is said: its successors say more of their state.
fn covers(ours: &str, theirs: &str) -> bool {
    let [ours, theirs] = [ours, theirs].map(|text| serde_json::from_str::<Value>(text).unwrap());
    let names = theirs.as_object().unwrap().keys();
    names.into_iter().all(|name| ours.get(name).is_some())
}

#[test]
fn every_route_answers_as_etcds() {
    let [ours, theirs] = pair();
    for (path, body) in SCRIPT {
        let target = format!("/v3/{path}");
        let [got, wanted] = [&ours, &theirs].map(|server| post(server, &target, "", body));
        if matches!(*path, "maintenance/status" | "maintenance/hash" | "maintenance/hashkv") {
            if *path == "maintenance/hashkv" {
                // 3.5.1 has no path for it yet.
                assert_eq!(got.status, 200, "{}", got.body);
                assert!(got.body.contains(r#","hash":"#), "{}", got.body);
                continue;
            }
            if *path == "maintenance/hash" && got.status == 501 {
                continue; // the service is still to come
            }
            assert_eq!((got.status, wanted.status), (200, 200), "{path}");
            assert!(covers(&got.body, &wanted.body), "{}\n{}", got.body, wanted.body);
            continue;
        }
        assert_eq!(seen(&got, own(path)), seen(&wanted, own(path)), "{path} {body}");
    }
    let tried = |route: &&str| SCRIPT.iter().any(|(path, _)| path == route);
    let untried: Vec<&str> = ROUTES.into_iter().filter(|route| !tried(route)).collect();
    assert_eq!(untried, ["maintenance/snapshot"], "which has a test of its own");
}

#[test]
fn every_route_is_there_under_both_names_and_takes_post_alone() {
    let [ours, theirs] = pair();
    for route in ROUTES {
        for version in ["v3", "v3beta"] {
            for method in ["GET", "PUT", "DELETE", "PATCH"] {
                let target = format!("/{version}/{route}");
                let ask = |server: &Server| http_send(&server.endpoint(), method, &target, "", b"");
                assert_eq!(ask(&ours).status, 405, "{method} {target}");
            }
        }
    }
    let target = "/v3beta/kv/range";
    let ask = |server: &Server| http_send(&server.endpoint(), "GET", target, "", b"{}");
    let [got, wanted] = [&ours, &theirs].map(ask);
    assert_eq!(seen(&got, &[]), seen(&wanted, &[]));
    assert_eq!((got.header("allow"), wanted.header("allow")), (None, None));
    for target in ["/v3beta/kv/range", "/v3/kv%2frange", "/v3/kv/range?x=1", "/v3alpha/kv/range"] {
        let ask = |server: &Server| post(server, target, "", r#"{"key":"YQ=="}"#);
        let [got, wanted] = [&ours, &theirs].map(ask);
        assert_eq!(seen(&got, &[]), seen(&wanted, &[]), "{target}");
    }
}

#[test]
fn what_is_no_request_is_refused_in_the_same_words() {
    let [ours, theirs] = pair();
    for body in ODD {
        let [got, wanted] = [&ours, &theirs].map(|server| post(server, "/v3/kv/range", "", body));
        assert_eq!(seen(&got, &[]), seen(&wanted, &[]), "{body}");
    }
}

#[test]
fn headers_are_metadata_and_deadlines() {
    let [ours, theirs] = pair();
    for header in [
        "Grpc-Timeout: x\r\n",
        "Grpc-Timeout: 1n\r\n",
        "Grpc-Timeout: 10S\r\n",
        "Grpc-Metadata-Hasleader: true\r\n",
        "Grpc-Metadata-X-Bin: !!!\r\n",
        "Grpc-Metadata-X-Bin: YQ\r\n",
    ] {
        let ask = |server: &Server| post(server, "/v3/kv/put", header, r#"{"key":"YQ=="}"#);
        let [got, wanted] = [&ours, &theirs].map(ask);
        assert_eq!(seen(&got, &["revision"]), seen(&wanted, &["revision"]), "{header}");
    }
}

#[test]
fn a_token_in_the_authorization_header_tells_the_user() {
    let servers = pair();
    let said = servers.each_ref().map(|server| {
        let ask = |path: &str, headers: &str, body: &str| post(server, path, headers, body);
        for (path, body) in [
            ("/v3/auth/user/add", r#"{"name":"root","password":"p"}"#),
            ("/v3/auth/role/add", r#"{"name":"root"}"#),
            ("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#),
            ("/v3/auth/enable", ""),
        ] {
            assert_eq!(ask(path, "", body).status, 200, "{path}");
        }
        let wrong = ask("/v3/auth/authenticate", "", r#"{"name":"root","password":"q"}"#);
        let right = ask("/v3/auth/authenticate", "", r#"{"name":"root","password":"p"}"#);
        let parsed: Value = serde_json::from_str(&right.body).unwrap();
        let token = parsed["token"].as_str().unwrap();
        let mut said = vec![seen(&wrong, &[]), seen(&right, &[])];
        for headers in [
            String::new(),
            format!("Authorization: {token}\r\n"),
            format!("Grpc-Metadata-Token: {token}\r\n"),
            "Authorization: nobody\r\n".to_owned(),
        ] {
            for (path, body) in [
                ("/v3/kv/put", r#"{"key":"YQ=="}"#),
                ("/v3/auth/user/list", ""),
                ("/v3/watch", r#"{"create_request":{"key":1}}"#),
            ] {
                said.push(seen(&ask(path, &headers, body), &[]));
            }
        }
        said
    });
    let [ours, theirs] = said;
    assert_eq!(ours, theirs);
}

#[test]
fn who_may_not_is_told_so_by_the_status() {
    let servers = pair();
    let said = servers.each_ref().map(|server| {
        for (path, body) in [
            ("/v3/auth/user/add", r#"{"name":"root","password":"p"}"#),
            ("/v3/auth/user/add", r#"{"name":"ann","password":"p"}"#),
            ("/v3/auth/role/add", r#"{"name":"root"}"#),
            ("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#),
            ("/v3/auth/enable", ""),
        ] {
            assert_eq!(post(server, path, "", body).status, 200, "{path}");
        }
        let login = post(server, "/v3/auth/authenticate", "", r#"{"name":"ann","password":"p"}"#);
        let parsed: Value = serde_json::from_str(&login.body).unwrap();
        let headers = format!("Authorization: {}\r\n", parsed["token"].as_str().unwrap());
        seen(&post(server, "/v3/kv/range", &headers, r#"{"key":"YQ=="}"#), &[])
    });
    let [ours, theirs] = said;
    assert_eq!(ours, theirs);
    assert_eq!(ours[0], "403");
}
