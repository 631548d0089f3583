//! A quorum's confirmation that stored bytes may be deleted.
//!
//! One node's state can be wrong, through a lost file, bad memory or a bug. So every voter judges from its own state, after
//! a linearizable read, and bytes are deleted only if a quorum that includes the asking node agrees.

use std::time::Duration;

use anyhow::{bail, ensure};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};

use crate::membership::peers::{self, PeerCall, PeerReply};
use crate::node::Node;
use ringmaster_consensus::{Handle, QueryKind};
use ringmaster_domain::query::{self, CopyState};
use ringmaster_domain::safe_mode::{self, SafeModeReason};
use ringmaster_domain::{BlobId, CopyAt, CopyId, Fault, NodeId, ReadStore, Schema, ServerId, command};

const TIMEOUT: Duration = Duration::from_secs(5);

/// A deletion that a node intends. Ids are plain numbers, so that a full batch fits into one peer call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Deletion {
    /// Copies on one file server that are listed as garbage, each by blob id and copy id.
    Garbage { server_id: u64, copies: Vec<(u128, u128)> },
    /// The copies of an upload whose commit was refused or had no effect.
    Unused { blob_id: u128 },
}

impl Deletion {
    pub(crate) fn garbage(server_id: ServerId, copies: &[CopyAt]) -> Self {
        let copies = copies.iter().map(|copy| (copy.blob_id.0, copy.copy_id.0)).collect();
        Self::Garbage { server_id: server_id.0, copies }
    }

    fn judge(&self, store: &dyn ReadStore) -> Result<Verdict, Fault> {
        if safe_mode::is_on(store)? {
            return Ok(Verdict::Abstain);
        }
        match self {
            Self::Unused { blob_id } => {
                Ok(if query::is_named(store, BlobId(*blob_id))? { Verdict::Named } else { Verdict::Confirm })
            }
            Self::Garbage { server_id, copies } => {
                let mut verdict = Verdict::Confirm;
                for &(blob, copy) in copies {
                    let copy = CopyAt { server_id: ServerId(*server_id), blob_id: BlobId(blob), copy_id: CopyId(copy) };
                    match query::copy_state(store, copy)? {
                        CopyState::Named => return Ok(Verdict::Named),
                        CopyState::Unknown => verdict = Verdict::Abstain,
                        CopyState::Garbage => {}
                    }
                }
                Ok(verdict)
            }
        }
    }
}

/// One node's judgement of a whole [`Deletion`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Verdict {
    Confirm,
    /// A record names some of the bytes.
    Named,
    /// Safe mode is on, a row is missing, or the node cannot vouch for its state.
    Abstain,
}

/// This node's verdict.
pub(crate) async fn judge(handle: &Handle, deletion: Deletion) -> Verdict {
    let verdict = handle.read_as(QueryKind::Job, move |store| deletion.judge(store)).await;
    verdict.ok().filter(|_| handle.is_witness()).unwrap_or(Verdict::Abstain)
}

impl Node {
    /// Returns once a quorum of the voters, and this node, have confirmed the deletion.
    ///
    /// # Errors
    /// When they have not. The bytes must stay. A node that contradicts this one also turns safe mode on.
    pub(crate) async fn confirm_deletion(&self, deletion: Deletion) -> anyhow::Result<()> {
        let handle = self.handle();
        let own = judge(handle, deletion.clone()).await;
        ensure!(own == Verdict::Confirm, "this node does not confirm the deletion ({own:?})");
        if handle.schema() < Schema::SECOND {
            // Some nodes still run a release that cannot be asked.
            return Ok(());
        }
        let members = handle.status().members;
        let voters: Vec<NodeId> = members.iter().filter(|member| member.voter).map(|member| member.id).collect();
        let mut missing = voters.len() / 2 + 1 - usize::from(voters.contains(&self.node_id));
        let call = PeerCall::ConfirmDeletion(deletion);
        let ask = |id: NodeId| {
            let (handle, call) = (handle.clone(), call.clone());
            async move { (id, tokio::time::timeout(TIMEOUT, peers::ask(&handle, id, &call)).await) }
        };
        let mut replies: FuturesUnordered<_> = voters.into_iter().filter(|id| *id != self.node_id).map(ask).collect();
        while missing > 0 {
            match replies.next().await {
                None => bail!("no quorum of directory nodes has confirmed the deletion"),
                Some((_, Ok(Ok(PeerReply::Verdict(Verdict::Confirm))))) => missing -= 1,
                Some((id, Ok(Ok(PeerReply::Verdict(Verdict::Named))))) => {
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
        let call = PeerCall::ConfirmDeletion(Deletion::Garbage { server_id: u64::MAX, copies });
        assert_eq!(peers::decode::<PeerCall>(&peers::encode(&call)).unwrap(), call);
    }
}
