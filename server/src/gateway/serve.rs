//! From an HTTP request to the call it makes, and from what comes of that to its response.

use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::stream::{self, Stream, StreamExt};
use http::header::{CONTENT_TYPE, HeaderMap, HeaderValue, TE};
use http::{Method, Request, Response, StatusCode, Version};
use http_body::{Body as _, Frame};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Incoming;
use prost_reflect::MessageDescriptor;
use tonic::Status;
use tonic::body::Body;

use super::answers::Answers;
use super::apart::apart;
use super::deadline::Deadline;
use super::metadata::{metadata, timeout};
use super::reply::Reply;
use super::requests::{Error as NoValue, Values};
use super::routes::{Route, Routes};
use super::{json, outcome, websocket};
use crate::rpc::{Intake, ResponseBody, Router};
use crate::transport::Origin;

/// How much of a request that was refused is read on, and for how long: a client that is cut off
/// while it writes may never read why.
const DRAIN_BYTES_MAX: usize = 256 << 20;
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// The gateway of one runtime; cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Gateway {
    router: Router,
    routes: Arc<Routes>,
}

/// A request, however it came.
pub(super) struct Asked<'a> {
    pub(super) method: &'a Method,
    pub(super) path: &'a str,
    pub(super) headers: &'a HeaderMap,
    pub(super) body: Body,
}

impl Gateway {
    /// A gateway to the services behind a router.
    pub(crate) fn new(router: Router) -> Self {
        Self { router, routes: Arc::new(Routes::new()) }
    }

    /// Whether a path is the gateway's to answer.
    pub(crate) fn is_asked(path: &str) -> bool {
        path.starts_with("/v3/") || path.starts_with("/v3beta/")
    }

    /// What bounds the messages that the services take.
    pub(super) fn intake(&self) -> &Arc<Intake> {
        self.router.intake()
    }

    /// Answers a request for one of the gateway's paths.
    pub(crate) async fn answer(
        &self,
        mut request: Request<Incoming>,
        origin: &Origin,
    ) -> Response<ResponseBody> {
        if websocket::is_wanted(&request) {
            return websocket::open(self, &mut request, origin);
        }
        let (head, body) = request.into_parts();
        let path = head.uri.path();
        let gone = |error: hyper::Error| {
            Status::cancelled(format!("cannot read the request body: {error}"))
        };
        let body = Body::new(body.map_err(gone));
        let asked = Asked { method: &head.method, path, headers: &head.headers, body };
        self.post(asked, origin).await
    }

    /// Answers a request whose body may still be coming.
    pub(super) async fn post(&self, asked: Asked<'_>, origin: &Origin) -> Response<ResponseBody> {
        let Some(route) = self.routes.of(asked.path) else {
            leave(asked.body);
            return outcome::text(StatusCode::NOT_FOUND);
        };
        if *asked.method != Method::POST {
            leave(asked.body);
            return outcome::text(StatusCode::METHOD_NOT_ALLOWED);
        }
        let answered = self.call(route, asked.headers, asked.body, origin).await;
        answered.unwrap_or_else(|status| outcome::error(&status))
    }

    async fn call(
        &self,
        route: &Route,
        headers: &HeaderMap,
        body: Body,
        origin: &Origin,
    ) -> Result<Response<ResponseBody>, Status> {
        let mut head = metadata(headers)?;
        head.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        head.insert(TE, HeaderValue::from_static("trailers"));
        let mut deadline = Deadline::after(timeout(headers)?)?;
        let mut values = Values::new(body, Arc::clone(self.intake()));
        let input = route.method.input();
        let first = match deadline.race(values.next()).await? {
            Ok(first) => first,
            Err(error) => {
                leave(values.into_body());
                return Err(refused(&error, route));
            }
        };
        let has_begun = first.is_some();
        let first = match first {
            Some(value) => {
                Some(framed(&input, value).await?.map_err(|error| malformed(&error, route))?)
            }
            None if route.method.is_client_streaming() => None,
            None => Some(Bytes::from_static(&[0; 5])),
        };
        let body = match route.method.is_client_streaming() {
            true => Body::new(StreamBody::new(frames(first, values, input))),
            false => {
                leave(values.into_body());
                Body::new(Full::new(first.unwrap_or_default()))
            }
        };
        let mut request = Request::new(body);
        (*request.method_mut(), *request.version_mut()) = (Method::POST, Version::HTTP_2);
        *request.uri_mut() = route.grpc_path.clone().into();
        *request.headers_mut() = head;
        let answer = deadline.race(self.router.call_inside(request, origin)).await?;
        let answers = Answers::new(answer);
        if route.method.is_server_streaming() {
            return Ok(streamed(answers, deadline, route.method.output(), has_begun).await);
        }
        Reply::new(answers, deadline, route.method.output()).response().await
    }
}

