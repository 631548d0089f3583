//! File server administration.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::timeout;

use crate::error::{ApiError, ApiResult};
use crate::health::monitor::address;
use crate::node::SharedNode;
use crate::service::caller::Caller;
use crate::service::status::file_at_risk;
use ringmaster_client::blobs::{BlobError, ServerAddress};
use ringmaster_domain::rows::SweepKind;
use ringmaster_domain::{Command, ServerId, command, plan, query};
use ringmaster_protocol::admin::{RingPlan, ScrubFailure, ScrubResponse};
use ringmaster_protocol::api::ServerInfo;
use ringmaster_protocol::problem::Code;

/// How long a file server may take to acknowledge a scrub request.
const SCRUB_START_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_CONCURRENT_CALLS: usize = 32;

impl Caller {
    /// Starts or cancels the drain of a file server.
    ///
    /// # Errors
    /// When the caller is not an admin, or there is no such server.
    pub async fn drain(&self, server_id: ServerId, cancel: bool) -> ApiResult<ServerInfo> {
        let drain = |_| match cancel {
            true => Command::Undrain(command::Undrain { server_id }),
            false => Command::Drain(command::Drain { server_id }),
        };
        self.change_as_admin(drain).await?;
        tracing::info!(%server_id, cancel, "an admin started or cancelled the drain of a file server");
        self.read_server_info(server_id).await
    }

    /// Announces a restart of a file server, for which repair waits up to `within`. `None` cancels the announcement.
    ///
    /// # Errors
    /// When the caller is not an admin, there is no such server, or `within` is too long.
    pub async fn await_return(&self, server_id: ServerId, within: Option<Duration>) -> ApiResult<ServerInfo> {
        let within_ms = within.map_or(0, |within| u64::try_from(within.as_millis()).unwrap_or(u64::MAX));
        self.change_as_admin(|_| command::AwaitReturn { server_id, within_ms }.into()).await?;
        tracing::info!(%server_id, within_ms, "an admin announced the restart of a file server");
        self.read_server_info(server_id).await
    }

    /// One page of a dry run: the data that would become unreadable without the `absent` servers, and the copies to
    /// create elsewhere.
    ///
    /// # Errors
    /// When the caller is not an admin, or there is no such server.
    pub async fn ring_plan(&self, absent: BTreeSet<ServerId>, cursor: Option<String>) -> ApiResult<RingPlan> {
        let (node, servers) = (self.node(), absent.clone());
        let read = self.read_many_as_admin(move |store| {
            let page = query::absence(store, &absent, cursor.as_deref())?;
            Ok((page, query::ring(store)?))
        });
        let (page, ring) = read.await?;
        let page = page?;
        let others = ring.servers.iter().filter(|server| server.is_eligible() && !servers.contains(&server.server_id));
        let free_space =
            others.map(|server| node.servers.last_heartbeat(server.server_id).map(|heartbeat| heartbeat.free));
        Ok(RingPlan {
            unreadable: page.unreadable,
            unreadable_bytes: page.unreadable_bytes,
            copies: page.copies,
            bytes: page.bytes,
            room: free_space.sum(),
            files: page.files.iter().map(file_at_risk).collect(),
            next_cursor: page.next,
        })
    }

    async fn read_server_info(&self, server_id: ServerId) -> ApiResult<ServerInfo> {
        let (node, ring) = (self.node(), self.node().handle().read(|store| query::ring(store)).await?);
        let servers = node.server_infos(&ring).await?;
        servers.into_iter().find(|server| server.server_id == server_id.0).ok_or_else(|| unknown(server_id))
    }

