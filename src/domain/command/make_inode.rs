use super::{CommandHandler, Schema};
use crate::change::EditedContent;
use crate::change::StateChange;
use crate::posix::{ChildRef, ContentEdit, InodeKind, MAX_LINK_BYTES, PosixAttributes, PosixChange};
use crate::record::declare::record;
use crate::rows::{EntryKind, FileVersion, PatchLineage, SubtreeSpan};
use crate::rule_error::{RuleError, require};
use crate::rules::PathLookup;
use crate::terms::NewExtent;
use crate::{Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// Creates an entry of any kind with its attributes, under a name that must be free.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct MakeInode as "new inode" {
        pub user: UserId = 1,
        pub at: ChildRef = 2,
        pub kind: InodeKind = 3,
        pub rdev: u32 = 4,
        pub set: PosixChange = 5,
        /// The target of a symbolic link, or the content of a file. Never empty.
        pub data: Option<NewExtent> = 6,
        pub content_type: String = 7,
        /// See `PatchLineage::writer`.
        pub writer: u64 = 8,
    }
}

impl CommandHandler for MakeInode {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let size = self.data.as_ref().map_or(0, |data| data.size);
        let fits = match self.kind {
            InodeKind::File => true,
            InodeKind::Symlink => (1..=MAX_LINK_BYTES).contains(&size),
            _ => self.data.is_none(),
        };
        let detail =
            "a symbolic link needs a target of 1 to 4,095 bytes; directories and special files have no content";
        require(fits, RejectionKind::InvalidRequest, detail)?;
        let (parent, at) = rules::child_path(change.store, self.user, &self.at)?;
        let vacant = rules::vacant_path(change.store, self.user, &at, &change.lock_tokens)?;
        change.check_held(self.user)?;
        let access = vacant.access;
        let mut entry = if self.kind == InodeKind::Directory {
            rules::denied_operations::check_new_directory(change.store, self.user, &at)?;
            change.create(&vacant, EntryKind::Directory(SubtreeSpan::default()))?
        } else {
            if self.kind == InodeKind::File && self.data.is_none() {
                rules::denied_operations::check_new_inode(change.store, self.user, &at)?;
            }
            rules::check_content_type(&self.content_type)?;
            let edit = ContentEdit { append: size, data: self.data.clone(), max_size: size, ..ContentEdit::default() };
            let EditedContent { content_id, size, sha256 } =
                change.edit_content(None, &edit, self.at.parent, vacant.owner)?;
            let first = |version| FileVersion {
                content_id,
                size,
                sha256,
                content_type: self.content_type.clone(),
                marker: false,
                ..FileVersion::delete_marker(version, self.user)
            };
            change.place_file(PathLookup::Vacant(vacant), None, self.user, first)?.0
        };
        if let EntryKind::File(file) = &mut entry.kind {
            // The file id and the version number are known only now, because a name with a delete marker keeps its id
            // and continues its version numbers.
            file.current.lineage = Some(PatchLineage { origin: file.current.version, writer: self.writer });
            let mut content = tables::require_content(change.store, file.current.content_id)?;
            content.made_for = entry.file_id;
            tables::put_content(change.store, file.current.content_id, &content)?;
        }
        let base = PosixAttributes { kind: self.kind, rdev: self.rdev, ..entry.posix() };
        entry.set_version_mtime(self.set.mtime);
        change.set_posix(&mut entry, base, &self.set)?;
        let parents = vec![change.touch_directory(self.at.parent, self.set.ctime)?.inode(change.store, parent.access)?];
        Ok(Outcome::Inode { inode: Box::new(entry.inode(change.store, access)?), parents })
    }
}
