//! Fuzzes the parsers of JSON messages and short texts from users, members and nodes.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::join::{JoinRequest, JoinResponse, SignedJoinToken};
use super::secret::ClusterSecret;
use super::{accounts, admin, api, blob, groups, health, inventory, keys, problem, properties, registration, restore};
use super::{retention, setup, sharing, uploads, versions};
use ringmaster_testkit::fuzz::{try_bytes, try_text};
use ringmaster_types::{BlobId, FilePath};

/// Parses one message type, and returns whether the input is valid. A valid message must survive a round trip.
type Reader = fn(&[u8]) -> bool;

fn read<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> bool {
    let Ok(message) = serde_json::from_slice::<T>(bytes) else { return false };
    let text = serde_json::to_vec(&message).expect("it can be written");
    let again: T = serde_json::from_slice(&text).expect("what was written can be read");
    assert_eq!(serde_json::to_vec(&again).expect("it can be written"), text);
    true
}

macro_rules! readers {
    ($($name:literal: $message:ty,)*) => { &[$(($name, read::<$message> as Reader),)*] };
}

/// The bodies of requests, by their names in `docs/openapi.json`.
const BODIES: &[(&str, Reader)] = readers! {
    "AccessRequest": api::AccessRequest,
    "AddMember": admin::AddMemberRequest,
    "AddUser": accounts::AddUserRequest,
    "AdminReset": accounts::AdminResetRequest,
    "AnswerShare": sharing::ShareDecisionRequest,
    "BeginParts": uploads::BeginPartsRequest,
    "BreakLock": api::BreakLockRequest,
    "BucketName": crate::buckets::BucketNameRequest,
    "ChangePassword": accounts::ChangePasswordRequest,
    "DryRun": crate::buckets::LifecycleDryRunRequest,
    "PublicAccessBlock": crate::buckets::PublicAccessBlockConfig,
    "SetBucket": crate::buckets::SetBucketRequest,
    "CompleteParts": uploads::CompletePartsRequest,
    "Copy": versions::CopyFileRequest,
    "Delete": api::DeleteRequest,
    "Drain": admin::DrainRequest,
    "WriteOff": crate::lost::WriteOffRequest,
    "EmptyTrash": versions::EmptyTrashRequest,
    "EndSessions": accounts::EndSessionsRequest,
    "Finish": uploads::FinishUploadRequest,
    "GroupName": groups::GroupNameRequest,
    "Hold": admin::HoldRequest,
    "IssuerToken": accounts::OidcTokenRequest,
    "JoinTokenAsked": admin::JoinTokenRequest,
    "LeaveShare": accounts::LeaveShareRequest,
    "Lock": api::LockRequest,
    "LogIn": accounts::LoginRequest,
    "MakeInvite": accounts::CreateInviteRequest,
    "MakeKey": keys::KeyRequest,
    "MakeUploadLink": crate::links::CreateUploadLinkRequest,
    "Mkdir": api::MkdirRequest,
    "Move": api::MoveRequest,
    "PolicyChange": admin::PolicyChange,
    "Quota": versions::SetQuotaRequest,
    "Rebalance": admin::RebalanceRequest,
    "Release": admin::ReleaseHoldRequest,
    "Remove": admin::RemoveServerRequest,
    "RemoveGroupMember": groups::RemoveGroupMemberRequest,
    "RemoveMember": admin::RemoveMemberRequest,
    "RemoveUser": accounts::RemoveUserRequest,
    "Renew": api::RenewLockRequest,
    "ResetUser": accounts::ResetUserRequest,
    "Restart": admin::RestartRequest,
    "RestoreContents": restore::ContentIdList,
    "RestoreDone": restore::RestoreDoneRequest,
    "RestoreRows": restore::RestoreRowsRequest,
    "RestoreTrashed": versions::RestoreTrashedRequest,
    "RestoreVersion": versions::RestoreVersionRequest,
    "RevokeInvite": accounts::RevokeInviteRequest,
    "SafeModeChange": crate::safe_mode::SafeModeChange,
    "Scrub": admin::ScrubRequest,
    "SetAccount": accounts::SetAccountRequest,
    "SetAddress": admin::SetAddressRequest,
    "SetGroupMember": groups::SetGroupMemberRequest,
    "SetProperties": properties::SetPropertiesRequest,
    "SetRetention": retention::SetRetentionRequest,
    "SetUser": accounts::SetUserRequest,
    "Share": sharing::ShareRequest,
    "Signup": accounts::SignupRequest,
    "TicketFor": versions::TicketRequest,
    "Transfer": admin::TransferLeadershipRequest,
    "Unlock": api::UnlockRequest,
    "Unshare": sharing::UnshareRequest,
    "CloseDraft": crate::fs::CloseDraftRequest,
    "CreateInode": crate::fs::CreateInodeRequest,
    "EndLease": crate::fs::EndLeaseRequest,
    "OpenDraft": crate::fs::OpenDraftRequest,
    "RangeLock": crate::fs::RangeLockInfo,
    "Rename": crate::fs::RenameRequest,
    "RenewLease": crate::fs::RenewLeaseRequest,
    "SetInode": crate::fs::SetInodeRequest,
    "Unlink": crate::fs::UnlinkRequest,
};

