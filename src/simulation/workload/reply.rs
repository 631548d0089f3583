//! Translates a successful response for the history, and verifies every byte of a download.

use base64::Engine as _;

use super::content::GeneratedContents;
use super::exchange::WorkloadResponse;
use super::ledger::WorkloadLedger;
use super::request::WorkloadRequest;
use ringmaster_history::operation::{Content, ModelCall, ModelPath, ModelReply, ObservedItem, User};
use ringmaster_protocol::api::{EntryInfo, EntryList, LockResponse};
use ringmaster_protocol::versions::{EmptyTrashResponse, TrashList, VersionList};

pub(super) enum InvalidReply {
    /// The response lacks something that the API documents.
    Malformed,
    /// The response has or describes bytes that were never written to this file.
    WrongByte(String),
}

use InvalidReply::{Malformed, WrongByte};

pub(super) fn reply(
    call: ModelCall,
    request: &WorkloadRequest,
    response: &WorkloadResponse,
    ledger: &mut WorkloadLedger,
) -> Result<ModelReply, InvalidReply> {
    let contents = &ledger.contents;
    Ok(match call {
        ModelCall::Read(path, _) => {
            let content = downloaded(request, response, contents)?;
            ModelReply::Item(tagged(path, content, response).ok_or(Malformed)?)
        }
        ModelCall::Write(..)
        | ModelCall::Stat(_)
        | ModelCall::MakeFolder(_)
        | ModelCall::Move { .. }
        | ModelCall::Copy { .. }
        | ModelCall::RestoreVersion(..)
        | ModelCall::RestoreTrashed { .. } => ModelReply::Item(seen(&response.json().ok_or(Malformed)?, contents)?),
        ModelCall::List(_) => {
            let listing = response.json::<EntryList>().filter(|it| it.next_cursor.is_none()).ok_or(Malformed)?;
            let mut listed = listing.files.iter().map(|stat| seen(stat, contents)).collect::<Result<Vec<_>, _>>()?;
            listed.sort_by_key(|seen| seen.path);
            ModelReply::Items(listed)
        }
        ModelCall::ListVersions(_) => {
            let listed = response.json::<VersionList>().ok_or(Malformed)?.versions;
            let rows = listed.iter().map(|it| Ok((it.version, described(it.size, it.sha256.as_deref(), contents)?)));
            ModelReply::Versions(rows.collect::<Result<_, _>>()?)
        }
        ModelCall::ListTrash => {
            let listed = response.json::<TrashList>().ok_or(Malformed)?.entries;
            let rows = listed.iter().map(|entry| Some((entry.file_id, ModelPath::parse(&entry.path)?)));
            ModelReply::Trash(rows.collect::<Option<_>>().ok_or(Malformed)?)
        }
        ModelCall::EmptyTrash(_) => {
            ModelReply::Emptied(response.json::<EmptyTrashResponse>().ok_or(Malformed)?.removed)
        }
        ModelCall::Lock { token, .. } | ModelCall::Renew(token, _) => {
            let locked: LockResponse = response.json().ok_or(Malformed)?;
            ledger.tokens.entry(token).or_insert(locked.lock_token);
            ModelReply::Fence(locked.fence)
        }
        _ => ModelReply::Done,
    })
}

/// The version that the response's `ETag` names.
pub(super) fn tagged(path: ModelPath, content: Content, response: &WorkloadResponse) -> Option<ObservedItem> {
    let (id, version) = response.header("etag")?.trim_matches('"').split_once('-')?;
    Some(ObservedItem {
        path,
        id: id.parse().ok()?,
        version: Some((version.parse().ok()?, content)),
        locked_by: None,
        fence: None,
    })
}

fn seen(stat: &EntryInfo, contents: &GeneratedContents) -> Result<ObservedItem, InvalidReply> {
    let version = match stat.version.zip(stat.size) {
        Some((version, size)) => Some((version, described(size, stat.sha256.as_deref(), contents)?)),
        None => None,
    };
    let user = |name: &str| name.strip_prefix("user")?.parse().ok().map(User);
    let locked_by = stat.lock.as_ref().map(|lock| user(&lock.owner).ok_or(Malformed)).transpose()?;
    let fence = stat.lock.as_ref().map(|lock| lock.fence);
    Ok(ObservedItem {
        path: ModelPath::parse(&stat.path).ok_or(Malformed)?,
        id: stat.file_id,
        version,
        locked_by,
        fence,
    })
}

fn described(size: u64, sha256: Option<&str>, contents: &GeneratedContents) -> Result<Content, InvalidReply> {
    identify(size, sha256.map(hex::decode).transpose().map_err(|_| Malformed)?, contents)
}

fn identify(size: u64, digest: Option<Vec<u8>>, contents: &GeneratedContents) -> Result<Content, InvalidReply> {
    let digest = digest.map(<[u8; 32]>::try_from).transpose().map_err(|_| Malformed)?;
    contents.find(size, digest).ok_or_else(|| {
        WrongByte(format!("no client has written {size} bytes with the digest {:?}", digest.map(hex::encode)))
    })
}

/// The content that the headers describe, if the body is the requested part of it, or a prefix after an interruption.
fn downloaded(
    request: &WorkloadRequest,
    response: &WorkloadResponse,
    contents: &GeneratedContents,
) -> Result<Content, InvalidReply> {
    let length = response.number("content-length").ok_or(Malformed)?;
    let (first, size) = match request.headers.iter().find(|(name, _)| *name == "range") {
        Some((_, requested)) => served_range(requested, response, length).ok_or(Malformed)?,
        None => (0, length),
    };
    let decode = |field: &str| {
        let encoded = field.strip_prefix("sha-256=:")?.strip_suffix(':')?;
        base64::engine::general_purpose::STANDARD.decode(encoded).ok()
    };
    let digest = response.header("repr-digest").map(|field| decode(field).ok_or(Malformed)).transpose()?;
    let content = identify(size as u64, digest, contents)?;
    contents.verify(content, first, &response.body).map_err(WrongByte)?;
    let received = response.body.len();
    if received > length || received < length && response.interruption.is_none() {
        return Err(WrongByte(format!("the body ends after {received} of {length} bytes, without an error")));
    }
    Ok(content)
}

/// The first byte and the size of the file, if the response has the range `bytes=FIRST-LAST`.
fn served_range(requested: &str, response: &WorkloadResponse, length: usize) -> Option<(usize, usize)> {
    let (first, last) = requested.strip_prefix("bytes=")?.split_once('-')?;
    let (served, size) = response.header("content-range")?.split_once('/')?;
    let (first, last, size): (usize, usize, usize) = (first.parse().ok()?, last.parse().ok()?, size.parse().ok()?);
    let last = last.min(size.checked_sub(1)?);
    (served == format!("bytes {first}-{last}") && first + length == last + 1).then_some((first, size))
}
