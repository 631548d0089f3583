//! Deletes the copies that are listed as garbage.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream;

use super::deletion::DeletionIntent;
use crate::health::monitor::address;
use crate::hooks::DirectoryRarePath;
use crate::node::SharedNode;
use ringmaster_client::blobs::BlobError;
use ringmaster_consensus::QueryKind;
use ringmaster_domain::query;
use ringmaster_domain::{Command, CopyAt, Proposal, ServerId, command};
use ringmaster_protocol::batch::MAX_COPIES;

/// Deletions in flight at one server: two full batches, so that the next is queued while the server syncs.
const MAX_IN_FLIGHT: usize = 2 * MAX_COPIES;
const DELETE_TIMEOUT: Duration = Duration::from_secs(10);

/// Deletes one batch of copies from a file server and records which are gone. It first checks that the server's stored
/// log position reveals no rollback of the directory, and that a quorum confirms the batch. If the server stops
/// responding, the remaining copies wait for the next round.
pub(super) async fn erase(node: SharedNode, server_id: ServerId, copies: Vec<CopyAt>) -> anyhow::Result<()> {
    let server = node.handle().read_local_as(QueryKind::Job, move |store| query::server(store, server_id)).await?;
    let Some(to) = server.as_ref().map(address) else { return Ok(()) };
    super::rewind::check(&node, &to).await?;
    node.confirm_deletion(DeletionIntent::garbage(server_id, &copies)).await?;
    // Each deletion carries this log position. If `rewind::watch` sends the server a later one meanwhile, the server
    // refuses the deletions, and the next round retries them.
    let position = super::rewind::position(&node).await?;
    let deletions = copies.into_iter().map(|copy| {
        let call = node.blobs.erase(&to, (copy.blob_id, copy.copy_id), position);
        async move { (copy, tokio::time::timeout(DELETE_TIMEOUT, call).await) }
    });
    let mut results = stream::iter(deletions.collect::<Vec<_>>()).buffer_unordered(MAX_IN_FLIGHT);
    let mut deleted = Vec::new();
    while let Some((copy, result)) = results.next().await {
        match result {
            Ok(Ok(()) | Err(BlobError::Missing { .. })) => deleted.push(copy),
            Ok(Err(error)) => {
                node.record_blob_error(&error);
                tracing::debug!(%server_id, blob_id = %copy.blob_id, %error, "cannot delete a copy yet");
                if matches!(error, BlobError::Unreachable { .. }) {
                    break;
                }
            }
            Err(_) => {
                node.servers.mark_suspect(server_id, "it did not respond to a deletion");
                break;
            }
        }
    }
    if deleted.is_empty() {
        return Ok(());
    }
    let erased = deleted.len() as u64;
    let command = Command::Deleted(command::Deleted { copies: deleted });
    if let Err(rejection) = node.handle().propose(Proposal::new(command)).await? {
        anyhow::bail!("cannot record the deletions: {}", rejection.detail);
    }
    DirectoryRarePath::GarbageErased.reached();
    node.progress.erased.inc_by(erased);
    Ok(())
}
