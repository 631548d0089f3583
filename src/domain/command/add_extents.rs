use super::{CommandHandler, Schema};
use crate::change::{StateChange, upload_outcome};
use crate::record::declare::record;
use crate::rows::{ExtentTotals, Upload};
use crate::rule_error::{RuleError, reject, require};
use crate::tables;
use crate::terms::{EXTENT_UNIT, MAX_EXTENTS_ADDED, NewExtent, UploadPurpose};
use crate::{ContentId, ExtentAt, Fault, Outcome, RejectionKind, UserId, rules};

/// Maximum extents per content: 64 TiB at the default extent size.
const MAX_EXTENTS: u64 = 1 << 20;

record! {
    /// Atomically appends extents to an upload. Repeating the latest command has no effect.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct AddExtents as "extents of an upload" {
        pub user: UserId = 1,
        pub upload_id: ContentId = 2,
        /// The offset of the first new extent: the total size of the upload's existing extents.
        pub at: u64 = 3,
        /// The length of the upload's previous tail, whose bytes are now in the first new extent or in `tail`.
        pub had: u64 = 4,
        /// At most `MAX_EXTENTS_ADDED`. All but the last one of an upload are multiples of `EXTENT_UNIT`.
        pub extents: Vec<NewExtent> = 5,
        /// The SHA-256 state over all extents, including the new ones.
        pub hash: Vec<u8> = 6,
        /// Trailing bytes that are too few for an extent.
        pub tail: Vec<u8> = 7,
        /// The total size of the upload, if it was not known at the start.
        pub length: Option<u64> = 8,
    }
}

impl CommandHandler for AddExtents {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (user, id) = (self.user, self.upload_id);
        let (mut upload, _, mut run) = change.sequential_upload(user, id)?;
        self.check()?;
        if self.is_repeat(change, &upload, run)? {
            return Ok(upload_outcome(id, &upload, run));
        }
        if (self.at, self.had) != (run.size, upload.tail.len() as u64) {
            let size = run.size.saturating_add(upload.tail.len() as u64);
            let detail = format!("another request has advanced this upload to byte {size}: resume from that offset");
            return Err(reject(RejectionKind::VersionConflict, detail));
        }
        let bytes = self.extents.iter().fold(0, |sum: u64, new| sum.saturating_add(new.size));
        self.set_length(&mut upload)?;
        self.check_size(&upload, run, bytes)?;
        if matches!(upload.purpose, UploadPurpose::Restore { .. }) {
            // Restored data has no owner yet, and was already admitted under its future owner's quota.
            change.add_usage(user, bytes, 0)?;
        } else {
            change.charge_quota(user, bytes, 0)?;
        }
        for new in &self.extents {
            let extent = change.admit_copies(new.blob_id, new.size, new.sha256, &new.receipts)?;
            let at = ExtentAt { content_id: id, offset: run.size };
            change.index_extent(at, &extent)?;
            tables::add_extent(change.store, at, &extent)?;
            run.size = run.size.saturating_add(new.size);
            run.extents = run.extents.saturating_add(1);
        }
        change.put_open_content(id, run)?;
        upload.hash.clone_from(&self.hash);
        upload.tail.clone_from(&self.tail);
        let idle_ms = upload.idle_ms;
        change.renew_upload(user, id, &mut upload, idle_ms)?;
        Ok(upload_outcome(id, &upload, run))
    }
}

impl AddExtents {
    /// Runs the checks that need no state.
    fn check(&self) -> Result<(), RuleError> {
        let invalid = RejectionKind::InvalidRequest;
        require(self.extents.len() <= MAX_EXTENTS_ADDED, invalid, "one command adds at most 40 extents")?;
        require(
            (self.tail.len() as u64) < EXTENT_UNIT,
            invalid,
            "the remainder after the extents must be at most 63 bytes",
        )?;
        rules::check_hash_state(&self.hash)?;
        self.extents.iter().try_for_each(rules::check_extent)?;
        let (last, others) = self.extents.split_last().map_or((0, &[][..]), |(last, others)| (last.size, others));
        let is_aligned = |size: u64| size > 0 && size.is_multiple_of(EXTENT_UNIT);
        let aligned = others.iter().all(|new| is_aligned(new.size))
            && (self.tail.is_empty() || is_aligned(last) || self.extents.is_empty());
        require(aligned, invalid, "every extent except the last must be a multiple of 64 bytes")
    }

    /// Whether this command has already been applied as the upload's latest change.
    fn is_repeat(&self, change: &StateChange<'_>, upload: &Upload, run: ExtentTotals) -> Result<bool, Fault> {
        let length_matches = self.length.is_none() || self.length == upload.length;
        if !length_matches || (&self.hash, &self.tail) != (&upload.hash, &upload.tail) {
            return Ok(false);
        }
        let stored = tables::extents_of(change.store, self.upload_id, self.at, self.extents.len() + 1)?;
        let same_blobs = stored.iter().map(|(_, extent)| extent.blob_id).eq(self.extents.iter().map(|new| new.blob_id));
        Ok(same_blobs && self.at <= run.size && (!self.extents.is_empty() || self.at == run.size))
    }

    fn set_length(&self, upload: &mut Upload) -> Result<(), RuleError> {
        let same = self.length.is_none() || upload.length.is_none() || self.length == upload.length;
        let detail = "this upload was started with a different length: start a new upload";
        require(same, RejectionKind::InvalidRequest, detail)?;
        upload.length = upload.length.or(self.length);
        Ok(())
    }

    fn check_size(&self, upload: &Upload, run: ExtentTotals, bytes: u64) -> Result<(), RuleError> {
        let invalid = RejectionKind::InvalidRequest;
        let ended = !run.size.is_multiple_of(EXTENT_UNIT) || (run.extents > 0 && run.size == 0);
        let more = !self.extents.is_empty() || !self.tail.is_empty();
        require(!(ended && more), invalid, "this upload has received its last extent: finish it")?;
        let empty = self.extents.iter().any(|new| new.size == 0);
        let alone = self.extents.len() == 1 && run.extents == 0 && self.tail.is_empty();
        require(!empty || alone, invalid, "an extent is empty: only an empty file can have an empty extent")?;
        let received = bytes.saturating_add(self.tail.len() as u64);
        let covers_tail = received >= upload.tail.len() as u64;
        require(
            covers_tail,
            invalid,
            "the request omits data that the upload has already received: resume from the upload's offset",
        )?;
        let size = run.size.saturating_add(received);
        let longer = upload.length.is_some_and(|length| size > length);
        require(
            !longer,
            invalid,
            "the upload exceeds its declared length: start a new upload with the correct length",
        )?;
        rules::check_size(size)?;
        let too_many = run.extents.saturating_add(self.extents.len() as u64) > MAX_EXTENTS;
        require(!too_many, invalid, "the upload has more than a million pieces: send larger ones")
    }
}
