//! Streams over a websocket, as browsers open them.

use futures_util::{SinkExt, StreamExt};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::protocol::Message;
use tokio_tungstenite::{WebSocketStream, client_async};

use super::common::{Kind, START_BOUND, Server, http_send, within};
use super::mask::masked;

async fn open(server: &Server, path: &str, headers: &[(&'static str, String)]) -> Socket {
    let stream = TcpStream::connect(server.endpoint()).await.unwrap();
    let mut request = format!("ws://{}{path}", server.endpoint()).into_client_request().unwrap();
    for (name, value) in headers {
        request.headers_mut().insert(*name, value.parse().unwrap());
    }
    let (socket, _) = client_async(request, stream).await.unwrap();
    Socket(socket)
}

struct Socket(WebSocketStream<TcpStream>);

impl Socket {
    async fn send(&mut self, text: &str) {
        self.0.send(Message::text(text)).await.unwrap();
    }

    /// The next message, masked; None when the server has closed.
    async fn hear(&mut self) -> Option<String> {
        loop {
            let next = within(START_BOUND, "a message", self.0.next()).await;
            match next {
                Some(Ok(Message::Text(text))) => return Some(masked(&text, &[])),
                Some(Ok(Message::Ping(_) | Message::Pong(_))) => {}
                _ => return None,
            }
        }
    }
}

fn post(server: &Server, path: &str, body: &str) -> String {
    let response = http_send(&server.endpoint(), "POST", path, "", body.as_bytes());
    assert_eq!(response.status, 200, "{path}: {}", response.body);
    response.body
}

fn start(kind: Kind) -> Server {
    tokio::task::block_in_place(|| Server::start(kind))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_over_a_websocket_goes_both_ways() {
    let mut said = Vec::new();
    for kind in [Kind::subject(), Kind::Etcd35] {
        let server = start(kind);
        let mut socket = open(&server, "/v3/watch", &[]).await;
        let mut heard = Vec::new();
        socket.send(r#"{"create_request":{"key":"YQ=="}}"#).await;
        heard.push(socket.hear().await);
        tokio::task::block_in_place(|| post(&server, "/v3/kv/put", r#"{"key":"YQ=="}"#));
        heard.push(socket.hear().await);
        socket.send(r#"{"progress_request":{}}{"cancel_request""#).await;
        heard.push(socket.hear().await);
        socket.send(r#":{"watch_id":0}}"#).await;
        heard.push(socket.hear().await);
        assert!(heard.iter().all(Option::is_some), "{kind:?}: {heard:?}");
        said.push(heard);
    }
    assert_eq!(said[0], said[1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn errors_and_unary_calls_end_a_websocket() {
    let server = start(Kind::subject());
    for (path, request, expected) in [
        ("/v3/kv/nope", "{}", "Not Found"),
        (
            "/v3/kv/range",
            "{}",
            r#"{"error":"etcdserver: key is not provided","code":3,"message":"etcdserver: key is not provided"}"#,
        ),
        (
            "/v3/watch",
            "x",
            r#"{"error":"invalid character 'x' looking for beginning of value","code":2,"message":"invalid character 'x' looking for beginning of value"}"#,
        ),
        (
            "/v3/auth/status",
            "{}",
            r#"{"header":{"cluster_id":*,"member_id":*,"revision":"1","raft_term":*},"authRevision":"1"}"#,
        ),
    ] {
        let mut socket = open(&server, path, &[]).await;
        socket.send(request).await;
        assert_eq!(socket.hear().await.as_deref(), Some(expected), "{path}");
        assert_eq!(socket.hear().await, None, "{path}");
    }
    // Three times the largest message is no message.
    let mut socket = open(&server, "/v3/watch", &[]).await;
    let large = format!(r#"{{"create_request":{{"key":"{}"}}}}"#, "a".repeat(6 << 20));
    drop(socket.0.send(Message::text(large)).await);
    assert_eq!(socket.hear().await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_comes_in_the_protocol_or_in_a_cookie() {
    let server = start(Kind::Keelson);
    let token = tokio::task::block_in_place(|| {
        for (path, body) in [
            ("/v3/auth/user/add", r#"{"name":"root","password":"p"}"#),
            ("/v3/auth/role/add", r#"{"name":"root"}"#),
            ("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#),
            ("/v3/auth/enable", ""),
        ] {
            post(&server, path, body);
        }
        let body = post(&server, "/v3/auth/authenticate", r#"{"name":"root","password":"p"}"#);
        let parsed: serde_json::Value = serde_json::from_str(&body).unwrap();
        parsed["token"].as_str().unwrap().to_owned()
    });
    for (header, may) in [
        (("sec-websocket-protocol", format!("Bearer, {token}")), true),
        (("cookie", format!("a=b; token={token}")), true),
        (("authorization", token.clone()), false),
        (("cookie", "token=nobody".to_owned()), false),
    ] {
        let mut socket = open(&server, "/v3/watch", std::slice::from_ref(&header)).await;
        socket.send(r#"{"create_request":{"key":"YQ=="}}"#).await;
        let heard = socket.hear().await.unwrap();
        assert_eq!(heard.ends_with("\"created\":true}}"), may, "{}: {heard}", header.0);
    }
}
