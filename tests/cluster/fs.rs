//! `/patch` and the `/fs` routes: their semantics through the client. Retries and refusals are in the submodules.

mod calls;
mod refusals;
mod retries;

use bytes::Bytes;
use serde_json::json;

use calls::{append, child, client, code, create, file, id, lock, post, root};
use ringmaster_client::{FileRangeData, ReadOptions};
use ringmaster_harness::{Cluster, noise};
use ringmaster_protocol::fs::{
    CreateInodeRequest, EditParams, InodeKindName, LockType, MAX_PATCH_BYTES, PatchParams, PosixUpdate, RangeLockInfo,
    RenameRequest, UnlinkRequest,
};
use ringmaster_protocol::problem::Code;

#[tokio::test(flavor = "multi_thread")]
async fn creates_lists_renames_and_unlinks_with_attributes() {
    let cluster = Cluster::start(1, 1).await;
    let fs = client(&cluster, &cluster.admin);
    let top = root(&fs).await;
    let dir = create(&fs, top, "d", InodeKindName::Directory).await;
    let set = PosixUpdate { mode: Some(0o640), uid: Some(7), mtime_ns: Some(-5), ..PosixUpdate::default() };
    let new = CreateInodeRequest { at: child(dir, "a &+é.png"), set, ..CreateInodeRequest::default() };
    let made = fs.create_inode(&new).await.unwrap();
    let posix = made.inode.posix;
    assert_eq!((posix.mode, posix.uid, posix.gid, posix.mtime_ns), (Some(0o640), Some(7), None, -5));
    assert_eq!(made.parents, [fs.inode(&id(dir)).await.unwrap()]);
    assert_eq!(fs.lookup(&new.at).await.unwrap(), made.inode);
    assert_eq!(code(fs.create_inode(&new).await), Code::AlreadyExists);
    assert_eq!(fs.stat_posix(&id(made.inode.file_id)).await.unwrap(), Some(posix));
    let listed = &cluster.get(0, "/list?path=/d").await.1["files"][0];
    assert_eq!((&listed["posix"], &listed["content_type"]), (&json!(posix), &json!("image/png")));

    let link = CreateInodeRequest {
        at: child(dir, "link"),
        kind: InodeKindName::Symlink,
        target: Some("../x".into()),
        ..CreateInodeRequest::default()
    };
    let link = fs.create_inode(&link).await.unwrap().inode.file_id;
    assert_eq!(cluster.read(&cluster.admin, 0, "/d/link").await.unwrap(), b"../x");
    assert_eq!(code(fs.patch(&id(link), &append(), "y".into()).await), Code::InvalidRequest);
    create(&fs, dir, "pipe", InodeKindName::Fifo).await;
    assert_eq!(cluster.read(&cluster.admin, 0, "/d/pipe").await.unwrap(), b"");
    let first = cluster.get(0, &format!("/fs/list?file_id={dir}&limit=1")).await.1;
    let rest = fs.inodes(dir, first["next"].as_str()).await.unwrap();
    assert_eq!(
        rest.inodes.iter().map(|it| it.posix.kind).collect::<Vec<_>>(),
        [InodeKindName::Symlink, InodeKindName::Fifo]
    );

    let plain =
        cluster.put_with_retry(&cluster.admin, 0, "/write?path=/plain", b"p").await.1["file_id"].as_u64().unwrap();
    assert_eq!(cluster.get(0, "/stat?path=/plain").await.1.get("posix"), None);
    let changed = fs.set_inode(&id(plain), &set).await.unwrap();
    assert_eq!((changed.posix.mode, changed.version), (Some(0o640), 1));
    let rename =
        RenameRequest { from: child(top, "plain"), to: child(dir, "link"), no_replace: true, time_ns: Some(9) };
    assert_eq!(code(fs.rename_inode(&rename).await), Code::AlreadyExists);
    let moved = fs.rename_inode(&RenameRequest { no_replace: false, ..rename }).await.unwrap();
    assert_eq!(
        moved.parents.iter().map(|it| (it.file_id, it.posix.mtime_ns)).collect::<Vec<_>>(),
        [(top, 9), (dir, 9)]
    );
    assert_eq!(cluster.read(&cluster.admin, 0, "/d/link").await.unwrap(), b"p");

    let rmdir = UnlinkRequest { at: child(top, "d"), directory: true, time_ns: None };
    assert_eq!(code(fs.unlink(&rmdir).await), Code::NotEmpty);
    for inode in fs.inodes(dir, None).await.unwrap().inodes {
        fs.unlink(&UnlinkRequest { at: child(dir, &inode.name), ..UnlinkRequest::default() }).await.unwrap();
    }
    fs.unlink(&rmdir).await.unwrap();
    assert_eq!(code(fs.lookup(&rmdir.at).await), Code::NotFound);
}

