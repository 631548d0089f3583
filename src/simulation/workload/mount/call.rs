//! The changes that a mount makes, and their requests.

use anyhow::{Context as _, anyhow, ensure};
use bytes::Bytes;
use http::Method;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::edit::PatchEdit;
use crate::workload::exchange::WorkloadResponse;
use crate::workload::request::WorkloadRequest;
use ringmaster_protocol::fs::RangeLockInfo;
use ringmaster_protocol::problem::Code;

pub(super) type MountReply = Result<WorkloadResponse, Code>;

/// The JSON of a request that must succeed.
pub(super) fn accepted<T: DeserializeOwned>(reply: &MountReply) -> anyhow::Result<T> {
    reply.as_ref().map_err(|code| anyhow!("it is refused with {code:?}"))?.json().context("the response is malformed")
}

pub(super) fn expect_refusal(reply: &MountReply, expected: Option<Code>) -> anyhow::Result<()> {
    let found = reply.as_ref().err().copied();
    ensure!(found == expected, "its refusal is {found:?} instead of {expected:?}");
    Ok(())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct MountFileName {
    pub folder: &'static str,
    pub parent: u64,
    pub name: &'static str,
}

impl MountFileName {
    pub(super) fn path(self) -> String {
        format!("{}/{}", self.folder, self.name)
    }
}

pub(super) enum MountCall {
    Create(MountFileName),
    Unlink(MountFileName),
    Rename {
        from: MountFileName,
        to: MountFileName,
        no_replace: bool,
    },
    SetUid(MountFileName, u32),
    /// Replaces the whole content, as a client of another API does.
    Replace(MountFileName, Bytes),
    Patch {
        at: MountFileName,
        edit: PatchEdit,
        writer: u64,
        draft: Option<u64>,
        lease: Option<u64>,
    },
    OpenDraft {
        at: MountFileName,
        file_id: u64,
        empty: bool,
    },
    PatchDraft(u64, PatchEdit),
    CloseDraft(u64),
    RenewLease(Option<u64>),
    EndLease(u64),
    Lock(RangeLockInfo),
}

impl MountCall {
    /// The name of its counter.
    pub(super) const fn kind(&self) -> &'static str {
        match self {
            Self::Create(_) => "create inode",
            Self::Unlink(_) => "unlink",
            Self::Rename { .. } => "rename",
            Self::SetUid(..) => "set inode",
            Self::Replace(..) => "replace inode",
            Self::Patch { draft: None, .. } => "patch",
            Self::Patch { .. } => "commit draft",
            Self::OpenDraft { .. } | Self::PatchDraft(..) | Self::CloseDraft(_) => "draft",
            Self::RenewLease(_) | Self::EndLease(_) => "lease",
            Self::Lock(_) => "range lock",
        }
    }

    pub(super) fn request(&self) -> WorkloadRequest {
        let child = |at: &MountFileName| json!({"parent": at.parent, "name": at.name});
        match self {
            Self::Create(at) => WorkloadRequest::post("/fs/create", &json!({"at": child(at), "kind": "file"})),
            Self::Unlink(at) => WorkloadRequest::post("/fs/unlink", &json!({"at": child(at)})),
            Self::Rename { from, to, no_replace } => WorkloadRequest::post(
                "/fs/rename",
                &json!({"from": child(from), "to": child(to), "no_replace": no_replace}),
            ),
            Self::SetUid(at, uid) => {
                WorkloadRequest::post("/fs/attributes", &json!({"path": at.path(), "set": {"uid": uid}}))
            }
            Self::Replace(at, bytes) => {
                WorkloadRequest::new(Method::PUT, format!("/update?path={}", at.path())).uploading(bytes.clone())
            }
            Self::Patch { at, edit, writer, draft, lease } => {
                let [draft, lease] = [("draft", draft), ("lease", lease)]
                    .map(|(name, id)| id.map(|id| format!("&{name}={id}")).unwrap_or_default());
                edit.request(format!("/patch?path={}&writer={writer}{draft}{lease}", at.path()))
            }
            Self::OpenDraft { file_id, empty, .. } => {
                WorkloadRequest::post("/fs/draft/open", &json!({"file_id": file_id, "empty": empty}))
            }
            Self::PatchDraft(draft, edit) => edit.request(format!("/fs/draft/patch?draft={draft}")),
            Self::CloseDraft(draft) => WorkloadRequest::post("/fs/draft/close", &json!({"draft": draft})),
            Self::RenewLease(lease) => WorkloadRequest::post("/fs/lease", &json!({"lease": lease})),
            Self::EndLease(lease) => WorkloadRequest::post("/fs/lease/end", &json!({"lease": lease})),
            Self::Lock(lock) => WorkloadRequest::post("/fs/lock", &json!(lock)),
        }
    }
}
