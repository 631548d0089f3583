//! Permissions and invalid requests.

use std::convert::Infallible;

use futures_util::stream;
use serde_json::{Value, json};

use super::calls::{append, child, client, code, create, file, id, lock, post, root};
use ringmaster_client::DirectoryClient;
use ringmaster_harness::{Cluster, Setup};
use ringmaster_protocol::fs::{CreateInodeRequest, InodeKindName, LockType, PosixUpdate, RenameRequest, UnlinkRequest};
use ringmaster_protocol::problem::Code;

async fn key(cluster: &Cluster, call: &str, body: Value) -> DirectoryClient {
    let created = cluster.post_with_retry(&cluster.admin, 0, call, &body).await.1;
    let field = |name: &str| created[name].as_str().unwrap_or_else(|| panic!("{created}"));
    cluster.client().with_access_key(field("access_key"), field("secret_key"))
}

/// The refusals of every change to the file `f` in `dir`.
async fn changes(fs: &DirectoryClient, dir: u64, f: u64) -> [Code; 7] {
    [
        code(fs.patch(&id(f), &append(), "x".into()).await),
        code(fs.patch(&id(f), &append(), vec![0; 300_000].into()).await),
        code(fs.open_draft(f, false).await),
        code(fs.set_inode(&id(f), &PosixUpdate::default()).await),
        code(fs.create_inode(&CreateInodeRequest { at: child(dir, "new"), ..CreateInodeRequest::default() }).await),
        code(fs.unlink(&UnlinkRequest { at: child(dir, "f"), ..UnlinkRequest::default() }).await),
        code(
            fs.rename_inode(&RenameRequest { from: child(dir, "f"), to: child(dir, "g"), ..RenameRequest::default() })
                .await,
        ),
    ]
}

