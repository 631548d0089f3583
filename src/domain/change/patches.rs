//! Stores the file versions that patches create, and drafts. A draft is a private copy of a file's content that stages
//! a large change, or keeps an open file after it is unlinked.

use super::{EditedContent, StateChange};
use crate::posix::DRAFT_MS;
use crate::rows::{Draft, EntryKind, FileVersion, PatchLineage, Usage};
use crate::rule_error::{RuleError, inconsistent, require, split_rejection};
use crate::rules::{self, ResolvedEntry};
use crate::tables::{self, MAX_DRAFTS};
use crate::{Fault, Md5, Outcome, RejectionKind, UserId, id_floor};

impl StateChange<'_> {
    /// Makes `built` the next version of a file. At least `shared` of its bytes are unchanged from the current version.
    /// The caller writes the entry's row.
    pub(crate) fn patch_version(
        &mut self,
        (user, writer): (UserId, u64),
        resolved: &mut ResolvedEntry,
        built: EditedContent,
        shared: u64,
    ) -> Result<(), RuleError> {
        let (retention, history) = (self.retention(resolved)?, rules::history(self.store, resolved.directories())?);
        let entry = &mut resolved.entry;
        let (id, owner) = (entry.file_id, entry.owner);
        let mut file = entry.file().cloned().ok_or_else(|| inconsistent(format!("entry {id} is not a file")))?;
        let usage = tables::usage(self.store, self.quota_owner(owner)?)?;
        self.end_void_lock(entry)?;

        let EditedContent { content_id, size, sha256 } = built;
        let lineage = Some(PatchLineage { origin: file.current.origin(), writer });
        let version = id_floor::next_version(self.store, id, &file)?;
        let mut next = FileVersion { content_id, size, sha256, lineage, ..file.current.copied(version, user) };
        // Without an MD5, the S3 API derives the ETag from the content's id or digest, and compaction changes those. So
        // the version gets a fixed substitute MD5, and is marked as multipart because clients treat such an ETag as
        // opaque.
        let tag = sha256.is_none().then_some(Md5(content_id.0));
        next.edit(|it| (it.mtime, it.md5, it.parts, it.checksums) = (None, tag, tag.is_some().into(), Vec::new()));
        let stamped = self.stamp(next.clone(), history.as_ref())?;
        self.list_patched(id, &stamped)?;

        let before = &mut file.current;
        before.shared = shared.min(before.size);
        self.subtract_usage(owner, before.shared, 0)?;
        self.add_usage(owner, size, 0)?;
        let is_own = writer != 0 && before.made_by == stamped.made_by && before.lineage == lineage;
        let may_drop = is_own && before.is_versioned() == stamped.is_versioned();
        if may_drop && split_rejection(self.release_version(id, owner, before, false))?.is_ok() {
            (file.current, file.highest) = (stamped, None);
            (entry.kind, entry.modified_at) = (EntryKind::File(Box::new(file)), self.wall);
        } else if let Some(history) = &history {
            entry.kind = EntryKind::File(Box::new(file));
            self.push_version(entry, history, |_| next)?;
        } else {
            self.supersede(entry, &mut file, stamped, &retention, |_, _, _, _| Ok(()))?;
        }
        let growth = tables::usage(self.store, self.quota_owner(owner)?)?.bytes.saturating_sub(usage.bytes);
        rules::check_quota(&usage, &self.policy, growth, 0)
    }

    /// Writes a draft with a new expiry time. The draft is new, or the caller has deleted its previous row.
    ///
    /// Drafts are not part of the usage. Instead, the bytes that only they hold may grow while they fit into the
    /// owner's free quota, and may stay while they fit into the whole quota.
    pub(crate) fn save_draft(
        &mut self,
        user: UserId,
        id: u64,
        mut draft: Draft,
        grows: bool,
    ) -> Result<Outcome, RuleError> {
        let others = tables::drafts_of(self.store, user)?;
        let detail =
            "you already have the maximum of 512 drafts, which include open files that were unlinked: close one";
        require(others.len() < MAX_DRAFTS, RejectionKind::TooManyRequests, detail)?;
        let of_owner = others.iter().chain([&draft]).filter(|other| other.owner == draft.owner);
        let bytes = of_owner.fold(0, |sum: u64, it| sum.saturating_add(it.size.saturating_sub(it.shared)));
        let mut usage = tables::usage(self.store, self.quota_owner(draft.owner)?)?;
        if !grows {
            usage = Usage { bytes: 0, ..usage };
        } else if let Some(file) = tables::entry(self.store, draft.file_id)?.as_ref().and_then(|entry| entry.file()) {
            // The commit may free the bytes that the draft replaces.
            usage.bytes = usage.bytes.saturating_sub(file.current.size.saturating_sub(draft.shared));
        }
        rules::check_quota(&usage, &self.policy, bytes, 0)?;
        draft.expires_at = self.now.plus_ms(DRAFT_MS);
        tables::put_draft(self.store, user, id, &draft)?;
        Ok(Outcome::Handle { id, size: draft.size })
    }

    pub(crate) fn end_draft(&mut self, user: UserId, id: u64) -> Result<(), Fault> {
        let Some(draft) = tables::draft(self.store, user, id)? else { return Ok(()) };
        self.drop_content_ref(draft.content_id)?;
        tables::delete_draft(self.store, user, id, &draft)
    }
}
