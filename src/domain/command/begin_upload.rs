use super::{CommandHandler, Schema};
use crate::attributes::{VersionAttributes, merged};
use crate::change::{StateChange, upload_outcome};
use crate::record::declare::record;
use crate::rows::{ExtentTotals, Upload};
use crate::rule_error::{RuleError, reject, require};
use crate::rules::{PathLookup, ResolvedEntry};
use crate::terms::UploadPurpose;
use crate::{AccessScope, ContentId, FileId, Outcome, RejectionKind, UserId, restored, rules, tables};

/// Maximum unfinished uploads per user.
const MAX_UPLOADS: u64 = 1000;
const DAY_MS: u64 = 24 * 60 * 60 * 1000;

record! {
    /// Starts a sequential upload of several extents. A retry with the same id returns the same upload.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct BeginUpload as "beginning of an upload" {
        pub user: UserId = 1,
        /// A fresh id chosen by the node or, in a restore, the content's id in the backup.
        pub upload_id: ContentId = 2,
        pub content_type: String = 3,
        /// The total size, if known.
        pub length: Option<u64> = 4,
        /// The inactivity timeout: one second to a day.
        pub idle_ms: u64 = 5,
        /// The initial SHA-256 state.
        pub hash: Vec<u8> = 6,
        pub attributes: Option<Box<VersionAttributes>> = 7,
        pub purpose: UploadPurpose = choice,
    }
}

impl CommandHandler for BeginUpload {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let invalid = RejectionKind::InvalidRequest;
        let (user, id) = (self.user, self.upload_id);
        rules::check_content_type(&self.content_type)?;
        rules::check_attributes(self.attributes.as_deref())?;
        rules::check_hash_state(&self.hash)?;
        rules::check_size(self.length.unwrap_or(0))?;
        let is_valid_timeout = (1000..=DAY_MS).contains(&self.idle_ms);
        require(
            is_valid_timeout,
            invalid,
            "the inactivity timeout of an upload must be between one second and one day",
        )?;
        if tables::upload(change.store, user, id)?.is_some() {
            let (upload, _, run) = change.sequential_upload(user, id)?;
            let same = (&upload.purpose, &upload.content_type, &upload.attributes)
                == (&self.purpose, &self.content_type, &merged(self.attributes.as_deref(), None));
            let detail = "this Idempotency-Key was used for another upload: use a new key for each upload";
            require(same, RejectionKind::IdempotencyKeyReused, detail)?;
            return Ok(upload_outcome(id, &upload, run));
        }
        let taken = tables::content(change.store, id)?.is_some();
        require(!taken, RejectionKind::AlreadyExists, "this upload has already ended: start a new upload")?;
        self.check_purpose(change)?;
        check_object_lock(change, user, &self.purpose, self.attributes.as_deref())?;

        count_new_upload(change, user)?;
        let upload = Upload {
            content_type: self.content_type.clone(),
            length: self.length,
            hash: self.hash.clone(),
            tail: Vec::new(),
            idle_ms: self.idle_ms,
            since: change.now,
            expires_at: change.now.plus_ms(self.idle_ms),
            wall_expires_at: change.wall_in(self.idle_ms),
            attributes: merged(self.attributes.as_deref(), None),
            purpose: self.purpose.clone(),
            parts: None,
            within: change.store.scope().and_then(|scope| scope.bound_to),
        };
        let run = ExtentTotals { size: 0, sha256: None, extents: 0 };
        change.put_open_content(id, run)?;
        tables::put_upload(change.store, user, id, &upload)?;
        Ok(upload_outcome(id, &upload, run))
    }
}

impl BeginUpload {
    /// Checks that the upload could be committed now, so that a client does not send a terabyte in vain.
    fn check_purpose(&self, change: &mut StateChange<'_>) -> Result<(), RuleError> {
        match &self.purpose {
            UploadPurpose::Restore { backup, row } => {
                // This upload may be the first step of the restore.
                let restore = change.admit_backup(backup)?;
                tables::put_restore(change.store, &restore)?;
                restored::check_content(&restored::content_row(change.store, row)?)
            }
            _ if change.is_restoring()? => Err(reject(RejectionKind::Restoring, restored::RESTORING)),
            purpose => check_purpose(change, self.user, purpose, self.length.unwrap_or(0)),
        }
    }
}

/// Refuses an object lock that the finished upload could not get.
pub(super) fn check_object_lock(
    change: &StateChange<'_>,
    user: UserId,
    purpose: &UploadPurpose,
    attributes: Option<&VersionAttributes>,
) -> Result<(), RuleError> {
    if !attributes.is_some_and(VersionAttributes::has_object_lock) {
        return Ok(());
    }
    let above = directories_of(change, user, purpose)?;
    rules::check_lock_enabled(rules::history(change.store, above.into_iter())?.as_ref())?;
    rules::check_requested_lock(attributes, change.clocks())
}

