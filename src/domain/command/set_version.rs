use super::{CommandHandler, Schema};
use crate::attributes::{Tags, VersionAttributes};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{Acl, EntryKind, VersionId};
use crate::rule_error::{RuleError, inconsistent, reject, require};
use crate::rules::{ResolvedEntry, VersionedBucket};
use crate::terms::{FileRef, PathRef, VersionChange};
use crate::{Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// Changes one setting of one version in place. It creates no version.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SetVersion as "setting of a version" {
        pub user: UserId = 1,
        pub at: PathRef = 2,
        /// The path names a folder object, which has only the null version.
        pub folder: bool = 3,
        /// `None` for the current version.
        pub version: Option<VersionId> = 4,
        pub change: VersionChange = 5,
    }
}

impl CommandHandler for SetVersion {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let resolved = if self.folder {
            let resolved = rules::resolve(change.store, self.user, &FileRef::Path(self.at.clone()))?;
            let exists = resolved.entry.is_folder_object() && !matches!(self.version, Some(VersionId::Of(_)));
            require(exists, RejectionKind::NotFound, "there is no such folder object at this path")?;
            resolved
        } else {
            rules::find_file(change.store, self.user, &self.at)?
        };
        rules::check_update(change.store, self.user, &resolved, None, change.tokens(None))?;
        change.end_void_lock(&resolved.entry)?;
        let history = rules::history(change.store, resolved.ancestors.iter().copied())?;
        let id = if self.folder {
            self.set_on_folder(change, &resolved, history.as_ref())?
        } else {
            self.set_on_file(change, &resolved, history.as_ref())?
        };
        Ok(Outcome::Version { id: history.map(|_| id), marker: false })
    }
}

impl SetVersion {
    fn set_on_file(
        &self,
        change: &mut StateChange<'_>,
        resolved: &ResolvedEntry,
        history: Option<&VersionedBucket>,
    ) -> Result<VersionId, RuleError> {
        let mut entry = resolved.entry.clone();
        let mut found = rules::requested_version(change.store, resolved, self.version)?;
        let EntryKind::File(file) = &mut entry.kind else {
            return Err(inconsistent(format!("entry {} is not a file", entry.file_id)));
        };
        if found.file.marker {
            let kind = if self.version.is_some() { RejectionKind::InvalidRequest } else { RejectionKind::NotFound };
            return Err(reject(kind, "this version is a delete marker: specify another version"));
        }
        if found.file.version != file.current.version && matches!(self.change, VersionChange::Tags(_)) {
            rules::check_may_reclassify(change.store, history, resolved.is_own)?;
        }
        found.file.attributes = self.changed(change, resolved, history, found.file.attributes.take())?;
        rules::check_version_metadata(&found.file)?;
        let id = file.id_of(entry.file_id, found.file.version);
        if found.file.version == file.current.version {
            file.current = found.file;
            tables::put_entry(change.store, &entry)?;
        } else {
            tables::put_version(change.store, entry.file_id, &found)?;
        }
        Ok(id)
    }

    fn set_on_folder(
        &self,
        change: &mut StateChange<'_>,
        resolved: &ResolvedEntry,
        history: Option<&VersionedBucket>,
    ) -> Result<VersionId, RuleError> {
        let mut entry = resolved.entry.clone();
        let mut metadata = *entry.folder.take().unwrap_or_default();
        metadata.attributes = self.changed(change, resolved, history, metadata.attributes.take())?;
        rules::check_folder(&metadata, tables::schema(change.store)?)?;
        entry.folder = metadata.stored();
        tables::put_entry(change.store, &entry)?;
        Ok(VersionId::Null)
    }

    fn changed(
        &self,
        change: &mut StateChange<'_>,
        resolved: &ResolvedEntry,
        history: Option<&VersionedBucket>,
        attributes: Option<Box<VersionAttributes>>,
    ) -> Result<Option<Box<VersionAttributes>>, RuleError> {
        let mut attributes = *attributes.unwrap_or_default();
        match &self.change {
            VersionChange::Tags(Tags(tags)) => attributes.tags.clone_from(tags),
            VersionChange::Acl { acl } => {
                let detail = "only the bucket's owner can change this ACL: ask the owner";
                require(resolved.is_own, RejectionKind::Forbidden, detail)?;
                // The request was built from an earlier read, and another user may have replaced the object since.
                let owner_of = |acl: Option<&Acl>| acl.map_or(resolved.entry.owner, |acl| acl.owner);
                let present = resolved.ancestors.iter().nth_back(1).and_then(|bucket| attributes.acl_in(*bucket));
                let detail = "the object was replaced meanwhile: repeat the request";
                require(owner_of(acl.as_ref()) == owner_of(present), RejectionKind::VersionConflict, detail)?;
                let mut changed = VersionAttributes { acl: acl.clone(), ..attributes }.kept();
                change.admit_acl(&mut changed, resolved.ancestors.iter().rev().copied())?;
                return Ok(changed);
            }
            VersionChange::RetainUntil { retain, bypass_governance } => {
                rules::check_lock_enabled(history)?;
                let (present, clocks) = (attributes.retain_until, change.clocks());
                // Try without the bypass first. Clients also send the bypass header when they only extend the retention
                // period, which needs no special right.
                attributes.retain_until = match rules::changed_retain_until(present, *retain, clocks, false) {
                    Err(RuleError::Rejected(refusal))
                        if *bypass_governance && refusal.kind == RejectionKind::Forbidden =>
                    {
                        rules::check_may_purge(change.store, resolved.is_own)?;
                        rules::changed_retain_until(present, *retain, clocks, true)?
                    }
                    changed => changed?,
                };
            }
            VersionChange::LegalHold(on) => {
                rules::check_lock_enabled(history)?;
                if attributes.legal_hold == Some(true) && !on {
                    rules::check_may_purge(change.store, resolved.is_own)?;
                }
                attributes.legal_hold = Some(*on);
            }
        }
        Ok(attributes.kept())
    }
}
