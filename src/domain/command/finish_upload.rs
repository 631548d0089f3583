use super::{Act, Schema};
use crate::attributes::{Attributes, joined};
use crate::change::Change;
use crate::record::declare::record;
use crate::rows::{Content, ContentState, Done, FileVersion, Layout, Part, Run, Upload};
use crate::rules::Found;
use crate::stop::{Stop, astray, reject, require};
use crate::tables::{self, Ending};
use crate::terms::{NewLock, Purpose};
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
        /// The cluster's loss counter when the node checked the copies of each extent.
        pub losses: u64 = 5,
        /// Overrides the purpose given at the start of the upload.
        pub purpose: Option<Purpose> = 6,
        /// Attributes that are known only after the last byte.
        pub attributes: Option<Box<Attributes>> = 7,
    }
}

impl Act for FinishUpload {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let (user, id) = (self.user, self.upload_id);
        if let Some(Purpose::Restore { .. }) = &self.purpose
            && tables::content(change.store, id)?.is_some_and(|content| content.state == ContentState::Sealed)
        {
            // A retry must get the same result as the first attempt.
            return Ok(Outcome::Progress { rows: 1, more: false });
        }
        let upload = rules::known_upload(change.store, user, id)?;
        let purpose = self.purpose.as_ref().unwrap_or(&upload.purpose);
        let restores = matches!(purpose, Purpose::Restore { .. });
        let kept = same_kind(purpose, &upload.purpose);
        require(
            kept,
            RejectionKind::InvalidRequest,
            "the purpose of an upload for a restore or for a part cannot be changed",
        )?;
        if !restores && change.is_restoring()? {
            return Err(reject(RejectionKind::Restoring, restored::RESTORING));
        }
        let sealed = match &upload.parts {
            Some(_) => self.put_together(change)?,
            None => self.sent(change, &upload)?,
        };
        let attributes = joined(upload.attributes.as_deref(), self.attributes.as_deref());
        rules::check_attributes(attributes.as_deref())?;
        let taken = Taken { user, id, upload: &upload, sealed, attributes };
        match purpose {
            Purpose::Write { at, replace, locked, shown } => {
                let found = rules::place(change.store, user, at, replace.as_ref(), &change.shown_with(user, shown)?)?;
                taken.name(change, found, locked.as_ref())
            }
            Purpose::Update { file, precondition, lock } => {
                let tokens = change.tokens(lock.as_ref());
                let reached = rules::allow_update(change.store, user, file, precondition.as_ref(), tokens)?;
                taken.name(change, Found::Entry(reached), None)
            }
            Purpose::Restore { backup, row } => taken.restore(change, backup, row),
            Purpose::Part { upload_id, number } => taken.part(change, *upload_id, *number),
        }
        .and_then(|outcome| self.remember(change, &upload, outcome))
    }
}

/// Whether one purpose may replace the other. An upload for a file may be committed as any file.
const fn same_kind(a: &Purpose, b: &Purpose) -> bool {
    match (a, b) {
        (Purpose::Restore { .. }, Purpose::Restore { .. }) | (Purpose::Part { .. }, Purpose::Part { .. }) => true,
        (Purpose::Restore { .. } | Purpose::Part { .. }, _) | (_, Purpose::Restore { .. } | Purpose::Part { .. }) => {
            false
        }
        (Purpose::Write { .. } | Purpose::Update { .. }, Purpose::Write { .. } | Purpose::Update { .. }) => true,
    }
}

impl FinishUpload {
    fn check_looked(&self, change: &Change<'_>) -> Result<(), Stop> {
        let detail = "file servers have changed since the extents were checked: check them again";
        require(tables::losses(change.store)? == self.losses, RejectionKind::StaleReceipt, detail)
    }

    /// Closes a sequential upload and returns its sealed content.
    fn sent(&self, change: &mut Change<'_>, upload: &Upload) -> Result<Content, Stop> {
        let (_, content, run) = change.known_upload(self.user, self.upload_id)?;
        let whole = run.extents > 0
            && upload.tail.is_empty()
            && run.size == self.size
            && upload.length.is_none_or(|length| length == run.size);
        let unfinished = "the upload is incomplete: send the remaining data, then finish it";
        require(whole, RejectionKind::VersionConflict, unfinished)?;
        self.check_looked(change)?;
        change.close_upload(self.user, self.upload_id, upload, run.size)?;
        seal(change, self.upload_id, &content, run, self.sha256)
    }

