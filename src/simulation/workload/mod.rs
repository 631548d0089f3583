//! The simulated users: concurrent clients that call the REST API at random nodes and record what they see.
//!
//! Clients judge only by responses, and by the guarantees that the faults have waived. They verify the bytes and
//! statuses of each response at once; [`ringmaster_history`] judges the order of the operations at the end.
//!
//! | module | responsibility |
//! |---|---|
//! | `mix`, `activity` | the operations of a seed, and the choice of the next one |
//! | `perform`, `resumable`, `multipart` | operations, with their retries |
//! | `reuse` | sequences that reuse the key or the path of an upload |
//! | `buckets` | S3, versioning, object lock, lifecycle rules and bucket access, with checks of their own |
//! | `mount` | patches, drafts, leases and the change feed, with checks of their own |
//! | `actor`, `exchange` | single attempts |
//! | `request`, `reply` | the translation between calls and HTTP |
//! | `content`, `ledger` | the bytes and the records that clients share |
//! | `audit` | the requests after the faults |

mod activity;
mod actor;
mod audit;
mod buckets;
mod content;
mod exchange;
mod ledger;
mod mix;
mod mount;
mod multipart;
mod perform;
mod reply;
mod request;
mod resumable;
mod reuse;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use fastrand::Rng;
use futures_util::future::join_all;
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use self::actor::{ClientActor, WorkloadContext};
use self::buckets::{BucketWorkload, BucketWorkloadKind};
use self::ledger::TreeLedger;
use self::mix::WorkloadMix;
use self::mount::MountWorkload;
use self::request::WorkloadRequest;
use crate::cluster::SimCluster;
use crate::scenario::Disaster;
use crate::world::{self, CounterGroup, millis};
use ringmaster_history::operation::{BASE, User};
use ringmaster_history::{LinearizabilityVerdict, TreeRules};

/// The counters that a long run must reach.
pub(crate) const EXPECTED: &[&str] = &[
    "write: done",
    "write: unknown",
    "update: done",
    "update: refused",
    "read range: done",
    "read version: done",
    "resumable upload: done",
    "finish upload: done",
    "multipart upload: done",
    "copy: done",
    "move: done",
    "move folder: done",
    "delete: done",
    "restore version: done",
    "restore from trash: done",
    "empty trash: done",
    "renew: done",
    "unlock: done",
    "break lock: done",
    "unshare: done",
    "logout: done",
    "repetition: done",
    "repetition: refused",
    "bucket version: kept",
    "bucket version: expired",
    "S3 delete version: done",
    "S3 delete version: denied",
    "S3 change version: done",
    "bucket setting: done",
    "bucket visit: done",
    "bucket visit: denied",
    "patch: done",
    "patch: refused",
    "commit draft: done",
    "commit draft: refused",
    "rename: done",
    "unlink: done",
    "range lock: done",
    "range lock: refused",
    "read inode: done",
    "feed event: seen",
];

/// How long after the end of the faults clients still try to learn the outcomes of their requests.
const OVERTIME: Duration = Duration::from_secs(15);
/// The maximum number of operations that one client has in flight. It bounds the search for a linearization.
const MAX_IN_FLIGHT: usize = 3;

pub(crate) struct Workload {
    context: Arc<WorkloadContext>,
    random: Mutex<Rng>,
    /// The bucket and mount workloads are taken out while their tasks run.
    buckets: Arc<Mutex<Option<BucketWorkload>>>,
    mount: Arc<Mutex<Option<MountWorkload>>>,
}

