use super::begin_upload::{check_object_lock, check_purpose, count_new_upload};
use super::{CommandHandler, Schema};
use crate::attributes::{VersionAttributes, merged};
use crate::change::{StateChange, parts_outcome};
use crate::record::declare::record;
use crate::rows::{MultipartState, MultipartUploadStat, PieceTotals, Upload};
use crate::rule_error::{RuleError, require};
use crate::terms::UploadPurpose;
use crate::{ClusterTime, ContentId, Outcome, RejectionKind, UserId, WallTime, rules, tables};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

record! {
    /// Starts a multipart upload, whose parts may arrive in any order. A retry with the same id returns the same
    /// upload.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct BeginParts as "beginning of an upload in parts" {
        pub user: UserId = 1,
        /// Fresh, chosen by the node.
        pub upload_id: ContentId = 2,
        pub content_type: String = 3,
        /// The inactivity timeout: one second to a day.
        pub idle_ms: u64 = 4,
        pub attributes: Option<Box<VersionAttributes>> = 5,
        /// A file or a new version of one.
        pub purpose: UploadPurpose = choice,
    }
}

impl CommandHandler for BeginParts {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let invalid = RejectionKind::InvalidRequest;
        let (user, id) = (self.user, self.upload_id);
        rules::check_content_type(&self.content_type)?;
        rules::check_attributes(self.attributes.as_deref())?;
        let is_valid_timeout = (1000..=DAY_MS).contains(&self.idle_ms);
        require(
            is_valid_timeout,
            invalid,
            "the inactivity timeout of an upload must be between one second and one day",
        )?;
        let file = matches!(self.purpose, UploadPurpose::Write { .. } | UploadPurpose::Update { .. });
        require(file, invalid, "a multipart upload needs a destination file: specify its path or file_id")?;
        if tables::upload(change.store, user, id)?.is_some() {
            let (upload, parts, _) = change.multipart_upload(user, id)?;
            let requested = merged(self.attributes.as_deref(), None);
            // Completion adds attributes, so they can be compared only before it starts.
            let same = (&upload.purpose, &upload.content_type) == (&self.purpose, &self.content_type)
                && (parts.completing.is_some() || upload.attributes == requested);
            let detail = "this Idempotency-Key was used for another upload: use a new key for each upload";
            require(same, RejectionKind::IdempotencyKeyReused, detail)?;
            return Ok(parts_outcome(id, &upload, &parts));
        }
        let taken = tables::content(change.store, id)?.is_some();
        require(!taken, RejectionKind::AlreadyExists, "this upload has already ended: start a new upload")?;
        check_purpose(change, user, &self.purpose, 0)?;
        if self.attributes.as_ref().is_some_and(|attributes| attributes.origin.is_some()) {
            rules::check_manage(change.store)?;
        }
        check_object_lock(change, user, &self.purpose, self.attributes.as_deref())?;
        count_new_upload(change, user)?;
        let started = self.started(change.now, change.wall_in(self.idle_ms));
        let upload = Upload { within: change.store.scope().and_then(|scope| scope.bound_to), ..started.upload };
        change.put_pieces(id, PieceTotals::default())?;
        tables::put_upload(change.store, user, id, &upload)?;
        Ok(parts_outcome(id, &upload, &started.parts))
    }
}

impl BeginParts {
    /// The upload as this command creates it at `now`, before any part has arrived.
    pub fn started(&self, now: ClusterTime, wall_expires_at: WallTime) -> MultipartUploadStat {
        let parts = MultipartState::default();
        let upload = Upload {
            content_type: self.content_type.clone(),
            length: None,
            hash: Vec::new(),
            tail: Vec::new(),
            idle_ms: self.idle_ms,
            since: now,
            expires_at: now.plus_ms(self.idle_ms),
            wall_expires_at,
            attributes: merged(self.attributes.as_deref(), None),
            purpose: self.purpose.clone(),
            parts: Some(parts),
            within: None,
        };
        MultipartUploadStat { upload_id: self.upload_id, upload, parts }
    }
}
