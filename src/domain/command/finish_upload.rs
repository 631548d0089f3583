use super::{CommandHandler, Schema};
use crate::attributes::{VersionAttributes, merged};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{Content, ContentLayout, ContentState, ExtentTotals, FileVersion, IdempotencyRecord, Part, Upload};
use crate::rule_error::{RuleError, inconsistent, reject, require};
use crate::rules::PathLookup;
use crate::tables::{self, ExpiryTarget};
use crate::terms::{NewLock, UploadPurpose};
use crate::{
    Command, ContentId, FileId, Outcome, RejectionKind, Sha256, UserId, Version, idempotency, restored, rules,
};

record! {
    /// Seals an upload and commits its content, usually as a file.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct FinishUpload as "end of an upload" {
        pub user: UserId = 1,
        pub upload_id: ContentId = 2,
        /// The total size of the upload.
        pub size: u64 = 3,
        pub sha256: Option<Sha256> = 4,
        /// The counter of events that may have invalidated copies, as it was when the node checked the copies of each
        /// extent. The command is rejected if it has changed.
        pub losses: u64 = 5,
        /// Overrides the purpose given at the start of the upload.
        pub purpose: Option<UploadPurpose> = 6,
        /// Attributes that are known only after the last byte.
        pub attributes: Option<Box<VersionAttributes>> = 7,
    }
}

impl CommandHandler for FinishUpload {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (user, id) = (self.user, self.upload_id);
        if let Some(UploadPurpose::Restore { .. }) = &self.purpose
            && tables::content(change.store, id)?.is_some_and(|content| content.state == ContentState::Sealed)
        {
            // A retry must get the same result as the first attempt.
            return Ok(Outcome::Progress { rows: 1, more: false });
        }
        let upload = rules::require_upload(change.store, user, id)?;
        let purpose = self.purpose.as_ref().unwrap_or(&upload.purpose);
        let restores = matches!(purpose, UploadPurpose::Restore { .. });
        let is_compatible = same_kind(purpose, &upload.purpose);
        require(
            is_compatible,
            RejectionKind::InvalidRequest,
            "the purpose of an upload for a restore or for a part cannot be changed",
        )?;
        if !restores && change.is_restoring()? {
            return Err(reject(RejectionKind::Restoring, restored::RESTORING));
        }
        let sealed = match &upload.parts {
            Some(_) => self.seal_multipart(change)?,
            None => self.seal_sequential(change, &upload)?,
        };
        let attributes = merged(upload.attributes.as_deref(), self.attributes.as_deref());
        rules::check_attributes(attributes.as_deref())?;
        let finished = SealedUpload { user, id, upload: &upload, sealed, attributes };
        match purpose {
            UploadPurpose::Write { at, replace, locked, shown } => {
                let found = rules::resolve_destination(
                    change.store,
                    user,
                    at,
                    replace.as_ref(),
                    &change.merge_lock_tokens(user, shown)?,
                )?;
                finished.commit_file(change, found, locked.as_ref())
            }
            UploadPurpose::Update { file, precondition, lock } => {
                let tokens = change.tokens(lock.as_ref());
                let resolved = rules::allow_update(change.store, user, file, precondition.as_ref(), tokens)?;
                finished.commit_file(change, PathLookup::Entry(resolved), None)
            }
            UploadPurpose::Restore { backup, row } => finished.restore(change, backup, row),
            UploadPurpose::Part { upload_id, number } => finished.commit_part(change, *upload_id, *number),
        }
        .and_then(|outcome| self.record_completion(change, &upload, outcome))
    }
}

/// Whether one purpose may replace the other. An upload for a file may be committed as any file.
const fn same_kind(a: &UploadPurpose, b: &UploadPurpose) -> bool {
    match (a, b) {
        (UploadPurpose::Restore { .. }, UploadPurpose::Restore { .. })
        | (UploadPurpose::Part { .. }, UploadPurpose::Part { .. }) => true,
        (UploadPurpose::Restore { .. } | UploadPurpose::Part { .. }, _)
        | (_, UploadPurpose::Restore { .. } | UploadPurpose::Part { .. }) => false,
        (
            UploadPurpose::Write { .. } | UploadPurpose::Update { .. },
            UploadPurpose::Write { .. } | UploadPurpose::Update { .. },
        ) => true,
    }
}

impl FinishUpload {
    fn check_no_new_losses(&self, change: &StateChange<'_>) -> Result<(), RuleError> {
        let detail = "file servers have changed since the extents were checked: check them again";
        require(tables::losses(change.store)? == self.losses, RejectionKind::StaleReceipt, detail)
    }

    /// Closes a sequential upload and returns its sealed content.
    fn seal_sequential(&self, change: &mut StateChange<'_>, upload: &Upload) -> Result<Content, RuleError> {
        let (_, content, run) = change.sequential_upload(self.user, self.upload_id)?;
        let complete = run.extents > 0
            && upload.tail.is_empty()
            && run.size == self.size
            && upload.length.is_none_or(|length| length == run.size);
        let unfinished = "the upload is incomplete: send the remaining data, then finish it";
        require(complete, RejectionKind::VersionConflict, unfinished)?;
        self.check_no_new_losses(change)?;
        change.close_upload(self.user, self.upload_id, upload, run.size)?;
        seal(change, self.upload_id, &content, run, self.sha256)
    }

