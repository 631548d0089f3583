//! Determines the repair that an extent needs now, since the plan may be minutes old.
//!
//! Concurrent workers share one query and one read of the file server rows, which with a thousand servers takes longer
//! than copying a small file.

use std::sync::Arc;

use anyhow::{Context, anyhow};
use tokio::sync::{mpsc, oneshot};

use crate::node::App;
use ringmaster_consensus::QueryKind;
use ringmaster_domain::plan::{ClusterView, ExtentRepair, OwedExtent, mend};
use ringmaster_domain::query;

/// The most extents per query. An estimate that keeps a query to a few milliseconds.
const AT_ONCE: usize = 256;

/// `None` if there is nothing to do for the extent.
type Needs = anyhow::Result<Option<(Arc<ClusterView>, ExtentRepair)>>;
type Item = (OwedExtent, oneshot::Sender<Needs>);

/// Submits extents to the assessment task, which ends when the last clone is dropped.
#[derive(Clone)]
pub(super) struct Assessor {
    sender: mpsc::Sender<Item>,
}

impl Assessor {
    pub(super) fn start(node: App) -> (Self, impl Future<Output = ()> + Send) {
        let (sender, receiver) = mpsc::channel(2 * AT_ONCE);
        (Self { sender }, run(node, receiver))
    }

    /// Assesses the extent against a state that is no older than this call.
    pub(super) async fn needs(&self, extent: OwedExtent) -> Needs {
        let (reply, answer) = oneshot::channel();
        // If the task has ended, `reply` is dropped and the next line reports the error.
        drop(self.sender.send((extent, reply)).await);
        answer.await.context("the replication job has stopped")?
    }
}

async fn run(node: App, mut receiver: mpsc::Receiver<Item>) {
    let mut batch = Vec::with_capacity(AT_ONCE);
    while receiver.recv_many(&mut batch, AT_ONCE).await > 0 {
        let (extents, replies): (Vec<_>, Vec<_>) = batch.drain(..).unzip();
        let (asker, patience, now) = (node.clone(), node.settings.patience, node.handle().cluster_time());
        let looked = node.handle().read_local_as(QueryKind::Job, move |store| {
            let scene = Arc::new(ClusterView::read(store, |servers| asker.suspects(servers))?.waiting(patience, now));
            let needs = |owed: &OwedExtent| -> Needs {
                let Some(extent) = query::extent(store, owed.at)? else { return Ok(None) };
                Ok(mend(store, &scene, owed.at, &extent, owed.goal.as_deref())?.map(|mend| (Arc::clone(&scene), mend)))
            };
            Ok(extents.iter().map(needs).collect::<Vec<_>>())
        });
        let all = looked.await.unwrap_or_else(|error| replies.iter().map(|_| Err(anyhow!("{error}"))).collect());
        // The requesting worker may have been cancelled.
        replies.into_iter().zip(all).for_each(|(reply, needs)| drop(reply.send(needs)));
    }
}
