//! Messages that have begun to arrive and are not whole yet.
//!
//! Anybody can send most of a large message on each of any number of streams, before any login, and
//! leave it at that. So a runtime has only so much room for what has come of them, and when that is full
//! the one is refused that has stood still longest. It is not the one of a client that is slow but goes on
//! sending. Small messages are not counted: they take hardly more than their streams.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt as _;
use http_body::Body;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Sleep;
use tonic::Status;
use tonic::codegen::StdError;

/// So many of the largest messages have room in part: as much as may wait for the log. What a client sends
/// on many streams comes in turns, so that all of it is there in part before any is whole.
const LARGEST_MAX: usize = 80;

/// A message is counted from this size on, and has gone on when as much again has come of it: a byte now
/// and then is standing still.
const STEP_BYTES: usize = 16 << 10;

/// How long the rest of a message that is counted may take: 1.5 MB come in that time over a line of
/// 5 kB/s.
const REST_TIMEOUT: Duration = Duration::from_secs(300);

/// What one runtime takes in.
#[derive(Debug)]
pub(crate) struct Intake {
    message_bytes_max: usize,
    begun_bytes_max: usize,
    rest_timeout: Duration,
    begun: Mutex<Begun>,
}

/// The messages that are counted.
#[derive(Debug, Default)]
struct Begun {
    bytes: usize,
    /// Steps that any of them has made.
    steps: u64,
    /// Their sizes by their last steps, so that the first has stood still longest. It is refused when
    /// its sender is dropped.
    messages: BTreeMap<u64, (usize, oneshot::Sender<()>)>,
}

impl Intake {
    /// Takes messages of up to so many bytes.
    pub(crate) fn new(message_bytes_max: usize) -> Self {
        Self {
            message_bytes_max,
            begun_bytes_max: LARGEST_MAX.saturating_mul(message_bytes_max),
            rest_timeout: REST_TIMEOUT,
            begun: Mutex::default(),
        }
    }

    /// The same with another time for the rest of a message.
    #[cfg(test)]
    pub(crate) fn rest_within(self, rest_timeout: Duration) -> Self {
        Self { rest_timeout, ..self }
    }

    /// The largest message that is read.
    pub(crate) fn message_bytes_max(&self) -> usize {
        self.message_bytes_max
    }

    /// Counts a message that has just made a step, and says which.
    fn step(&self, bytes: usize, refusal: oneshot::Sender<()>) -> u64 {
        // Before the lock, so that they are dropped, and their tasks woken, when it is free again.
        let mut refused = Vec::new();
        let mut begun = self.begun.lock();
        begun.steps += 1;
        begun.bytes += bytes;
        let step = begun.steps;
        begun.messages.insert(step, (bytes, refusal));
        while begun.bytes > self.begun_bytes_max
            && let Some((_, (bytes, refusal))) = begun.messages.pop_first()
        {
            begun.bytes -= bytes;
            refused.push(refusal);
        }
        step
    }

    /// Counts a message no more that made this step last; nothing if it has been refused.
    fn forget(&self, step: u64) -> Option<oneshot::Sender<()>> {
        let mut begun = self.begun.lock();
        let (bytes, refusal) = begun.messages.remove(&step)?;
        begun.bytes -= bytes;
        Some(refusal)
    }
}

/// A message that is arriving; it has a place once it is counted.
#[derive(Debug, Default)]
pub(crate) struct Arriving(Option<Box<Place>>);

#[derive(Debug)]
struct Place {
    intake: Arc<Intake>,
    step: u64,
    bytes: usize,
    refused: oneshot::Receiver<()>,
    overdue: Pin<Box<Sleep>>,
}

impl Arriving {
    /// So much of it has come by now.
    pub(crate) fn comes_to(&mut self, bytes: usize, intake: &Arc<Intake>) {
        match &mut self.0 {
            None if bytes < STEP_BYTES => {}
            None => {
                let (refusal, refused) = oneshot::channel();
                self.0 = Some(Box::new(Place {
                    intake: Arc::clone(intake),
                    step: intake.step(bytes, refusal),
                    bytes,
                    refused,
                    overdue: Box::pin(tokio::time::sleep(intake.rest_timeout)),
                }));
            }
            Some(place) if bytes < place.bytes + STEP_BYTES => {}
            Some(place) => {
                // One that is refused hears of it when it has to wait.
                if let Some(refusal) = intake.forget(place.step) {
                    (place.step, place.bytes) = (intake.step(bytes, refusal), bytes);
                }
            }
        }
    }