async fn reads(fs: &DirectoryClient, dir: u64, f: u64) -> [Option<Code>; 5] {
    let errors = [
        fs.inode(&id(f)).await.err(),
        fs.lookup(&child(dir, "f")).await.err(),
        fs.inodes(dir, None).await.err(),
        fs.read_at(f, 0..1).await.err(),
        fs.test_range_lock(&lock(f, 0, LockType::Shared)).await.err(),
    ];
    errors.map(|error| error.map(|error| error.code().expect("a refusal")))
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_links_and_other_users_keep_their_bounds() {
    let cluster = Cluster::start(1, 1).await;
    let (owner, bob) = (client(&cluster, &cluster.admin), client(&cluster, &cluster.user("bob").await));
    let top = root(&owner).await;
    let (dir, out) = (
        create(&owner, top, "in", InodeKindName::Directory).await,
        create(&owner, top, "out", InodeKindName::Directory).await,
    );
    let hidden = create(&owner, out, "f", InodeKindName::File).await;
    let bound = key(&cluster, "/keys", json!({"name": "a", "permission": "write", "path": "/in"})).await;
    let f = create(&bound, dir, "e", InodeKindName::File).await;
    bound.patch(&id(f), &append(), "data".into()).await.unwrap();
    bound
        .rename_inode(&RenameRequest { from: child(dir, "e"), to: child(dir, "f"), ..RenameRequest::default() })
        .await
        .unwrap();
    let (draft, lease) = (owner.open_draft(hidden, false).await.unwrap().id, owner.renew_lease(None).await.unwrap().id);
    for outsider in [&bound, &bob] {
        assert_eq!(reads(outsider, out, hidden).await, [Some(Code::NotFound); 5]);
        assert_eq!(changes(outsider, out, hidden).await, [Code::NotFound; 7]);
        assert_eq!(code(outsider.read_draft(draft, 0..1).await), Code::NotFound);
        assert_eq!(code(outsider.end_lease(lease).await), Code::VersionConflict);
    }
    assert_eq!(code(bound.lookup(&child(dir, "..")).await), Code::InvalidPath);

    let reader = key(&cluster, "/keys", json!({"name": "b", "permission": "read"})).await;
    let link = key(&cluster, "/keys", json!({"name": "c", "permission": "read", "path": "/in"})).await;
    for fs in [&reader, &link] {
        assert_eq!(reads(fs, dir, f).await, [None; 5]);
        assert_eq!(changes(fs, dir, f).await, [Code::Forbidden; 7]);
        assert!(!fs.inode(&id(f)).await.unwrap().writable);
    }
    assert_eq!(code(link.renew_lease(None).await), Code::Forbidden);
    let lease = reader.renew_lease(None).await.unwrap().id;
    reader.set_range_lock(&lock(f, lease, LockType::Shared)).await.unwrap();
    assert_eq!(code(reader.set_range_lock(&lock(f, lease, LockType::Exclusive)).await), Code::Forbidden);

    let limited =
        key(&cluster, "/keys", json!({"name": "d", "permission": "read", "path": "/in", "downloads": 1})).await;
    for fs in [limited, key(&cluster, "/links/upload", json!({"name": "e", "path": "/in"})).await] {
        assert_eq!(reads(&fs, dir, f).await, [Some(Code::Unauthenticated); 5]);
        assert_eq!(changes(&fs, dir, f).await, [Code::Unauthenticated; 7]);
    }
    assert_eq!(owner.read_at(f, 0..9).await.unwrap().bytes, "data");
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_patches_change_nothing() {
    let cluster = Cluster::set_up(Setup::new(1, 1).with("RINGMASTER__LIMITS__MAX_FILE_BYTES", "1MiB")).await;
    let f = file(&client(&cluster, &cluster.admin), "f").await;
    let patch = async |query: &str, body: reqwest::Body, headers: &[(&str, &str)]| {
        post(&cluster, 0, &format!("/patch?path=/f&{query}"), body, headers).await
    };
    let chunked = |text: &'static str| reqwest::Body::wrap_stream(stream::iter([Ok::<_, Infallible>(text)]));
    let invalid = format!(
        "truncate=0 offset=-1 offset=0&append=true offset=0&offset=1 offset=0&truncat=0 offset=0&version=1 writes=0:1 \
         writes=0:3 writes=0:2,5:0 writes=0-2 writes= writes={}:2 offset=0&mode=4096 offset=0&file_id=1 offset=0&holes={}",
        u64::MAX,
        ["0:1"; 16].join(",")
    );
    for query in invalid.split(' ') {
        for body in ["ab".into(), chunked("ab")] {
            assert_eq!(patch(query, body, &[]).await.1["code"], "invalid_request", "{query}");
        }
    }
    for query in ["offset=1048575", "offset=18446744073709551615", "append=true&truncate=18446744073709551615"] {
        assert_eq!(patch(query, "ab".into(), &[]).await.1["code"], "too_large", "{query}");
    }
    let (stale, digest) = (format!("\"{f}-9\""), format!("sha-256=:{}=:", "A".repeat(43)));
    for (header, expected) in [
        (("If-Match", stale.as_str()), "version_conflict"),
        (("Content-Digest", &digest), "checksum_mismatch"),
        (("Content-MD5", "AAAAAAAAAAAAAAAAAAAAAA=="), "checksum_mismatch"),
        (("Content-Range", "bytes 0-1/2"), "invalid_request"),
        (("Content-Type", "multipart/form-data; boundary=b"), "invalid_request"),
    ] {
        for body in ["ab", ""] {
            assert_eq!(patch("offset=0", body.into(), &[header]).await.1["code"], expected, "{header:?}");
        }
    }
    let held = cluster.post_with_retry(&cluster.admin, 0, "/lock", &json!({"path": "/f"})).await.1;
    assert_eq!(patch("offset=0", "ab".into(), &[]).await.1["code"], "locked");
    let (token, etag) = (("Lock-Token", held["lock_token"].as_str().unwrap()), format!("\"{f}-1\""));
    assert_eq!(patch("offset=1", chunked("ab"), &[token, ("If-Match", &etag)]).await.1["version"], 2);
    assert_eq!(patch("truncate=2", chunked(""), &[token]).await.0, 200);
    assert_eq!(cluster.read(&cluster.admin, 0, "/f").await.unwrap(), b"\0a");
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_invalid_names_fields_and_queries() {
    let cluster = Cluster::start(1, 1).await;
    let fs = client(&cluster, &cluster.admin);
    let (top, f) = (root(&fs).await, file(&fs, "f").await);
    for name in ["", ".", "..", "a/b", "a\0", &"n".repeat(256)] {
        assert_eq!(
            code(fs.create_inode(&CreateInodeRequest { at: child(top, name), ..CreateInodeRequest::default() }).await),
            Code::InvalidPath
        );
    }
    let at = child(top, "new");
    for (call, body) in [
        ("/fs/create", json!({"at": at, "kind": "symlink"})),
        ("/fs/create", json!({"at": at, "kind": "symlink", "target": "t".repeat(4096)})),
        ("/fs/create", json!({"at": at, "kind": "file", "target": "t"})),
        ("/fs/create", json!({"at": child(f, "new"), "kind": "file"})),
        ("/fs/attributes", json!({"file_id": f, "set": {"size": 0}})),
        ("/fs/unlink?permanently=true", json!({"at": child(top, "f")})),
        ("/fs/draft/patch?append=true", json!(1)),
        ("/fs/draft/patch?append=true&draft=1&lease=1", json!(1)),
        ("/patch?path=/&append=true", json!(1)),
    ] {
        assert_eq!(cluster.post(&cluster.admin, 0, call, &body).await.0, 400, "{call} {body}");
    }
    for call in [
        "/fs/read?length=1".to_owned(),
        format!("/fs/read?file_id={f}&length=67108865"),
        format!("/fs/read?file_id={f}&length=1&version=1"),
        format!("/fs/read?file_id={top}&length=1"),
        format!("/fs/list?file_id={top}&limit=0"),
        format!("/fs/list?file_id={f}"),
    ] {
        assert_eq!(cluster.get(0, &call).await.0, 400, "{call}");
    }
    assert_eq!(fs.inodes(top, None).await.unwrap().inodes.len(), 1);
}
