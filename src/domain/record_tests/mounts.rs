//! Feeds, POSIX attributes, patches and leases. All of them need the second schema.

use super::*;
use crate::Md5;
use crate::attributes::{self, NamedText};
use crate::posix::{ByteRange, ChildRef, ContentEdit, Inode, InodeKind, PosixAttributes, PosixChange, UnixNanos};
use crate::rows::{
    Content, ContentLayout, ContentState, DeliveryCursor, Draft, EventCause, EventFile, EventKind, EventLocation,
    EventMetadata, Feed, FeedEvent, FileVersion, Lease, NotificationRule, Notifications, PatchLineage, PatchedFile,
    RangeLock, RangeLocks, Slice, SliceNode, VersionId,
};
use crate::terms::NewExtent;

const LOCK: RangeLock = RangeLock { lease: 1, holder: 2, flock: true, start: 4, end: 5, exclusive: true, pid: 7 };
const PATCHED: PatchedFile = PatchedFile { patched_at: ClusterTime(1), patches: 2 };
const SLICE: Slice = Slice { offset: 1, length: 2, content_id: ContentId(3), from: 4 };

fn rules() -> Vec<NotificationRule> {
    let [id, target, arn, event, prefix, suffix] =
        ["id", "hook", "arn", "s3:ObjectCreated:*", "a/", ".b"].map(str::to_owned);
    vec![NotificationRule { id, target, arn, events: vec![event], prefix, suffix }]
}

pub(super) fn records(golden: &mut GoldenRecords) {
    inodes(golden);
    patches(golden);
    feeds(golden);
    for (name, command) in commands() {
        let proposal = Proposal::new(command);
        assert!(admit(&proposal.encode(), Schema::FIRST).is_err(), "{name}");
        golden.command(name, proposal.command);
    }
}

fn inodes(golden: &mut GoldenRecords) {
    use InodeKind::*;
    let (mode, uid, gid, [atime, mtime, ctime]) = (Some(0o755), Some(0), Some(4), [-6, 7, 8].map(UnixNanos));
    let posix = PosixAttributes { kind: Directory, mode, uid, gid, rdev: 5, atime, mtime, ctime, version: Version(9) };
    for kind in [File, Symlink, Fifo, Socket, CharDevice, BlockDevice] {
        golden.add(&format!("row.posix.{kind:?}"), &PosixAttributes { kind, ..posix });
    }
    golden.add(
        "row.directory.posix",
        &Entry { posix: Some(Box::new(posix)), ..entry(EntryKind::Directory(SubtreeSpan::default())) },
    );
    golden.result("stat.posix", Ok(Outcome::Stat(Box::new(Stat { posix: Some(Box::new(posix)), ..stat(false) }))));
    let (file_id, name, origin) = (FileId(12), "a".to_owned(), Version(5));
    let inode =
        Inode { file_id, name, posix, size: 4, origin, writable: true, has_properties: true, subdirectories: None };
    let directory = Inode { subdirectories: Some(2), ..inode.clone() };
    golden.result("inode.directory", Ok(Outcome::Inode { inode: Box::new(directory), parents: Vec::new() }));
    golden.result("inode", Ok(Outcome::Inode { inode: Box::new(inode.clone()), parents: vec![inode] }));
    golden.result("handle", Ok(Outcome::Handle { id: 1, size: 2 }));
    golden.result("rejected.TooLarge", Err(Rejection { kind: RejectionKind::TooLarge, detail: "why".to_owned() }));
}

fn patches(golden: &mut GoldenRecords) {
    let (key, file_id, expires_at) = (Some(crate::AccessKey(1)), FileId(12), ClusterTime(10));
    let layout = ContentLayout::Slices(SliceNode { size: 9, level: 1, slices: vec![SLICE] });
    golden.add(
        "row.content.slices",
        &Content {
            made_for: file_id,
            refs: 2,
            state: ContentState::Sealed,
            layout,
            part_of: None,
            counted: None,
            written_at: Default::default(),
            replaced: None,
        },
    );
    let lineage = Some(PatchLineage { origin: Version(1), writer: 2 });
    golden.add("row.version.patched", &FileVersion { lineage, shared: 10, ..versions::version() });
    golden.add("row.patched", &PATCHED);
    let (owner, base, content_id) = (UserId(3), Some(Version(4)), ContentId(5));
    golden.add(
        "row.draft",
        &Draft { key, file_id, owner, base, content_id, size: 6, shared: 7, shared_end: 8, losses: 9, expires_at },
    );
    let row = Lease { key, expires_at, files: vec![file_id], unchecked: Vec::new(), has_ended: false };
    golden.add("row.lease", &row);
    golden.add("row.lease.ended", &Lease { unchecked: vec![file_id], has_ended: true, ..row });
    golden.add("row.range_locks", &RangeLocks { locks: vec![LOCK] });
}

