//! The calling side of a channel: a connection to another node that multiplexes calls.
//!
//! A channel is one endless HTTP request. Its headers name the two nodes, its body carries the calls, and the response
//! body carries the results as they complete (`frames`). Calls that are queued together share a TLS record, a system
//! call and a wake-up on each side. HTTP/2 offers the same at nearly twice the CPU time per call.

use std::collections::HashMap;
use std::convert::Infallible;
use std::error::Error;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt, future, stream};
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri, header};
use http_body::Body;
use http_body_util::{BodyExt, Limited, StreamBody};
use hyper::client::conn::http1;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::frames::{CANCEL, ChannelFrame, ChannelFrameReader, MAX_IN_FLIGHT, RESPONSE, WRITE_BATCH_BYTES};
use super::{PeerCallError, PeerCallKind, PeerTarget, TransportLane};
use ringmaster_platform::{host, task};
use ringmaster_trust::simulated::{self, SimulatedCaller};
use ringmaster_trust::{ExpectedPeer, MemberCredentials, MemberIdentity, causes, dial};

/// The path that opens a channel. The number is the version of the frame and body format.
pub(super) const PATH: &str = "/peer/1/calls";
/// A channel that stays silent during a call is marked as suspect and gets no new calls, but not before it is this old.
/// A new channel's first response takes four round trips, whereas a heartbeat's timeout allows for only one.
const STARTUP_GRACE: Duration = Duration::from_millis(400);
const MAX_REFUSAL_BYTES: usize = 4096;

/// The sender for a call's response, and the call's in-flight permit.
type CallWaiter = (oneshot::Sender<Result<Bytes, PeerCallError>>, OwnedSemaphorePermit);

/// The connection ends when this is dropped.
pub(super) struct PeerChannel {
    /// Bounded by `permits`.
    queue: mpsc::UnboundedSender<ChannelMessage>,
    permits: Arc<Semaphore>,
    next_number: AtomicU64,
    shared: Arc<PeerChannelState>,
    opened: Instant,
    is_suspect: AtomicBool,
    _task: AbortOnDropHandle<()>,
}

/// State shared by the callers and the connection's task.
struct PeerChannelState {
    /// When bytes last arrived.
    last_received: Mutex<Instant>,
    /// The reason why the connection ended, as reported to calls that were not sent.
    end: OnceLock<PeerCallError>,
}

enum ChannelMessage {
    /// `is_sent` is set before its first byte leaves.
    Call {
        frame: ChannelFrame,
        lane: TransportLane,
        is_sent: Arc<AtomicBool>,
        waiter: CallWaiter,
    },
    Cancel(u64),
}

/// Calls that were sent, by number.
type PendingCalls = Arc<Mutex<HashMap<u64, CallWaiter>>>;

/// Cancels a call whose caller gives up. It also marks the channel as suspect if nothing arrived during the second half
/// of the wait.
struct PendingCallGuard<'a> {
    channel: &'a PeerChannel,
    since: Instant,
    /// Set once the call is queued.
    number: Option<u64>,
    is_done: bool,
}

impl Drop for PendingCallGuard<'_> {
    fn drop(&mut self) {
        let Self { channel, since, number, is_done: false } = *self else { return };
        if let Some(number) = number {
            drop(channel.queue.send(ChannelMessage::Cancel(number)));
        }
        if channel.shared.last_received.lock().elapsed() >= since.elapsed() / 2
            && channel.opened.elapsed() > STARTUP_GRACE
        {
            channel.is_suspect.store(true, Ordering::Relaxed);
        }
    }
}

impl PeerChannel {
    /// Begins to connect, in a task on the caller's runtime. Calls may be made at once.
    pub(super) fn open(credentials: MemberCredentials, target: PeerTarget, headers: HeaderMap) -> Self {
        let ((queue, queued), opened) = (mpsc::unbounded_channel(), Instant::now());
        let shared = Arc::new(PeerChannelState { last_received: Mutex::new(opened), end: OnceLock::new() });
        let mut task =
            ChannelDriver { queued: Some(queued), pending: PendingCalls::default(), shared: Arc::clone(&shared) };
        let task = task::spawn(async move {
            let Err(end) = task.run(&credentials, &target, headers).await;
            // Callers read the reason after the task has dropped their senders.
            task.shared.end.get_or_init(|| end);
        });
        Self {
            queue,
            permits: Arc::new(Semaphore::new(MAX_IN_FLIGHT)),
            next_number: AtomicU64::new(0),
            shared,
            opened,
            is_suspect: AtomicBool::new(false),
            _task: AbortOnDropHandle::new(task),
        }
    }

