//! The body of a response, of whatever kind, as one type.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue, Response};
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt as _;
use tokio::sync::mpsc;
use tonic::Status;

use super::counted::Counted;
use super::keep_alive::KeepAliveBody;
use crate::transport::Untaken;
use crate::watch::WatchBody;

static GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
const CONTENT_TYPE: HeaderValue = HeaderValue::from_static("application/grpc");

/// A response body: a unary message with its trailers, a stream of messages, a generated
/// service's body, or plain bytes over HTTP.
#[derive(Debug)]
pub enum ResponseBody {
    /// A unary response, and how much of it has been taken.
    Unary(Bytes, Taken),
    /// Pieces from a task, and how far they have come.
    Stream(Ready, Course),
    /// From a generated service.
    Tonic(tonic::body::Body),
    /// A stream of watchers.
    Watch(WatchBody),
    /// A stream of keep-alives, in a box, as it is the largest.
    KeepAlive(Box<KeepAliveBody>),
    /// Any of these, counted as it is taken.
    Counted(Box<Counted>),
    /// Not gRPC at all.
    Plain(Option<Bytes>),
}

/// How much of a unary response has been taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Taken {
    /// Nothing yet.
    Nothing,
    /// The message; the trailers are next.
    Message,
    /// Everything.
    Everything,
}

/// Pieces of a response on their way to its body, each with whether it is the last one.
pub(super) type Ready = mpsc::Receiver<Result<(Bytes, bool), Status>>;

/// How far a stream has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Course {
    /// Pieces are still to come.
    Open,
    /// The last one has been taken; the trailers are next.
    Complete,
    /// Everything has been taken.
    Ended,
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        match self.get_mut() {
            Self::Unary(message, taken) => Poll::Ready(match *taken {
                Taken::Nothing => {
                    *taken = Taken::Message;
                    Some(Ok(Frame::data(std::mem::take(message))))
                }
                Taken::Message => {
                    *taken = Taken::Everything;
                    Some(Ok(Frame::trailers(ok_trailers())))
                }
                Taken::Everything => None,
            }),
            Self::Stream(pieces, course) => match *course {
                Course::Open => pieces.poll_recv(cx).map(|piece| {
                    let status = match piece {
                        Some(Ok((piece, last))) => {
                            *course = if last { Course::Complete } else { Course::Open };
                            return Some(Ok(Frame::data(piece)));
                        }
                        Some(Err(status)) => status,
                        None => broken_off(),
                    };
                    *course = Course::Ended;
                    Some(Ok(Frame::trailers(trailers(&status))))
                }),
                Course::Complete => {
                    *course = Course::Ended;
                    Poll::Ready(Some(Ok(Frame::trailers(ok_trailers()))))
                }
                Course::Ended => Poll::Ready(None),
            },
            Self::Tonic(body) => Pin::new(body).poll_frame(cx),
            Self::Watch(body) => body.poll(cx).map(|next| next.map(frame)),
            Self::KeepAlive(body) => body.poll(cx).map(|next| next.map(frame)),
            Self::Counted(body) => body.poll(cx),
            Self::Plain(bytes) => Poll::Ready(bytes.take().map(|bytes| Ok(Frame::data(bytes)))),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Unary(_, taken) => *taken == Taken::Everything,
            Self::Stream(_, course) => *course == Course::Ended,
            Self::Tonic(body) => body.is_end_stream(),
            Self::Watch(body) => body.is_ended(),
            Self::KeepAlive(body) => body.is_ended(),
            Self::Counted(body) => body.is_end_stream(),
            Self::Plain(bytes) => bytes.is_none(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Plain(Some(bytes)) => SizeHint::with_exact(bytes.len() as u64),
            Self::Plain(None) => SizeHint::with_exact(0),
            Self::Tonic(body) => body.size_hint(),
            Self::Counted(body) => body.size_hint(),
            Self::Unary(..) | Self::Stream(..) | Self::Watch(_) | Self::KeepAlive(_) => {
                SizeHint::default()
            }
        }
    }
}

/// A stream's next bytes, or how it has ended.
fn frame<E>(next: Result<Bytes, Status>) -> Result<Frame<Bytes>, E> {
    Ok(match next {
        Ok(bytes) => Frame::data(bytes),
        Err(status) => Frame::trailers(trailers(&status)),
    })
}

fn ok_trailers() -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(GRPC_STATUS.clone(), HeaderValue::from_static("0"));
    trailers
}

fn trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(2);
    if status.add_header(&mut trailers).is_err() {
        // Only a status whose details are no header value gets here; ours have none.
        trailers.insert(GRPC_STATUS.clone(), HeaderValue::from_static("13"));
    }
    trailers
}