fn feeds(golden: &mut GoldenRecords) {
    use EventKind::*;
    golden.add("row.feed", &Feed { epoch: 1, first: 2, next: 3, bytes: 4, expires_at: ClusterTime(5) });
    let deliveries = vec![DeliveryCursor { target: "hook".to_owned(), next: 2 }];
    golden.add("row.notifications", &Notifications { rules: rules(), deliveries });
    let mut causes =
        [EventCause::Copy, EventCause::Lifecycle, EventCause::DeletedVersion, EventCause::Multipart].into_iter();
    for kind in [Created, Updated, Moved, Deleted, Attributes, Grants, History] {
        let [place, from] = ["/a", "/b"].map(|text| EventLocation { path: path(text), above: vec![FileId(2)] });
        let (version, version_id) = (Version(1), VersionId::Null);
        let file = Some(EventFile { version, size: 2, md5: Some(Md5(3)), parts: 4, version_id, marker: true });
        let (at, by, cause, revoked) = (WallTime(6), UserId(7), causes.next(), vec![UserId(9)]);
        let removed = (kind == History).then_some(version_id);
        let headers = vec![NamedText { name: "a".to_owned(), value: "b".to_owned() }];
        let metadata = removed.map(|_| EventMetadata { content_type: "c/d".to_owned(), headers, etag: "e".to_owned() });
        let event = FeedEvent {
            kind,
            file_id: FileId(12),
            place,
            from: Some(from),
            file,
            at,
            by,
            cause,
            revoked,
            removed,
            metadata,
        };
        golden.add(&format!("row.event.{kind:?}"), &event);
    }
    let attributes = attributes::VersionAttributes { is_copy: true, ..Default::default() }.kept();
    let write = command::Write::new(UserId(1), at(), NewContent { attributes, ..new_content() });
    golden.command("write.copy", write.into());
}

fn commands() -> [(&'static str, Command); 16] {
    let (user, file_id, time) = (UserId(1), FileId(12), Some(UnixNanos(4)));
    let file = || FileRef::Id(file_id);
    let child = |name: &str| ChildRef { parent: FileId(2), name: name.to_owned() };
    let set = PosixChange {
        mode: Some(1),
        uid: Some(0),
        gid: Some(3),
        atime: time,
        mtime: Some(UnixNanos(-5)),
        ctime: Some(UnixNanos(6)),
    };
    let data = || NewExtent { blob_id: BlobId(1), size: 9, sha256: digest(1), receipts: new_content().receipts };
    let ranges = |offset| vec![ByteRange { offset, length: 4 }];
    let edit = || ContentEdit {
        truncate: Some(0),
        holes: ranges(2),
        writes: ranges(3),
        extend: 4,
        append: 5,
        data: Some(data()),
        max_size: 70,
    };
    let precondition = || Some(Precondition { exists: true, one_of: Vec::new() });
    let make = command::MakeInode {
        user,
        at: child("a"),
        kind: InodeKind::Symlink,
        rdev: 4,
        set,
        data: Some(data()),
        content_type: "a/b".to_owned(),
        writer: 8,
    };
    let patch = command::Patch {
        user,
        file: file(),
        edit: edit(),
        draft: Some(4),
        set,
        writer: 6,
        origin: Some(Version(7)),
        seen: Vec::new(),
        lease: Some(8),
        precondition: precondition(),
        lock: Some(proof()),
    };
    let advance =
        command::AdvanceNotifications { owner: user, bucket: file_id, target: "hook".to_owned(), next: 4, last: true };
    let settle =
        command::SettlePatches { file_id, seen: PATCHED, content_id: Some(ContentId(3)), sha256: Some(digest(4)) };
    [
        ("subscribe", command::Subscribe { user, file: file() }.into()),
        ("set_notifications", command::SetNotifications { user, bucket: file(), rules: rules() }.into()),
        ("advance_notifications", advance.into()),
        ("make_inode", make.into()),
        ("set_inode", command::SetInode { user, file: file(), set, lock: Some(proof()) }.into()),
        ("unlink", command::Unlink { user, at: child("a"), directory: true, time }.into()),
        ("rename", command::Rename { user, from: child("a"), to: child("b"), no_replace: true, time }.into()),
        ("patch", patch.into()),
        ("open_draft", command::OpenDraft { user, file: file(), empty: true, precondition: precondition() }.into()),
        ("patch_draft", command::PatchDraft { user, draft: 2, edit: edit() }.into()),
        ("close_draft", command::CloseDraft { user, draft: 2 }.into()),
        (
            "compact",
            command::Compact { file_id, offset: 2, replaces: crate::slices_digest(&[SLICE]), data: data() }.into(),
        ),
        ("settle_patches", settle.into()),
        ("renew_lease", command::RenewLease { user, lease: Some(2) }.into()),
        ("end_lease", command::EndLease { user, lease: 2 }.into()),
        ("set_range_lock", command::SetRangeLock { user, file_id, lock: LOCK, unlock: true }.into()),
    ]
}