    /// Whether new calls should use this channel. Calls in flight continue regardless.
    pub(super) fn is_usable(&self) -> bool {
        !self.queue.is_closed() && !self.is_suspect.load(Ordering::Relaxed)
    }

    /// Calls are sent in the order in which they are first polled. A call that is dropped before it is sent is skipped.
    pub(super) async fn call(&self, call: PeerCallKind, body: Bytes) -> Result<Bytes, PeerCallError> {
        let mut guard = PendingCallGuard { channel: self, since: Instant::now(), number: None, is_done: false };
        let permit = Arc::clone(&self.permits).acquire_owned().await.map_err(|_| closed())?;
        let number = *guard.number.insert(self.next_number.fetch_add(1, Ordering::Relaxed));
        let ((reply, receiver), is_sent) = (oneshot::channel(), Arc::<AtomicBool>::default());
        let frame = ChannelFrame { number, kind: call as u8, body };
        // If the channel has ended, the call is dropped and fails like any other unsent call.
        drop(self.queue.send(ChannelMessage::Call {
            frame,
            lane: call.lane(),
            is_sent: Arc::clone(&is_sent),
            waiter: (reply, permit),
        }));
        let reply = receiver.await;
        guard.is_done = true;
        reply.unwrap_or_else(|_| match self.shared.end.get().cloned().unwrap_or_else(closed) {
            PeerCallError::Unreachable(reason) | PeerCallError::Refused(reason) if is_sent.load(Ordering::SeqCst) => {
                Err(PeerCallError::Broken(reason))
            }
            end => Err(end),
        })
    }
}

fn closed() -> PeerCallError {
    PeerCallError::Unreachable("the connection was closed".to_owned())
}

