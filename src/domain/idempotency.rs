//! Idempotency records: the stored part of a result, and how the response to a retry is rebuilt from it.
//!
//! A retry gets the result of the first attempt, whatever has happened to the entry since. Storing a full `Stat` per
//! change would take more space than the index. The fingerprint guarantees that a retry supplies the same path, size,
//! digest and content type, so only the other fields are stored. Storing only the entry's id would give a different
//! result after a change, and none after a deletion.
//!
//! Fields that users never see are rebuilt as 0: the blob id, the replicas' epochs and copy ids, and a lock's deadline.

use super::response::{ContentStat, LockStat, ReplicaStat, Stat};
use super::rows::{
    IdempotencyRecord, StoredContentDetails, StoredResult, StoredResultContent, StoredResultEntry,
    StoredResultLocation, StoredResultLock,
};
use super::rules::EntryDescriber;
use super::terms::{FileRef, NewContent, PathRef, ReplaceConditions, UploadPurpose};
use super::{
    AccessKey, BlobId, ClusterTime, Command, CommandResult, ContentId, CopyId, Epoch, Fault, LockSeed, Outcome,
    ReadStore, Rejection, RejectionKind, UserId, tables,
};

/// The fields of a result's entry that the request itself supplies.
struct RequestFields<'a> {
    at: Option<&'a PathRef>,
    content: Option<&'a NewContent>,
    /// The request takes a lock or has a lock token, so a lock on the entry is the user's own.
    lock: bool,
}

impl<'a> RequestFields<'a> {
    /// `None` for commands whose result is always stored in full.
    fn of(command: &'a Command) -> Option<Self> {
        Some(match command {
            Command::Mkdir(mkdir) => Self { at: Some(&mkdir.at), content: None, lock: false },
            Command::Write(write) => Self {
                at: Some(&write.at),
                content: Some(&write.content),
                lock: write.locked.is_some() || has_lock_token(write.replace.as_ref()),
            },
            Command::Update(update) => {
                let at = match &update.file {
                    FileRef::Path(at) => Some(at),
                    FileRef::Id(_) => None,
                };
                Self { at, content: Some(&update.content), lock: update.lock.is_some() }
            }
            // The destination may be recorded only in the upload's row.
            Command::FinishUpload(finish) => {
                let lock = match &finish.purpose {
                    Some(UploadPurpose::Update { lock, .. }) => lock.is_some(),
                    Some(UploadPurpose::Write { replace, locked, .. }) => {
                        locked.is_some() || has_lock_token(replace.as_ref())
                    }
                    _ => false,
                };
                Self { at: None, content: None, lock }
            }
            Command::CopyFile(copy) => {
                Self { at: Some(&copy.to), content: None, lock: has_lock_token(copy.replace.as_ref()) }
            }
            Command::RestoreVersion(restored) => {
                let at = match &restored.file {
                    FileRef::Path(at) => Some(at),
                    FileRef::Id(_) => None,
                };
                Self { at, content: None, lock: restored.lock.is_some() }
            }
            Command::RestoreTrashed(_) => Self { at: None, content: None, lock: false },
            Command::Move(moved) => Self { at: Some(&moved.to), content: None, lock: moved.lock.is_some() },
            _ => return None,
        })
    }

    fn has_location(&self, stat: &Stat, user: UserId) -> bool {
        self.at.is_some_and(|at| {
            let owner = at.owner.as_ref().map_or(stat.owner_id == user, |name| *name == stat.owner);
            owner && at.path == stat.path
        })
    }

    fn has_content(&self, content: &ContentStat) -> bool {
        self.content.is_some_and(|new| {
            (new.size, Some(new.sha256), &new.content_type, &new.attributes)
                == (content.size, content.sha256, &content.content_type, &content.attributes)
        })
    }
}

/// Whether a request has a lock token for the entry that it replaces.
fn has_lock_token(replace: Option<&ReplaceConditions>) -> bool {
    replace.is_some_and(|replace| replace.lock.is_some())
}

/// The key of the idempotency record of an upload's completion. No client or node key has this prefix.
pub(super) fn completion_key(upload: ContentId) -> String {
    format!("p:{upload}")
}

/// The key of an operation's idempotency record. Each access key has its own namespace, separate from that of its
/// user's sessions.
pub(super) fn record_key(key: Option<AccessKey>, id: &str) -> String {
    key.map_or_else(|| id.to_owned(), |key| format!("k:{key}:{id}"))
}

/// The stored form of a command's result.
pub(super) fn to_stored(result: &CommandResult, user: UserId, command: &Command) -> StoredResult {
    let entry = match (result, RequestFields::of(command)) {
        (Ok(Outcome::Stat(stat)), Some(request)) => to_stored_entry(stat, user, &request),
        _ => None,
    };
    entry.map_or_else(|| StoredResult::Whole(result.clone()), |entry| StoredResult::Entry(Box::new(entry)))
}

