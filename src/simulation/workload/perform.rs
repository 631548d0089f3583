//! Operations of one request: retries, later repetitions, and idempotency keys that are used for other bytes.

use std::sync::Arc;

use super::actor::{AttemptResult, ClientActor};
use super::exchange::WorkloadResponse;
use super::reply::{InvalidReply, reply};
use super::request::{WorkloadRequest, kind};
use crate::world::millis;
use ringmaster_history::operation::{CallOutcome, EventTime, ModelCall, ModelReply};
use ringmaster_protocol::problem::Code;

/// After this many failures an ordinary client stops, unless it needs to learn an outcome.
pub(super) const MAX_FAILURES: u32 = 5;

pub(super) struct PerformedOperation {
    pub outcome: CallOutcome,
    /// The response, if the operation succeeded.
    pub response: Option<WorkloadResponse>,
}

impl ClientActor {
    pub(super) fn request(&mut self, call: ModelCall) -> WorkloadRequest {
        let request = WorkloadRequest::of(call, self.owner, &self.ledger());
        let takes_key =
            matches!(call, ModelCall::BeginUpload(..)) || call.is_change() && !matches!(call, ModelCall::LogOut);
        if takes_key && self.wants_key() { request.keyed(&mut self.ledger()) } else { request }
    }

    pub(super) fn wants_key(&mut self) -> bool {
        self.is_thorough || self.tends_to(|mix| mix.keyed) || !self.with_tree(|tree, _| tree.allows_unknown())
    }

    pub(super) async fn perform(&mut self, call: ModelCall) -> CallOutcome {
        let request = self.request(call);
        self.perform_as(kind(call), call, &request).await.outcome
    }

    /// Sends the attempts of one operation and records it.
    pub(super) async fn perform_as(
        &mut self,
        kind: &'static str,
        call: ModelCall,
        request: &WorkloadRequest,
    ) -> PerformedOperation {
        self.body_sent = Arc::default();
        let invoked = self.now();
        let (mut failures, mut is_in_doubt) = (0, false);
        let decided = loop {
            let options = self.send_options(request, failures);
            match self.attempt_with(options, request).await {
                AttemptResult::Success(response) => {
                    let Some(reply) = self.read_reply(call, request, &response) else { break None };
                    if response.interruption.is_none() || !self.is_thorough {
                        break Some((CallOutcome::Success(reply), Some(response)));
                    }
                }
                // This refusal is not stored under the key, so it says nothing about earlier attempts.
                AttemptResult::Refused(Code::Unauthenticated) if is_in_doubt => break None,
                AttemptResult::Refused(Code::RangeNotSatisfiable) => break None,
                AttemptResult::Refused(code) => break Some((CallOutcome::Refused(code), None)),
                AttemptResult::Unavailable => {}
                AttemptResult::Unknown => is_in_doubt |= call.is_change() && options.cut.is_none(),
            }
            failures += 1;
            let is_hopeless = matches!(call, ModelCall::Read(..)) && failures > 1 && self.may_be_unreadable();
            if is_hopeless || is_in_doubt && !request.has_key() || !self.retries(failures, is_in_doubt).await {
                break None;
            }
        };
        let undecided = if is_in_doubt { CallOutcome::Unknown } else { CallOutcome::NoEffect };
        let (outcome, response) = decided.unwrap_or((undecided, None));
        self.record(kind, call, self.earliest(invoked, &outcome), outcome.clone());
        if request.has_key() && !matches!(outcome, CallOutcome::Unknown | CallOutcome::NoEffect) {
            self.sometimes_repeat(call, request, &outcome);
        }
        PerformedOperation { outcome, response }
    }

    pub(super) fn sometimes_repeat(&mut self, call: ModelCall, request: &WorkloadRequest, outcome: &CallOutcome) {
        if self.session.is_none() && self.tends_to(|mix| mix.repeats) {
            let later = self.fork();
            self.in_background(later.repeat(call, request.clone(), outcome.clone()));
        }
    }

