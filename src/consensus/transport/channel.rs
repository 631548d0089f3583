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

use super::frames::{ANSWER, CANCEL, ENOUGH_BYTES, Frame, FrameReader, MAX_IN_HAND};
use super::{Call, CallError, Lane, Target};
use ringmaster_platform::{host, task};
use ringmaster_trust::simulated::{self, Caller};
use ringmaster_trust::{Credentials, Expected, Identity, causes, dial};

/// The path that opens a channel. The number is the version of the frame and body format.
pub(super) const PATH: &str = "/peer/1/calls";
/// A younger channel is never marked as suspect: its first response takes four round trips, and a heartbeat's timeout
/// allows for one.
const YOUNG: Duration = Duration::from_millis(400);
const MAX_REFUSAL_BYTES: usize = 4096;

/// The sender for a call's response, and the call's in-flight permit.
type Waiting = (oneshot::Sender<Result<Bytes, CallError>>, OwnedSemaphorePermit);

/// The connection ends when this is dropped.
pub(super) struct Channel {
    /// Bounded by `permits`.
    queue: mpsc::UnboundedSender<Queued>,
    places: Arc<Semaphore>,
    next_number: AtomicU64,
    shared: Arc<Shared>,
    opened: Instant,
    is_suspect: AtomicBool,
    _task: AbortOnDropHandle<()>,
}

/// State shared by the callers and the connection's task.
struct Shared {
    /// When bytes last arrived.
    heard: Mutex<Instant>,
    /// The reason why the connection ended, as reported to calls that were not sent.
    end: OnceLock<CallError>,
}

enum Queued {
    /// `is_sent` is set before its first byte leaves.
    Call {
        frame: Frame,
        lane: Lane,
        is_sent: Arc<AtomicBool>,
        waiting: Waiting,
    },
    Cancel(u64),
}

/// Calls that were sent, by number.
type Unanswered = Arc<Mutex<HashMap<u64, Waiting>>>;

/// Cancels a call whose caller gives up. It also marks the channel as suspect if nothing arrived during the second half
/// of the wait.
struct Awaited<'a> {
    channel: &'a Channel,
    since: Instant,
    /// Set once the call is queued.
    number: Option<u64>,
    is_over: bool,
}

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        let Self { channel, since, number, is_over: false } = *self else { return };
        if let Some(number) = number {
            drop(channel.queue.send(Queued::Cancel(number)));
        }
        if channel.shared.heard.lock().elapsed() >= since.elapsed() / 2 && channel.opened.elapsed() > YOUNG {
            channel.is_suspect.store(true, Ordering::Relaxed);
        }
    }
}