    /// Ends it: these are the first bytes of what has come.
    pub(crate) fn end(&mut self, arrived: &mut BytesMut, len: usize) -> Bytes {
        self.0 = None;
        if len < STEP_BYTES {
            return arrived.split_to(len).freeze();
        }
        // What follows, or only room for it, would keep the memory of the whole.
        let rest = BytesMut::from(&arrived[len..]);
        let mut message = std::mem::replace(arrived, rest);
        message.truncate(len);
        message.freeze()
    }

    /// What comes next of the body that it is in; `None` when that has ended.
    ///
    /// # Errors
    /// The body breaks off, or the message is refused.
    pub(crate) fn next<B>(
        &mut self,
        body: &mut B,
    ) -> impl Future<Output = Result<Option<Bytes>, Status>>
    where
        B: Body<Data = Bytes, Error: Into<StdError>> + Unpin,
    {
        poll_fn(move |cx| self.poll_next(body, cx))
    }

    /// See [`next`](Self::next).
    pub(crate) fn poll_next<B>(
        &mut self,
        body: &mut B,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<Bytes>, Status>>
    where
        B: Body<Data = Bytes, Error: Into<StdError>> + Unpin,
    {
        loop {
            match Pin::new(&mut *body).poll_frame(cx) {
                Poll::Ready(None) => return Poll::Ready(Ok(None)),
                Poll::Ready(Some(Err(error))) => return Poll::Ready(Err(broken_off(error.into()))),
                Poll::Ready(Some(Ok(frame))) => {
                    // Trailers of a request mean nothing in gRPC.
                    if let Ok(data) = frame.into_data() {
                        return Poll::Ready(Ok(Some(data)));
                    }
                }
                Poll::Pending => return self.poll_refused(cx).map(Err),
            }
        }
    }

    /// Ready when nobody may wait for the rest any longer, and why.
    fn poll_refused(&mut self, cx: &mut Context<'_>) -> Poll<Status> {
        let Some(place) = &mut self.0 else { return Poll::Pending };
        let why = if place.refused.poll_unpin(cx).is_ready() {
            crowded_out()
        } else {
            ready!(place.overdue.poll_unpin(cx));
            too_slow()
        };
        self.0 = None;
        Poll::Ready(why)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.intake.forget(self.step);
    }
}

/// A body that this process has made itself says in a status what is wrong.
fn broken_off(error: StdError) -> Status {
    match error.downcast::<Status>() {
        Ok(status) => *status,
        Err(error) => Status::cancelled(error.to_string()),
    }
}

fn crowded_out() -> Status {
    Status::resource_exhausted(
        "keelson: too many requests are partially received, and this one stalled longest",
    )
}

fn too_slow() -> Status {
    Status::deadline_exceeded("keelson: timed out receiving the request")
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures_util::stream;
    use http_body::Frame;
    use http_body_util::StreamBody;

    use super::*;

    /// Whether it is refused while nothing more comes of it.
    fn is_refused(arriving: &mut Arriving) -> bool {
        let silent = &mut StreamBody::new(stream::pending::<Result<Frame<Bytes>, Infallible>>());
        arriving.next(silent).now_or_never().is_some_and(|next| next.is_err())
    }

    #[tokio::test(flavor = "current_thread")]
    async fn who_has_stood_still_longest_makes_room() {
        // Room for four.
        let intake = Arc::new(Intake::new((4 * STEP_BYTES).div_ceil(LARGEST_MAX)));
        let mut all: [Arriving; 4] = Default::default();
        for arriving in &mut all {
            arriving.comes_to(STEP_BYTES, &intake);
        }
        // A single byte is no step, and a step is one for whoever was first.
        all[1].comes_to(STEP_BYTES + 1, &intake);
        all[0].comes_to(2 * STEP_BYTES, &intake);
        let mut small = Arriving::default();
        small.comes_to(STEP_BYTES - 1, &intake);
        for (number, arriving) in all.iter_mut().chain([&mut small]).enumerate() {
            assert_eq!(is_refused(arriving), number == 1, "{number}");
        }
        drop(all);
        assert_eq!(intake.begun.lock().bytes, 0);
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_hundred_requests_of_the_largest_size_may_come_in_turns() {
        let intake = Arc::new(Intake::new(2 << 20));
        let mut all: Vec<_> = (0..100).map(|_| Arriving::default()).collect();
        all.iter_mut().for_each(|arriving| arriving.comes_to(3 << 19, &intake));
        assert!(!all.iter_mut().any(is_refused));
    }

    #[test]
    fn what_follows_a_large_message_does_not_keep_it() {
        for len in [1, STEP_BYTES] {
            let mut arrived = BytesMut::from(&vec![7_u8; len + 1][..]);
            let message = Arriving::default().end(&mut arrived, len);
            assert_eq!((message.len(), &arrived[..]), (len, &[7][..]));
            assert_eq!(message.is_unique(), len == STEP_BYTES, "{len}");
        }
    }
}