/// The response of a stream begins with its first message, whose absence may be an error.
async fn streamed(
    mut answers: Answers,
    mut deadline: Deadline,
    output: MessageDescriptor,
    from_call: bool,
) -> Response<ResponseBody> {
    let first = match deadline.race(answers.next()).await.flatten() {
        Ok(Some(message)) => line(&output, message).await,
        Ok(None) => return outcome::lines(StatusCode::OK, Body::empty(), from_call),
        Err(status) => Err(status),
    };
    match first {
        Ok(line) => {
            let rest = lines(answers, deadline, output);
            let all = stream::once(std::future::ready(line)).chain(rest);
            let body = StreamBody::new(all.map(|line| Ok::<_, Status>(Frame::data(line))));
            outcome::lines(StatusCode::OK, Body::new(body), from_call)
        }
        Err(status) => {
            let body = Body::new(Full::new(outcome::last_line(&status)));
            outcome::lines(outcome::http_status(status.code()), body, false)
        }
    }
}

/// The lines after the first one.
fn lines(
    answers: Answers,
    deadline: Deadline,
    output: MessageDescriptor,
) -> impl Stream<Item = Bytes> + Send {
    stream::unfold(Some((answers, deadline)), move |state| {
        let output = output.clone();
        async move {
            let (mut answers, mut deadline) = state?;
            let line = match deadline.race(answers.next()).await.flatten() {
                Ok(Some(message)) => line(&output, message).await,
                Ok(None) => return None,
                Err(status) => Err(status),
            };
            Some(match line {
                Ok(line) => (line, Some((answers, deadline))),
                Err(status) => (outcome::last_line(&status), None),
            })
        }
    })
}

async fn line(output: &MessageDescriptor, message: Bytes) -> Result<Bytes, Status> {
    let output = output.clone();
    apart(message.len(), move || outcome::line(&output, message)).await?
}

/// The messages of a client's stream as gRPC frames. What is no message ends the stream, and
/// nothing is said of it, as etcd does.
fn frames(
    first: Option<Bytes>,
    values: Values,
    input: MessageDescriptor,
) -> impl Stream<Item = Result<Frame<Bytes>, Status>> + Send {
    let has_begun = first.is_some();
    let rest = stream::unfold((values, input), move |(mut values, input)| async move {
        if !has_begun {
            return None;
        }
        let frame = match values.next().await {
            Ok(value) => framed(&input, value?).await.ok()?.ok()?,
            // A client that is gone listens no more, and its stream ends with it.
            Err(NoValue::Gone(status)) => return Some((Err(status), (values, input))),
            Err(NoValue::Json(_) | NoValue::TooLarge { .. }) => return None,
        };
        Some((Ok(Frame::data(frame)), (values, input)))
    });
    stream::iter(first.map(|frame| Ok(Frame::data(frame)))).chain(rest)
}

/// The frame of the message that a JSON value stands for, or what is wrong with that.
async fn framed(
    input: &MessageDescriptor,
    value: Bytes,
) -> Result<Result<Bytes, json::Error>, Status> {
    let input = input.clone();
    apart(value.len(), move || frame(&input, &value)).await
}

/// A message behind its gRPC prefix.
fn frame(input: &MessageDescriptor, value: &[u8]) -> Result<Bytes, json::Error> {
    let message = json::decode(input, value)?;
    let len = u32::try_from(message.len()).expect("values are bounded far below");
    let mut frame = BytesMut::with_capacity(5 + message.len());
    frame.put_u8(0);
    frame.put_u32(len);
    frame.put_slice(&message);
    Ok(frame.freeze())
}

/// What became of a request whose first value could not be read.
fn refused(error: &NoValue, route: &Route) -> Status {
    match error {
        NoValue::Json(error) => malformed(error, route),
        NoValue::TooLarge { .. } => Status::resource_exhausted(error.to_string()),
        NoValue::Gone(status) => status.clone(),
    }
}

/// etcd's gateway has no code for what it cannot read from a stream.
fn malformed(error: &json::Error, route: &Route) -> Status {
    match route.method.is_client_streaming() {
        true => Status::unknown(error.to_string()),
        false => Status::invalid_argument(error.to_string()),
    }
}

/// Leaves a body that nobody reads on. What was sent and not taken would reset the connection, and
/// the response with it.
fn leave(body: Body) {
    if !body.is_end_stream() {
        tokio::spawn(drain(body));
    }
}

/// Takes what a client goes on to send, so that it comes to reading.
async fn drain(mut body: Body) {
    let mut left = DRAIN_BYTES_MAX;
    let drained = async {
        while let Some(Ok(frame)) = body.frame().await {
            let len = frame.data_ref().map_or(0, Bytes::len);
            match left.checked_sub(len) {
                Some(rest) => left = rest,
                None => return,
            }
        }
    };
    // Whoever is not done by then is cut off.
    drop(tokio::time::timeout(DRAIN_TIMEOUT, drained).await);
}
