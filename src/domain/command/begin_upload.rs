use super::{Act, Schema};
use crate::attributes::{Attributes, joined};
use crate::change::{Change, upload_outcome};
use crate::record::declare::record;
use crate::rows::{Run, Upload};
use crate::rules::{Found, Reached};
use crate::stop::{Stop, reject, require};
use crate::terms::Purpose;
use crate::{ContentId, FileId, Outcome, RejectionKind, Scope, UserId, restored, rules, tables};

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
        pub attributes: Option<Box<Attributes>> = 7,
        pub purpose: Purpose = choice,
    }
}

impl Act for BeginUpload {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let invalid = RejectionKind::InvalidRequest;
        let (user, id) = (self.user, self.upload_id);
        rules::check_content_type(&self.content_type)?;
        rules::check_attributes(self.attributes.as_deref())?;
        rules::check_hash_state(&self.hash)?;
        rules::check_size(self.length.unwrap_or(0))?;
        let lasting = (1000..=DAY_MS).contains(&self.idle_ms);
        require(lasting, invalid, "the inactivity timeout of an upload must be between one second and one day")?;
        if tables::upload(change.store, user, id)?.is_some() {
            let (upload, _, run) = change.known_upload(user, id)?;
            let same = (&upload.purpose, &upload.content_type, &upload.attributes)
                == (&self.purpose, &self.content_type, &joined(self.attributes.as_deref(), None));
            let detail = "this Idempotency-Key was used for another upload: use a new key for each upload";
            require(same, RejectionKind::IdempotencyKeyReused, detail)?;
            return Ok(upload_outcome(id, &upload, run));
        }
        let taken = tables::content(change.store, id)?.is_some();
        require(!taken, RejectionKind::AlreadyExists, "this upload has already ended: start a new upload")?;
        self.allow(change)?;
        check_object_lock(change, user, &self.purpose, self.attributes.as_deref())?;

        count_begun(change, user)?;
        let upload = Upload {
            content_type: self.content_type.clone(),
            length: self.length,
            hash: self.hash.clone(),
            tail: Vec::new(),
            idle_ms: self.idle_ms,
            since: change.now,
            expires_at: change.now.plus_ms(self.idle_ms),
            wall_expires_at: change.wall_in(self.idle_ms),
            attributes: joined(self.attributes.as_deref(), None),
            purpose: self.purpose.clone(),
            parts: None,
            within: change.store.scope().and_then(|scope| scope.bound_to),
        };
        let run = Run { size: 0, sha256: None, extents: 0 };
        change.put_open_content(id, run)?;
        tables::put_upload(change.store, user, id, &upload)?;
        Ok(upload_outcome(id, &upload, run))
    }
}

impl BeginUpload {
    /// Checks that the upload could be committed now, so that a client does not send a terabyte in vain.
    fn allow(&self, change: &mut Change<'_>) -> Result<(), Stop> {
        match &self.purpose {
            Purpose::Restore { backup, row } => {
                // This upload may be the first step of the restore.
                let restore = change.admit_backup(backup)?;
                tables::put_restore(change.store, &restore)?;
                restored::check_content(&restored::content_row(change.store, row)?)
            }
            _ if change.is_restoring()? => Err(reject(RejectionKind::Restoring, restored::RESTORING)),
            purpose => allow(change, self.user, purpose, self.length.unwrap_or(0)),
        }
    }
}

/// Refuses an object lock that the finished upload could not get.
pub(super) fn check_object_lock(
    change: &Change<'_>,
    user: UserId,
    purpose: &Purpose,
    attributes: Option<&Attributes>,
) -> Result<(), Stop> {
    if !attributes.is_some_and(Attributes::has_object_lock) {
        return Ok(());
    }
    let above = directories_of(change, user, purpose)?;
    rules::check_lock_enabled(rules::history(change.store, above.into_iter())?.as_ref())?;
    rules::check_requested_lock(attributes, change.clocks())
}

