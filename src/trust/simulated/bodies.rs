//! Bodies on the simulated network, framed as HTTP/1.1 frames them.
//!
//! Polling a body runs its sender's code, which must pause and end with the sender's process. The network therefore
//! gets only bytes, or a pipe that a task of the sender fills.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, header};
use http_body::{Body, Frame, SizeHint};
use http_body_util::{BodyExt, Full};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, Sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use ringmaster_platform::network;
use ringmaster_platform::task::BoxedTask;
use ringmaster_types::simulation::tuned;

type BoxError = Box<dyn Error + Send + Sync>;
type FramePoll = Poll<Option<Result<Frame<Bytes>, BoxError>>>;

/// Prepares a body for the network and adds the header that frames it. Unless the body is complete at once, the caller
/// must run the returned task, which ends if the receiver is gone or has not read for `stall_timeout`.
pub fn transmit<B>(
    headers: &mut HeaderMap,
    body: B,
    stall_timeout: Duration,
) -> (network::HostNetworkBody, Option<BoxedTask<()>>)
where
    B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    let declared = headers.get(header::CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse().ok());
    let length = declared.or_else(|| body.size_hint().exact());
    match length {
        Some(length) => headers.insert(header::CONTENT_LENGTH, length.into()),
        None => headers.insert(header::TRANSFER_ENCODING, HeaderValue::from_static("chunked")),
    };
    let mut source = BodyPump { body: body.map_err(Into::into).boxed_unsync(), remaining: length };
    let first = source.poll_piece(&mut Context::from_waker(Waker::noop()));
    match first {
        Poll::Ready(Some(PipeFrame::End)) => (network::HostNetworkBody::default(), None),
        Poll::Ready(Some(PipeFrame::Data(bytes))) if source.remaining == Some(0) => {
            (Full::new(bytes).map_err(|never| match never {}).boxed_unsync(), None)
        }
        first => {
            let (sender, pieces) = mpsc::channel(tuned("pieces in a socket buffer", 16, 1..=16) as usize);
            (
                PipeBody { pieces, remaining: length }.boxed_unsync(),
                Some(Box::pin(source.pump(first, sender, stall_timeout))),
            )
        }
    }
}

enum PipeFrame {
    Data(Bytes),
    Trailers(HeaderMap),
    End,
}

struct BodyPump {
    body: network::HostNetworkBody,
    /// Bytes that the declared length still requires.
    remaining: Option<u64>,
}

impl BodyPump {
    /// `None` if the body fails or ends early. Like hyper, it does not poll the body beyond the declared length.
    fn poll_piece(&mut self, context: &mut Context<'_>) -> Poll<Option<PipeFrame>> {
        while self.remaining != Some(0) {
            let mut bytes = match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => match frame.into_trailers() {
                    Ok(trailers) if self.remaining.is_none() => {
                        return Poll::Ready(Some(PipeFrame::Trailers(trailers)));
                    }
                    Ok(_) => continue,
                    Err(frame) => frame.into_data().unwrap_or_default(),
                },
                None if self.remaining.is_none() => break,
                None | Some(Err(_)) => return Poll::Ready(None),
            };
            if let Some(remaining) = &mut self.remaining {
                bytes.truncate(usize::try_from(*remaining).unwrap_or(usize::MAX));
                *remaining -= bytes.len() as u64;
            }
            if !bytes.is_empty() {
                return Poll::Ready(Some(PipeFrame::Data(bytes)));
            }
        }
        Poll::Ready(Some(PipeFrame::End))
    }

    async fn pump(mut self, mut next: Poll<Option<PipeFrame>>, pipe: mpsc::Sender<PipeFrame>, stall_timeout: Duration) {
        let mut closed = std::pin::pin!(pipe.closed());
        loop {
            let piece = match std::mem::replace(&mut next, Poll::Pending) {
                Poll::Ready(piece) => piece,
                Poll::Pending => tokio::select! {
                    biased;
                    piece = std::future::poll_fn(|context| self.poll_piece(context)) => piece,
                    () = &mut closed => None,
                },
            };
            let Some(piece) = piece else { return };
            let is_last = matches!(piece, PipeFrame::End) || self.remaining == Some(0);
            let is_sent = match pipe.try_send(piece) {
                Ok(()) => true,
                Err(full) => pipe.send_timeout(full.into_inner(), stall_timeout).await.is_ok(),
            };
            if is_last || !is_sent {
                return;
            }
        }
    }
}

struct PipeBody {
    pieces: mpsc::Receiver<PipeFrame>,
    remaining: Option<u64>,
}

impl Body for PipeBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> FramePoll {
        if self.is_end_stream() {
            return Poll::Ready(None);
        }
        Poll::Ready(match ready!(self.pieces.poll_recv(context)) {
            Some(PipeFrame::Data(bytes)) => {
                self.remaining = self.remaining.map(|remaining| remaining - bytes.len() as u64);
                Some(Ok(Frame::data(bytes)))
            }
            Some(PipeFrame::Trailers(trailers)) => Some(Ok(Frame::trailers(trailers))),
            Some(PipeFrame::End) => {
                self.remaining = Some(0);
                None
            }
            None => Some(Err(io::Error::from(io::ErrorKind::UnexpectedEof).into())),
        })
    }

    fn is_end_stream(&self) -> bool {
        self.remaining == Some(0)
    }

    fn size_hint(&self) -> SizeHint {
        self.remaining.map_or_else(SizeHint::new, SizeHint::with_exact)
    }
}

/// A body from the simulated network. Like hyper's, it is `Sync`.
pub struct SimulatedBody {
    body: Mutex<network::HostNetworkBody>,
    deadline: Option<Instant>,
    timer: Option<Pin<Box<Sleep>>>,
    /// The task that sends the request's body, which ends with the connection.
    _sending: Option<AbortOnDropHandle<()>>,
}

impl SimulatedBody {
    pub fn new(body: network::HostNetworkBody) -> Self {
        Self { body: Mutex::new(body), deadline: None, timer: None, _sending: None }
    }

    pub(super) fn until(self, deadline: Option<Instant>) -> Self {
        Self { deadline, ..self }
    }

    pub(super) fn sending(self, task: Option<AbortOnDropHandle<()>>) -> Self {
        Self { _sending: task, ..self }
    }
}

impl Body for SimulatedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> FramePoll {
        let polled = Pin::new(self.body.get_mut()).poll_frame(context);
        let Some(deadline) = self.deadline.filter(|_| polled.is_pending()) else { return polled };
        ready!(self.timer.get_or_insert_with(|| Box::pin(sleep_until(deadline))).as_mut().poll(context));
        Poll::Ready(Some(Err(io::Error::from(io::ErrorKind::TimedOut).into())))
    }

    fn is_end_stream(&self) -> bool {
        self.body.lock().is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.lock().size_hint()
    }
}
