//! One user at one client, working in one tree: sends attempts, judges their statuses, and records operations.

use std::fmt::Display;
use std::io::ErrorKind;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fastrand::Rng;
use http::Method;
use parking_lot::{Mutex, MutexGuard};
use tokio::task::JoinHandle;

use super::exchange::{AttemptOptions, WorkloadResponse, exchange};
use super::ledger::{TreeLedger, WorkloadLedger};
use super::mix::WorkloadMix;
use super::request::WorkloadRequest;
use crate::cluster::{SimCluster, SimNode};
use crate::machine::SimProcess;
use crate::world::{self, millis};
use ringmaster_history::operation::{CallOutcome, EventTime, ModelCall, RecordedOperation, Session, User};
use ringmaster_protocol::problem::{Code, Problem};

/// Longer than the 10 s within which the API promises a response.
const FULL_TIMEOUT: Duration = Duration::from_secs(12);

/// The state that all actors share.
pub(super) struct WorkloadContext {
    pub cluster: Arc<SimCluster>,
    pub mix: WorkloadMix,
    pub clients: Vec<Arc<SimProcess>>,
    /// The login token of each user's lasting session.
    pub logins: Mutex<Vec<Arc<str>>>,
    pub ledger: Mutex<WorkloadLedger>,
    /// Operations that continue while their clients start others.
    pub background: Mutex<Vec<JoinHandle<()>>>,
}

pub(super) struct ClientActor {
    pub context: Arc<WorkloadContext>,
    pub random: Rng,
    pub client: u32,
    pub user: User,
    pub owner: User,
    /// A session other than the lasting one, and its login token.
    pub session: Option<(Session, Arc<str>)>,
    /// The nodes that the actor calls. Empty for all nodes of the cluster.
    pub nodes: Vec<Arc<SimNode>>,
    /// The time at which the actor stops retrying.
    pub deadline: Duration,
    /// Whether the actor retries until the deadline and ignores the behaviour probabilities of the mix.
    pub is_thorough: bool,
    /// When an attempt of the current request first sent the last piece of its body.
    pub body_sent: Arc<OnceLock<EventTime>>,
}

/// The result of one attempt.
pub(super) enum AttemptResult {
    /// Only a download can be incomplete.
    Success(WorkloadResponse),
    Refused(Code),
    /// Nothing was changed, and a retry may succeed.
    Unavailable,
    Unknown,
}

impl ClientActor {
    pub(super) fn fork(&mut self) -> Self {
        let (context, random, session) = (Arc::clone(&self.context), self.random.fork(), self.session.clone());
        Self { context, random, session, nodes: self.nodes.clone(), body_sent: Arc::default(), ..*self }
    }