    /// Closes a multipart upload whose parts have all become pieces, and returns its sealed content.
    fn put_together(&self, change: &mut Change<'_>) -> Result<Content, Stop> {
        let (upload, parts, pieces) = change.known_parts(self.user, self.upload_id)?;
        let unfinished = "the parts of this upload have not been assembled: complete it with the list of its parts";
        let whole = parts.completing.is_some_and(|known| {
            parts.count == 0 && (pieces.pieces, pieces.size) == (known.pieces, known.size) && self.size == known.size
        });
        require(whole, RejectionKind::VersionConflict, unfinished)?;
        self.check_looked(change)?;
        change.close_upload(self.user, self.upload_id, &upload, parts.bytes)?;
        Ok(Content {
            made_for: FileId(0),
            refs: 1,
            state: ContentState::Sealed,
            layout: Layout::Pieces(pieces),
            part_of: None,
            counted: None,
            written_at: Default::default(),
            replaced: None,
        })
    }

    /// Records which file the upload became, for `operation_ttl_ms`: a retry gets the same response even after the file was
    /// replaced or deleted.
    fn remember(&self, change: &mut Change<'_>, upload: &Upload, outcome: Outcome) -> Result<Outcome, Stop> {
        let is_file = matches!(outcome, Outcome::Stat(_));
        let digest = match upload.parts {
            Some(parts) => parts.completing.map(|completing| completing.digest),
            None if is_file && tables::schema(change.store)? >= Some(Schema::SECOND) => self.sha256,
            None => None,
        };
        if let Some(fingerprint) = digest {
            let (user, id) = (self.user, idempotency::completion(self.upload_id));
            let answer = Ok(outcome.clone());
            let kept = idempotency::keep(&answer, user, &Command::FinishUpload(self.clone()));
            let expires_at = change.now.plus_ms(change.policy.operation_ttl_ms);
            let done = Done { fingerprint, expires_at, kept };
            tables::put_operation(change.store, user, &id, &done)?;
            tables::put_expiry(change.store, expires_at, &Ending::Operation(user, id))?;
        }
        Ok(outcome)
    }
}

/// Returns the sealed form of a content. A single extent is stored inline in the content's row.
fn seal(
    change: &mut Change<'_>,
    id: ContentId,
    content: &Content,
    run: Run,
    sha256: Option<Sha256>,
) -> Result<Content, Stop> {
    let mut layout = Layout::Many(Run { sha256, ..run });
    if run.extents == 1 {
        let extent = tables::extent(change.store, id.start())?;
        let extent = extent.ok_or_else(|| astray(format!("content {id} has no first extent")))?;
        tables::delete_extent(change.store, id.start())?;
        layout = Layout::One(extent);
    }
    Ok(Content { state: ContentState::Sealed, layout, ..content.clone() })
}

/// A complete upload that is about to be committed.
struct Taken<'a> {
    user: UserId,
    id: ContentId,
    upload: &'a Upload,
    sealed: Content,
    attributes: Option<Box<Attributes>>,
}

impl Taken<'_> {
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

    fn put(self, change: &mut Change<'_>, made_for: FileId) -> Result<(), Stop> {
        Ok(tables::put_content(change.store, self.id, &Content { made_for, ..self.sealed })?)
    }

    fn name(self, change: &mut Change<'_>, found: Found, locked: Option<&NewLock>) -> Result<Outcome, Stop> {
        let (entry, path, access) = change.place_file(found, locked, self.user, |version| self.version(version))?;
        self.put(change, entry.file_id)?;
        change.stat(&entry, path, access)
    }

    /// Commits the content as a part of a multipart upload.
    fn part(self, change: &mut Change<'_>, upload_id: ContentId, number: u32) -> Result<Outcome, Stop> {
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
    fn restore(self, change: &mut Change<'_>, backup: &Sha256, row: &[u8]) -> Result<Outcome, Stop> {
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
        change.unname_restored(id)?;
        restore.contents = restore.contents.saturating_add(1);
        restore.unnamed = restore.unnamed.saturating_add(1);
        tables::put_restore(change.store, &restore)?;
        Ok(Outcome::Progress { rows: 1, more: false })
    }
}