fn failed(error: &(dyn Error + 'static)) -> PeerCallError {
    PeerCallError::Unreachable(causes(error))
}

/// The body of a channel's response, from a socket or from the simulated network.
trait ChannelBody: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>> + Unpin {}

impl<B: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>> + Unpin> ChannelBody for B {}

struct ChannelDriver {
    /// Calls stay here until the peer has accepted the channel, so that a refusal means that none was delivered.
    queued: Option<mpsc::UnboundedReceiver<ChannelMessage>>,
    pending: PendingCalls,
    shared: Arc<PeerChannelState>,
}

impl ChannelDriver {
    async fn run(
        &mut self,
        credentials: &MemberCredentials,
        target: &PeerTarget,
        headers: HeaderMap,
    ) -> Result<Infallible, PeerCallError> {
        let (accept, is_accepted) = oneshot::channel();
        let calls = stream::once(is_accepted).flat_map(stream::iter).flatten();
        let calls = calls.map(|bytes: Bytes| Ok::<_, Infallible>(http_body::Frame::data(bytes)));
        let mut request = Request::new(StreamBody::new(StreamExt::boxed(calls)));
        *request.method_mut() = Method::POST;
        *request.headers_mut() = headers;
        let peer = MemberIdentity::Directory(target.id);
        if host::is_simulated() {
            let uri = [target.address.trim_end_matches('/'), PATH].concat().parse::<Uri>();
            *request.uri_mut() = uri.map_err(|error| failed(&error))?;
            let response =
                simulated::exchange(request, Some(SimulatedCaller::new(credentials, ExpectedPeer::Member(peer))), None);
            return self.run_calls(response.await.map_err(|error| failed(&error))?, accept).await;
        }
        let (stream, host) = dial(credentials, peer, &target.address).await.map_err(PeerCallError::Unreachable)?;
        self.record_activity();
        let (mut sender, driver) = http1::handshake(stream).await.map_err(|error| failed(&error))?;
        *request.uri_mut() = Uri::from_static(PATH);
        request.headers_mut().insert(header::HOST, host);
        let exchange =
            async { self.run_calls(sender.send_request(request).await.map_err(|error| failed(&error))?, accept).await };
        // After the connection ends, the reader still gets the buffered data and then the error.
        let drive = async {
            drop(driver.await);
            future::pending().await
        };
        tokio::select! {
            biased;
            never = drive => never,
            end = exchange => end,
        }
    }

    /// Starts to send calls through `accept` if the response accepts the channel, and reads their results.
    async fn run_calls(
        &mut self,
        response: Response<impl ChannelBody>,
        accept: oneshot::Sender<BoxStream<'static, Bytes>>,
    ) -> Result<Infallible, PeerCallError> {
        let responses = accepted(response).await?;
        self.record_activity();
        let queued = self.queued.take().ok_or_else(closed)?;
        drop(accept.send(write_calls(queued, self.pending.clone()).boxed()));
        self.read_responses(responses).await
    }

    fn record_activity(&self) {
        *self.shared.last_received.lock() = Instant::now();
    }

    async fn read_responses(&self, responses: impl ChannelBody) -> Result<Infallible, PeerCallError> {
        let (mut responses, mut frames) = (responses.into_data_stream(), ChannelFrameReader::new());
        loop {
            frames.feed(&responses.next().await.ok_or_else(closed)?.map_err(|error| failed(&*error.into()))?);
            self.record_activity();
            while let Some(ChannelFrame { number, kind, body }) =
                frames.next().map_err(|reason| PeerCallError::Unreachable(reason.into()))?
            {
                let Some((reply, _permit)) = self.pending.lock().remove(&number) else { continue };
                // The caller may have given up.
                drop(reply.send(if kind == RESPONSE { Ok(body) } else { Err(PeerCallError::Refused(text(&body))) }));
            }
        }
    }
}

/// Returns the response body if the peer has accepted the channel.
async fn accepted<B: ChannelBody>(response: Response<B>) -> Result<B, PeerCallError> {
    let (status, body) = (response.status(), response.into_body());
    if status.is_success() {
        return Ok(body);
    }
    let reason = Limited::new(body, MAX_REFUSAL_BYTES).collect().await;
    let reason = reason.map_or_else(|_| status.to_string(), |reason| text(&reason.to_bytes()));
    // A misdirected request means that another node has this address.
    Err(if status == StatusCode::MISDIRECTED_REQUEST {
        PeerCallError::Unreachable(reason)
    } else {
        PeerCallError::Refused(reason)
    })
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Encodes the queued calls. Each item is a batch of frames.
fn write_calls(
    queued: mpsc::UnboundedReceiver<ChannelMessage>,
    pending: PendingCalls,
) -> impl Stream<Item = Bytes> + Send {
    stream::unfold((queued, pending), |(mut queued, pending)| async move {
        let (mut next, mut bytes) = (Some(queued.recv().await?), BytesMut::new());
        if matches!(next, Some(ChannelMessage::Call { lane: TransportLane::Forward | TransportLane::Service, .. })) {
            // Requests come in bursts, so yield to let more of them join the batch. This needs a separate task, because
            // hyper polls a body again immediately, which ends a yield.
            drop(task::spawn(tokio::task::yield_now()).await);
        }
        while let Some(message) = next {
            match message {
                ChannelMessage::Call { waiter, .. } if waiter.0.is_closed() => {}
                ChannelMessage::Call { frame, is_sent, waiter, .. } => {
                    is_sent.store(true, Ordering::SeqCst);
                    pending.lock().insert(frame.number, waiter);
                    frame.write(&mut bytes);
                }
                ChannelMessage::Cancel(number) => {
                    ChannelFrame { number, kind: CANCEL, body: Bytes::new() }.write(&mut bytes)
                }
            }
            next = if bytes.len() < WRITE_BATCH_BYTES { queued.try_recv().ok() } else { None };
        }
        Some((bytes.freeze(), (queued, pending)))
    })
}
