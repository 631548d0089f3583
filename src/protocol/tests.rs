//! Fuzzes the parsers of JSON messages and short texts from users, members and nodes.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::join::{JoinAnswer, JoinRequest, SignedToken};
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
    "AddMember": admin::AddMember,
    "AddUser": accounts::AddUser,
    "AdminReset": accounts::AdminReset,
    "AnswerShare": sharing::AnswerShare,
    "BeginParts": uploads::BeginParts,
    "BreakLock": api::BreakLock,
    "BucketName": crate::buckets::BucketName,
    "ChangePassword": accounts::ChangePassword,
    "DryRun": crate::buckets::DryRun,
    "PublicAccessBlock": crate::buckets::PublicAccessBlock,
    "SetBucket": crate::buckets::SetBucket,
    "CompleteParts": uploads::CompleteParts,
    "Copy": versions::Copy,
    "Delete": api::Delete,
    "Drain": admin::Drain,
    "WriteOff": crate::lost::WriteOff,
    "EmptyTrash": versions::EmptyTrash,
    "EndSessions": accounts::EndSessions,
    "Finish": uploads::Finish,
    "GroupName": groups::GroupName,
    "Hold": admin::Hold,
    "IssuerToken": accounts::IssuerToken,
    "JoinTokenAsked": admin::JoinTokenAsked,
    "LeaveShare": accounts::LeaveShare,
    "Lock": api::Lock,
    "LogIn": accounts::LogIn,
    "MakeInvite": accounts::MakeInvite,
    "MakeKey": keys::KeyRequest,
    "MakeUploadLink": crate::links::MakeUploadLink,
    "Mkdir": api::Mkdir,
    "Move": api::Move,
    "PolicyChange": admin::PolicyChange,
    "Quota": versions::Quota,
    "Rebalance": admin::Rebalance,
    "Release": admin::Release,
    "Remove": admin::Remove,
    "RemoveGroupMember": groups::RemoveGroupMember,
    "RemoveMember": admin::RemoveMember,
    "RemoveUser": accounts::RemoveUser,
    "Renew": api::Renew,
    "ResetUser": accounts::ResetUser,
    "Restart": admin::Restart,
    "RestoreContents": restore::Contents,
    "RestoreDone": restore::Done,
    "RestoreRows": restore::Rows,
    "RestoreTrashed": versions::RestoreTrashed,
    "RestoreVersion": versions::RestoreVersion,
    "RevokeInvite": accounts::RevokeInvite,
    "SafeModeChange": crate::safe_mode::SafeModeChange,
    "Scrub": admin::Scrub,
    "SetAccount": accounts::SetAccount,
    "SetAddress": admin::SetAddress,
    "SetGroupMember": groups::SetGroupMember,
    "SetProperties": properties::SetProperties,
    "SetRetention": retention::SetRetention,
    "SetUser": accounts::SetUser,
    "Share": sharing::Share,
    "Signup": accounts::Signup,
    "TicketFor": versions::TicketFor,
    "Transfer": admin::Transfer,
    "Unlock": api::Unlock,
    "Unshare": sharing::Unshare,
    "CloseDraft": crate::fs::CloseDraft,
    "CreateInode": crate::fs::Create,
    "EndLease": crate::fs::EndLease,
    "OpenDraft": crate::fs::OpenDraft,
    "RangeLock": crate::fs::RangeLock,
    "Rename": crate::fs::Rename,
    "RenewLease": crate::fs::RenewLease,
    "SetInode": crate::fs::SetInode,
    "Unlink": crate::fs::Unlink,
};

#[test]
fn bodies_of_requests_that_are_bent() {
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
            read::<registration::RegisterAnswer>,
        ),
        (format!(r#"{{"uuid":"{UUID}","server_id":1,"epoch":2,{beat}}}"#), read::<registration::HeartbeatRequest>),
        (
            format!(r#"{{"known":true,"epoch":2,"state":"up","directory":[],"servers":[{server}],"now_ms":5}}"#),
            read::<registration::HeartbeatAnswer>,
        ),
        (
            format!(r#"{{"server_id":1,"epoch":2,"after":"{UUID}","now_wall_ms":5,"items":[{item}]}}"#),
            read::<inventory::InventoryReport>,
        ),
        (format!(r#"{{"orphans":1,"owed":2,"next":"{UUID}"}}"#), read::<inventory::InventoryAnswer>),
        (format!(r#"{{"server_id":1,"epoch":2,"copies":3,"sum":"{UUID}"}}"#), read::<inventory::InventorySum>),
        (format!(r#"{{{of},"copy_id":"{UUID}","size":3,"sha256":"{digest}"}}"#), read::<blob::Receipt>),
        (format!(r#"{{{of},"items":[{item}],"next":"{UUID}"}}"#), read::<blob::InventoryPage>),
        (
            format!(
                r#"{{"source_server_id":1,"source_capability":"AA","copy_id":"{UUID}","size":3,"sha256":"{digest}","replaces":["{UUID}"]}}"#
            ),
            read::<blob::CopyRequest>,
        ),
        (format!(r#"{{"status":"ok","url":"https://a:1",{of}}}"#), read::<health::Health>),
        (format!(r#"{{"uuid":"{UUID}","key":"{digest}"}}"#), read::<JoinRequest>),
        (
            format!(r#"{{"certificate":"AA","authorities":["{digest}"],"capabilities":"{digest}","now_ms":5}}"#),
            read::<JoinAnswer>,
        ),
        (
            r#"{"type":"about:blank","title":"a","status":400,"detail":"b","code":"invalid_path","request_id":"c"}"#
                .to_owned(),
            read::<problem::Problem>,
        ),
        (r#"{"files":[],"next_cursor":"a"}"#.to_owned(), read::<api::Listing>),
        (r#"{"lock_token":"7.00","fence":7,"expires_at":"2026-01-01T00:00:00.000Z"}"#.to_owned(), read::<api::Locked>),
    ]
}

#[test]
fn messages_that_are_bent() {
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
fn texts_that_are_bent() {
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
        if let Ok(signed) = text.parse::<SignedToken>() {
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
            assert_eq!(api::parse_time(&api::time(at)), Some(at));
        }
        if let Ok(path) = FilePath::parse(text) {
            assert_eq!(FilePath::parse(&path.to_string()), Ok(path));
        }
        drop(ClusterSecret::parse(text));
    });
}
