//! S3 folder objects.

use super::*;
use crate::attributes::{NamedText, VersionAttributes};
use crate::rows::FolderMetadata;

pub(super) fn records(golden: &mut GoldenRecords) {
    let tags = vec![NamedText { name: "a".to_owned(), value: "b".to_owned() }];
    let attributes = VersionAttributes { tags, ..VersionAttributes::default() }.kept();
    let metadata = FolderMetadata { content_type: "application/x-directory".to_owned(), attributes };
    let directory = entry(EntryKind::Directory(SubtreeSpan::default()));
    golden.add("row.directory.folder", &Entry { folder: metadata.clone().stored(), ..directory });
    let (user, directory) = (UserId(1), FileRef::Id(FileId(12)));
    golden.command("put_folder", command::PutFolder { user, at: at(), metadata, exists: Some(false) }.into());
    let bare = command::PutFolder { user, at: at(), metadata: FolderMetadata::default(), exists: None };
    golden.command("put_folder.bare", bare.into());

    let delete = command::DeleteFolder { user, directory, modified_at: Some(WallTime(3)), bypass_governance: false };
    golden.command("delete_folder", delete.clone().into());
    golden.command("delete_folder.bypass", command::DeleteFolder { bypass_governance: true, ..delete }.into());
}