impl Workload {
    /// Creates the users and their base folders.
    pub(crate) async fn set_up(cluster: &Arc<SimCluster>, mut random: Rng) -> anyhow::Result<Self> {
        let mix = WorkloadMix::choose(&mut random, &cluster.scenario);
        note!("workload", "{mix:?}");
        let clients = (0..cluster.scenario.clients).map(|it| cluster.new_client(format!("client-{it}"))).collect();
        let (logins, ledger, background) = Default::default();
        let context =
            Arc::new(WorkloadContext { cluster: Arc::clone(cluster), mix, clients, logins, ledger, background });
        let workload = Self { context, random: Mutex::new(random), buckets: Arc::default(), mount: Arc::default() };
        for user in (0..workload.context.mix.users).map(User) {
            let signed_up = workload.context.clients[0].run(set_up_user(workload.thorough_actor(user))).await;
            signed_up.flatten().with_context(|| format!("cannot set up {user:?}"))?;
        }
        let kind = BucketWorkloadKind::choose(&mut workload.random.lock());
        if let Some(kind) = kind {
            let created =
                workload.context.clients[0].run(BucketWorkload::create(kind, workload.thorough_actor(User(0)))).await;
            *workload.buckets.lock() = Some(created.flatten().context("cannot set up the buckets")?);
        }
        // Only patched files are compacted, which replaces blobs that an index backup names.
        if workload.random.lock().u8(..4) == 0 || cluster.scenario.disaster == Some(Disaster::IndexRestore) {
            let created =
                workload.context.clients[0].run(MountWorkload::create(workload.thorough_actor(User(0)))).await;
            *workload.mount.lock() = Some(created.flatten().context("cannot set up the mount")?);
        }
        Ok(workload)
    }

    /// Starts operations until `stop`, and waits for them. Clients work in simultaneous bursts, so that they collide.
    pub(crate) async fn run(&self, stop: CancellationToken) {
        const MEAN_BURST: u64 = 2;
        let scenario = &self.context.cluster.scenario;
        let (begun, max_ms) = (Instant::now(), scenario.duration.as_millis() as u64);
        let bursts = scenario.operations.div_ceil(scenario.clients * MEAN_BURST);
        let mut starts: Vec<_> = (1..bursts).map(|_| begun + millis(&mut self.random.lock(), 0..=max_ms)).collect();
        starts.push(begun);
        starts.sort();
        let deadline = world::now() + scenario.duration + OVERTIME;
        let clients = (0..scenario.clients as u32).map(|client| {
            let actor = ClientActor { client, deadline, is_thorough: false, ..self.thorough_actor(User(0)) };
            run_client(actor, &starts, &stop)
        });
        let buckets = self.buckets.lock().take();
        if let Some(buckets) = buckets {
            let mut actor = ClientActor { deadline, ..self.thorough_actor(User(0)) };
            let (work, slot) = (buckets.work(actor.fork(), stop.clone()), Arc::clone(&self.buckets));
            actor.in_background(async move {
                let buckets = work.await;
                *slot.lock() = Some(buckets);
            });
        }
        let mount = self.mount.lock().take();
        if let Some(mount) = mount {
            let mut actor = ClientActor { deadline, is_thorough: false, ..self.thorough_actor(User(0)) };
            let (work, slot) = (mount.work(actor.fork(), stop.clone()), Arc::clone(&self.mount));
            actor.in_background(async move {
                let mount = work.await;
                *slot.lock() = Some(mount);
            });
        }
        join_all(clients).await;
        loop {
            let Some(task) = self.context.background.lock().pop() else { break };
            _ = task.await;
        }
    }

    /// Reads everything and checks the histories. Then it ends all unfinished uploads, and in some runs deletes all
    /// files.
    pub(crate) async fn audit(&self) {
        let WorkloadContext { mix, clients, .. } = &*self.context;
        for owner in (0..mix.trees).map(User) {
            let mut actor = self.thorough_actor(owner);
            clients[0].run(async move { actor.audit().await }).await;
        }
        let buckets = self.buckets.lock().take();
        if let Some(buckets) = buckets {
            clients[0].run(buckets.audit(self.thorough_actor(User(0)))).await;
        }
        let mount = self.mount.lock().take();
        if let Some(mount) = mount {
            clients[0].run(mount.audit(self.thorough_actor(User(0)))).await;
        }
        self.check_histories();
        let deletes_everything = self.random.lock().u32(..4) == 0;
        for user in (0..mix.users).map(User) {
            let (mut actor, has_tree) = (self.thorough_actor(user), user.0 < mix.trees);
            let clean_up = async move {
                actor.end_uploads().await;
                if deletes_everything && has_tree {
                    actor.delete_everything().await;
                }
            };
            clients[0].run(clean_up).await;
        }
    }

