use super::{Act, Schema};
use crate::attributes::{Attributes, Tags};
use crate::change::Change;
use crate::record::declare::record;
use crate::rows::{Acl, EntryKind, VersionId};
use crate::rules::{History, Reached};
use crate::stop::{Stop, astray, reject, require};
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

impl Act for SetVersion {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let reached = if self.folder {
            let reached = rules::reach(change.store, self.user, &FileRef::Path(self.at.clone()))?;
            let exists = reached.entry.is_folder_object() && !matches!(self.version, Some(VersionId::Of(_)));
            require(exists, RejectionKind::NotFound, "there is no such folder object at this path")?;
            reached
        } else {
            rules::find_file(change.store, self.user, &self.at)?
        };
        rules::check_update(change.store, self.user, &reached, None, change.tokens(None))?;
        change.end_void_lock(&reached.entry)?;
        let history = rules::history(change.store, reached.above.iter().copied())?;
        let id = if self.folder {
            self.set_on_folder(change, &reached, history.as_ref())?
        } else {
            self.set_on_file(change, &reached, history.as_ref())?
        };
        Ok(Outcome::Version { id: history.map(|_| id), marker: false })
    }
}

impl SetVersion {
    fn set_on_file(
        &self,
        change: &mut Change<'_>,
        reached: &Reached,
        history: Option<&History>,
    ) -> Result<VersionId, Stop> {
        let mut entry = reached.entry.clone();
        let mut found = rules::requested_version(change.store, reached, self.version)?;
        let EntryKind::File(file) = &mut entry.kind else {
            return Err(astray(format!("entry {} is not a file", entry.file_id)));
        };
        if found.file.marker {
            let kind = if self.version.is_some() { RejectionKind::InvalidRequest } else { RejectionKind::NotFound };
            return Err(reject(kind, "this version is a delete marker: specify another version"));
        }
        if found.file.version != file.current.version && matches!(self.change, VersionChange::Tags(_)) {
            rules::check_may_reclassify(change.store, history, reached.is_own)?;
        }
        found.file.attributes = self.changed(change, reached, history, found.file.attributes.take())?;
        rules::check_described(&found.file)?;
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
        change: &mut Change<'_>,
        reached: &Reached,
        history: Option<&History>,
    ) -> Result<VersionId, Stop> {
        let mut entry = reached.entry.clone();
        let mut metadata = *entry.folder.take().unwrap_or_default();
        metadata.attributes = self.changed(change, reached, history, metadata.attributes.take())?;
        rules::check_folder(&metadata, tables::schema(change.store)?)?;
        entry.folder = metadata.stored();
        tables::put_entry(change.store, &entry)?;
        Ok(VersionId::Null)
    }

    fn changed(
        &self,
        change: &mut Change<'_>,
        reached: &Reached,
        history: Option<&History>,
        attributes: Option<Box<Attributes>>,
    ) -> Result<Option<Box<Attributes>>, Stop> {
        let mut attributes = *attributes.unwrap_or_default();
        match &self.change {
            VersionChange::Tags(Tags(tags)) => attributes.tags.clone_from(tags),
            VersionChange::Acl { acl } => {
                let detail = "only the bucket's owner can change this ACL: ask the owner";
                require(reached.is_own, RejectionKind::Forbidden, detail)?;
                // The request was built from an earlier read, and another user may have replaced the object since.
                let owner_of = |acl: Option<&Acl>| acl.map_or(reached.entry.owner, |acl| acl.owner);
                let present = reached.above.iter().nth_back(1).and_then(|bucket| attributes.acl_in(*bucket));
                let detail = "the object was replaced meanwhile: repeat the request";
                require(owner_of(acl.as_ref()) == owner_of(present), RejectionKind::VersionConflict, detail)?;
                let mut changed = Attributes { acl: acl.clone(), ..attributes }.kept();
                change.admit_acl(&mut changed, reached.above.iter().rev().copied())?;
                return Ok(changed);
            }
            VersionChange::RetainUntil { retain, bypass_governance } => {
                rules::check_lock_enabled(history)?;
                let (present, clocks) = (attributes.retain_until, change.clocks());
                // Clients send the bypass header with extensions too, which need no special right.
                attributes.retain_until = match rules::changed_retain_until(present, *retain, clocks, false) {
                    Err(Stop::Rejected(refusal)) if *bypass_governance && refusal.kind == RejectionKind::Forbidden => {
                        rules::check_may_purge(change.store, reached.is_own)?;
                        rules::changed_retain_until(present, *retain, clocks, true)?
                    }
                    changed => changed?,
                };
            }
            VersionChange::LegalHold(on) => {
                rules::check_lock_enabled(history)?;
                if attributes.legal_hold == Some(true) && !on {
                    rules::check_may_purge(change.store, reached.is_own)?;
                }
                attributes.legal_hold = Some(*on);
            }
        }
        Ok(attributes.kept())
    }
}