impl Channel {
    /// Begins to connect, in a task on the caller's runtime. Calls may be made at once.
    pub(super) fn open(credentials: Credentials, target: Target, headers: HeaderMap) -> Self {
        let ((queue, queued), opened) = (mpsc::unbounded_channel(), Instant::now());
        let shared = Arc::new(Shared { heard: Mutex::new(opened), end: OnceLock::new() });
        let mut task =
            Connection { queued: Some(queued), unanswered: Unanswered::default(), shared: Arc::clone(&shared) };
        let task = task::spawn(async move {
            let Err(end) = task.run(&credentials, &target, headers).await;
            // Callers read the reason after the task has dropped their senders.
            task.shared.end.get_or_init(|| end);
        });
        Self {
            queue,
            places: Arc::new(Semaphore::new(MAX_IN_HAND)),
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
    pub(super) async fn call(&self, call: Call, body: Bytes) -> Result<Bytes, CallError> {
        let mut awaited = Awaited { channel: self, since: Instant::now(), number: None, is_over: false };
        let place = Arc::clone(&self.places).acquire_owned().await.map_err(|_| closed())?;
        let number = *awaited.number.insert(self.next_number.fetch_add(1, Ordering::Relaxed));
        let ((answer, answered), is_sent) = (oneshot::channel(), Arc::<AtomicBool>::default());
        let frame = Frame { number, kind: call as u8, body };
        // If the channel has ended, the call is dropped and fails like any other unsent call.
        drop(self.queue.send(Queued::Call {
            frame,
            lane: call.lane(),
            is_sent: Arc::clone(&is_sent),
            waiting: (answer, place),
        }));
        let answer = answered.await;
        awaited.is_over = true;
        answer.unwrap_or_else(|_| match self.shared.end.get().cloned().unwrap_or_else(closed) {
            CallError::Unreachable(why) | CallError::Refused(why) if is_sent.load(Ordering::SeqCst) => {
                Err(CallError::Broken(why))
            }
            end => Err(end),
        })
    }
}

fn closed() -> CallError {
    CallError::Unreachable("the connection was closed".to_owned())
}

fn failed(error: &(dyn Error + 'static)) -> CallError {
    CallError::Unreachable(causes(error))
}

/// The body of a channel's response, from a socket or from the simulated network.
trait Answers: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>> + Unpin {}

impl<B: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>> + Unpin> Answers for B {}

struct Connection {
    /// Calls stay here until the peer has accepted the channel, so that a refusal means that none was delivered.
    queued: Option<mpsc::UnboundedReceiver<Queued>>,
    unanswered: Unanswered,
    shared: Arc<Shared>,
}

impl Connection {
    async fn run(
        &mut self,
        credentials: &Credentials,
        target: &Target,
        headers: HeaderMap,
    ) -> Result<Infallible, CallError> {
        let (accept, is_accepted) = oneshot::channel();
        let calls = stream::once(is_accepted).flat_map(stream::iter).flatten();
        let calls = calls.map(|bytes: Bytes| Ok::<_, Infallible>(http_body::Frame::data(bytes)));
        let mut request = Request::new(StreamBody::new(StreamExt::boxed(calls)));
        *request.method_mut() = Method::POST;
        *request.headers_mut() = headers;
        let peer = Identity::Directory(target.id);
        if host::is_simulated() {
            let uri = [target.address.trim_end_matches('/'), PATH].concat().parse::<Uri>();
            *request.uri_mut() = uri.map_err(|error| failed(&error))?;
            let response = simulated::exchange(request, Some(Caller::new(credentials, Expected::Member(peer))), None);
            return self.converse(response.await.map_err(|error| failed(&error))?, accept).await;
        }
        let (stream, host) = dial(credentials, peer, &target.address).await.map_err(CallError::Unreachable)?;
        self.hear();
        let (mut sender, driver) = http1::handshake(stream).await.map_err(|error| failed(&error))?;
        *request.uri_mut() = Uri::from_static(PATH);
        request.headers_mut().insert(header::HOST, host);
        let exchange =
            async { self.converse(sender.send_request(request).await.map_err(|error| failed(&error))?, accept).await };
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
    async fn converse(
        &mut self,
        response: Response<impl Answers>,
        accept: oneshot::Sender<BoxStream<'static, Bytes>>,
    ) -> Result<Infallible, CallError> {
        let answers = accepted(response).await?;
        self.hear();
        let queued = self.queued.take().ok_or_else(closed)?;
        drop(accept.send(write_calls(queued, self.unanswered.clone()).boxed()));
        self.read_answers(answers).await
    }

    fn hear(&self) {
        *self.shared.heard.lock() = Instant::now();
    }

    async fn read_answers(&self, answers: impl Answers) -> Result<Infallible, CallError> {
        let (mut answers, mut frames) = (answers.into_data_stream(), FrameReader::new());
        loop {
            frames.feed(&answers.next().await.ok_or_else(closed)?.map_err(|error| failed(&*error.into()))?);
            self.hear();
            while let Some(Frame { number, kind, body }) =
                frames.next().map_err(|why| CallError::Unreachable(why.into()))?
            {
                let Some((answer, _place)) = self.unanswered.lock().remove(&number) else { continue };
                // The caller may have given up.
                drop(answer.send(if kind == ANSWER { Ok(body) } else { Err(CallError::Refused(text(&body))) }));
            }
        }
    }
}

/// Returns the response body if the peer has accepted the channel.
async fn accepted<B: Answers>(response: Response<B>) -> Result<B, CallError> {
    let (status, body) = (response.status(), response.into_body());
    if status.is_success() {
        return Ok(body);
    }
    let why = Limited::new(body, MAX_REFUSAL_BYTES).collect().await;
    let why = why.map_or_else(|_| status.to_string(), |why| text(&why.to_bytes()));
    // A misdirected request means that another node has this address.
    Err(if status == StatusCode::MISDIRECTED_REQUEST { CallError::Unreachable(why) } else { CallError::Refused(why) })
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Encodes the queued calls. Each item is a batch of frames.
fn write_calls(queued: mpsc::UnboundedReceiver<Queued>, unanswered: Unanswered) -> impl Stream<Item = Bytes> + Send {
    stream::unfold((queued, unanswered), |(mut queued, unanswered)| async move {
        let (mut next, mut bytes) = (Some(queued.recv().await?), BytesMut::new());
        if matches!(next, Some(Queued::Call { lane: Lane::Forward | Lane::Ask, .. })) {
            // Requests come in bursts, so yield to let more of them join the batch. This needs a separate task, because
            // hyper polls a body again immediately, which ends a yield.
            drop(task::spawn(tokio::task::yield_now()).await);
        }
        while let Some(one) = next {
            match one {
                Queued::Call { waiting, .. } if waiting.0.is_closed() => {}
                Queued::Call { frame, is_sent, waiting, .. } => {
                    is_sent.store(true, Ordering::SeqCst);
                    unanswered.lock().insert(frame.number, waiting);
                    frame.write(&mut bytes);
                }
                Queued::Cancel(number) => Frame { number, kind: CANCEL, body: Bytes::new() }.write(&mut bytes),
            }
            next = if bytes.len() < ENOUGH_BYTES { queued.try_recv().ok() } else { None };
        }
        Some((bytes.freeze(), (queued, unanswered)))
    })
}
