//! Between an upload and its commit, replaces lost copies or waits for their servers.

use std::time::Duration;

use tokio::time::Instant;

use super::blob::{BlobWriter, FullServers, WrittenBlob};
use super::errors::servers_changed;
use crate::error::{ApiError, ApiResult};
use crate::health::monitor::address;
use crate::hooks::DirectoryRarePath;
use crate::transfer::upload::{UploadedBlob, restore_copies};
use ringmaster_client::blobs::{BlobError, ServerAddress, StoredCopy};
use ringmaster_domain::query::{self, RingSnapshot};
use ringmaster_domain::rows::{Server, ServerState};
use ringmaster_domain::{ClusterTime, ServerId};
use ringmaster_protocol::problem::Code;

/// How often to check whether an unresponsive server has returned or was declared down.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

impl BlobWriter<'_> {
    /// Returns the uploaded copies, plus replacements for the lost ones. These are copied server to server, to the ring
    /// successors of the first survivor.
    pub(super) async fn replace_lost_copies(
        &self,
        uploaded: &UploadedBlob,
        wanted: usize,
        full_servers: &mut FullServers,
    ) -> Vec<StoredCopy> {
        let mut copies = uploaded.copies.clone();
        if copies.len() >= wanted {
            return copies;
        }
        let holders: Vec<ServerId> = copies.iter().map(|copy| copy.server_id).collect();
        let excluded: Vec<ServerId> = uploaded.lost.iter().chain(&*full_servers).copied().collect();
        match self.node.substitutes(&holders, &excluded).await {
            Ok(candidates) => {
                let candidates = self.node.fresh_copies(&candidates);
                let restored = restore_copies(&self.node.blobs, uploaded, candidates, wanted - copies.len()).await;
                restored.failures.iter().for_each(|failure| self.record_error(failure, full_servers));
                if !restored.copies.is_empty() {
                    DirectoryRarePath::UploadCopyReplaced.reached();
                }
                copies.extend(restored.copies);
            }
            Err(error) => {
                tracing::warn!(
                    blob_id = %uploaded.blob_id,
                    cause = ?error,
                    "no file server is available to replace a copy lost during an upload"
                );
            }
        }
        copies
    }

    /// Returns enough surviving and new copies for a commit, and the cluster time at which they were checked. Waits
    /// until `deadline` for servers that neither respond nor are declared down.
    ///
    /// # Errors
    /// When no copy is left, space or machines are lacking, or the deadline passes.
    pub(super) async fn repair_copies(
        &self,
        blob: &WrittenBlob,
        mut copies: Vec<StoredCopy>,
        full_servers: &mut FullServers,
        deadline: Instant,
    ) -> ApiResult<(Vec<StoredCopy>, ClusterTime)> {
        let mut ring = self.node.handle().read(|store| query::ring(store)).await?;
        let mut waited = false;
        loop {
            let seen_at = self.node.handle().cluster_time();
            copies = self.renew_receipts(blob, copies, full_servers, &ring).await?;
            match CopyShortfall::of(&copies, &ring, full_servers) {
                None => return Ok((copies, seen_at)),
                Some(CopyShortfall::NoSpace) => {
                    return Err(self.node.explain_min_copies(self.node.storage_full_error().await).await);
                }
                Some(CopyShortfall::TooFewMachines) => {
                    let detail =
                        "the file reached fewer machines than min_copies requires, and nothing was stored: try again";
                    return Err(self.node.explain_min_copies(ApiError::new(Code::NoFileServer, detail)).await);
                }
                Some(CopyShortfall::UnresponsiveServer) if Instant::now() >= deadline => {
                    return Err(
                        servers_changed().because("a file server was neither reached nor declared down in time")
                    );
                }
                Some(CopyShortfall::UnresponsiveServer) => {}
            }
            if !waited {
                waited = true;
                tracing::info!(
                    blob_id = %blob.blob_id,
                    copies = copies.len(),
                    "a write is waiting until a file server returns or is declared down"
                );
            }
            self.node.servers.wake();
            tokio::time::sleep(POLL_INTERVAL).await;
            // The local state suffices: lag only prolongs the wait.
            ring = self.node.handle().read_local(|store| query::ring(store)).await?;
        }
    }

    /// Fresh receipts for the surviving copies, plus new copies up to the number now required, since a server may have
    /// joined after placement.
    async fn renew_receipts(
        &self,
        blob: &WrittenBlob,
        copies: Vec<StoredCopy>,
        full_servers: &mut FullServers,
        ring: &RingSnapshot,
    ) -> ApiResult<Vec<StoredCopy>> {
        let (mut held, mut servers) = (Vec::new(), Vec::new());
        for copy in &copies {
            let Some(server) = ring.servers.iter().find(|server| server.server_id == copy.server_id) else { continue };
            // The commit rejects a copy on a down server, even if it is readable.
            if !server.is_serving() {
                continue;
            }
            let at: ServerAddress = address(server);
            match self.node.blobs.head(&at, blob.blob_id).await {
                Ok(found) if found.copy_id == copy.copy_id && found.sha256 == blob.sha256 => {
                    held.push(found);
                    servers.push(at);
                }
                Ok(_) => {}
                Err(error) => self.record_error(&error, full_servers),
            }
        }
        if held.is_empty() {
            return Err(no_copy_left());
        }
        let is_held = |id: ServerId| held.iter().any(|copy| copy.server_id == id);
        let lost: Vec<ServerId> = copies.iter().map(|copy| copy.server_id).filter(|id| !is_held(*id)).collect();
        // The commit refuses a copy on a drained server, so that one serves only as a source.
        let is_drained = |copy: &StoredCopy| {
            ring.servers.iter().any(|server| server.server_id == copy.server_id && server.is_drained())
        };
        let drained = held.iter().filter(|copy| is_drained(copy)).count();
        if drained > 0 {
            DirectoryRarePath::WriteAvoidedDrainedServer.reached();
        }
        let wanted = usize::try_from(ring.copies).unwrap_or(usize::MAX).saturating_add(drained);
        let (blob_id, size, sha256) = (blob.blob_id, blob.size, blob.sha256);
        let uploaded =
            UploadedBlob { blob_id, size, sha256, copies: held, servers, lost, causes: Vec::new(), whole: None };
        let mut copies = self.replace_lost_copies(&uploaded, wanted, full_servers).await;
        copies.retain(|copy| !is_drained(copy));
        if copies.is_empty() { Err(no_copy_left()) } else { Ok(copies) }
    }

    /// Records a failed call in `full_servers` and in the server's health.
    pub(super) fn record_error(&self, error: &BlobError, full_servers: &mut FullServers) {
        if let BlobError::Full { server_id } = error {
            full_servers.insert(*server_id);
        }
        self.node.record_blob_error(error);
    }
}

