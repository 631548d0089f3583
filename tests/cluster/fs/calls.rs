//! Short forms of the calls that these tests make.

use std::fmt::Debug;

use serde_json::Value;

use ringmaster_client::{ClientError, DirectoryClient};
use ringmaster_harness::{Cluster, User};
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::fs::{
    ChildSelector, CreateInodeRequest, EditParams, InodeKindName, LockType, PatchParams, RangeLockInfo,
};
use ringmaster_protocol::problem::Code;

pub(super) fn client(cluster: &Cluster, user: &User) -> DirectoryClient {
    cluster.client().with_token(Some(user.token.clone())).expect("a valid token")
}

pub(super) const fn id(file_id: u64) -> FileSelector {
    FileSelector { file_id: Some(file_id), path: None, owner: None }
}

pub(super) fn child(parent: u64, name: &str) -> ChildSelector {
    ChildSelector { parent, name: name.to_owned() }
}

pub(super) fn append() -> PatchParams {
    PatchParams { edit: EditParams { append: true, ..EditParams::default() }, ..PatchParams::default() }
}

pub(super) const fn lock(file_id: u64, lease: u64, kind: LockType) -> RangeLockInfo {
    RangeLockInfo { file_id, lease, holder: 3, flock: false, start: 0, end: u64::MAX, kind, pid: 4 }
}

#[track_caller]
pub(super) fn code(result: Result<impl Debug, ClientError>) -> Code {
    let error = result.expect_err("a refusal");
    error.code().unwrap_or_else(|| panic!("{error}"))
}

pub(super) async fn root(fs: &DirectoryClient) -> u64 {
    fs.inode(&FileSelector { file_id: None, path: Some("/".to_owned()), owner: None }).await.expect("the root").file_id
}

pub(super) async fn create(fs: &DirectoryClient, parent: u64, name: &str, kind: InodeKindName) -> u64 {
    fs.create_inode(&CreateInodeRequest { at: child(parent, name), kind, ..CreateInodeRequest::default() })
        .await
        .expect(name)
        .inode
        .file_id
}

/// Creates an empty file in the root.
pub(super) async fn file(fs: &DirectoryClient, name: &str) -> u64 {
    create(fs, root(fs).await, name, InodeKindName::File).await
}

/// One attempt, as the admin.
pub(super) async fn post(
    cluster: &Cluster,
    node: usize,
    call: &str,
    body: impl Into<reqwest::Body>,
    headers: &[(&str, &str)],
) -> (u16, Value) {
    let request = cluster.http.post(format!("{}{call}", cluster.url(node))).bearer_auth(&cluster.admin.token);
    let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    let response = request.body(body).send().await.expect("a response");
    (response.status().as_u16(), serde_json::from_slice(&response.bytes().await.expect("a body")).unwrap_or_default())
}
