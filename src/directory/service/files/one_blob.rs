//! A change whose command carries its body as one blob: a patch, or the target of a symbolic link.

use std::sync::Arc;

use super::store::{INVALID_RECEIPT, concurrent_change_error};
use crate::error::{ApiError, ApiResult};
use crate::service::caller::{AuthenticatedUser, Caller, CommandActor};
use crate::transfer::retry::hash_only;
use crate::transfer::store_file::{BlobSpec, BlobWriter, upload_error};
use crate::transfer::upload::{UploadBody, UploadError};
use ringmaster_domain::posix::MAX_PATCH_BYTES;
use ringmaster_domain::terms::{NewExtent, Receipt};
use ringmaster_domain::{
    BlobId, Command, FingerprintInput, Outcome, Proposal, ReadStore, RejectionKind, Sha256, UserId, query,
};
use ringmaster_protocol::problem::Code;

/// A body up to this size is stored without a precheck. The precheck would cost a linearizable read if this node has
/// not yet applied the creation of the file.
const UNCHECKED_BYTES: u64 = 256 << 10;

/// Checks whether a user's change would be refused, before its body is read.
type BlobPrecheck = dyn Fn(&dyn ReadStore, UserId) -> query::QueryResult<()> + Send + Sync;

/// The length and digest that a client declares for a body.
#[derive(Clone, Copy, Debug)]
pub struct DeclaredBody {
    pub length: Option<u64>,
    pub digest: Option<Sha256>,
}

impl Caller {
    /// Stores `body` and commits the command that `make` builds around it, once. An empty body makes no blob.
    pub(super) async fn change_with_blob(
        &self,
        declared: DeclaredBody,
        body: UploadBody<'_>,
        precheck: Arc<BlobPrecheck>,
        make: &(dyn Fn(UserId, Option<NewExtent>) -> ApiResult<Command> + Sync),
    ) -> ApiResult<Outcome> {
        let (node, DeclaredBody { length, digest }) = (self.node(), declared);
        let key = self.idempotency_key().map(|_| self.operation_key().id);
        let is_retry = move |store: &dyn ReadStore, principal: &AuthenticatedUser| match &key {
            Some(key) if query::operation(store, principal.user, key)?.is_some() => Ok(Ok(true)),
            _ if length.is_some_and(|length| length <= UNCHECKED_BYTES) => Ok(Ok(false)),
            _ => Ok(precheck(store, principal.user)?.map(|()| false)),
        };
        let (actor, is_retry) = self.preflight(is_retry).await?;
        let proposal = |blob_id, size, sha256| {
            let data = (size > 0).then(|| NewExtent { blob_id, size, sha256, receipts: vec![INVALID_RECEIPT] });
            make(actor.user, data).map(|command| self.proposal_once(&actor, command))
        };
        match is_retry {
            Ok(false) if length != Some(0) => {}
            Err(rejection) if self.idempotency_key().is_none() => return Err(rejection.into()),
            // For a retry, a rejected change or an empty body, hash the body and propose without storing copies. A
            // retry gets the first attempt's outcome. A rejection is recorded under the idempotency key, so that no
            // delayed attempt can take effect later.
            _ => {
                let failed = |error| body_error(upload_error(error, MAX_PATCH_BYTES));
                let summary = hash_only(body, MAX_PATCH_BYTES).await.map_err(failed)?;
                if digest.is_some_and(|digest| digest != summary.sha256) {
                    return Err(failed(UploadError::ChecksumMismatch));
                }
                let proposal = proposal(BlobId(node.clock.random_u128()), summary.size, summary.sha256)?;
                return match node.handle().propose(proposal).await? {
                    Err(rejection) if rejection.kind == RejectionKind::StaleReceipt => Err(concurrent_change_error()),
                    result => Ok(result?),
                };
            }
        }
        if let Some(nodes) = node.handle().full_nodes() {
            return Err(ApiError::directory_full(&nodes));
        }
        let (writer, max_bytes) = (BlobWriter { node }, MAX_PATCH_BYTES);
        let spec =
            BlobSpec { length, size_hint: length, max_bytes, max_file_bytes: max_bytes, digest, file_hash: None };
        let uncommitted = writer.write_blob(spec, body).await.map_err(body_error)?;
        match proposal(uncommitted.blob.blob_id, uncommitted.blob.size, uncommitted.blob.sha256) {
            Ok(proposal) if uncommitted.blob.size > 0 => {
                writer.commit(uncommitted, |_, receipts| with_receipts(proposal.clone(), receipts)).await
            }
            without_blob => {
                writer.discard(uncommitted);
                node.propose(without_blob?).await
            }
        }
    }

    fn proposal_once(&self, actor: &CommandActor, command: Command) -> Proposal {
        let operation =
            self.operation_key().operation(self.node(), actor.user, &FingerprintInput::change(command.clone()));
        actor.proposal(Some(operation), command)
    }
}

fn with_receipts(mut proposal: Proposal, receipts: Vec<Receipt>) -> Proposal {
    if let Some(slot) = proposal.command.receipts_mut() {
        *slot = receipts;
    }
    proposal
}

pub(super) fn body_too_large() -> ApiError {
    ApiError::new(Code::TooLarge, "the body of a patch is limited to 64 MiB: send several patches, or use a draft")
}

/// Replaces a `TooLarge` error, whose message states the size limit for files, with one that states the limit for
/// patches.
fn body_error(error: ApiError) -> ApiError {
    if error.code == Code::TooLarge { body_too_large() } else { error }
}