    pub(super) fn ledger(&self) -> MutexGuard<'_, WorkloadLedger> {
        self.context.ledger.lock()
    }

    pub(super) fn with_tree<T>(&mut self, work: impl FnOnce(&mut TreeLedger, &mut Rng) -> T) -> T {
        work(&mut self.context.ledger.lock().trees[self.owner.0 as usize], &mut self.random)
    }

    pub(super) fn now(&self) -> EventTime {
        self.ledger().now()
    }

    pub(super) fn name(&self) -> String {
        format!("client-{}", self.client)
    }

    /// Draws against one of the probabilities of the mix.
    pub(super) fn tends_to(&mut self, habit: fn(&WorkloadMix) -> f64) -> bool {
        !self.is_thorough && self.random.f64() < habit(&self.context.mix)
    }

    pub(super) fn in_background(&self, work: impl Future<Output = ()> + Send + 'static) {
        let task = self.context.clients[self.client as usize].spawn(work);
        self.context.background.lock().push(task);
    }

    /// Whether the index may have been rolled back, or a node may have lost rows.
    pub(super) fn may_have_forgotten(&self) -> bool {
        let excuses = &self.context.cluster.waivers;
        !excuses.rewinds().is_empty() || excuses.divergence().is_some()
    }

    /// Whether the bytes of a file that exists may be gone.
    pub(super) fn may_be_unreadable(&self) -> bool {
        self.context.cluster.waivers.has_unreadable_blobs() || self.may_have_forgotten()
    }

    pub(super) fn fail(&self, check: &str, request: &WorkloadRequest, problem: impl Display) {
        world::fail(check, format_args!("{} {} by {:?}: {problem}", request.method, request.uri, self.user));
    }

    /// Adds an operation that returns now to the history, and counts it as `kind`.
    pub(super) fn record(&mut self, kind: &'static str, call: ModelCall, invoked: EventTime, mut outcome: CallOutcome) {
        let session = self.session.as_ref().map(|(session, _)| *session);
        if outcome == CallOutcome::Refused(Code::Unauthenticated) && session.is_some() && self.may_have_forgotten() {
            outcome = CallOutcome::NoEffect;
        }
        let name = match &outcome {
            CallOutcome::Success(_) => "done",
            CallOutcome::Refused(_) => "refused",
            CallOutcome::NoEffect => "no effect",
            CallOutcome::Unknown => "unknown",
        };
        self.ledger().count(kind, name);
        note!(self.name(), "{:?} in the tree of {:?}: {call:?} -> {outcome:?}", self.user, self.owner);
        let (client, user, returned) = (self.client, self.user, self.now());
        self.with_tree(|tree, _| {
            tree.record(RecordedOperation { client, user, session, call, invoked, returned, outcome })
        });
    }

    /// Waits before the next attempt, after `failures` of them. False if the deadline has passed.
    pub(super) async fn back_off(&mut self, failures: u32) -> bool {
        tokio::time::sleep(millis(&mut self.random, 0..=50 << failures.min(5))).await;
        world::now() < self.deadline
    }

    /// How to send the attempt that follows `failures` others.
    pub(super) fn send_options(&mut self, request: &WorkloadRequest, failures: u32) -> AttemptOptions {
        let timeout = if self.is_thorough { FULL_TIMEOUT } else { self.context.mix.timeout * (1 << failures.min(7)) };
        let timeout = timeout.min(FULL_TIMEOUT);
        let mut send_options =
            AttemptOptions { is_chunked: false, pieces: 1, pause: Duration::ZERO, cut: None, timeout };
        if request.is_upload {
            (send_options.is_chunked, send_options.pieces) = (self.random.u32(..3) == 0, self.random.usize(1..=3));
            if !request.body.is_empty() && self.tends_to(|mix| mix.abandons) {
                send_options.cut = Some(self.random.usize(..request.body.len()));
            }
        }
        let has_file = request.is_upload || request.uri.starts_with("/read");
        if has_file && (self.tends_to(|mix| mix.trickles) || self.session.is_some()) {
            let max_ms =
                (self.context.cluster.scenario.duration.as_millis() as u64 / 8).min(20 << self.random.u32(1..=5));
            (send_options.pieces, send_options.pause) =
                (self.random.usize(2..=4), millis(&mut self.random, 10..=max_ms));
        }
        send_options
    }

    pub(super) async fn attempt(&mut self, request: &WorkloadRequest, failures: u32) -> AttemptResult {
        let options = self.send_options(request, failures);
        self.attempt_with(options, request).await
    }

    /// Sends a request to a random node. Fails the run if no fault explains an error.
    pub(super) async fn attempt_with(&mut self, options: AttemptOptions, request: &WorkloadRequest) -> AttemptResult {
        let nodes = if self.nodes.is_empty() { self.context.cluster.nodes() } else { self.nodes.clone() };
        let Some(node) = self.random.choice(nodes) else { return AttemptResult::Unavailable };
        let lasting = self.context.logins.lock().get(self.user.0 as usize).cloned();
        let login = self.session.as_ref().map(|(_, login)| Arc::clone(login)).or(lasting);
        let (context, body_sent) = (Arc::clone(&self.context), Arc::clone(&self.body_sent));
        let before_last_piece = move || _ = body_sent.set(context.ledger.lock().now());
        let number = self.ledger().number();
        note!(self.name(), "#{number} to {}: {}", node.machine.name, describe(request, options));
        let result = exchange(&node.url(), login.as_deref(), request, options, before_last_piece).await;

        let error = match result {
            Ok(response) => {
                note!(self.name(), "#{number} gets {}", summarise(&response));
                match response.interruption {
                    Some(_) if response.status.is_success() && request.uri.starts_with("/read") => {
                        self.check_download(request, options, &response);
                        return AttemptResult::Success(response);
                    }
                    Some(error) => error,
                    None if response.status.is_success() => return AttemptResult::Success(response),
                    None => return self.classify_error(request, options, &response),
                }
            }
            Err(error) => error.kind(),
        };
        note!(self.name(), "#{number} fails: {error}");
        if !self.context.cluster.waivers.has_faults() && !is_own_fault(error, options) {
            self.fail("error without a fault", request, error);
        }
        match error {
            ErrorKind::ConnectionRefused | ErrorKind::HostUnreachable => AttemptResult::Unavailable,
            _ => AttemptResult::Unknown,
        }
    }

    /// A download continues if its file is replaced or deleted, for as long as deleted copies linger.
    fn check_download(&self, request: &WorkloadRequest, options: AttemptOptions, response: &WorkloadResponse) {
        let cluster = &self.context.cluster;
        let is_excused = cluster.waivers.has_faults()
            || response.interruption.is_some_and(|error| is_own_fault(error, options))
            || options.pause * options.pieces as u32 * 2 > cluster.scenario.timers.linger;
        if !is_excused {
            self.fail("error without a fault", request, format_args!("cut off after {} bytes", response.body.len()));
        }
    }

    fn classify_error(
        &self,
        request: &WorkloadRequest,
        options: AttemptOptions,
        response: &WorkloadResponse,
    ) -> AttemptResult {
        let code = match request.method {
            Method::HEAD => Code::ALL.iter().copied().rfind(|code| code.status() == response.status.as_u16()),
            _ => response.json::<Problem>().and_then(|problem| Code::parse(&problem.code)),
        };
        let excuses = &self.context.cluster.waivers;
        let has_bad_disk = excuses.has_disk_faults() || self.may_be_unreadable();
        match (response.status.as_u16(), code) {
            (429 | 503, _) => AttemptResult::Unavailable,
            (504, _) if excuses.has_faults() => AttemptResult::Unknown,
            (507, _) if excuses.has_faults() => AttemptResult::Unavailable,
            (500, _) if has_bad_disk => AttemptResult::Unknown,
            (400, _) if (options.cut.is_some() || excuses.has_faults()) && response.header("retry-after").is_some() => {
                AttemptResult::Unavailable
            }
            (410, None) if request.uri.starts_with("/changes") && self.may_have_forgotten() => {
                AttemptResult::Unavailable
            }
            (400..500, Some(code)) => AttemptResult::Refused(code),
            _ => {
                self.fail("undocumented status", request, summarise(response));
                AttemptResult::Unknown
            }
        }
    }

    /// Repeats a request that is safe to repeat and not part of the history, until it succeeds or is refused.
    pub(super) async fn send_until_decided(
        &mut self,
        request: &WorkloadRequest,
        max_attempts: u32,
    ) -> Option<Result<WorkloadResponse, Code>> {
        for failures in 0..max_attempts {
            match self.attempt(request, failures).await {
                AttemptResult::Success(response) => return Some(Ok(response)),
                AttemptResult::Refused(code) => return Some(Err(code)),
                AttemptResult::Unavailable | AttemptResult::Unknown if self.back_off(failures).await => {}
                AttemptResult::Unavailable | AttemptResult::Unknown => break,
            }
        }
        None
    }
}