/// How an answer ends whose last piece does not come: its client took nothing for too long, or the
/// node is stopping. What has arrived may look like a whole one.
fn broken_off() -> Status {
    Status::aborted("keelson: the response was interrupted")
}

/// A message under construction behind its gRPC prefix, so that it is framed without a copy.
#[derive(Debug)]
pub(super) struct Message(BytesMut);

impl Message {
    /// An empty message with room for `bytes`.
    pub(super) fn with_capacity(bytes: usize) -> Self {
        let mut buffer = BytesMut::with_capacity(bytes + PREFIX_BYTES);
        buffer.put_bytes(0, PREFIX_BYTES);
        Self(buffer)
    }

    /// The payload's end, to append to.
    pub(super) fn buffer(&mut self) -> &mut BytesMut {
        &mut self.0
    }

    /// Length of the payload so far.
    pub(super) fn len(&self) -> usize {
        self.0.len() - PREFIX_BYTES
    }

    /// Writes the prefix of a message of `len` bytes, of which this is the head.
    ///
    /// # Errors
    /// When the message is larger than a gRPC peer accepts.
    pub(super) fn finish_as_head_of(mut self, len: usize) -> Result<Bytes, Status> {
        self.0[..PREFIX_BYTES].copy_from_slice(&prefix(len)?);
        Ok(self.0.freeze())
    }

    /// Writes the prefix and gives the frame away.
    ///
    /// # Errors
    /// When the payload is larger than a gRPC peer accepts.
    pub(super) fn finish(self) -> Result<Bytes, Status> {
        let len = self.len();
        self.finish_as_head_of(len)
    }
}

/// A flag byte and a length.
pub(super) const PREFIX_BYTES: usize = 5;

/// The gRPC prefix of an uncompressed message of `len` bytes.
///
/// # Errors
/// When the message is larger than a gRPC peer accepts.
pub(super) fn prefix(len: usize) -> Result<[u8; PREFIX_BYTES], Status> {
    let announced = u32::try_from(len).ok().filter(|_| len <= MESSAGE_BYTES_MAX);
    let [a, b, c, d] = announced.ok_or_else(|| too_large(len))?.to_be_bytes();
    Ok([0, a, b, c, d])
}

/// The largest message that goes out: etcd's send limit, a signed 32-bit length.
pub(super) const MESSAGE_BYTES_MAX: usize = i32::MAX as usize;

/// What grpc-go answers when a response outgrows the send limit.
pub(super) fn too_large(len: usize) -> Status {
    Status::resource_exhausted(format!(
        "trying to send message larger than max ({len} vs. {MESSAGE_BYTES_MAX})"
    ))
}

/// A response of one message.
pub(super) fn unary(message: Bytes) -> Response<ResponseBody> {
    grpc(ResponseBody::Unary(message, Taken::Nothing))
}

/// The answer of a generated service, which is no error, with room until it has been sent. What it tells
/// of may have been written, so it is not made again: it waits for room, and is lost where too much waits.
pub(super) async fn with_room(
    response: Response<ResponseBody>,
    untaken: &Arc<Untaken>,
) -> Response<ResponseBody> {
    let (head, mut body) = response.into_parts();
    let first = body.frame().await.and_then(Result::ok);
    let admitted = match first.and_then(|frame| frame.into_data().ok()) {
        Some(message) => untaken.admit_late(message).await,
        None => None,
    };
    match admitted {
        Some(message) => Response::from_parts(head, ResponseBody::Unary(message, Taken::Nothing)),
        None => error(&broken_off()),
    }
}

/// A response whose messages, or whose message's pieces, a task sends as they become ready; the
/// channel's bound is the stream's.
pub(super) fn stream(pieces: Ready) -> Response<ResponseBody> {
    grpc(ResponseBody::Stream(pieces, Course::Open))
}

/// A response of what watchers are told.
pub(super) fn watch(body: WatchBody) -> Response<ResponseBody> {
    grpc(ResponseBody::Watch(body))
}

/// A response of answers to keep-alives.
pub(super) fn keep_alive(body: KeepAliveBody) -> Response<ResponseBody> {
    grpc(ResponseBody::KeepAlive(Box::new(body)))
}

/// A response that is an error and nothing else.
pub(super) fn error(status: &Status) -> Response<ResponseBody> {
    let mut response = grpc(ResponseBody::Plain(None));
    *response.headers_mut() = trailers(status);
    response.headers_mut().insert(http::header::CONTENT_TYPE, CONTENT_TYPE);
    response
}

fn grpc(body: ResponseBody) -> Response<ResponseBody> {
    let mut response = Response::new(body);
    response.headers_mut().insert(http::header::CONTENT_TYPE, CONTENT_TYPE);
    response
}