#[tokio::test(flavor = "multi_thread")]
async fn patches_and_drafts_change_exactly_their_bytes() {
    let cluster = Cluster::start(3, 2).await;
    let fs = client(&cluster, &cluster.admin);
    let f = file(&fs, "f").await;
    let steps = [
        ("append=true", "abcdef", "abcdef"),
        ("offset=8", "X", "abcdef\0\0X"),
        ("truncate=5", "", "abcde"),
        ("holes=1:2&writes=4:1,0:1&extend=6&append=true", "123", "2\0\0d1\x003"),
    ];
    for (step, (query, body, expected)) in steps.into_iter().enumerate() {
        let (status, inode) = post(&cluster, step % 3, &format!("/patch?path=/f&{query}"), body, &[]).await;
        assert_eq!((status, &inode["version"]), (200, &json!(step + 2)), "{query}: {inode}");
        assert_eq!(cluster.read(&cluster.admin, (step + 1) % 3, "/f").await.unwrap(), expected.as_bytes());
    }
    assert_eq!(fs.read_at(f, 6..99).await.unwrap(), FileRangeData { bytes: "3".into(), version: 5, size: 7 });
    assert_eq!(
        fs.read_at(f, u64::MAX - 1..u64::MAX).await.unwrap(),
        FileRangeData { bytes: "".into(), version: 5, size: 7 }
    );

    let (draft, stale) = (fs.open_draft(f, false).await.unwrap().id, fs.open_draft(f, false).await.unwrap().id);
    let edit = EditParams { truncate: Some(4), writes: vec![2..3, 1..2], ..EditParams::default() };
    assert_eq!(fs.patch_draft(draft, &edit, "cb".into()).await.unwrap().size, 4);
    assert_eq!(fs.read_draft(draft, 0..9).await.unwrap().bytes, "2bcd");
    assert_eq!(fs.inode(&id(f)).await.unwrap().size, 7);
    let commit = async |draft| fs.patch(&id(f), &PatchParams { draft: Some(draft), ..append() }, "e".into()).await;
    let origin = commit(draft).await.unwrap().origin;
    assert_eq!(fs.read_at(f, 0..9).await.unwrap().bytes, "2bcde");
    assert_eq!(code(commit(stale).await), Code::VersionConflict);
    fs.close_draft(stale).await.unwrap();
    assert_eq!(code(fs.read_draft(stale, 0..1).await), Code::NotFound);
    assert_eq!(cluster.put_with_retry(&cluster.admin, 0, "/update?path=/f", b"new").await.0, 200);
    let of_replaced = PatchParams { origin: Some(origin), ..append() };
    assert_eq!(code(fs.patch(&id(f), &of_replaced, "x".into()).await), Code::VersionConflict);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_largest_patch_is_stored_and_downloaded() {
    let cluster = Cluster::start(1, 1).await;
    let fs = client(&cluster, &cluster.admin);
    let f = file(&fs, "f").await;
    let bytes = Bytes::from(noise(1, 1_000_003).repeat(68)).slice(..=MAX_PATCH_BYTES as usize);
    assert_eq!(code(fs.patch(&id(f), &append(), bytes.clone()).await), Code::TooLarge);
    for part in [bytes.slice(..1), bytes.slice(1..)] {
        fs.patch(&id(f), &append(), part).await.unwrap();
    }
    assert!(fs.read_at(f, 1..MAX_PATCH_BYTES + 1).await.unwrap().bytes == bytes[1..]);
    let mut downloaded = Vec::new();
    fs.read(&id(f), &ReadOptions::default(), &mut downloaded).await.unwrap();
    assert!(downloaded == bytes);
    assert_eq!(cluster.get(0, "/extents?path=/f").await.0, 400, "an empty list would claim that there is no data");
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_conflict_until_their_lease_ends() {
    let cluster = Cluster::start(1, 1).await;
    let fs = client(&cluster, &cluster.admin);
    let f = file(&fs, "f").await;
    let (one, other) = (fs.renew_lease(None).await.unwrap().id, fs.renew_lease(None).await.unwrap().id);
    assert_eq!(fs.renew_lease(Some(one)).await.unwrap().id, one);
    let (held, wanted) = (lock(f, one, LockType::Exclusive), lock(f, other, LockType::Shared));
    assert_eq!(fs.set_range_lock(&held).await.unwrap(), Some(fs.inode(&id(f)).await.unwrap()));
    assert_eq!(code(fs.set_range_lock(&wanted).await), Code::Locked);
    assert_eq!(fs.set_range_lock(&RangeLockInfo { end: 5, kind: LockType::Unlock, ..held }).await.unwrap(), None);
    assert_eq!(
        fs.test_range_lock(&wanted).await.unwrap(),
        Some(RangeLockInfo { lease: 0, holder: 0, start: 5, ..held })
    );
    let fenced = PatchParams { lease: Some(one), ..append() };
    fs.patch(&id(f), &fenced, "a".into()).await.unwrap();
    fs.end_lease(one).await.unwrap();
    assert_eq!(code(fs.patch(&id(f), &fenced, "b".into()).await), Code::VersionConflict);
    assert_eq!(fs.set_range_lock(&wanted).await.unwrap().unwrap().size, 1);
}