#[test]
fn fuzz_request_bodies() {
    let described: Value = serde_json::from_str(include_str!("../../docs/openapi.json")).expect("it is JSON");
    let calls = described["paths"].as_object().expect("paths").values().filter_map(Value::as_object);
    let mut examples = Vec::new();
    for call in calls.flat_map(serde_json::Map::values) {
        let body = &call["requestBody"]["content"]["application/json"];
        let Some(name) = body["schema"]["$ref"].as_str().and_then(|name| name.rsplit('/').next()) else { continue };
        let found = BODIES.iter().find(|(known, _)| *known == name);
        let (_, reader) = found.unwrap_or_else(|| panic!("{name} is read from requests: add it to BODIES"));
        let example = serde_json::to_vec(&body["example"]).expect("it can be written");
        assert!(reader(&example), "{name}: {}", body["example"]);
        examples.push(example);
    }
    try_bytes(&examples, |bytes| {
        for (_, reader) in BODIES {
            reader(bytes);
        }
    });
}

const UUID: &str = "0123456789abcdef0123456789abcdef";

/// Messages between members, and responses from nodes to clients.
fn messages() -> Vec<(String, Reader)> {
    let digest = UUID.repeat(2);
    let copy = format!(r#"{{"copy_id":"{UUID}","size":3,"sha256":"{digest}","stored_at_wall_ms":9}}"#);
    let item = format!(r#"{{"blob_id":"{UUID}","size":3,"copy":{copy}}}"#);
    let of = format!(r#""cluster_id":"{UUID}","server_id":1,"epoch":2"#);
    let server = format!(r#"{{"server_id":1,"uuid":"{UUID}","url":"https://a:1","epoch":2}}"#);
    let beat =
        r#""capacity":9,"free":8,"used":1,"blobs":1,"errors":0,"refusal":"full","scrub":{"copies":1,"damaged":0}"#;
    vec![
        (
            format!(r#"{{"uuid":"{UUID}","url":"https://a:1","zone":"b","capacity":7,"server_id":1,"next":"{UUID}"}}"#),
            read::<registration::RegisterRequest>,
        ),
        (
            format!(r#"{{{of},"heartbeat_ms":9,"directory":["https://a:1"],"servers":[{server}],"now_ms":5}}"#),
            read::<registration::RegisterResponse>,
        ),
        (format!(r#"{{"uuid":"{UUID}","server_id":1,"epoch":2,{beat}}}"#), read::<registration::HeartbeatRequest>),
        (
            format!(r#"{{"known":true,"epoch":2,"state":"up","directory":[],"servers":[{server}],"now_ms":5}}"#),
            read::<registration::HeartbeatResponse>,
        ),
        (
            format!(r#"{{"server_id":1,"epoch":2,"after":"{UUID}","now_wall_ms":5,"items":[{item}]}}"#),
            read::<inventory::InventoryReport>,
        ),
        (format!(r#"{{"orphans":1,"owed":2,"next":"{UUID}"}}"#), read::<inventory::InventoryResponse>),
        (format!(r#"{{"server_id":1,"epoch":2,"copies":3,"sum":"{UUID}"}}"#), read::<inventory::InventorySum>),
        (format!(r#"{{{of},"copy_id":"{UUID}","size":3,"sha256":"{digest}"}}"#), read::<blob::BlobReceipt>),
        (format!(r#"{{{of},"items":[{item}],"next":"{UUID}"}}"#), read::<blob::InventoryPage>),
        (
            format!(
                r#"{{"source_server_id":1,"source_capability":"AA","copy_id":"{UUID}","size":3,"sha256":"{digest}","replaces":["{UUID}"]}}"#
            ),
            read::<blob::CopyBlobRequest>,
        ),
        (format!(r#"{{"status":"ok","url":"https://a:1",{of}}}"#), read::<health::FileServerHealth>),
        (format!(r#"{{"uuid":"{UUID}","key":"{digest}"}}"#), read::<JoinRequest>),
        (
            format!(r#"{{"certificate":"AA","authorities":["{digest}"],"capabilities":"{digest}","now_ms":5}}"#),
            read::<JoinResponse>,
        ),
        (
            r#"{"type":"about:blank","title":"a","status":400,"detail":"b","code":"invalid_path","request_id":"c"}"#
                .to_owned(),
            read::<problem::Problem>,
        ),
        (r#"{"files":[],"next_cursor":"a"}"#.to_owned(), read::<api::EntryList>),
        (
            r#"{"lock_token":"7.00","fence":7,"expires_at":"2026-01-01T00:00:00.000Z"}"#.to_owned(),
            read::<api::LockResponse>,
        ),
    ]
}

#[test]
fn fuzz_messages() {
    let messages = messages();
    let texts: Vec<&str> = messages.iter().map(|(text, _)| text.as_str()).collect();
    for (text, reader) in &messages {
        assert!(reader(text.as_bytes()), "{text}");
    }
    try_bytes(&texts, |bytes| {
        for (_, reader) in &messages {
            reader(bytes);
        }
    });
}

#[test]
fn fuzz_texts() {
    let secret = ClusterSecret::from_bytes([7; 32]);
    let token = super::join::JoinToken {
        authority: ringmaster_types::PublicKey([3; 32]),
        id: ringmaster_types::TokenId(9),
        ends_ms: 1000,
        replaces: None,
    };
    let (signed, code) = (token.sign(&secret), setup::SetupCode::of(&secret).to_string());
    let valid = [signed.as_str(), &code, UUID, "2026-01-01T00:00:00.123Z", "/a/b c/d\u{e9}", &"2a".repeat(32)];
    try_text(&valid, |text| {
        if let Ok(signed) = text.parse::<SignedJoinToken>() {
            signed.read().expect("it was read before");
            let is_same = signed.as_str() == token.sign(&secret).as_str();
            assert_eq!(signed.verify(std::slice::from_ref(&secret), 0).is_ok(), is_same);
        }
        if let Some(code) = setup::SetupCode::read(text) {
            assert!(code.is(text) && code.is(&code.to_string()));
        }
        if let Some(id) = BlobId::parse(text) {
            assert_eq!(id.to_string(), text);
        }
        if let Some(digest) = super::parse_sha256(text) {
            assert_eq!(digest.to_string(), text);
        }
        if let Some(at) = api::parse_time(text) {
            assert_eq!(api::parse_time(&api::format_time(at)), Some(at));
        }
        if let Ok(path) = FilePath::parse(text) {
            assert_eq!(FilePath::parse(&path.to_string()), Ok(path));
        }
        drop(ClusterSecret::parse(text));
    });
}