    fn check_histories(&self) {
        let excuses = &self.context.cluster.waivers;
        for TreeLedger { history, .. } in &mut self.context.ledger.lock().trees {
            for rewind in excuses.rewinds() {
                history.allow_rollback(rewind.since, rewind.until.unwrap_or_else(world::now));
                world::count(CounterGroup::Check, "history with a rollback");
            }
            for (floor, time) in crate::checks::id_floors() {
                history.raise_floor(time, floor);
            }
            if let Some(since) = excuses.divergence() {
                history.truncate(since);
                world::count(CounterGroup::Check, "history cut short by a diverged node");
            }
            match history.check() {
                LinearizabilityVerdict::Linearizable => world::count(CounterGroup::Check, "history linearizable"),
                LinearizabilityVerdict::Undecided => {
                    world::count(CounterGroup::Check, "history undecided: search limit")
                }
                LinearizabilityVerdict::Violated(explanation) => {
                    let owner = history.rules.owner;
                    world::fail("linearizability", format_args!("in the tree of {owner:?}, {explanation}"));
                }
            }
        }
    }

    /// An actor for a user in that user's own tree, which retries until the deadline.
    fn thorough_actor(&self, user: User) -> ClientActor {
        ClientActor {
            context: Arc::clone(&self.context),
            random: self.random.lock().fork(),
            client: 0,
            user,
            owner: user,
            session: None,
            nodes: Vec::new(),
            deadline: world::now() + OVERTIME,
            is_thorough: true,
            body_sent: Arc::default(),
        }
    }
}

async fn set_up_user(mut actor: ClientActor) -> Option<()> {
    actor.sign_up().await?;
    if actor.user.0 < actor.context.mix.trees {
        let retention = actor.context.mix.retention(&mut actor.random);
        let settings = json!({
            "path": BASE,
            "versions_keep": retention.versions_keep,
            "versions_ms": retention.versions.as_millis(),
            "trash_ms": retention.trash.as_millis(),
        });
        for request in
            [WorkloadRequest::post("/mkdir", &json!({"path": BASE})), WorkloadRequest::post("/retention", &settings)]
        {
            let request = request.keyed(&mut actor.ledger());
            actor.send_until_decided(&request, u32::MAX).await?.ok()?;
        }
        actor.ledger().trees.push(TreeLedger::new(TreeRules { owner: actor.user, retention, refusal_order: &[] }));
    }
    Some(())
}

/// Within a burst, each operation follows the previous one at once, or when that has taken too long.
async fn run_client(mut client: ClientActor, starts: &[Instant], stop: &CancellationToken) {
    let process = Arc::clone(&client.context.clients[client.client as usize]);
    let mut in_flight: Vec<tokio::task::JoinHandle<()>> = Vec::new();
    for start in starts {
        if stop.run_until_cancelled(sleep_until(*start)).await.is_none() {
            break;
        }
        for _ in 0..client.random.u32(1..=3) {
            in_flight.retain(|task| !task.is_finished());
            if in_flight.len() >= MAX_IN_FLIGHT {
                break;
            }
            let owner = User(client.random.u32(..client.context.mix.trees));
            let mut task = process.spawn(ClientActor { user: owner, owner, ..client.fork() }.act());
            if timeout(millis(&mut client.random, 20..=400), &mut task).await.is_err() {
                in_flight.push(task);
            }
        }
    }
    join_all(in_flight).await;
}