    /// Closes a multipart upload whose parts `AddPieces` has finished assembling, and returns its sealed content.
    fn seal_multipart(&self, change: &mut StateChange<'_>) -> Result<Content, RuleError> {
        let (upload, parts, pieces) = change.multipart_upload(self.user, self.upload_id)?;
        let unfinished = "the parts of this upload have not been assembled: complete it with the list of its parts";
        let complete = parts.completing.is_some_and(|known| {
            parts.count == 0 && (pieces.pieces, pieces.size) == (known.pieces, known.size) && self.size == known.size
        });
        require(complete, RejectionKind::VersionConflict, unfinished)?;
        self.check_no_new_losses(change)?;
        change.close_upload(self.user, self.upload_id, &upload, parts.bytes)?;
        Ok(Content {
            made_for: FileId(0),
            refs: 1,
            state: ContentState::Sealed,
            layout: ContentLayout::Pieces(pieces),
            part_of: None,
            counted: None,
            written_at: Default::default(),
            replaced: None,
        })
    }

    /// Records which file the upload became, for `operation_ttl_ms`: a retry gets the same response even after the file
    /// was replaced or deleted.
    fn record_completion(
        &self,
        change: &mut StateChange<'_>,
        upload: &Upload,
        outcome: Outcome,
    ) -> Result<Outcome, RuleError> {
        let is_file = matches!(outcome, Outcome::Stat(_));
        let digest = match upload.parts {
            Some(parts) => parts.completing.map(|completing| completing.digest),
            None if is_file && tables::schema(change.store)? >= Some(Schema::SECOND) => self.sha256,
            None => None,
        };
        if let Some(fingerprint) = digest {
            let (user, id) = (self.user, idempotency::completion_key(self.upload_id));
            let result = Ok(outcome.clone());
            let stored = idempotency::to_stored(&result, user, &Command::FinishUpload(self.clone()));
            let expires_at = change.now.plus_ms(change.policy.operation_ttl_ms);
            let record = IdempotencyRecord { fingerprint, expires_at, kept: stored };
            tables::put_operation(change.store, user, &id, &record)?;
            tables::put_expiry(change.store, expires_at, &ExpiryTarget::Operation(user, id))?;
        }
        Ok(outcome)
    }
}

/// Returns the sealed form of a content. A single extent is stored inline in the content's row.
fn seal(
    change: &mut StateChange<'_>,
    id: ContentId,
    content: &Content,
    run: ExtentTotals,
    sha256: Option<Sha256>,
) -> Result<Content, RuleError> {
    let mut layout = ContentLayout::Many(ExtentTotals { sha256, ..run });
    if run.extents == 1 {
        let extent = tables::extent(change.store, id.start())?;
        let extent = extent.ok_or_else(|| inconsistent(format!("content {id} has no first extent")))?;
        tables::delete_extent(change.store, id.start())?;
        layout = ContentLayout::One(extent);
    }
    Ok(Content { state: ContentState::Sealed, layout, ..content.clone() })
}

/// A complete upload that is about to be committed.
struct SealedUpload<'a> {
    user: UserId,
    id: ContentId,
    upload: &'a Upload,
    sealed: Content,
    attributes: Option<Box<VersionAttributes>>,
}

impl SealedUpload<'_> {
    fn version(&self, version: Version) -> FileVersion {
        FileVersion {
            version,
            content_id: self.id,
            size: self.sealed.size(),
            sha256: self.sealed.sha256(),
            content_type: self.upload.content_type.clone(),
            made_by: self.user,
            attributes: self.attributes.clone(),
            marker: false,
            lineage: None,
            shared: 0,
        }
    }

    fn put(self, change: &mut StateChange<'_>, made_for: FileId) -> Result<(), RuleError> {
        Ok(tables::put_content(change.store, self.id, &Content { made_for, ..self.sealed })?)
    }

    fn commit_file(
        self,
        change: &mut StateChange<'_>,
        found: PathLookup,
        locked: Option<&NewLock>,
    ) -> Result<Outcome, RuleError> {
        let (entry, path, access) = change.place_file(found, locked, self.user, |version| self.version(version))?;
        self.put(change, entry.file_id)?;
        change.stat(&entry, path, access)
    }

    /// Commits the content as a part of a multipart upload.
    fn commit_part(
        self,
        change: &mut StateChange<'_>,
        upload_id: ContentId,
        number: u32,
    ) -> Result<Outcome, RuleError> {
        let open = change.open_parts(self.user, upload_id, number)?;
        let (content_id, size) = (self.id, self.sealed.size());
        let Some(sha256) = self.sealed.sha256() else {
            return Err(reject(RejectionKind::InvalidRequest, "a part must be finished with a digest"));
        };
        rules::check_part_attributes(self.attributes.as_deref())?;
        let content = Content { part_of: Some(upload_id), ..self.sealed };
        tables::put_content(change.store, content_id, &content)?;
        let part = Part { content_id, size, sha256, put_at: change.wall, attributes: self.attributes };
        change.place_part((self.user, upload_id), open, number, &part)
    }

    /// Commits the content for a restore. The rows that reference it follow later.
    fn restore(self, change: &mut StateChange<'_>, backup: &Sha256, row: &[u8]) -> Result<Outcome, RuleError> {
        let mut restore = change.admit_backup(backup)?;
        let row = restored::content_row(change.store, row)?;
        restored::check_content(&row)?;
        require(
            row.size() == self.sealed.size() && row.sha256().is_none_or(|digest| self.sealed.sha256() == Some(digest)),
            RejectionKind::InvalidRequest,
            "the data does not match its record in the index: verify the backup",
        )?;
        let id = self.id;
        self.put(change, FileId(row.made_for.0))?;
        change.clear_restored_refs(id)?;
        restore.contents = restore.contents.saturating_add(1);
        restore.unnamed = restore.unnamed.saturating_add(1);
        tables::put_restore(change.store, &restore)?;
        Ok(Outcome::Progress { rows: 1, more: false })
    }
}
