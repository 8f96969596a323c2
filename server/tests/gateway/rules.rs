//! What holds for the gateway as for all of plain HTTP, and its bounds.

use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

use super::common::{Kind, Server, http_send};

/// What a refused request may take of memory beside what the server has anyway.
const GROWTH_KB_MAX: u64 = 48 << 10;

#[test]
fn without_the_gateway_its_paths_are_as_unknown_as_etcds() {
    for kind in [Kind::subject(), Kind::Etcd35] {
        let server = Server::start_with(kind, &["--enable-grpc-gateway=false"]);
        for method in ["GET", "POST"] {
            let response = http_send(&server.endpoint(), method, "/v3/kv/range", "", b"{}");
            assert_eq!((response.status, &response.body[..]), (404, "404 page not found\n"));
        }
        assert_eq!(http_send(&server.endpoint(), "GET", "/health", "", b"").status, 200);
    }
}

#[test]
fn hosts_and_origins_are_as_for_all_of_http() {
    let flags = ["--cors=http://a.example:80", "--host-whitelist=127.0.0.1"];
    for kind in [Kind::subject(), Kind::Etcd35] {
        let server = Server::start_with(kind, &flags);
        let send = |method, headers| {
            http_send(&server.endpoint(), method, "/v3/kv/range", headers, br#"{"key":"YQ=="}"#)
        };
        let allowed = "access-control-allow-origin";
        let response = send("POST", "Origin: http://a.example:80\r\n");
        assert_eq!((response.status, response.header(allowed)), (200, Some("http://a.example:80")));
        let response = send("POST", "Origin: http://b.example:80\r\n");
        assert_eq!((response.status, response.header(allowed)), (200, None));
        let response = send("OPTIONS", "Origin: http://a.example:80\r\n");
        assert_eq!((response.status, &response.body[..]), (200, ""));
        assert_eq!(response.header(allowed), Some("http://a.example:80"));
        let mut stream = TcpStream::connect(server.endpoint()).unwrap();
        let request = "POST /v3/kv/range HTTP/1.1\r\nHost: evil.example\r\nContent-Length: 2\r\n\
                       Connection: close\r\n\r\n{}";
        stream.write_all(request.as_bytes()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        assert!(answer.starts_with("HTTP/1.1 421 "), "{kind:?}: {answer}");
    }
}

/// The most memory that a process has had.
fn peak_kb(server: &Server) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", server.pid())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}

#[test]
fn a_large_request_is_refused_and_not_gathered() {
    let server = Server::start(Kind::Keelson);
    let before = peak_kb(&server);
    let body = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "a".repeat(100 << 20));
    for path in ["/v3/kv/put", "/v3/watch"] {
        let response = http_send(&server.endpoint(), "POST", path, "", body.as_bytes());
        assert_eq!(response.status, 429, "{path}: {}", response.body);
        assert!(response.body.contains("grpc: received message larger than max ("), "{path}");
        assert!(response.body.contains(" vs. 2097152)\",\"code\":8,"), "{}", response.body);
    }
    let grown = peak_kb(&server) - before;
    assert!(grown < GROWTH_KB_MAX, "{grown} kB");
    // What fits into a message, but not into the log, is refused by the service.
    for kind in [Kind::subject(), Kind::Etcd35] {
        let server = Server::start(kind);
        let body = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "a".repeat(2_100_000));
        let response = http_send(&server.endpoint(), "POST", "/v3/kv/put", "", body.as_bytes());
        let text = r#"{"error":"etcdserver: request is too large","code":3,"message":"etcdserver: request is too large"}"#;
        assert_eq!((response.status, &response.body[..]), (400, text), "{kind:?}");
    }
}

#[test]
fn brackets_without_end_are_refused() {
    let server = Server::start(Kind::Keelson);
    for open in ["[", "{\"a\":"] {
        let body = open.repeat(200_000);
        let response = http_send(&server.endpoint(), "POST", "/v3/kv/txn", "", body.as_bytes());
        let text = r#"{"error":"exceeded max depth","code":3,"message":"exceeded max depth"}"#;
        assert_eq!((response.status, &response.body[..]), (400, text));
    }
    // A client that leaves in the middle leaves nothing behind but a closed connection.
    let mut stream = TcpStream::connect(server.endpoint()).unwrap();
    let head = "POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: 100\r\n\r\n{\"key\":";
    stream.write_all(head.as_bytes()).unwrap();
    stream.shutdown(Shutdown::Both).unwrap();
    assert_eq!(http_send(&server.endpoint(), "GET", "/health", "", b"").status, 200);
}
