//! Streams over one POST: what is sent and what comes back, line by line.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};

use super::common::{HttpResponse, Kind, START_BOUND, Server, http_request, http_send, poll};
use super::mask::masked;

/// A request whose body and response are both under way.
struct Exchange {
    stream: BufReader<TcpStream>,
    /// What of a chunk has arrived after the last line.
    rest: String,
}

impl Exchange {
    fn open(server: &Server, path: &str, first: &str) -> Self {
        let stream = TcpStream::connect(server.endpoint()).unwrap();
        stream.set_read_timeout(Some(START_BOUND)).unwrap();
        let mut exchange = Self { stream: BufReader::new(stream), rest: String::new() };
        let head = format!(
            "POST {path} HTTP/1.1\r\nHost: {}\r\nTransfer-Encoding: chunked\r\n\r\n",
            server.endpoint()
        );
        exchange.stream.get_mut().write_all(head.as_bytes()).unwrap();
        exchange.send(first);
        exchange
    }

    /// Sends a chunk; an empty one ends the body.
    fn send(&mut self, text: &str) {
        let chunk = format!("{:x}\r\n{text}\r\n", text.len());
        self.stream.get_mut().write_all(chunk.as_bytes()).unwrap();
    }

    /// Reads the status, and passes over the headers.
    fn status(&mut self) -> u16 {
        let line = self.raw_line();
        while !self.raw_line().is_empty() {}
        line.split(' ').nth(1).unwrap().parse().unwrap()
    }

    fn raw_line(&mut self) -> String {
        let mut line = String::new();
        self.stream.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }

    /// The next line of the response, masked; None when it has ended.
    fn line(&mut self) -> Option<String> {
        while !self.rest.contains('\n') {
            let len = usize::from_str_radix(&self.raw_line(), 16).unwrap();
            let mut chunk = vec![0; len + 2];
            self.stream.read_exact(&mut chunk).unwrap();
            if len == 0 {
                let last = std::mem::take(&mut self.rest);
                return Some(last).filter(|line| !line.is_empty());
            }
            self.rest.push_str(std::str::from_utf8(&chunk[..len]).unwrap());
        }
        let (line, rest) = self.rest.split_once('\n').unwrap();
        let line = masked(line, &[]);
        self.rest = rest.to_owned();
        Some(line)
    }

    fn leave(self) {
        self.stream.get_ref().shutdown(Shutdown::Both).unwrap();
    }
}

