//! Converts the domain's query results to the API's JSON types.

use crate::media_type;
use ringmaster_domain::response::{AccessLevel, ContentStat, LockStat, Stat};
use ringmaster_domain::{Depth, Permission, WallTime};
use ringmaster_protocol::api;
use ringmaster_protocol::sharing::SharePermission;

/// RFC 3339 in UTC, to the millisecond.
pub(crate) fn time(at: WallTime) -> String {
    api::format_time(at)
}

/// An entry with its replicas.
pub(crate) fn stat(stat: &Stat) -> api::EntryInfo {
    let replicas = stat.content.as_ref().map(replicas);
    api::EntryInfo { replicas: Some(replicas.unwrap_or_default()), ..listed(stat) }
}

/// An entry as a listing shows it.
pub(crate) fn listed(stat: &Stat) -> api::EntryInfo {
    let content = stat.content.as_ref();
    api::EntryInfo {
        file_id: stat.file_id.0,
        path: stat.path.to_string(),
        kind: if content.is_some() { api::EntryKindName::File } else { api::EntryKindName::Directory },
        owner: stat.owner.clone(),
        owner_id: stat.owner_id.0,
        permission: match stat.access {
            AccessLevel::Owner => api::PermissionName::Owner,
            AccessLevel::Write => api::PermissionName::Write,
            AccessLevel::Read => api::PermissionName::Read,
        },
        version: content.map(|content| content.version.0),
        size: content.map(|content| content.size),
        sha256: content.and_then(|content| content.sha256).map(|sha256| sha256.to_string()),
        content_type: media_type::of(stat).map(str::to_owned),
        created_at: time(stat.created_at),
        modified_at: time(stat.modified_at),
        mtime: content.and_then(|content| content.attributes.as_ref()?.mtime).map(time),
        replicas: None,
        lock: stat.lock.as_ref().map(lock),
    }
}

fn lock(lock: &LockStat) -> api::LockInfo {
    let depth = lock.depth.map(|depth| match depth {
        Depth::Zero => api::LockDepth::Zero,
        Depth::Infinity => api::LockDepth::Infinity,
    });
    api::LockInfo { owner: lock.owner.clone(), fence: lock.fence.0, expires_at: time(lock.expires_at), depth }
}

/// Lists a file's replicas. The first usable one is the primary, whatever its position, so a backup takes over as soon
/// as the primary fails.
fn replicas(content: &ContentStat) -> Vec<api::ReplicaInfo> {
    let primary = content.replicas.iter().position(|replica| replica.counts);
    let role = |at| if primary.unwrap_or(0) == at { api::ReplicaRole::Primary } else { api::ReplicaRole::Backup };
    let rows = content.replicas.iter().enumerate();
    rows.map(|(at, replica)| api::ReplicaInfo {
        server_id: replica.server_id.0,
        role: role(at),
        counts: replica.counts,
    })
    .collect()
}

pub(crate) fn permission(permission: Permission) -> SharePermission {
    match permission {
        Permission::Read => SharePermission::Read,
        Permission::Write => SharePermission::Write,
    }
}
