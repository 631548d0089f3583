//! Request and response types for the change feed and mounts.

use ringmaster_protocol::changes::{Change, ChangeType, Changes};
use ringmaster_protocol::fs;
use serde_json::json;

use super::super::schema::Shapes;
use super::{text, time};

pub(super) fn check(shapes: &mut Shapes<'_>) {
    shapes.words::<fs::InodeKind>("InodeKind");
    shapes.words::<fs::LockType>("LockType");
    shapes.words::<ChangeType>("ChangeType");
    shapes.request("PosixChange", &fs::PosixChange::default());
    shapes.request("Child", &fs::Child::default());
    shapes.request("CreateInode", &fs::Create::default());
    shapes.request("SetInode", &fs::SetInode::default());
    shapes.request("Unlink", &fs::Unlink::default());
    shapes.request("Rename", &fs::Rename::default());
    shapes.request("OpenDraft", &fs::OpenDraft { file_id: 2, empty: true });
    shapes.request("CloseDraft", &fs::CloseDraft { draft: 1 });
    shapes.request("RenewLease", &fs::RenewLease { lease: Some(1) });
    shapes.request("EndLease", &fs::EndLease { lease: 1 });
    let kind = fs::LockType::Shared;
    let lock = fs::RangeLock { file_id: 2, lease: 1, holder: 1, flock: false, start: 0, end: 1, kind, pid: 1 };
    shapes.request("RangeLock", &lock);
    shapes.query("/fs/lock", "get", &lock);
    shapes.query("/fs/lookup", "get", &fs::Child::default());

    let posix = fs::Posix { mode: Some(0o644), uid: Some(1), gid: Some(1), ..fs::Posix::default() };
    let inode = || fs::Inode { posix, subdirectories: Some(1), ..fs::Inode::default() };
    shapes.answer("Posix", &posix, &fs::Posix::default());
    shapes.answer("Inode", &inode(), &fs::Inode::default());
    shapes.answer("InodePage", &fs::InodePage { inodes: vec![inode()], next: Some(text()) }, &fs::InodePage::default());
    shapes.answer("Changed", &fs::Changed { inode: inode(), parents: vec![inode()] }, &fs::Changed::default());
    shapes.answer("Handle", &fs::Handle { id: 1, size: 1 }, &fs::Handle::default());
    shapes.answer("RangeLocked", &fs::Locked { inode: Some(inode()) }, &fs::Locked { inode: None });
    shapes.answer("LockTest", &fs::LockTest { conflict: Some(lock) }, &fs::LockTest { conflict: None });

    let bare = json!({"type": "moved", "file_id": 2, "kind": "file", "path": "/a", "at": time()});
    let bare: Change = serde_json::from_value(bare).expect("it has the required fields");
    let one = Some(1);
    let full =
        Change { parent_id: one, from: Some(text()), from_parent_id: one, version: one, size: one, ..bare.clone() };
    shapes.answer("Change", &full, &bare);
    let page = Changes { changes: vec![full], cursor: text(), more: true };
    shapes.answer("Changes", &page, &page);
}