/// Whether the client has caused the error, by interrupting its request or by a short timeout.
fn is_own_fault(error: ErrorKind, options: AttemptOptions) -> bool {
    options.cut.is_some() || error == ErrorKind::TimedOut && options.timeout < FULL_TIMEOUT
}

pub(super) fn describe(request: &WorkloadRequest, options: AttemptOptions) -> String {
    let mut words = vec![request.method.to_string(), request.uri.clone()];
    words.extend(request.headers.iter().map(|(name, value)| format!("{name}={value:.24}")));
    if request.is_upload {
        words.push(format!("{} bytes{}", request.body.len(), if options.is_chunked { ", chunked" } else { "" }));
    } else if !request.body.is_empty() {
        words.push(format!("{:.160}", String::from_utf8_lossy(&request.body)));
    }
    words.extend(options.cut.map(|cut| format!("(interrupted after {cut})")));
    words.extend((!options.pause.is_zero()).then(|| format!("({} pauses of {:?})", options.pieces, options.pause)));
    words.join(" ")
}

fn summarise(response: &WorkloadResponse) -> String {
    let mut words = vec![response.status.as_u16().to_string()];
    let shown = ["etag", "location", "upload-offset", "content-range"];
    words.extend(shown.iter().filter_map(|name| Some(format!("{name}={}", response.header(name)?))));
    words.extend(response.json::<Problem>().map(|problem| format!("{}: {}", problem.code, problem.detail)));
    words.extend(response.interruption.map(|error| format!("({error} after {} bytes)", response.body.len())));
    words.join(" ")
}
