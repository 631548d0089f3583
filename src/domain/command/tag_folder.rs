use super::{Act, Schema};
use crate::attributes::{Attributes, NamedText};
use crate::change::Change;
use crate::record::declare::record;
use crate::stop::{Stop, require};
use crate::terms::FileRef;
use crate::{Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// Replaces the tags of an S3 folder object and keeps its other metadata.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct TagFolder as "tags of a folder object" {
        pub user: UserId = 1,
        pub directory: FileRef = 2,
        pub tags: Vec<NamedText> = 3,
    }
}

impl Act for TagFolder {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let reached = rules::reach(change.store, self.user, &self.directory)?;
        require(reached.entry.is_folder_object(), RejectionKind::NotFound, "there is no folder object at this path")?;
        let detail = "you have read-only access to this directory: ask the owner for write access";
        require(reached.may_write(), RejectionKind::Forbidden, detail)?;
        rules::check_lock(change.store, self.user, &reached, change.tokens(None))?;
        let mut entry = reached.entry;
        change.end_void_lock(&entry)?;
        let mut metadata = *entry.folder.take().unwrap_or_default();
        let attributes = *metadata.attributes.take().unwrap_or_default();
        metadata.attributes = Attributes { tags: self.tags.clone(), ..attributes }.kept();
        rules::check_folder(&metadata)?;
        entry.folder = metadata.stored();
        tables::put_entry(change.store, &entry)?;
        Ok(Outcome::Done)
    }
}
