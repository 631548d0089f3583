//! Versioning, delete markers and object lock.

use super::versions::version;
use super::*;
use crate::attributes::{ImportOrigin, ImportPredecessor, NamedText, RetainUntil, Tags, VersionAttributes};
use crate::rows::{Acl, File, FileVersion, ObjectLockMode, OldVersion, VersionId};
use crate::terms::VersionChange;

pub(super) fn records(golden: &mut GoldenRecords) {
    let (user, id) = (UserId(1), Some(VersionId::Of(Etag { file_id: FileId(12), version: Version(3) })));
    let acl = Some(Acl::private(UserId(2)));
    let retain = Some(RetainUntil { mode: ObjectLockMode::Compliance, date: WallTime(9), deadline: ClusterTime(8) });
    let legal_hold = Some(false);
    let locked = VersionAttributes {
        acl: acl.clone(),
        retain_until: retain,
        legal_hold,
        versioned: true,
        acl_bucket: Some(FileId(3)),
        ..VersionAttributes::default()
    };
    let old = OldVersion::indefinite(FileVersion { attributes: locked.kept(), ..version() }, WallTime(1));
    golden.add("row.version.locked", &old);
    let receipt = Some(7);
    let follows = Some(ImportPredecessor { version: Some(Version(2)), modified_at: WallTime(4) });
    let origin =
        Some(ImportOrigin { modified_at: WallTime(5), etag: "ab-2".to_owned(), is_null: true, follows, receipt });
    let attributes = VersionAttributes { origin: origin.clone(), ..VersionAttributes::default() }.kept();
    golden.add("row.version.imported", &OldVersion::indefinite(FileVersion { attributes, ..version() }, WallTime(5)));
    let marked = File::new(FileVersion::delete_marker(Version(4), user));
    golden.add("row.file.survivor", &File { survivor: Some(Version(2)), ..marked.clone() });
    let marked = File { highest: Some(Version(6)), null_version: Some(Version(1)), ..marked };
    golden.add("row.file.deleted", &Entry { deleted: true, deletions: 2, ..entry(EntryKind::File(Box::new(marked))) });
    let directory = entry(EntryKind::Directory(crate::rows::SubtreeSpan::default()));
    golden.add("row.directory.moved", &Entry { moved_at: Some(WallTime(7)), ..directory });
    golden.add("row.children.deleted", &ChildCounts { deleted: 3, ..ChildCounts::default() });
    golden.add("row.children.directories", &ChildCounts { all: 3, with_files: 1, deleted: 0, directories: Some(2) });

    for (name, version) in [("current", None), ("null", Some(VersionId::Null)), ("version", id)] {
        let delete = command::DeleteObject {
            user,
            at: at(),
            version,
            precondition: None,
            bypass_governance: true,
            without_marker: version.is_none(),
            origin: None,
        };
        let imported = command::DeleteObject { origin: origin.clone(), ..delete.clone() };
        golden.command(&format!("delete_object.{name}.imported"), imported.into());
        golden.command(&format!("delete_object.{name}"), delete.into());
    }
    let copy = command::CopyFile::new(user, FileRef::Id(FileId(12)), at());
    let copy = command::CopyFile { version: id, acl: acl.clone(), retain_until: retain, legal_hold, ..copy };
    golden.command("copy_file.version", copy.into());
    let tags = Tags(vec![NamedText { name: "a".to_owned(), value: "b".to_owned() }]);
    for (name, change) in [
        ("tags", VersionChange::Tags(tags)),
        ("acl", VersionChange::Acl { acl }),
        ("retain_until", VersionChange::RetainUntil { retain, bypass_governance: true }),
        ("legal_hold", VersionChange::LegalHold(false)),
    ] {
        let set = command::SetVersion { user, at: at(), folder: name == "tags", version: id, change };
        golden.command(&format!("set_version.{name}"), set.into());
    }
    golden.result("version", Ok(Outcome::Version { id, marker: true }));
}