/// The existing directories above an upload's destination, nearest first.
pub(super) fn directories_of(
    change: &StateChange<'_>,
    user: UserId,
    purpose: &UploadPurpose,
) -> Result<Vec<FileId>, RuleError> {
    Ok(match purpose {
        UploadPurpose::Write { at, .. } => match rules::lookup_path(change.store, user, at)? {
            PathLookup::Vacant(vacant) => vacant.ancestors.into_iter().rev().collect(),
            PathLookup::Entry(resolved) => resolved.ancestors,
        },
        UploadPurpose::Update { file, .. } => rules::resolve(change.store, user, file)?.ancestors,
        UploadPurpose::Restore { .. } | UploadPurpose::Part { .. } => Vec::new(),
    })
}

/// Counts a new upload against the user's limit of unfinished uploads.
pub(super) fn count_new_upload(change: &mut StateChange<'_>, user: UserId) -> Result<(), RuleError> {
    let mut usage = tables::usage(change.store, user)?;
    if usage.uploads >= MAX_UPLOADS {
        let detail = "you already have 1,000 unfinished uploads: finish or cancel some of them";
        return Err(reject(RejectionKind::TooManyRequests, detail));
    }
    // Other clients' uploads that a policy or an ACL allows count against the limit of the bucket's owner. They are
    // refused at half of that limit, so that the owner can still upload.
    let is_guest = change.store.scope().is_some_and(AccessScope::is_delegated);
    let detail = "the bucket's owner has 500 or more unfinished uploads: try again later";
    require(!is_guest || usage.uploads < MAX_UPLOADS / 2, RejectionKind::TooManyRequests, detail)?;
    usage.uploads = usage.uploads.saturating_add(1);
    Ok(tables::put_usage(change.store, user, &usage)?)
}

/// Checks that the user could commit `bytes` bytes for this purpose now.
pub(super) fn check_purpose(
    change: &StateChange<'_>,
    user: UserId,
    purpose: &UploadPurpose,
    bytes: u64,
) -> Result<(), RuleError> {
    match purpose {
        UploadPurpose::Restore { .. } => {
            Err(reject(RejectionKind::InvalidRequest, "this kind of upload cannot be used for a restore"))
        }
        UploadPurpose::Write { at, replace, shown, .. } => {
            rules::check_token_count(shown)?;
            match rules::resolve_destination(
                change.store,
                user,
                at,
                replace.as_ref(),
                &change.merge_lock_tokens(user, shown)?,
            )? {
                PathLookup::Vacant(vacant) => check_upload_quota(change, user, vacant.owner, (bytes, 1), 0),
                PathLookup::Entry(resolved) => check_overwrite_quota(change, user, &resolved, bytes),
            }
        }
        UploadPurpose::Update { file, precondition, lock } => {
            let (precondition, tokens) = (precondition.as_ref(), change.tokens(lock.as_ref()));
            let resolved = rules::allow_update(change.store, user, file, precondition, tokens)?;
            check_overwrite_quota(change, user, &resolved, bytes)
        }
        UploadPurpose::Part { upload_id, number } => {
            change.open_parts(user, *upload_id, *number)?;
            check_upload_quota(change, user, user, (bytes, 0), 0)
        }
    }
}

fn check_overwrite_quota(
    change: &StateChange<'_>,
    user: UserId,
    resolved: &ResolvedEntry,
    bytes: u64,
) -> Result<(), RuleError> {
    let freed = resolved.entry.file().map_or(0, |file| file.current.size);
    let freed = if change.retention(resolved)?.keeps_versions() { 0 } else { freed };
    check_upload_quota(change, user, resolved.entry.owner, (bytes, 0), freed)
}

/// Checks the quotas of the uploader and the owner. An unfinished upload is charged to the uploader, while the version
/// that it replaces still counts. Afterwards it is charged to the owner, who regains `freed` bytes.
fn check_upload_quota(
    change: &StateChange<'_>,
    user: UserId,
    owner: UserId,
    (bytes, files): (u64, u64),
    freed: u64,
) -> Result<(), RuleError> {
    let own = tables::usage(change.store, user)?;
    rules::check_quota(&own, &change.policy, bytes, if owner == user { files } else { 0 })?;
    if owner == user {
        return Ok(());
    }
    let mut usage = tables::usage(change.store, owner)?;
    usage.bytes = usage.bytes.saturating_sub(freed);
    rules::check_quota(&usage, &change.policy, bytes, files)
}
