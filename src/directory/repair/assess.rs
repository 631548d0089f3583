//! What an extent needs now, since the plan may be minutes old.
//!
//! Workers that ask together share one query, and one reading of the file servers' rows: with a thousand servers that takes
//! longer than to copy a small file.

use std::sync::Arc;

use anyhow::{Context, anyhow};
use tokio::sync::{mpsc, oneshot};

use crate::node::App;
use ringmaster_consensus::QueryKind;
use ringmaster_domain::plan::{ClusterView, ExtentRepair, OwedExtent, mend};
use ringmaster_domain::query;

/// Extents of one query. Eyeballed: the first one waits a few milliseconds for the last.
const AT_ONCE: usize = 256;

/// Nothing where nothing can be done for it.
type Needs = anyhow::Result<Option<(Arc<ClusterView>, ExtentRepair)>>;
type Item = (OwedExtent, oneshot::Sender<Needs>);

/// Takes questions. The task that answers them ends when the last clone is dropped.
#[derive(Clone)]
pub(super) struct Assessor {
    sender: mpsc::Sender<Item>,
}

impl Assessor {
    pub(super) fn start(node: App) -> (Self, impl Future<Output = ()> + Send) {
        let (sender, receiver) = mpsc::channel(2 * AT_ONCE);
        (Self { sender }, run(node, receiver))
    }

    /// By a state that is no older than this call.
    pub(super) async fn needs(&self, extent: OwedExtent) -> Needs {
        let (reply, answer) = oneshot::channel();
        // Where the task has ended it is dropped, which says the same.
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
        // Whoever asked may have been stopped.
        replies.into_iter().zip(all).for_each(|(reply, needs)| drop(reply.send(needs)));
    }
}
