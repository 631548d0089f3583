//! Determines the repair that an extent needs now, since the plan may be minutes old.
//!
//! Concurrent workers share one query and one read of the file server rows, which with a thousand servers takes longer
//! than copying a small file.

use std::sync::Arc;

use anyhow::{Context, anyhow};
use tokio::sync::{mpsc, oneshot};

use crate::node::SharedNode;
use ringmaster_consensus::QueryKind;
use ringmaster_domain::plan::{ClusterView, ExtentRepair, PendingExtent, repair_plan};
use ringmaster_domain::query;

/// The most extents per query. An estimate that keeps a query to a few milliseconds.
const MAX_BATCH: usize = 256;

/// `None` if there is nothing to do for the extent.
type AssessmentResult = anyhow::Result<Option<(Arc<ClusterView>, ExtentRepair)>>;
type AssessmentRequest = (PendingExtent, oneshot::Sender<AssessmentResult>);

/// Submits extents to the assessment task, which ends when the last clone is dropped.
#[derive(Clone)]
pub(super) struct RepairAssessor {
    sender: mpsc::Sender<AssessmentRequest>,
}

impl RepairAssessor {
    pub(super) fn start(node: SharedNode) -> (Self, impl Future<Output = ()> + Send) {
        let (sender, receiver) = mpsc::channel(2 * MAX_BATCH);
        (Self { sender }, run(node, receiver))
    }

    /// Assesses the extent against a state that is no older than this call.
    pub(super) async fn assess(&self, extent: PendingExtent) -> AssessmentResult {
        let (reply, response) = oneshot::channel();
        // If the task has ended, `reply` is dropped and the next line reports the error.
        drop(self.sender.send((extent, reply)).await);
        response.await.context("the replication job has stopped")?
    }
}

async fn run(node: SharedNode, mut receiver: mpsc::Receiver<AssessmentRequest>) {
    let mut batch = Vec::with_capacity(MAX_BATCH);
    while receiver.recv_many(&mut batch, MAX_BATCH).await > 0 {
        let (extents, replies): (Vec<_>, Vec<_>) = batch.drain(..).unzip();
        let (shared_node, grace_periods, now) =
            (node.clone(), node.settings.grace_periods, node.handle().cluster_time());
        let read = node.handle().read_local_as(QueryKind::Job, move |store| {
            let view = Arc::new(
                ClusterView::read(store, |servers| shared_node.suspects(servers))?.waiting(grace_periods, now),
            );
            let assess = |pending: &PendingExtent| -> AssessmentResult {
                let Some(extent) = query::extent(store, pending.at)? else { return Ok(None) };
                Ok(repair_plan(store, &view, pending.at, &extent, pending.goal.as_deref())?
                    .map(|repair| (Arc::clone(&view), repair)))
            };
            Ok(extents.iter().map(assess).collect::<Vec<_>>())
        });
        let results = read.await.unwrap_or_else(|error| replies.iter().map(|_| Err(anyhow!("{error}"))).collect());
        // The requesting worker may have been cancelled.
        replies.into_iter().zip(results).for_each(|(reply, result)| drop(reply.send(result)));
    }
}
