//! Request and response types for the change feed and mounts.

use ringmaster_protocol::changes::{ChangeInfo, ChangeType, ChangesResponse};
use ringmaster_protocol::fs;
use serde_json::json;

use super::super::schema::SchemaChecker;
use super::{text, time};

pub(super) fn check(shapes: &mut SchemaChecker<'_>) {
    shapes.variants::<fs::InodeKindName>("InodeKind");
    shapes.variants::<fs::LockType>("LockType");
    shapes.variants::<ChangeType>("ChangeType");
    shapes.request("PosixChange", &fs::PosixUpdate::default());
    shapes.request("Child", &fs::ChildSelector::default());
    shapes.request("CreateInode", &fs::CreateInodeRequest::default());
    shapes.request("SetInode", &fs::SetInodeRequest::default());
    shapes.request("Unlink", &fs::UnlinkRequest::default());
    shapes.request("Rename", &fs::RenameRequest::default());
    shapes.request("OpenDraft", &fs::OpenDraftRequest { file_id: 2, empty: true });
    shapes.request("CloseDraft", &fs::CloseDraftRequest { draft: 1 });
    shapes.request("RenewLease", &fs::RenewLeaseRequest { lease: Some(1) });
    shapes.request("EndLease", &fs::EndLeaseRequest { lease: 1 });
    let kind = fs::LockType::Shared;
    let lock = fs::RangeLockInfo { file_id: 2, lease: 1, holder: 1, flock: false, start: 0, end: 1, kind, pid: 1 };
    shapes.request("RangeLock", &lock);
    shapes.query("/fs/lock", "get", &lock);
    shapes.query("/fs/lookup", "get", &fs::ChildSelector::default());

    let posix = fs::PosixInfo { mode: Some(0o644), uid: Some(1), gid: Some(1), ..fs::PosixInfo::default() };
    let inode = || fs::InodeInfo { posix, subdirectories: Some(1), ..fs::InodeInfo::default() };
    shapes.response("Posix", &posix, &fs::PosixInfo::default());
    shapes.response("Inode", &inode(), &fs::InodeInfo::default());
    shapes.response(
        "InodePage",
        &fs::InodeList { inodes: vec![inode()], next: Some(text()) },
        &fs::InodeList::default(),
    );
    shapes.response(
        "Changed",
        &fs::InodeChangeResponse { inode: inode(), parents: vec![inode()] },
        &fs::InodeChangeResponse::default(),
    );
    shapes.response("Handle", &fs::HandleResponse { id: 1, size: 1 }, &fs::HandleResponse::default());
    shapes.response(
        "RangeLocked",
        &fs::RangeLockResponse { inode: Some(inode()) },
        &fs::RangeLockResponse { inode: None },
    );
    shapes.response(
        "LockTest",
        &fs::LockTestResponse { conflict: Some(lock) },
        &fs::LockTestResponse { conflict: None },
    );

    let bare = json!({"type": "moved", "file_id": 2, "kind": "file", "path": "/a", "at": time()});
    let bare: ChangeInfo = serde_json::from_value(bare).expect("it has the required fields");
    let one = Some(1);
    let full =
        ChangeInfo { parent_id: one, from: Some(text()), from_parent_id: one, version: one, size: one, ..bare.clone() };
    shapes.response("Change", &full, &bare);
    let page = ChangesResponse { changes: vec![full], cursor: text(), more: true };
    shapes.response("Changes", &page, &page);
}
