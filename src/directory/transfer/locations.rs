//! One extent as a source of bytes: its copies in order of preference, the node's cache, and reports of damage.

use std::collections::BTreeMap;
use std::future::ready;
use std::ops::Range;
use std::sync::Arc;

use futures_util::{StreamExt, stream};

use super::cache::BlobCache;
use super::download::{
    DownloadError, DownloadStream, ExpectedBlob, SourceFailure, download, download_from_down_servers,
};
use crate::health::monitor::address;
use crate::hooks::DirectoryRarePath;
use crate::node::SharedNode;
use ringmaster_client::blobs::ServerAddress;
use ringmaster_domain::query::{self, ExtentStat};
use ringmaster_domain::response::{ContentStat, ReplicaStat};
use ringmaster_domain::rows::{Server, ServerState};
use ringmaster_domain::{CopyAt, CopyId, Fault, ReadStore, ServerId};

/// Whether a user or a background job is reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadOrigin {
    User,
    /// A background job. It bypasses the cache and the users' connections, and is not counted as their traffic.
    Job,
}

/// One extent, and where its copies are.
pub(crate) struct ExtentLocations {
    /// The extent's offset in its content.
    pub(super) offset: u64,
    pub(super) size: u64,
    blob: ExpectedBlob,
    replicas: Vec<ReplicaStat>,
    servers: BTreeMap<ServerId, Server>,
}

impl ExtentLocations {
    /// The locations of a content's first extent. They are used only if the content has no other extent.
    pub(crate) fn first(store: &dyn ReadStore, content: &ContentStat) -> Result<Self, Fault> {
        let sha256 = match content.sha256 {
            Some(digest) if content.extents <= 1 => Some(digest),
            _ => query::extents(store, content.content_id, 0, 1)?.first().map(|first| first.extent.sha256),
        };
        Self::find(store, ExpectedBlob { id: content.blob_id, sha256 }, 0..content.size, content.replicas.clone())
    }

    /// Looks up the servers of `replicas`.
    fn find(
        store: &dyn ReadStore,
        blob: ExpectedBlob,
        bytes: Range<u64>,
        replicas: Vec<ReplicaStat>,
    ) -> Result<Self, Fault> {
        let mut servers = BTreeMap::new();
        for replica in &replicas {
            if let Some(server) = query::server(store, replica.server_id)? {
                servers.insert(replica.server_id, server);
            }
        }
        Ok(Self { offset: bytes.start, size: bytes.end - bytes.start, blob, replicas, servers })
    }

    pub(super) fn of(store: &dyn ReadStore, found: ExtentStat) -> Result<Self, Fault> {
        let ExtentStat { offset, extent, counted } = found;
        let replicas = extent.replicas.iter().map(|replica| ReplicaStat {
            server_id: replica.server_id,
            epoch: replica.epoch,
            copy_id: replica.copy_id,
            counts: counted.contains(&replica.server_id),
        });
        let blob = ExpectedBlob { id: extent.blob_id, sha256: Some(extent.sha256) };
        Self::find(store, blob, offset..offset.saturating_add(extent.size), replicas.collect())
    }

    /// Whether every file server with a copy is marked down.
    pub(crate) fn all_servers_down(&self) -> bool {
        let server = |id: &ServerId| self.servers.get(id).map(|server| server.state);
        let down = |id: &ServerId| server(id).is_none_or(|state| state == ServerState::Down);
        self.replicas.iter().all(|replica| down(&replica.server_id))
    }

    /// The servers in order of preference: valid copies first, and responsive servers before suspect ones. An
    /// unverified copy is the last resort; its digest is checked like any other's.
    fn sources(&self, node: &SharedNode) -> Vec<ServerAddress> {
        let mut ranked: Vec<(u8, ServerAddress)> = Vec::new();
        for replica in &self.replicas {
            let Some(server) = self.servers.get(&replica.server_id) else { continue };
            let rank = match (replica.counts, node.servers.is_suspect(replica.server_id), server.state) {
                (true, false, _) => 0,
                (true, true, _) => 1,
                (false, false, ServerState::Up | ServerState::Draining) => 2,
                _ => 3,
            };
            ranked.push((rank, address(server)));
        }
        ranked.sort_by_key(|(rank, _)| *rank); // Stable: equal ranks keep the record's order.
        ranked.into_iter().map(|(_, address)| address).collect()
    }

    /// The copies that the index considers valid, whose failures are therefore worth reporting.
    fn valid_copies(&self) -> Vec<(ServerAddress, CopyId)> {
        let counted = self.replicas.iter().filter(|replica| replica.counts);
        counted.filter_map(|replica| Some((address(self.servers.get(&replica.server_id)?), replica.copy_id))).collect()
    }

    /// Opens the part of `range`, given in content offsets, that lies in this extent.
    pub(super) async fn open(
        &self,
        node: &SharedNode,
        range: &Range<u64>,
        origin: ReadOrigin,
    ) -> Result<DownloadStream, DownloadError> {
        let first = range.start.saturating_sub(self.offset);
        let last = range.end.saturating_sub(self.offset).min(self.size);
        if origin == ReadOrigin::User
            && let Some(bytes) = node.blob_cache.get(self.blob.id).filter(|bytes| bytes.len() as u64 == self.size)
        {
            let part = bytes.slice(first as usize..last as usize);
            node.counters.sent.inc_by(part.len() as u64);
            return Ok(stream::once(ready(Ok(part))).boxed());
        }
        if self.replicas.is_empty() {
            // An extent without copies was written off as lost. Report it as corrupt, so that clients do not wait for a
            // server to return.
            return Err(DownloadError::Corrupt);
        }
        let reporter = node.clone();
        let (blob, size) = (self.blob, self.size);
        let counted = self.valid_copies();
        let report = move |failed: SourceFailure| {
            if let Some((at, copy_id)) = counted.iter().find(|(at, _)| at.server_id == failed.server_id) {
                let copy = CopyAt { server_id: at.server_id, blob_id: blob.id, copy_id: *copy_id };
                reporter.check_suspect_copy(at.clone(), copy, size, blob.sha256, &failed.error);
            }
            reporter.record_blob_error(&failed.error);
            DirectoryRarePath::ReadFailedOver.reached();
            reporter.counters.failovers.inc();
            tracing::warn!(
                server_id = %failed.server_id,
                error = %failed.error,
                "cannot read a copy: trying the next one"
            );
        };
        let blobs = Arc::clone(if origin == ReadOrigin::User { &node.blobs } else { &node.repair_blobs });
        let sources = self.sources(node);
        if self.all_servers_down() {
            return download_from_down_servers(blobs, blob, sources, first..last, report).await;
        }
        let opened = download(blobs, blob, sources, first..last, report).await?;
        if origin == ReadOrigin::Job {
            return Ok(opened);
        }
        node.counters.sent.inc_by(last - first);
        if first > 0 || last < size || !BlobCache::is_cacheable(size) {
            return Ok(opened);
        }
        let cache = Arc::clone(&node.blob_cache);
        Ok(opened
            .inspect(move |chunk| {
                if let Ok(bytes) = chunk
                    && bytes.len() as u64 == size
                {
                    cache.insert(blob.id, bytes);
                }
            })
            .boxed())
    }
}
