//! A quorum's confirmation that stored bytes may be deleted.
//!
//! One node's state can be wrong, through a lost file, bad memory or a bug. So every voter judges from its own state,
//! after a linearizable read, and bytes are deleted only if a quorum that includes the asking node agrees.

use std::time::Duration;

use anyhow::{bail, ensure};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::deletion::{DeletionIntent, DeletionVerdict, judge};
use crate::hooks::DirectoryBug;
use crate::membership::peers::{self, PeerCall, PeerReply};
use crate::node::DirectoryNode;
use ringmaster_domain::safe_mode::SafeModeReason;
use ringmaster_domain::{NodeId, Schema, command};

const TIMEOUT: Duration = Duration::from_secs(5);

impl DirectoryNode {
    /// Returns once a quorum of the voters, and this node, have confirmed the deletion.
    ///
    /// # Errors
    /// When they have not. The bytes must stay. A node that contradicts this one also turns safe mode on.
    pub(crate) async fn confirm_deletion(&self, deletion: DeletionIntent) -> anyhow::Result<()> {
        let handle = self.handle();
        let own = judge(handle, deletion.clone()).await;
        ensure!(own == DeletionVerdict::Confirm, "this node does not confirm the deletion ({own:?})");
        if handle.schema() < Schema::SECOND || DirectoryBug::NoErasureQuorum.is_injected() {
            // Some nodes still run a release that cannot be asked.
            return Ok(());
        }
        let members = handle.status().members;
        let voters: Vec<NodeId> = members.iter().filter(|member| member.voter).map(|member| member.id).collect();
        let mut missing = voters.len() / 2 + 1 - usize::from(voters.contains(&self.node_id));
        let call = PeerCall::ConfirmDeletion(deletion);
        let ask = |id: NodeId| {
            let (handle, call) = (handle.clone(), call.clone());
            async move { (id, tokio::time::timeout(TIMEOUT, peers::call_node(&handle, id, &call)).await) }
        };
        let mut replies: FuturesUnordered<_> = voters.into_iter().filter(|id| *id != self.node_id).map(ask).collect();
        while missing > 0 {
            match replies.next().await {
                None => bail!("no quorum of directory nodes has confirmed the deletion"),
                Some((_, Ok(Ok(PeerReply::Verdict(DeletionVerdict::Confirm))))) => missing -= 1,
                Some((id, Ok(Ok(PeerReply::Verdict(DeletionVerdict::Named))))) => {
                    let detail = format!("node {} lists copies for deletion that node {id} still needs", self.node_id);
                    tracing::error!("{detail}: safe mode is turned on");
                    let enter = command::SetSafeMode::on(SafeModeReason::ReplicasDisagree, detail.clone());
                    self.command(enter.into()).await.map_err(|error| anyhow::anyhow!(error.detail))?;
                    bail!(detail);
                }
                Some(_) => {}
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_domain::terms::MAX_COPIES_LISTED;

    #[test]
    fn a_full_batch_fits_into_one_peer_call() {
        let copies = vec![(u128::MAX, u128::MAX); MAX_COPIES_LISTED];
        let call = PeerCall::ConfirmDeletion(DeletionIntent::Garbage { server_id: u64::MAX, copies });
        assert_eq!(peers::decode::<PeerCall>(&peers::encode(&call)).unwrap(), call);
    }
}