fn no_copy_left() -> ApiError {
    let detail = "the file servers that received the data became unavailable, and nothing was stored: try again";
    ApiError::new(Code::NoFileServer, detail)
}

/// Why a write has too few copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CopyShortfall {
    /// A server that should take a copy does not respond, but is not declared down.
    UnresponsiveServer,
    /// Every server that could take a copy is full.
    NoSpace,
    /// The copies are on fewer machines than `min_copies` requires, and waiting cannot change that.
    TooFewMachines,
}

impl CopyShortfall {
    /// Why `copies` are not enough for a commit; `None` if they are. The state machine applies the same rule: a write
    /// needs as many copies as the policy asks for, or one per eligible server if that is fewer, on at least
    /// `min_copies` machines.
    fn of(copies: &[StoredCopy], ring: &RingSnapshot, full_servers: &FullServers) -> Option<Self> {
        let eligible = ring.servers.iter().filter(|server| server.is_eligible());
        let wanted = usize::try_from(ring.copies).unwrap_or(usize::MAX);
        let holds = |id: ServerId| copies.iter().any(|copy| copy.server_id == id);
        let reaches = |helps: &dyn Fn(&Server) -> bool| {
            ring.machines(|server| holds(server.server_id) || helps(server)) >= ring.required_machines
        };
        if !reaches(&|_| false) {
            return Some(if copies.len() >= wanted || !reaches(&|server| server.state == ServerState::Up) {
                Self::TooFewMachines
            } else if reaches(&|server| server.is_eligible() && !full_servers.contains(&server.server_id)) {
                Self::UnresponsiveServer
            } else {
                Self::NoSpace
            });
        }
        if copies.len() >= eligible.clone().count().min(wanted) {
            return None;
        }
        let mut others = eligible.map(|server| server.server_id).filter(|id| !holds(*id));
        Some(if others.all(|id| full_servers.contains(&id)) { Self::NoSpace } else { Self::UnresponsiveServer })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_domain::{ClusterId, CopyId, Epoch, ServerUuid, Sha256};

    /// Servers 1 and 2 share a machine, and server 3 has its own. Files need two copies on two machines.
    fn shortfall(
        holders: &[u64],
        full_servers: &[u64],
        change_third: impl FnOnce(&mut Server),
    ) -> Option<CopyShortfall> {
        let server = |(id, machine): (u64, &str)| Server {
            named_machine: machine.to_owned(),
            ..Server::new(ServerId(id), ServerUuid(id.into()), ClusterTime(0))
        };
        let mut servers = [(1, "a"), (2, "a"), (3, "b")].map(server).to_vec();
        change_third(&mut servers[2]);
        let ring = RingSnapshot { copies: 2, required_machines: 2, order: Vec::new(), servers };
        let copy = |id: &u64| StoredCopy {
            cluster_id: ClusterId(1),
            server_id: ServerId(*id),
            epoch: Epoch(1),
            copy_id: CopyId(1),
            size: 1,
            sha256: Sha256([0; 32]),
        };
        CopyShortfall::of(
            &holders.iter().map(copy).collect::<Vec<_>>(),
            &ring,
            &full_servers.iter().copied().map(ServerId).collect(),
        )
    }

    #[test]
    fn a_write_below_min_copies_waits_only_while_another_machine_may_still_take_a_copy() {
        assert_eq!(shortfall(&[1, 3], &[], |_| ()), None);
        assert_eq!(shortfall(&[1], &[], |_| ()), Some(CopyShortfall::UnresponsiveServer));
        assert_eq!(shortfall(&[1], &[3], |_| ()), Some(CopyShortfall::NoSpace));
        assert_eq!(shortfall(&[1], &[], |third| third.full = true), Some(CopyShortfall::NoSpace));
        assert_eq!(shortfall(&[1], &[], |third| third.state = ServerState::Down), Some(CopyShortfall::TooFewMachines));
        assert_eq!(shortfall(&[1, 2], &[], |_| ()), Some(CopyShortfall::TooFewMachines));
    }
}