/// The existing directories above an upload's destination, nearest first.
pub(super) fn directories_of(change: &Change<'_>, user: UserId, purpose: &Purpose) -> Result<Vec<FileId>, Stop> {
    Ok(match purpose {
        Purpose::Write { at, .. } => match rules::look(change.store, user, at)? {
            Found::Nothing(spot) => spot.above.into_iter().rev().collect(),
            Found::Entry(reached) => reached.above,
        },
        Purpose::Update { file, .. } => rules::reach(change.store, user, file)?.above,
        Purpose::Restore { .. } | Purpose::Part { .. } => Vec::new(),
    })
}

/// Counts a new upload against the user's limit of unfinished uploads.
pub(super) fn count_begun(change: &mut Change<'_>, user: UserId) -> Result<(), Stop> {
    let mut usage = tables::usage(change.store, user)?;
    if usage.uploads >= MAX_UPLOADS {
        let detail = "you already have 1,000 unfinished uploads: finish or cancel some of them";
        return Err(reject(RejectionKind::TooManyRequests, detail));
    }
    // Uploads that a policy or an ACL admits count for the bucket's owner, and must not use up all of the owner's.
    let is_guest = change.store.scope().is_some_and(Scope::is_delegated);
    let detail = "the bucket's owner has 500 or more unfinished uploads: try again later";
    require(!is_guest || usage.uploads < MAX_UPLOADS / 2, RejectionKind::TooManyRequests, detail)?;
    usage.uploads = usage.uploads.saturating_add(1);
    Ok(tables::put_usage(change.store, user, &usage)?)
}

/// Checks that the user could commit `bytes` bytes for this purpose now.
pub(super) fn allow(change: &Change<'_>, user: UserId, purpose: &Purpose, bytes: u64) -> Result<(), Stop> {
    match purpose {
        Purpose::Restore { .. } => {
            Err(reject(RejectionKind::InvalidRequest, "this kind of upload cannot be used for a restore"))
        }
        Purpose::Write { at, replace, shown, .. } => {
            rules::check_shown(shown)?;
            match rules::place(change.store, user, at, replace.as_ref(), &change.shown_with(user, shown)?)? {
                Found::Nothing(spot) => check_room(change, user, spot.owner, (bytes, 1), 0),
                Found::Entry(reached) => check_room_for_next(change, user, &reached, bytes),
            }
        }
        Purpose::Update { file, precondition, lock } => {
            let (precondition, tokens) = (precondition.as_ref(), change.tokens(lock.as_ref()));
            let reached = rules::allow_update(change.store, user, file, precondition, tokens)?;
            check_room_for_next(change, user, &reached, bytes)
        }
        Purpose::Part { upload_id, number } => {
            change.open_parts(user, *upload_id, *number)?;
            check_room(change, user, user, (bytes, 0), 0)
        }
    }
}

fn check_room_for_next(change: &Change<'_>, user: UserId, reached: &Reached, bytes: u64) -> Result<(), Stop> {
    let goes = reached.entry.file().map_or(0, |file| file.current.size);
    let goes = if change.retained(reached)?.keeps_versions() { 0 } else { goes };
    check_room(change, user, reached.entry.owner, (bytes, 0), goes)
}

/// Checks the quotas of the uploader and the owner. An unfinished upload is charged to the uploader, while the version
/// that it replaces still counts. Afterwards it is charged to the owner, who regains `freed` bytes.
fn check_room(
    change: &Change<'_>,
    user: UserId,
    owner: UserId,
    (bytes, files): (u64, u64),
    goes: u64,
) -> Result<(), Stop> {
    let own = tables::usage(change.store, user)?;
    rules::check_room(&own, &change.policy, bytes, if owner == user { files } else { 0 })?;
    if owner == user {
        return Ok(());
    }
    let mut usage = tables::usage(change.store, owner)?;
    usage.bytes = usage.bytes.saturating_sub(goes);
    rules::check_room(&usage, &change.policy, bytes, files)
}