    /// Removes an empty file server from the cluster.
    ///
    /// # Errors
    /// When the caller is not an admin, or the server may still be needed. The error gives the reason.
    pub async fn remove_server(&self, server_id: ServerId) -> ApiResult<()> {
        let node = self.node();
        let reading = self
            .read_as_admin(move |store| Ok((query::precheck_server_removal(store, server_id)?, query::ring(store)?)));
        if let (Err(rejection), ring) = reading.await? {
            let error = ApiError::from(rejection);
            let server = ring.servers.iter().find(|server| server.server_id == server_id);
            let blocker = server.and_then(|server| node.drain_blocker(&ring, server));
            if error.code != Code::NotEmpty {
                return Err(error);
            }
            let blocked = blocker.map(|reason| format!("; the drain is blocked: {reason}")).unwrap_or_default();
            let detail = format!(
                "{}{blocked}. Data without a usable copy cannot be moved: if `ringmaster lost list` shows any, refill it \
                 or write it off",
                error.detail
            );
            return Err(ApiError::new(error.code, detail));
        }
        if let Some(reason) = node.release_blockers(vec![server_id]).await?.remove(&server_id) {
            return Err(ApiError::new(Code::NotEmpty, reason));
        }
        self.change_as_admin(|_| command::RemoveServer { server_id }.into()).await?;
        tracing::info!(%server_id, "an admin removed a file server");
        Ok(())
    }

    /// Starts or stops a rebalance.
    ///
    /// # Errors
    /// When the caller is not an admin, or rebalancing is impossible.
    pub async fn rebalance(&self, stop: bool) -> ApiResult<()> {
        let write_errors = self.node().servers.write_errors();
        let blocker = self.read_as_admin(move |store| plan::blocked_reason(store, &write_errors)).await?;
        if let Some(reason) = blocker.filter(|_| !stop) {
            return Err(ApiError::new(Code::StorageFull, format!("cannot rebalance: {reason}")));
        }
        let kind = SweepKind::Balance;
        let command = match stop {
            true => Command::StopSweep(command::StopSweep { kind }),
            false => Command::StartSweep(command::StartSweep { kind }),
        };
        self.change_as_user(self.user().await?, command).await?;
        tracing::info!(stop, "an admin started or stopped a rebalance");
        Ok(())
    }

    /// Starts a scrub on one file server, or on all that are up.
    ///
    /// # Errors
    /// When the caller is not an admin, or that server is not up.
    pub async fn scrub(&self, wanted: Option<ServerId>) -> ApiResult<ScrubResponse> {
        let (node, servers) = (self.node(), self.read_as_admin(|store| query::servers(store)).await?);
        if let Some(id) = wanted {
            let server = servers.iter().find(|server| server.server_id == id).ok_or_else(|| unknown(id))?;
            if !server.is_serving() {
                return Err(ApiError::new(
                    Code::NoFileServer,
                    format!("file server {id} is down: start the scrub when it is back"),
                ));
            }
        }
        let is_selected = |id: ServerId| wanted.is_none_or(|wanted| wanted == id);
        let serving = servers.iter().filter(|server| server.is_serving() && is_selected(server.server_id));
        let addresses: Vec<ServerAddress> = serving.map(address).collect();
        let outcomes = stream::iter(addresses).map(async |at| (at.server_id, begin_scrub(node, &at).await));
        let outcomes: Vec<_> = outcomes.buffer_unordered(MAX_CONCURRENT_CALLS).collect().await;
        let mut scrubbing = ScrubResponse::default();
        for (id, outcome) in outcomes {
            match outcome {
                Ok(()) => scrubbing.started.push(id.0),
                Err(error) => {
                    node.record_blob_error(&error);
                    scrubbing.failed.push(ScrubFailure { server_id: id.0, reason: error.to_string() });
                }
            }
        }
        scrubbing.started.sort_unstable();
        scrubbing.failed.sort_by_key(|failure| failure.server_id);
        Ok(scrubbing)
    }
}

async fn begin_scrub(node: &SharedNode, at: &ServerAddress) -> Result<(), BlobError> {
    timeout(SCRUB_START_TIMEOUT, node.blobs.scrub(at)).await.unwrap_or_else(|_| {
        let cause = format!("no response within {} s", SCRUB_START_TIMEOUT.as_secs());
        Err(BlobError::Unreachable { server_id: at.server_id, cause })
    })
}

fn unknown(id: ServerId) -> ApiError {
    ApiError::new(Code::NotFound, format!("there is no file server {id}: see `ringmaster ring status`"))
}
