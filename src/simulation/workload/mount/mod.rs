//! The calls of a mount, in a folder that no other client uses: patches, drafts, names, leases and the change feed.
//!
//! Every change is repeated under its idempotency key until its outcome is known, if necessary after the faults. So the
//! model has exactly one state. It is not checked once a disaster has rolled the index back or removed rows from it.
//!
//! | module | responsibility |
//! |---|---|
//! | `choice`, `call`, `edit` | the next changes and their requests |
//! | `model`, `leases` | the expected replies and state |
//! | `reads`, `feed` | the comparison of bytes, listings and events with the model |

mod call;
mod choice;
mod edit;
mod feed;
mod leases;
mod model;
mod reads;

use std::time::Duration;

use anyhow::Context as _;
use futures_util::future::{join, join_all};
use serde_json::json;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use self::call::{MountCall, MountFileName, MountReply, accepted};
use self::feed::FeedConsumer;
use self::model::MountModel;
use super::actor::ClientActor;
use super::audit::LIVENESS_BOUND;
use super::request::WorkloadRequest;
use crate::world::{self, millis};
use ringmaster_protocol::api::EntryInfo;
use ringmaster_protocol::fs::InodeInfo;

const FOLDERS: [&str; 2] = ["/mount", "/mount/folder"];
const MAX_STEPS: u64 = 100;
const CALLS: &str = "mount calls take effect once";
const BYTES: &str = "patches are kept";
const FEED: &str = "feed has each change once";

pub(super) struct MountWorkload {
    names: Vec<MountFileName>,
    model: MountModel,
    consumer: FeedConsumer,
    in_flight: Vec<PendingMountCall>,
}

struct PendingMountCall {
    call: MountCall,
    request: WorkloadRequest,
    sent: Duration,
    reply: Option<MountReply>,
}

impl MountWorkload {
    pub(super) async fn create(mut actor: ClientActor) -> Option<Self> {
        let mut names = Vec::new();
        for folder in FOLDERS {
            let request = WorkloadRequest::post("/mkdir", &json!({"path": folder})).keyed(&mut actor.ledger());
            let parent = actor.send_until_decided(&request, u32::MAX).await?.ok()?.json::<EntryInfo>()?.file_id;
            names.extend(["a", "b"].map(|name| MountFileName { folder, parent, name }));
        }
        // The user's trash belongs to the linearizable history.
        let request =
            WorkloadRequest::post("/retention", &json!({"path": FOLDERS[0], "trash_ms": 0})).keyed(&mut actor.ledger());
        actor.send_until_decided(&request, u32::MAX).await?.ok()?;
        let consumer = FeedConsumer::subscribe(&mut actor, FOLDERS[0]).await?;
        Some(Self { names, model: MountModel::default(), consumer, in_flight: Vec::new() })
    }

    /// Works until `stop`, or until an outcome stays unknown.
    pub(super) async fn work(mut self, mut actor: ClientActor, stop: CancellationToken) -> Self {
        let longest_pause_ms = actor.context.cluster.scenario.duration.as_millis() as u64 / 3;
        for _ in 0..MAX_STEPS {
            // Compaction begins in the pauses, and the next burst races with it.
            let max_ms = if actor.random.u8(..6) == 0 { longest_pause_ms } else { 0 };
            let is_stopped = stop.run_until_cancelled(sleep(millis(&mut actor.random, 0..=max_ms))).await.is_none();
            if is_stopped || !self.in_flight.is_empty() {
                break;
            }
            self.step(&mut actor).await;
        }
        self
    }

    async fn step(&mut self, actor: &mut ClientActor) {
        if actor.random.u8(..4) == 0 {
            let read = reads::sample(actor, &self.model).await;
            judge(actor, BYTES, read);
        }
        for call in choice::choose(&mut actor.random, &self.model, &self.names) {
            let request = call.request().keyed(&mut actor.ledger());
            self.in_flight.push(PendingMountCall { call, request, sent: world::now(), reply: None });
        }
        let (mut reader, attempts) = (actor.fork(), u32::from(actor.random.u8(..3) == 0));
        let poll = self.consumer.poll(&mut reader, self.model.events.len(), attempts);
        let (polled, ()) = join(poll, send(actor, &mut self.in_flight)).await;
        judge(actor, FEED, polled.map(drop));
        self.apply_replies(actor);
    }

    /// Does nothing while an outcome is unknown.
    fn apply_replies(&mut self, actor: &ClientActor) {
        if self.in_flight.iter().any(|it| it.reply.is_none()) {
            return;
        }
        self.in_flight.sort_by_key(|it| Some(accepted::<InodeInfo>(it.reply.as_ref()?).ok()?.version));
        for PendingMountCall { call, request, sent, reply } in self.in_flight.drain(..) {
            let Some(reply) = reply else { continue };
            actor.ledger().count(call.kind(), if reply.is_ok() { "done" } else { "refused" });
            let applied = self.model.apply(call, sent, &reply, actor.context.cluster.waivers.has_faults());
            judge(actor, CALLS, applied.context(request.uri));
        }
        judge(actor, FEED, self.consumer.compare(&self.model.events));
    }

    /// Runs after the faults.
    pub(super) async fn audit(mut self, mut actor: ClientActor) {
        if actor.may_have_forgotten() {
            return;
        }
        actor.deadline = world::now() + LIVENESS_BOUND;
        send(&mut actor, &mut self.in_flight).await;
        if let Some(unknown) = self.in_flight.iter().find(|it| it.reply.is_none()) {
            return actor.fail(
                "liveness",
                &unknown.request,
                format_args!("fails for {LIVENESS_BOUND:?} after the faults"),
            );
        }
        self.apply_replies(&actor);
        let read = reads::audit(&mut actor, &self.model, &self.names).await;
        judge(&actor, BYTES, read);
        // This comes last, because compaction must not make events.
        let drained = self.drain_feed(&mut actor).await;
        judge(&actor, FEED, drained);
    }

    async fn drain_feed(&mut self, actor: &mut ClientActor) -> anyhow::Result<()> {
        actor.deadline = world::now() + LIVENESS_BOUND;
        while self.consumer.poll(actor, self.model.events.len(), u32::MAX).await?.context("it stays unreadable")? {
            anyhow::ensure!(world::now() < actor.deadline, "it does not end");
        }
        self.consumer.compare(&self.model.events)
    }
}

/// Sends the requests that have no reply yet, all at once.
async fn send(actor: &mut ClientActor, in_flight: &mut [PendingMountCall]) {
    let mut sending = Vec::new();
    for it in in_flight.iter_mut().filter(|it| it.reply.is_none()) {
        let mut actor = actor.fork();
        sending.push(async move { it.reply = actor.send_until_decided(&it.request, u32::MAX).await });
    }
    join_all(sending).await;
}

fn judge(actor: &ClientActor, check: &str, result: anyhow::Result<()>) {
    if let Err(error) = result
        && !actor.may_have_forgotten()
    {
        world::fail(check, format_args!("{error:#}"));
    }
}
