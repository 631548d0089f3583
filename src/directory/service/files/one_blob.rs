//! A change whose command carries its body as one blob: a patch, or the target of a symbolic link.

use std::sync::Arc;

use super::store::{NOWHERE, kept_changing};
use crate::error::{ApiError, ApiResult};
use crate::service::caller::{Actor, Caller, Known};
use crate::transfer::retry::hash_only;
use crate::transfer::store_file::{BlobWriter, Order, upload_error};
use crate::transfer::upload::{UploadBody, UploadError};
use ringmaster_domain::posix::MAX_PATCH_BYTES;
use ringmaster_domain::terms::{NewExtent, Receipt};
use ringmaster_domain::{Asked, BlobId, Command, Outcome, Proposal, ReadStore, RejectionKind, Sha256, UserId, query};
use ringmaster_protocol::problem::Code;

/// A body up to this size is stored without a precheck, which costs a round among the nodes if this node has not yet
/// applied the creation of the file.
const UNCHECKED_BYTES: u64 = 256 << 10;

/// Checks whether a user's change would be refused, before its body is read.
type BlobPrecheck = dyn Fn(&dyn ReadStore, UserId) -> query::Asked<()> + Send + Sync;

/// The length and digest that a client declares for a body.
#[derive(Clone, Copy, Debug)]
pub struct Announced {
    pub length: Option<u64>,
    pub digest: Option<Sha256>,
}

impl Caller {
    /// Stores `body` and commits the command that `make` builds around it, once. An empty body makes no blob.
    pub(super) async fn change_with_blob(
        &self,
        announced: Announced,
        body: UploadBody<'_>,
        precheck: Arc<BlobPrecheck>,
        make: &(dyn Fn(UserId, Option<NewExtent>) -> ApiResult<Command> + Sync),
    ) -> ApiResult<Outcome> {
        let (node, Announced { length, digest }) = (self.node(), announced);
        let key = self.change_name().map(|_| self.name().id);
        let is_retry = move |store: &dyn ReadStore, who: &Known| match &key {
            Some(key) if query::operation(store, who.user, key)?.is_some() => Ok(Ok(true)),
            _ if length.is_some_and(|length| length <= UNCHECKED_BYTES) => Ok(Ok(false)),
            _ => Ok(precheck(store, who.user)?.map(|()| false)),
        };
        let (actor, is_retry) = self.look(is_retry).await?;
        let proposal = |blob_id, size, sha256| {
            let data = (size > 0).then(|| NewExtent { blob_id, size, sha256, receipts: vec![NOWHERE] });
            make(actor.user, data).map(|command| self.proposal_once(&actor, command))
        };
        match is_retry {
            Ok(false) if length != Some(0) => {}
            Err(rejection) if self.change_name().is_none() => return Err(rejection.into()),
            // No copies are needed to get the first attempt's outcome, or to record a refusal under the key so that no
            // delayed attempt takes effect after it.
            _ => {
                let failed = |error| body_error(upload_error(error, MAX_PATCH_BYTES));
                let whole = hash_only(body, MAX_PATCH_BYTES).await.map_err(failed)?;
                if digest.is_some_and(|digest| digest != whole.sha256) {
                    return Err(failed(UploadError::ChecksumMismatch));
                }
                let proposal = proposal(BlobId(node.clock.random_u128()), whole.size, whole.sha256)?;
                return match node.handle().propose(proposal).await? {
                    Err(rejection) if rejection.kind == RejectionKind::StaleReceipt => Err(kept_changing()),
                    result => Ok(result?),
                };
            }
        }
        if let Some(nodes) = node.handle().full_nodes() {
            return Err(ApiError::directory_full(&nodes));
        }
        let (writer, max_bytes) = (BlobWriter { node }, MAX_PATCH_BYTES);
        let order = Order { length, at_most: length, max_bytes, limit: max_bytes, digest, whole: None };
        let brought = writer.bring(order, body).await.map_err(body_error)?;
        match proposal(brought.blob.blob_id, brought.blob.size, brought.blob.sha256) {
            Ok(proposal) if brought.blob.size > 0 => {
                writer.commit(brought, |_, receipts| with_receipts(proposal.clone(), receipts)).await
            }
            without_blob => {
                writer.discard(brought);
                node.propose(without_blob?).await
            }
        }
    }

    fn proposal_once(&self, actor: &Actor, command: Command) -> Proposal {
        let operation = self.name().operation(self.node(), actor.user, &Asked::change(command.clone()));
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

/// The upload's own message would name the limit for files.
fn body_error(error: ApiError) -> ApiError {
    if error.code == Code::TooLarge { body_too_large() } else { error }
}
