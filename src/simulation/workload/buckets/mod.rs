//! The workloads in buckets. A seed has at most one, which sends one request at a time beside the other clients.
//!
//! These operations are not part of the linearizable history. Each workload has a model and checks of its own.
//!
//! | module | responsibility |
//! |---|---|
//! | `lifecycle` | versions survive lifecycle rules, default object lock and recursive deletes |
//! | `versions` | S3's calls on single versions and delete markers, under object lock |
//! | `access` | settings and names of a bucket, and the requests of other users |
//! | `register` | what is known about a value when some changes have unknown outcomes |
//! | `requests`, `s3` | the REST requests that the workloads share, and the S3 client |

mod access;
mod lifecycle;
mod register;
mod requests;
mod s3;
mod versions;

use fastrand::Rng;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use self::access::AccessWorkload;
use self::lifecycle::LifecycleWorkload;
use self::versions::VersionsWorkload;
use super::actor::ClientActor;
use crate::world::millis;

#[derive(Clone, Copy)]
pub(super) enum BucketWorkloadKind {
    Lifecycle,
    Versions,
    Access,
}

impl BucketWorkloadKind {
    pub(super) fn choose(random: &mut Rng) -> Option<Self> {
        match random.u8(..8) {
            0 | 1 => Some(Self::Lifecycle),
            2 => Some(Self::Versions),
            3 => Some(Self::Access),
            _ => None,
        }
    }
}

pub(super) enum BucketWorkload {
    Lifecycle(LifecycleWorkload),
    Versions(VersionsWorkload),
    Access(AccessWorkload),
}

impl BucketWorkload {
    /// The actor is the owner of the buckets. All other users must have signed up.
    pub(super) async fn create(kind: BucketWorkloadKind, mut actor: ClientActor) -> Option<Self> {
        match kind {
            BucketWorkloadKind::Lifecycle => LifecycleWorkload::create(&mut actor).await.map(Self::Lifecycle),
            BucketWorkloadKind::Versions => VersionsWorkload::create(&mut actor).await.map(Self::Versions),
            BucketWorkloadKind::Access => AccessWorkload::create(&mut actor).await.map(Self::Access),
        }
    }

    /// Works until `stop`.
    pub(super) async fn work(mut self, mut actor: ClientActor, stop: CancellationToken) -> Self {
        let longest_pause_ms = actor.context.cluster.scenario.duration.as_millis() as u64 / 12;
        while stop.run_until_cancelled(sleep(millis(&mut actor.random, 0..=longest_pause_ms))).await.is_some() {
            match &mut self {
                Self::Lifecycle(workload) => workload.step(&mut actor).await,
                Self::Versions(workload) => workload.step(&mut actor).await,
                Self::Access(workload) => workload.step(&mut actor).await,
            }
        }
        self
    }

    /// Runs after the faults.
    pub(super) async fn audit(self, mut actor: ClientActor) {
        match self {
            Self::Lifecycle(workload) => workload.audit(&mut actor).await,
            Self::Versions(workload) => workload.audit(&mut actor).await,
            Self::Access(workload) => workload.audit(&mut actor).await,
        }
    }
}
