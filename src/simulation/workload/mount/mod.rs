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

use self::call::{Call, Name, Reply, accepted};
use self::feed::Consumer;
use self::model::Model;
use super::actor::Actor;
use super::audit::BOUND;
use super::request::Request;
use crate::world::{self, millis};
use ringmaster_protocol::api::Stat;
use ringmaster_protocol::fs::Inode;

const FOLDERS: [&str; 2] = ["/mount", "/mount/folder"];
const STEPS: u64 = 100;
const CALLS: &str = "mount calls take effect once";
const BYTES: &str = "patches are kept";
const FEED: &str = "feed has each change once";

pub(super) struct Mount {
    names: Vec<Name>,
    model: Model,
    consumer: Consumer,
    in_flight: Vec<InFlight>,
}

struct InFlight {
    call: Call,
    request: Request,
    sent: Duration,
    reply: Option<Reply>,
}

impl Mount {
    pub(super) async fn create(mut actor: Actor) -> Option<Self> {
        let mut names = Vec::new();
        for folder in FOLDERS {
            let request = Request::post("/mkdir", &json!({"path": folder})).keyed(&mut actor.ledger());
            let parent = actor.insist(&request, u32::MAX).await?.ok()?.json::<Stat>()?.file_id;
            names.extend(["a", "b"].map(|name| Name { folder, parent, name }));
        }
        // The user's trash belongs to the linearizable history.
        let request =
            Request::post("/retention", &json!({"path": FOLDERS[0], "trash_ms": 0})).keyed(&mut actor.ledger());
        actor.insist(&request, u32::MAX).await?.ok()?;
        let consumer = Consumer::subscribe(&mut actor, FOLDERS[0]).await?;
        Some(Self { names, model: Model::default(), consumer, in_flight: Vec::new() })
    }

    /// Works until `stop`, or until an outcome stays unknown.
    pub(super) async fn work(mut self, mut actor: Actor, stop: CancellationToken) -> Self {
        let longest_pause_ms = actor.stage.cluster.scenario.duration.as_millis() as u64 / 3;
        for _ in 0..STEPS {
            // Compaction begins in the pauses, and the next burst races with it.
            let most_ms = if actor.random.u8(..6) == 0 { longest_pause_ms } else { 0 };
            let is_stopped = stop.run_until_cancelled(sleep(millis(&mut actor.random, 0..=most_ms))).await.is_none();
            if is_stopped || !self.in_flight.is_empty() {
                break;
            }
            self.step(&mut actor).await;
        }
        self
    }

    async fn step(&mut self, actor: &mut Actor) {
        if actor.random.u8(..4) == 0 {
            let read = reads::sample(actor, &self.model).await;
            judge(actor, BYTES, read);
        }
        for call in choice::choose(&mut actor.random, &self.model, &self.names) {
            let request = call.request().keyed(&mut actor.ledger());
            self.in_flight.push(InFlight { call, request, sent: world::now(), reply: None });
        }
        let (mut reader, attempts) = (actor.fork(), u32::from(actor.random.u8(..3) == 0));
        let poll = self.consumer.poll(&mut reader, self.model.events.len(), attempts);
        let (polled, ()) = join(poll, send(actor, &mut self.in_flight)).await;
        judge(actor, FEED, polled.map(drop));
        self.apply_replies(actor);
    }

    /// Does nothing while an outcome is unknown.
    fn apply_replies(&mut self, actor: &Actor) {
        if self.in_flight.iter().any(|it| it.reply.is_none()) {
            return;
        }
        self.in_flight.sort_by_key(|it| Some(accepted::<Inode>(it.reply.as_ref()?).ok()?.version));
        for InFlight { call, request, sent, reply } in self.in_flight.drain(..) {
            let Some(reply) = reply else { continue };
            actor.ledger().count(call.kind(), if reply.is_ok() { "done" } else { "refused" });
            let applied = self.model.apply(call, sent, &reply, actor.stage.cluster.excuses.has_faults());
            judge(actor, CALLS, applied.context(request.uri));
        }
        judge(actor, FEED, self.consumer.compare(&self.model.events));
    }

    /// Runs after the faults.
    pub(super) async fn audit(mut self, mut actor: Actor) {
        if actor.may_have_forgotten() {
            return;
        }
        actor.deadline = world::now() + BOUND;
        send(&mut actor, &mut self.in_flight).await;
        if let Some(unknown) = self.in_flight.iter().find(|it| it.reply.is_none()) {
            return actor.fail("liveness", &unknown.request, format_args!("fails for {BOUND:?} after the faults"));
        }
        self.apply_replies(&actor);
        let read = reads::audit(&mut actor, &self.model, &self.names).await;
        judge(&actor, BYTES, read);
        // This comes last, because compaction must not make events.
        let drained = self.drain_feed(&mut actor).await;
        judge(&actor, FEED, drained);
    }

    async fn drain_feed(&mut self, actor: &mut Actor) -> anyhow::Result<()> {
        actor.deadline = world::now() + BOUND;
        while self.consumer.poll(actor, self.model.events.len(), u32::MAX).await?.context("it stays unreadable")? {
            anyhow::ensure!(world::now() < actor.deadline, "it does not end");
        }
        self.consumer.compare(&self.model.events)
    }
}

/// Sends the requests that have no reply yet, all at once.
async fn send(actor: &mut Actor, in_flight: &mut [InFlight]) {
    let mut sending = Vec::new();
    for it in in_flight.iter_mut().filter(|it| it.reply.is_none()) {
        let mut actor = actor.fork();
        sending.push(async move { it.reply = actor.insist(&it.request, u32::MAX).await });
    }
    join_all(sending).await;
}

fn judge(actor: &Actor, check: &str, result: anyhow::Result<()>) {
    if let Err(error) = result
        && !actor.may_have_forgotten()
    {
        world::fail(check, format_args!("{error:#}"));
    }
}
