//! The answer of a unary call as JSON. Of a large one there is never more than a piece, as over gRPC.

use bytes::Bytes;
use futures_util::stream::{self, Stream, StreamExt};
use http::{Response, StatusCode};
use http_body::Frame;
use http_body_util::StreamBody;
use prost_reflect::MessageDescriptor;
use tonic::Status;
use tonic::body::Body;

use super::answers::Answers;
use super::apart::apart;
use super::deadline::Deadline;
use super::{json, outcome};
use crate::rpc::ResponseBody;

/// An answer that is larger is sent before its end is known. If it fails then, its connection breaks.
const HEAD_BYTES_MAX: usize = 1 << 20;

/// What is still to be written.
#[derive(Debug)]
pub(super) struct Reply {
    answers: Answers,
    deadline: Deadline,
    /// None once the message has ended.
    encoder: Option<json::Encoder>,
}

impl Reply {
    pub(super) fn new(answers: Answers, deadline: Deadline, output: MessageDescriptor) -> Self {
        Self { answers, deadline, encoder: Some(json::Encoder::new(output)) }
    }

    /// The response.
    ///
    /// # Errors
    /// How the call has failed.
    pub(super) async fn response(mut self) -> Result<Response<ResponseBody>, Status> {
        let mut head = Vec::new();
        while head.len() < HEAD_BYTES_MAX {
            match self.next().await? {
                Some(piece) if head.is_empty() => head = piece,
                Some(piece) => head.extend_from_slice(&piece),
                None => return Ok(outcome::message(self.ready(head))),
            }
        }
        let head = stream::once(std::future::ready(Ok(Frame::data(self.ready(head)))));
        let body = Body::new(StreamBody::new(head.chain(self.rest())));
        Ok(outcome::lines(StatusCode::OK, body, true))
    }

    fn rest(self) -> impl Stream<Item = Result<Frame<Bytes>, Status>> + Send {
        stream::try_unfold(self, |mut reply| async move {
            let piece = reply.next().await?;
            Ok::<_, Status>(piece.map(|piece| (Frame::data(reply.ready(piece)), reply)))
        })
    }

    /// A piece that is ready to be sent; the last one takes the answer's room along.
    fn ready(&mut self, piece: Vec<u8>) -> Bytes {
        if self.encoder.is_some() { piece.into() } else { self.answers.in_its_room(piece) }
    }

    async fn next(&mut self) -> Result<Option<Vec<u8>>, Status> {
        let Some(mut encoder) = self.encoder.take() else { return Ok(None) };
        let part = self.deadline.race(self.answers.part()).await??;
        let (fields, is_last) =
            part.ok_or_else(|| Status::internal("the call ended without a response"))?;
        let len = fields.len();
        let write = move || {
            let mut text = Vec::with_capacity(2 * len);
            encoder.put(&mut text, fields).map(|()| (encoder, text))
        };
        let written = apart(len, write).await?;
        let (encoder, mut text) = written.map_err(|error| outcome::undecodable(&error))?;
        if is_last {
            // A large answer may fail on its way, which its end tells.
            self.deadline.race(self.answers.next()).await??;
            encoder.end(&mut text);
        } else {
            self.encoder = Some(encoder);
        }
        Ok(Some(text))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use http::HeaderMap;
    use http_body_util::BodyExt;

    use super::*;
    use crate::gateway::routes::Routes;

    /// A message of nothing, in a frame that somebody may wait to see gone.
    struct Watched {
        _held: Arc<()>,
    }

    impl AsRef<[u8]> for Watched {
        fn as_ref(&self) -> &[u8] {
            &[0; 5]
        }
    }

    #[tokio::test(flavor = "current_thread")]
    async fn an_answer_has_its_room_until_its_text_has_been_sent() {
        let held = Arc::new(());
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", "0".parse().unwrap());
        let frame = Bytes::from_owner(Watched { _held: Arc::clone(&held) });
        let frames = [Frame::data(frame), Frame::trailers(trailers)].map(Ok::<_, Status>);
        let body = Body::new(StreamBody::new(stream::iter(frames)));
        let answers = Answers::new(Response::new(ResponseBody::Tonic(body)));
        let (routes, deadline) = (Routes::new(), Deadline::after(None).unwrap());
        let output = routes.of("/v3/kv/range").unwrap().method.output();
        let reply = Reply::new(answers, deadline, output);
        let mut body = reply.response().await.unwrap().into_body();
        let text = body.frame().await.unwrap().unwrap().into_data().unwrap();
        drop(body);
        assert_eq!((&text[..], Arc::strong_count(&held)), (&b"{}"[..], 2));
        drop(text);
        assert_eq!(Arc::strong_count(&held), 1);
    }
}
