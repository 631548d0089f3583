use super::begin_upload::{check_purpose, directories_of};
use super::{CommandHandler, Schema};
use crate::attributes::{VersionAttributes, merged};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::MultipartCompletion;
use crate::rule_error::{RuleError, reject, require};
use crate::terms::{MAX_PARTS, UploadPurpose};
use crate::{ContentId, Outcome, RejectionKind, Sha256, UserId, rules};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

record! {
    /// Fixes the part list of a multipart upload, which can then be completed only with this list. The node has
    /// validated the list against the parts at `revision`, because they are too many to check in one command.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct CompleteParts as "completion of an upload in parts" {
        pub user: UserId = 1,
        pub upload_id: ContentId = 2,
        pub revision: u64 = 3,
        /// The digest of the part list.
        pub digest: Sha256 = 4,
        pub pieces: u64 = 5,
        /// The total size of the listed parts.
        pub size: u64 = 6,
        /// Overrides the purpose given at the start of the upload. `FinishUpload` must repeat it.
        pub purpose: Option<UploadPurpose> = 7,
        /// Attributes derived from the parts, whose rows are gone by the time of `FinishUpload`.
        pub attributes: Option<Box<VersionAttributes>> = 8,
    }
}

impl CommandHandler for CompleteParts {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (user, id) = (self.user, self.upload_id);
        let (mut upload, mut parts, pieces) = change.multipart_upload(user, id)?;
        if let Some(known) = parts.completing {
            if known.digest != self.digest {
                return Err(rules::part_list_conflict());
            }
            let more = parts.count > 0 || pieces.pieces < known.pieces;
            return Ok(Outcome::Progress { rows: known.through, more });
        }
        if parts.revision != self.revision {
            return Err(reject(
                RejectionKind::StaleState,
                "a part was uploaded after the list was validated: validate it again",
            ));
        }
        let fits = (1..=parts.count.min(MAX_PARTS.into())).contains(&self.pieces) && self.size <= parts.bytes;
        require(
            fits,
            RejectionKind::InvalidRequest,
            "the list contains parts that the upload does not have: list the uploaded parts",
        )?;
        rules::check_size(self.size)?;
        // Fixing the list is irreversible, so first check that the upload could be committed.
        let purpose = self.purpose.as_ref().unwrap_or(&upload.purpose);
        check_purpose(change, user, purpose, 0)?;
        if upload.attributes.as_ref().is_some_and(|attributes| attributes.acl.is_some()) {
            let above = directories_of(change, user, purpose)?;
            change.admit_acl(&mut upload.attributes.clone(), above.into_iter().rev())?;
        }
        let (digest, pieces, size) = (self.digest, self.pieces, self.size);
        parts.completing = Some(MultipartCompletion { digest, pieces, size, through: 0 });
        upload.parts = Some(parts);
        upload.attributes = merged(upload.attributes.as_deref(), self.attributes.as_deref());
        rules::check_attributes(upload.attributes.as_deref())?;
        change.renew_upload(user, id, &mut upload, DAY_MS)?;
        Ok(Outcome::Progress { rows: 0, more: true })
    }
}