    /// A write can be refused at once, but it cannot take effect before its last byte is sent.
    pub(super) fn earliest(&self, invoked: EventTime, outcome: &CallOutcome) -> EventTime {
        self.body_sent.get().copied().filter(|_| !matches!(outcome, CallOutcome::Refused(_))).unwrap_or(invoked)
    }

    /// Decides whether to send another attempt, and waits until it is time.
    pub(super) async fn retries(&mut self, failures: u32, is_in_doubt: bool) -> bool {
        if is_in_doubt && failures == 1 && self.tends_to(|mix| mix.hesitates) {
            if self.with_tree(|tree, random| tree.allows_unknown() && random.u32(..3) == 0) {
                return false;
            }
            self.wait_a_while().await;
        }
        (self.is_thorough || is_in_doubt || failures < MAX_FAILURES) && self.back_off(failures).await
    }

    /// Waits for long enough that other clients change the same files.
    pub(super) async fn wait_a_while(&mut self) {
        let max_ms = (self.context.cluster.scenario.duration.as_millis() as u64 / 2).min(5000);
        tokio::time::sleep(millis(&mut self.random, 0..=max_ms)).await;
    }

    pub(super) fn read_reply(
        &self,
        call: ModelCall,
        request: &WorkloadRequest,
        response: &WorkloadResponse,
    ) -> Option<ModelReply> {
        let reply = reply(call, request, response, &mut self.ledger());
        match &reply {
            Ok(_) => {}
            Err(InvalidReply::WrongByte(problem)) => self.fail("wrong byte", request, problem),
            Err(InvalidReply::Malformed) if self.context.cluster.waivers.divergence().is_some() => {}
            Err(InvalidReply::Malformed) => {
                let (headers, body) = (&response.headers, String::from_utf8_lossy(&response.body));
                self.fail("malformed response", request, format_args!("{headers:?} {body:.500}"));
            }
        }
        reply.ok()
    }

    /// Sends a request again after its response: it must get the same one, or be refused if its bytes differ.
    async fn repeat(mut self, call: ModelCall, mut request: WorkloadRequest, first: CallOutcome) {
        self.wait_a_while().await;
        let mut expected = first;
        if request.is_upload && matches!(expected, CallOutcome::Success(_)) && self.random.u32(..4) == 0 {
            request.body = self.other_bytes(&request.body);
            expected = CallOutcome::Refused(Code::IdempotencyKeyReused);
        }
        let Some(result) = self.attempt_again(call, &request).await else { return };
        let outcome = match result {
            Ok(response) => {
                self.read_reply(call, &request, &response).map_or(CallOutcome::Unknown, CallOutcome::Success)
            }
            Err(code) => CallOutcome::Refused(code),
        };
        if outcome != expected {
            self.fail("idempotency", &request, format_args!("{call:?} again gets {outcome:?}, not {expected:?}"));
        }
    }

    /// One more attempt of a finished operation. `None` if its result proves nothing.
    pub(super) async fn attempt_again(
        &mut self,
        call: ModelCall,
        request: &WorkloadRequest,
    ) -> Option<Result<WorkloadResponse, Code>> {
        if self.may_have_forgotten() {
            return None;
        }
        let invoked = self.now();
        let attempt = self.attempt(request, 0).await;
        if self.may_have_forgotten() {
            self.record("repetition", call, invoked, CallOutcome::Unknown);
            return None;
        }
        let result = match attempt {
            AttemptResult::Success(response) => Ok(response),
            AttemptResult::Refused(code) => Err(code),
            AttemptResult::Unavailable | AttemptResult::Unknown => return None,
        };
        self.ledger().count("repetition", if result.is_ok() { "done" } else { "refused" });
        Some(result)
    }

    /// A content that differs from `bytes`, and has their size unless that is 0.
    pub(super) fn other_bytes(&self, bytes: &[u8]) -> bytes::Bytes {
        let contents = &mut self.ledger().contents;
        let content = contents.generate(bytes.len().max(2) as u64);
        let other = contents.bytes(content);
        if other == bytes { vec![0; bytes.len() + 1].into() } else { other }
    }
}
