//! The server side of a backup: the index at one log position, the blobs that it references, and the hold that protects
//! them. Any node can serve it; a follower needs only one round trip to the leader.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, stream};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Semaphore, mpsc};

use crate::error::{ApiError, ApiResult};
use crate::health::monitor::address;
use crate::service::caller::Caller;
use crate::transfer::download::{DownloadError, DownloadStream, ExpectedBlob, SourceFailure, download};
use ringmaster_backup::{BackupIndexHeader, write_index};
use ringmaster_client::blobs::ServerAddress;
use ringmaster_domain::{BlobId, Fault, HoldId, ReadStore, backup_retention, command, query};
use ringmaster_platform::host::is_simulated;
use ringmaster_platform::task;
use ringmaster_protocol::problem::Code;

/// Index chunks, of about 64 KiB each, that are buffered for the network.
const MAX_QUEUED_CHUNKS: usize = 8;
/// A reader that stalls this long is disconnected, because its stream pins a database snapshot.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// A streamed index. A final error means that it is incomplete.
type IndexStream = BoxStream<'static, Result<Bytes, String>>;

impl Caller {
    /// Suspends garbage collection for `ttl_ms`, or renews such a hold.
    ///
    /// # Errors
    /// When the caller is not an admin, or the hold to renew has ended.
    pub async fn hold(&self, hold_id: HoldId, ttl_ms: u64, renew: bool) -> ApiResult<()> {
        self.change_as_admin(|_| command::Hold { hold_id, ttl_ms, renew }.into()).await?;
        if !renew {
            tracing::info!(%hold_id, ttl_ms, "a backup has started: garbage collection is paused");
        }
        Ok(())
    }

    /// # Errors
    /// When the caller is not an admin.
    pub async fn release(&self, hold_id: HoldId) -> ApiResult<()> {
        self.change_as_admin(|_| command::Release { hold_id }.into()).await?;
        tracing::info!(%hold_id, "a backup has ended");
        Ok(())
    }

    /// Streams the current index from a RocksDB snapshot, without blocking other requests.
    ///
    /// # Errors
    /// When the caller is not an admin, there is no leader, or too many index streams are running.
    pub async fn backup_index(&self) -> ApiResult<IndexStream> {
        self.admin().await?;
        let node = self.node();
        let permit = node.index_streams.clone().try_acquire_owned().map_err(|_| {
            ApiError::new(
                Code::TooManyRequests,
                "this node is already sending its index to other backups: try again, or use another node",
            )
        })?;
        self.note_backup().await?;
        // The simulator's only thread must never wait for the reader.
        let capacity = if is_simulated() { Semaphore::MAX_PERMITS } else { MAX_QUEUED_CHUNKS };
        let (sender, mut chunks) = mpsc::channel::<Result<Bytes, String>>(capacity);
        let (handle, clock) = (node.handle().clone(), node.clock.clone());
        task::spawn(async move {
            let (runtime, error_sender) = (tokio::runtime::Handle::current(), sender.clone());
            let write = move |store: &dyn ReadStore, applied: u64| {
                let cluster = query::cluster_info(store)?
                    .ok_or_else(|| Fault("the cluster is not initialized yet".to_owned()))?;
                let schema = query::schema(store)?.map_or(0, |schema| schema.0);
                let head = BackupIndexHeader::new(
                    cluster.cluster_id.to_string(),
                    cluster.name,
                    applied,
                    schema,
                    clock.wall_ms(),
                );
                write_index(store, &head, &mut |chunk| {
                    let is_sent = match sender.try_send(Ok(chunk.into())) {
                        Err(TrySendError::Full(chunk)) => {
                            runtime.block_on(sender.send_timeout(chunk, STALL_TIMEOUT)).is_ok()
                        }
                        sent => sent.is_ok(),
                    };
                    is_sent.then_some(()).ok_or_else(|| Fault("the client stopped reading the index".to_owned()))
                })
            };
            if let Err(error) = handle.read_whole(write).await {
                tracing::warn!(%error, "an index transfer was incomplete");
                // The error aborts the connection, so the client knows that the index is incomplete.
                let _ = error_sender.send_timeout(Err(error.to_string()), STALL_TIMEOUT).await;
            }
            drop(permit);
        });
        // Wait for the first chunk, so that a node without a leader responds with an error status.
        let first = match chunks.recv().await {
            Some(Ok(first)) => first,
            Some(Err(cause)) => return Err(ApiError::no_leader().because(cause)),
            None => return Err(ApiError::internal("the index stream ended before its first block")),
        };
        let rest = stream::unfold((Some(first), chunks), |(first, mut chunks)| async move {
            let next = match first {
                Some(first) => Some(Ok(first)),
                None => chunks.recv().await,
            };
            next.map(|next| (next, (None, chunks)))
        });
        Ok(rest.boxed())
    }

    /// Records that a backup is being taken, so that the cluster retains the blobs that the index now references even
    /// if compaction replaces them.
    async fn note_backup(&self) -> ApiResult<()> {
        let handle = self.node().handle();
        let is_noted = match handle.estimated_time() {
            Some(now) => handle.read_local(move |store| backup_retention::is_noted(store, now)).await?,
            None => false,
        };
        if is_noted || handle.schema() < ringmaster_domain::Schema::THIRD {
            return Ok(());
        }
        self.node().command(command::NoteBackup {}.into()).await
    }

    /// Streams a range of a blob, even if it has become garbage; `None` for an empty range. The caller verifies the
    /// digest.
    ///
    /// # Errors
    /// When the caller is not an admin, or no copy can be read.
    pub async fn backup_blob(&self, blob_id: BlobId, range: Range<u64>) -> ApiResult<Option<DownloadStream>> {
        let node = self.node();
        let reading = self
            .read_as_admin(move |store| Ok((query::holders(store, blob_id)?, query::is_referenced(store, blob_id)?)));
        // A blob that an admin has written off as lost is still in the index, but no file server holds it.
        let (holders, is_named) = reading.await?;
        if holders.is_empty() && !is_named {
            return Err(ApiError::new(Code::NotFound, "no file server has this blob: restart the backup"));
        }
        let mut sources: Vec<ServerAddress> = holders.iter().map(address).collect();
        sources.sort_by_key(|at| node.servers.is_suspect(at.server_id)); // Stable: the others stay in order.
        if range.is_empty() {
            return Ok(None);
        }
        let reporter = node.clone();
        let report = move |failed: SourceFailure| {
            reporter.record_blob_error(&failed.error);
            tracing::warn!(server_id = %failed.server_id, error = %failed.error, "cannot read a copy for a backup");
        };
        let opened =
            download(node.blobs.clone(), ExpectedBlob { id: blob_id, sha256: None }, sources, range, report).await;
        opened.map(Some).map_err(unavailable)
    }
}

fn unavailable(error: DownloadError) -> ApiError {
    match error {
        DownloadError::NoReplica => ApiError::new(
            Code::NoReplicaAvailable,
            "no copy of a file is currently reachable: back up again when its file servers are back",
        ),
        DownloadError::Corrupt => ApiError::new(
            Code::DataCorrupt,
            "every copy of a file is damaged: see `ringmaster replication status`, and back up again when the file is \
             repaired or removed",
        ),
    }
}
