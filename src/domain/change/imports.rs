//! Versions and delete markers that come from another store.
//!
//! Each imported version states which version must be the latest one of its object key. A repeated or late request
//! therefore adds nothing, and an import cannot overwrite or undo a write or a delete marker that a user has added
//! since the importer listed the key.

use super::StateChange;
use crate::attributes::{ImportOrigin, ImportPredecessor};
use crate::rows::{Entry, EntryKind, File, FileVersion, IdempotencyRecord, StoredResult};
use crate::rule_error::{RuleError, reject, require};
use crate::rules::{self, PathLookup};
use crate::tables::{self, ExpiryTarget};
use crate::{AccessScope, Outcome, RejectionKind, Sha256, UserId, Version};

const MAX_ETAG_BYTES: usize = 128;
/// How long after an interruption an import can still tell whether its last writes took effect.
const RECEIPT_TTL_MS: u64 = 7 * 24 * 60 * 60 * 1000;

impl StateChange<'_> {
    /// Checks the right to state `origin` in the tree of `owner`, and that it follows `latest`, the key's live or
    /// deleted entry.
    pub(crate) fn admit_origin(
        &mut self,
        user: UserId,
        owner: UserId,
        origin: &ImportOrigin,
        latest: Option<&Entry>,
    ) -> Result<(), RuleError> {
        let is_owner = user == owner && !self.store.scope().is_some_and(AccessScope::is_delegated);
        require(is_owner, RejectionKind::Forbidden, "only the bucket's owner can import objects: ask the owner")?;
        rules::check_manage(self.store)?;
        let is_plain = origin.etag.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        let detail = "an imported ETag consists of at most 128 letters, digits and dashes";
        require(is_plain && origin.etag.len() <= MAX_ETAG_BYTES, RejectionKind::InvalidRequest, detail)?;
        let latest = latest.map(|entry| ImportPredecessor {
            version: entry.file().filter(|file| file.current.is_versioned()).map(|file| file.current.version),
            modified_at: entry.modified_at,
        });
        let detail = "the key has changed since the import listed it: repeat the import";
        require(latest == origin.follows, RejectionKind::VersionConflict, detail)?;
        origin.receipt.map_or(Ok(()), |receipt| self.issue_receipt(owner, receipt))
    }

    /// Records that this version was imported, and refuses a second import. An object whose versions were all erased
    /// looks like one that never existed, so a retry would otherwise bring it back. Unlike a request's idempotency
    /// record, this one is independent of the access key, and is not stored after a refusal.
    fn issue_receipt(&mut self, owner: UserId, receipt: u64) -> Result<(), RuleError> {
        let (name, expires_at) = (format!("import:{receipt:x}"), self.now.plus_ms(RECEIPT_TTL_MS));
        let is_new = tables::operation(self.store, owner, &name)?.is_none();
        require(is_new, RejectionKind::VersionConflict, "this version was imported before, and has been deleted")?;
        let stored = StoredResult::Whole(Ok(Outcome::Version { id: None, marker: false }));
        tables::put_operation(
            self.store,
            owner,
            &name,
            &IdempotencyRecord { fingerprint: Sha256([0; 32]), expires_at, kept: stored },
        )?;
        Ok(tables::put_expiry(self.store, expires_at, &ExpiryTarget::Operation(owner, name))?)
    }

    /// Does nothing for a version without an origin.
    pub(super) fn admit_imported(
        &mut self,
        owner: UserId,
        next: &FileVersion,
        latest: Option<&Entry>,
    ) -> Result<(), RuleError> {
        next.imported().map_or(Ok(()), |origin| self.admit_origin(next.made_by, owner, origin, latest))
    }

    /// Adds an imported delete marker to the key that `rules::locate` has found. The caller has checked write access.
    pub(crate) fn import_marker(
        &mut self,
        user: UserId,
        found: PathLookup,
        origin: &ImportOrigin,
    ) -> Result<(), RuleError> {
        let unversioned = || reject(RejectionKind::InvalidRequest, "a delete marker needs versioning: enable it first");
        let mut marker = FileVersion::delete_marker(Version(1), user);
        marker.edit(|attributes| attributes.origin = Some(origin.clone()));
        rules::check_attributes(marker.attributes.as_deref())?;
        let mut resolved = match found {
            PathLookup::Entry(resolved) => resolved,
            PathLookup::Vacant(vacant) => {
                let history =
                    rules::history(self.store, vacant.ancestors.iter().rev().copied())?.ok_or_else(unversioned)?;
                self.admit_imported(vacant.owner, &marker, None)?;
                self.check_not_in_handover(&vacant.ancestors)?;
                self.charge_quota(vacant.owner, 0, 1)?;
                let marker = self.stamp(marker, Some(&history))?;
                return self.create_deleted(&vacant, EntryKind::File(Box::new(File::new(marker))));
            }
        };
        let history = rules::history(self.store, resolved.directories())?.ok_or_else(unversioned)?;
        self.admit_imported(resolved.entry.owner, &marker, Some(&resolved.entry))?;
        let next = |version| FileVersion { version, ..marker };
        if resolved.entry.deleted {
            self.push_version(&mut resolved.entry, &history, next)?;
            return Ok(tables::put_entry(self.store, &resolved.entry)?);
        }
        self.check_not_in_handover(&resolved.ancestors)?;
        self.check_and_end_locks(user, &resolved, None, false)?;
        self.end_all_grants(resolved.entry.file_id)?;
        self.push_version(&mut resolved.entry, &history, next)?;
        self.hide(&mut resolved.entry)?;
        Ok(self.prune(&resolved.ancestors)?)
    }
}
