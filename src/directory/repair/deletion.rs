//! A deletion that a directory node intends, and the verdict of one node's own state on it.

use serde::{Deserialize, Serialize};

use ringmaster_consensus::{ConsensusHandle, QueryKind};
use ringmaster_domain::query::{self, CopyState, ErasureChecker};
use ringmaster_domain::{BlobId, CopyAt, CopyId, Fault, ReadStore, ServerId, safe_mode};

/// A deletion that a node intends. Ids are plain numbers, so that a full batch fits into one peer call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DeletionIntent {
    /// Copies on one file server that are listed as garbage, each by blob id and copy id.
    Garbage { server_id: u64, copies: Vec<(u128, u128)> },
    /// The copies of an upload whose commit was refused or had no effect.
    Unused { blob_id: u128 },
    /// Everything on these file servers, whose disks the operator may erase once they are reported as drained or
    /// removed.
    Servers { server_ids: Vec<u64> },
}

impl DeletionIntent {
    pub(crate) fn garbage(server_id: ServerId, copies: &[CopyAt]) -> Self {
        let copies = copies.iter().map(|copy| (copy.blob_id.0, copy.copy_id.0)).collect();
        Self::Garbage { server_id: server_id.0, copies }
    }

    fn judge(&self, store: &dyn ReadStore) -> Result<DeletionVerdict, Fault> {
        match self {
            Self::Servers { server_ids } => {
                for id in server_ids.iter().copied().map(ServerId) {
                    let is_in_use = query::server(store, id)?.is_some_and(|server| !server.is_empty());
                    if is_in_use || query::is_needed_by_backup(store, id)? {
                        // Abstain, because `Named` would turn safe mode on although the nodes need not disagree: the
                        // drain may have been cancelled since the requesting node's read.
                        return Ok(DeletionVerdict::Abstain);
                    }
                }
                Ok(DeletionVerdict::Confirm)
            }
            _ if safe_mode::is_on(store)? => Ok(DeletionVerdict::Abstain),
            Self::Unused { blob_id } => Ok(if query::is_referenced(store, BlobId(*blob_id))? {
                DeletionVerdict::Named
            } else {
                DeletionVerdict::Confirm
            }),
            Self::Garbage { server_id, copies } => {
                let (judge, mut verdict) = (ErasureChecker::read(store)?, DeletionVerdict::Confirm);
                for &(blob, copy) in copies {
                    let copy = CopyAt { server_id: ServerId(*server_id), blob_id: BlobId(blob), copy_id: CopyId(copy) };
                    match query::copy_state(store, copy)? {
                        CopyState::Referenced => return Ok(DeletionVerdict::Named),
                        CopyState::Unknown => verdict = DeletionVerdict::Abstain,
                        // Abstain, because the nodes need not disagree: a server may have failed since the batch was
                        // planned, so that the copy is needed again.
                        CopyState::Garbage if judge.needed_by(store, copy)?.is_some() => {
                            verdict = DeletionVerdict::Abstain
                        }
                        CopyState::Garbage => {}
                    }
                }
                Ok(verdict)
            }
        }
    }
}

/// One node's verdict on an entire [`DeletionIntent`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DeletionVerdict {
    Confirm,
    /// A record still references some of the data.
    Named,
    /// Safe mode is on, a row is missing, a copy or file server is needed, or the node cannot vouch for its state.
    Abstain,
}

/// This node's verdict.
pub(crate) async fn judge(handle: &ConsensusHandle, deletion: DeletionIntent) -> DeletionVerdict {
    let verdict = handle.read_as(QueryKind::Job, move |store| deletion.judge(store)).await;
    verdict.ok().filter(|_| handle.is_witness()).unwrap_or(DeletionVerdict::Abstain)
}