/// `None` if the `Stat` could not be rebuilt from the compact form.
fn to_stored_entry(stat: &Stat, user: UserId, request: &RequestFields<'_>) -> Option<StoredResultEntry> {
    if stat.posix.is_some() || stat.lock.as_ref().is_some_and(|lock| lock.shared || !request.lock) {
        return None;
    }
    let place = StoredResultLocation { owner: stat.owner_id, path: stat.path.clone() };
    Some(StoredResultEntry {
        file_id: stat.file_id,
        access: stat.access,
        created_at: stat.created_at,
        modified_at: (stat.modified_at != stat.created_at).then_some(stat.modified_at),
        place: (!request.has_location(stat, user)).then_some(place),
        content: stat.content.as_ref().map(|content| to_stored_content(content, request)),
        lock: stat.lock.as_ref().map(|lock| StoredResultLock { fence: lock.fence, expires_at: lock.expires_at }),
    })
}

fn to_stored_content(content: &ContentStat, request: &RequestFields<'_>) -> StoredResultContent {
    let details = StoredContentDetails {
        size: content.size,
        sha256: content.sha256,
        content_type: content.content_type.clone(),
        attributes: content.attributes.clone(),
    };
    let uncounted = content.replicas.iter().filter(|replica| !replica.counts);
    StoredResultContent {
        version: content.version,
        content_id: content.content_id,
        extents: if content.extents == 1 { None } else { Some(content.extents) },
        servers: content.replicas.iter().map(|replica| replica.server_id).collect(),
        uncounted: uncounted.map(|replica| replica.server_id).collect(),
        told: (!request.has_content(content)).then_some(details),
    }
}

/// Rebuilds the result for a retry, whose command is `command`.
pub(super) fn original_result(
    store: &dyn ReadStore,
    user: UserId,
    record: &IdempotencyRecord,
    command: &Command,
) -> Result<CommandResult, Fault> {
    match &record.kept {
        StoredResult::Whole(original_result) => Ok(original_result.clone()),
        StoredResult::Entry(entry) => {
            let rebuilt = RequestFields::of(command)
                .map(|request| rebuild_stat(store, user, entry, &request))
                .transpose()?
                .flatten();
            // Rebuilding should not fail, because the fingerprint shows that the request is the same.
            Ok(rebuilt.map(|stat| Outcome::Stat(Box::new(stat))).ok_or_else(key_reused))
        }
    }
}

/// The rejection of an idempotency key that was used for a different request.
pub(super) fn key_reused() -> Rejection {
    let detail = "this Idempotency-Key was used for another request: use a new key for each change";
    Rejection { kind: RejectionKind::IdempotencyKeyReused, detail: detail.to_owned() }
}

/// The rejection of an expired idempotency key. The outcome of any earlier attempt is unknown.
pub(super) fn record_expired() -> Rejection {
    let detail =
        "the idempotency record of this change has expired: check whether the change was made before you send it again";
    Rejection { kind: RejectionKind::OutcomeUnknown, detail: detail.to_owned() }
}

/// `None` if the request lacks a field that was not stored.
fn rebuild_stat(
    store: &dyn ReadStore,
    user: UserId,
    stored: &StoredResultEntry,
    request: &RequestFields<'_>,
) -> Result<Option<Stat>, Fault> {
    let (owner_id, path) = match (&stored.place, request.at) {
        (Some(place), _) => (place.owner, place.path.clone()),
        (None, Some(at)) => {
            let owner = match &at.owner {
                None => Some(user),
                Some(name) => tables::user_id(store, name)?,
            };
            let Some(owner) = owner else { return Ok(None) };
            (owner, at.path.clone())
        }
        (None, None) => return Ok(None),
    };
    let content = match &stored.content {
        None => None,
        Some(content) => match rebuild_content(content, request) {
            Some(content) => Some(content),
            None => return Ok(None),
        },
    };
    // Usernames never change, so they need not be stored.
    let mut names = EntryDescriber::new(store);
    let lock = match &stored.lock {
        None => None,
        Some(lock) => Some(LockStat {
            owner: names.username(user)?,
            fence: lock.fence,
            expires_at: lock.expires_at,
            deadline: ClusterTime(0),
            seed: LockSeed(0),
            depth: None,
            note: String::new(),
            owner_id: user,
            shared: false,
        }),
    };
    Ok(Some(Stat {
        file_id: stored.file_id,
        path,
        owner: names.username(owner_id)?,
        owner_id,
        access: stored.access,
        created_at: stored.created_at,
        modified_at: stored.modified_at.unwrap_or(stored.created_at),
        content,
        lock,
        implicit: false,
        posix: None,
    }))
}

fn rebuild_content(stored: &StoredResultContent, request: &RequestFields<'_>) -> Option<ContentStat> {
    let (size, sha256, content_type, attributes) = match (&stored.told, request.content) {
        (Some(details), _) => (details.size, details.sha256, &details.content_type, &details.attributes),
        (None, Some(new)) => (new.size, Some(new.sha256), &new.content_type, &new.attributes),
        (None, None) => return None,
    };
    let replica = |server_id| ReplicaStat {
        server_id,
        epoch: Epoch(0),
        copy_id: CopyId(0),
        counts: !stored.uncounted.contains(&server_id),
    };
    Some(ContentStat {
        version: stored.version,
        size,
        sha256,
        content_type: content_type.clone(),
        content_id: stored.content_id,
        extents: stored.extents.unwrap_or(1),
        blob_id: BlobId(0),
        replicas: stored.servers.iter().copied().map(replica).collect(),
        attributes: attributes.clone(),
    })
}

#[cfg(test)]
mod tests;