fn put(server: &Server, value: &str) {
    let body = format!(r#"{{"key":"YQ==","value":"{value}"}}"#);
    let response = http_send(&server.endpoint(), "POST", "/v3/kv/put", "", body.as_bytes());
    assert_eq!(response.status, 200);
}

// A Go server reads all of a body before it answers over HTTP/1.1, so that etcd's gateway streams in
// one direction alone: what is compared sends everything first.

#[test]
fn a_watch_over_post_says_what_etcds_says() {
    let said = [Kind::subject(), Kind::Etcd35].map(|kind| {
        let server = Server::start(kind);
        put(&server, "MQ==");
        let create =
            r#"{"create_request":{"key":"YQ==","start_revision":2,"prevKv":true,"watch_id":5}}"#;
        let mut watch = Exchange::open(&server, "/v3/watch", create);
        watch.send("");
        let mut said = vec![watch.status().to_string()];
        said.extend([watch.line().unwrap(), watch.line().unwrap()]);
        put(&server, "Mg==");
        said.push(watch.line().unwrap());
        let body = br#"{"key":"YQ=="}"#;
        http_send(&server.endpoint(), "POST", "/v3/kv/deleterange", "", body);
        said.push(watch.line().unwrap());
        watch.leave();
        let all = r#"{"create_request":{"key":"Yg==","filters":["NOPUT",1],"fragment":true}}
            {"progressRequest":{}}{"cancel_request":{"watch_id":"0"}}"#;
        let mut watch = Exchange::open(&server, "/v3/watch", all);
        watch.send("");
        assert_eq!(watch.status(), 200);
        said.extend((0..3).map(|_| watch.line().unwrap()));
        said
    });
    let [ours, theirs] = said;
    assert_eq!(ours, theirs);
    assert_eq!(ours.len(), 8);
    assert!(ours[2].contains(r#""events":[{"kv":{"key":"YQ==","#), "{}", ours[2]);
    assert!(ours[4].contains(r#"{"type":"DELETE","kv":{"#), "{}", ours[4]);
}

#[test]
fn a_watch_over_post_goes_both_ways() {
    let server = Server::start(Kind::Keelson);
    let mut watch = Exchange::open(&server, "/v3/watch", r#"{"create_request":{"key":"YQ==","#);
    watch.send(r#""watch_id":5}}"#);
    assert_eq!(watch.status(), 200);
    assert!(watch.line().unwrap().ends_with(r#""watch_id":"5","created":true}}"#));
    put(&server, "Mg==");
    assert!(watch.line().unwrap().contains(r#""events":[{"kv":{"key":"YQ==","#));
    watch.send("\n{\"progress_request\":{}} ");
    assert!(watch.line().unwrap().ends_with(r#""watch_id":"-1"}}"#));
    watch.send(r#"{"cancelRequest":{"watchId":"5"}}"#);
    assert!(watch.line().unwrap().ends_with(r#""watch_id":"5","canceled":true}}"#));
    watch.leave();
}

#[test]
fn keep_alives_are_answered_one_by_one() {
    let server = Server::start(Kind::Keelson);
    let body = br#"{"TTL":"1000","ID":7}"#;
    assert_eq!(http_send(&server.endpoint(), "POST", "/v3/lease/grant", "", body).status, 200);
    let mut alive = Exchange::open(&server, "/v3/lease/keepalive", r#"{"ID":"7"}"#);
    assert_eq!(alive.status(), 200);
    let known = r#""ID":"7","TTL":"1000"}}"#;
    assert!(alive.line().unwrap().ends_with(known));
    for (request, end) in [(r#"{"ID":7}"#, known), (r#"{"ID":8}"#, r#""ID":"8"}}"#)] {
        alive.send(request);
        assert!(alive.line().unwrap().ends_with(end), "{request}");
    }
    alive.send("");
    assert_eq!(alive.line(), None);
}

/// A stream's last line when its time is over, as the server's side of etcd's gateway tells it.
const OVERDUE: &str = r#""grpc_code":4,"http_code":504,"message":"context deadline exceeded","http_status":"Gateway Timeout""#;
/// The same as the client's side of etcd's gateway tells it, if that one notices first.
const OVERDUE_INSIDE: &str = r#""grpc_code":2,"http_code":500,"message":"context deadline exceeded","http_status":"Internal Server Error""#;

#[test]
fn a_deadline_ends_a_stream_with_an_error_line() {
    let said = [Kind::subject(), Kind::Etcd35].map(|kind| {
        let server = Server::start(kind);
        let (header, body) = ("Grpc-Timeout: 500m\r\n", br#"{"create_request":{"key":"YQ=="}}"#);
        let ask = || http_send(&server.endpoint(), "POST", "/v3/watch", header, body);
        // On a busy machine the time may be over before the stream has begun.
        let has_begun = |response: &HttpResponse| response.body.contains(r#""created":true"#);
        let response = poll(START_BOUND, || Some(ask()).filter(has_begun)).expect("it begins");
        (response.status, masked(&response.body, &[]))
    });
    let [ours, theirs] = said;
    assert!(ours.1.contains(&format!(r#"{{"error":{{{OVERDUE}}}}}"#)), "{}", ours.1);
    assert_eq!(ours, (theirs.0, theirs.1.replace(OVERDUE_INSIDE, OVERDUE)));
}

#[test]
fn a_leader_is_observed() {
    let said = [Kind::subject(), Kind::Etcd35].map(|kind| {
        let server = Server::start(kind);
        let post = |path, body: &str| {
            http_send(&server.endpoint(), "POST", path, "", body.as_bytes()).status
        };
        assert_eq!(post("/v3/lease/grant", r#"{"TTL":"1000","ID":7}"#), 200);
        let body = r#"{"name":"ZQ==","lease":7,"value":"dg=="}"#;
        assert_eq!(post("/v3/election/campaign", body), 200);
        let mut observed = Exchange::open(&server, "/v3/election/observe", r#"{"name":"ZQ=="}"#);
        observed.send("");
        let said = [observed.status().to_string(), observed.line().unwrap()];
        observed.leave();
        said
    });
    let [ours, theirs] = said;
    assert_eq!(ours, theirs);
}

#[test]
fn a_snapshot_comes_in_lines() {
    let server = Server::start(Kind::subject());
    put(&server, "MQ==");
    let response = http_send(&server.endpoint(), "POST", "/v3/maintenance/snapshot", "", b"{}");
    assert_eq!(response.status, 200);
    let lines: Vec<serde_json::Value> =
        response.body.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(!lines.is_empty());
    for line in &lines {
        assert!(line["result"]["blob"].as_str().is_some_and(|blob| !blob.is_empty()), "{line}");
    }
    assert!(lines.last().unwrap()["result"].get("remaining_bytes").is_none());
}

#[test]
fn a_watch_ends_when_its_client_goes() {
    let server = Server::start(Kind::Keelson);
    let streams = || {
        let page = http_request(&server.endpoint(), "GET", "/metrics").body;
        let line =
            page.lines().find_map(|line| line.strip_prefix("etcd_debugging_mvcc_watcher_total "));
        line.map(str::to_owned)
    };
    assert_eq!(streams().as_deref(), Some("0"));
    for has_said_all in [false, true] {
        let create = r#"{"create_request":{"key":"YQ=="}}"#;
        let mut watch = Exchange::open(&server, "/v3/watch", create);
        if has_said_all {
            watch.send("");
        }
        assert_eq!(watch.status(), 200);
        watch.line().unwrap();
        assert_eq!(streams().as_deref(), Some("1"));
        watch.leave();
        let gone = poll(START_BOUND, || (streams().as_deref() == Some("0")).then_some(()));
        assert!(gone.is_some(), "the watcher stays; all was said: {has_said_all}");
    }
}
