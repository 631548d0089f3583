//! Handles data that has no usable copy. An admin can list it, *refill* it (upload the same bytes again), or *write it
//! off* (accept its loss).

use std::collections::BTreeSet;

use futures_util::future::BoxFuture;

use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use crate::transfer::refill::refill;
use crate::transfer::upload::UploadBody;
use ringmaster_domain::query::{self, LossKind, LossScan};
use ringmaster_domain::rows::{Extent, Server};
use ringmaster_domain::{ExtentAt, FileId, Outcome, RejectionKind, Schema, ServerId, command};
use ringmaster_protocol::lost::{
    LossState, LostExtentInfo, LostExtentList, LostFileInfo, LostFileList, ReadableResponse, WriteOffResponse,
};
use ringmaster_protocol::problem::Code;

impl Caller {
    /// The file servers that do not respond, and are not declared down yet.
    async fn silent_servers(&self) -> ApiResult<BTreeSet<ServerId>> {
        let mut servers = self.node().handle().read_local(|store| query::servers(store)).await?;
        servers.retain(Server::is_serving);
        Ok(self.node().suspects(&servers))
    }

    /// # Errors
    /// When the caller is not an admin, or the cursor is invalid.
    pub async fn lost_files(&self, cursor: Option<String>) -> ApiResult<LostFileList> {
        let silent = self.silent_servers().await?;
        let page = self
            .read_many_as_admin(move |store| {
                query::lost_files(&LossKind::assuming_down(store, &silent)?, cursor.as_deref())
            })
            .await??;
        let files = page.items.into_iter().map(|file| LostFileInfo {
            file_id: file.file_id.0,
            owner: file.owner,
            path: file.path,
            in_trash: file.in_trash,
            version: file.version.0,
            current: file.is_current,
            size: file.size,
            state: state(file.loss),
        });
        Ok(LostFileList { files: files.collect(), next_cursor: page.next })
    }

    /// # Errors
    /// When the caller is not an admin, or the cursor is invalid.
    pub async fn lost_extents(&self, cursor: Option<String>) -> ApiResult<LostExtentList> {
        let (now, grace_ms) = (self.node().handle().cluster_time(), self.node().settings.grace_periods.out_ms);
        let silent = self.silent_servers().await?;
        let away = silent.clone();
        let reading = self.read_many_as_admin(move |store| {
            let assumed = LossKind::assuming_down(store, &away)?;
            query::lost_extents(&assumed, now.max(query::cluster_time(store)?), grace_ms, cursor.as_deref())
        });
        let page = reading.await??;
        let extents = page.items.into_iter().map(|lost| LostExtentInfo {
            content_id: lost.at.content_id.to_string(),
            offset: lost.at.offset,
            blob_id: lost.extent.blob_id.to_string(),
            size: lost.extent.size,
            sha256: lost.extent.sha256.to_string(),
            content_sha256: lost.content_sha256.map(|digest| digest.to_string()),
            server_ids: lost.extent.replicas.iter().map(|replica| replica.server_id.0).collect(),
            state: state(lost.loss),
            needs_write_off: lost.needs_write_off,
            blocked: undecided(&lost.extent, &silent).or(lost.blocked),
        });
        Ok(LostExtentList { extents: extents.collect(), next_cursor: page.next })
    }

    /// Stores the bytes of a lost extent again. Does nothing if the extent is readable or deleted by now.
    ///
    /// # Errors
    /// When the caller is not an admin, the bytes are not the extent's, or no file server accepts them.
    #[inline(never)]
    pub fn refill<'a>(
        &'a self,
        at: ExtentAt,
        length: Option<u64>,
        body: UploadBody<'a>,
    ) -> BoxFuture<'a, ApiResult<()>> {
        Box::pin(async move {
            let silent = self.silent_servers().await?;
            let reading = self.read_as_admin(move |store| {
                let extent = query::lost_extent(&LossKind::assuming_down(store, &silent)?, at)?;
                Ok(extent.map(|extent| (undecided(&extent, &silent), extent)))
            });
            let extent = match reading.await? {
                None => return Ok(()),
                Some((Some(reason), _)) => return Err(ApiError::new(Code::NoFileServer, reason)),
                Some((None, extent)) => extent,
            };
            if length.is_some_and(|length| length != extent.size) {
                let detail = format!("the extent has {} bytes: send exactly those", extent.size);
                return Err(ApiError::new(Code::ChecksumMismatch, detail));
            }
            refill(self.node(), at, &extent, body).await?;
            tracing::info!(blob_id = %extent.blob_id, size = extent.size, "an admin refilled a lost extent");
            Ok(())
        })
    }

    /// # Errors
    /// When the caller is not an admin, an upgrade is incomplete, or a file server with a copy may only be restarting.
    pub async fn write_off(&self, extents: Vec<ExtentAt>) -> ApiResult<WriteOffResponse> {
        if self.read_as_admin(|store| query::schema(store)).await? < Some(Schema::THIRD) {
            return Err(ApiError::invalid(
                "data can be written off only when the cluster's upgrade is complete: see docs/operate/upgrading.md",
            ));
        }
        let grace_ms = self.node().settings.grace_periods.out_ms;
        let outcome = self.change_as_admin(|_| command::WriteOff { extents, grace_ms }.into()).await?;
        let Outcome::Progress { rows, .. } = outcome else { return Err(ApiError::unexpected(&outcome)) };
        tracing::warn!(extents = rows, "an admin wrote off lost extents");
        Ok(WriteOffResponse { extents: rows.into() })
    }

    /// Whether the index lists a copy of every byte of a file. Any user may ask. A missing file is reported as
    /// unreadable instead of as `NotFound`, because clients could not distinguish that error from the response of an
    /// older release that lacks this call.
    ///
    /// # Errors
    /// When it is a directory.
    pub async fn readable(&self, file_id: FileId) -> ApiResult<ReadableResponse> {
        let mut scan = LossScan::default();
        loop {
            let silent = self.silent_servers().await?;
            let reading = self.read_many(move |store, principal| {
                let store = &LossKind::assuming_down(store, &silent)?;
                Ok((query::file_loss(store, principal.user, file_id, scan)?, !query::may_have_losses(store)?))
            });
            let (scanned, all_readable) = reading.await?;
            scan = match scanned {
                Err(rejection) if rejection.kind == RejectionKind::NotFound => {
                    return Ok(ReadableResponse { readable: false, all_readable });
                }
                scanned => scanned?,
            };
            let readable = scan.loss <= Some(LossKind::Unverified);
            if scan.is_finished || all_readable || !readable {
                return Ok(ReadableResponse { readable, all_readable: all_readable && readable });
            }
        }
    }
}

/// Why the extent can be neither refilled nor written off yet: the records still count its copy on a silent server.
fn undecided(extent: &Extent, silent: &BTreeSet<ServerId>) -> Option<String> {
    let id = extent.replicas.iter().find(|replica| !replica.damaged && silent.contains(&replica.server_id))?.server_id;
    Some(format!("file server {id} does not respond, and may only be restarting: try again when it is declared down"))
}

const fn state(loss: LossKind) -> LossState {
    match loss {
        LossKind::Unverified => LossState::Unverified,
        LossKind::WrittenOff => LossState::WrittenOff,
        LossKind::Unreachable => LossState::Unreachable,
        LossKind::Damaged => LossState::Damaged,
    }
}
