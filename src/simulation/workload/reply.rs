//! Translates a successful response for the history, and verifies every byte of a download.

use base64::Engine as _;

use super::content::Contents;
use super::exchange::Response;
use super::ledger::Ledger;
use super::request::Request;
use ringmaster_history::operation::{Call, Content, Path, Reply, Seen, User};
use ringmaster_protocol::api::{Listing, Locked, Stat};
use ringmaster_protocol::versions::{Emptied, Trash, Versions};

pub(super) enum Invalid {
    /// The response lacks something that the API documents.
    Malformed,
    /// The response has or describes bytes that were never written to this file.
    WrongByte(String),
}

use Invalid::{Malformed, WrongByte};

pub(super) fn reply(call: Call, request: &Request, response: &Response, ledger: &mut Ledger) -> Result<Reply, Invalid> {
    let contents = &ledger.contents;
    Ok(match call {
        Call::Read(path, _) => {
            let content = downloaded(request, response, contents)?;
            Reply::Item(tagged(path, content, response).ok_or(Malformed)?)
        }
        Call::Write(..)
        | Call::Stat(_)
        | Call::MakeFolder(_)
        | Call::Move { .. }
        | Call::Copy { .. }
        | Call::RestoreVersion(..)
        | Call::RestoreTrashed { .. } => Reply::Item(seen(&response.json().ok_or(Malformed)?, contents)?),
        Call::List(_) => {
            let listing = response.json::<Listing>().filter(|it| it.next_cursor.is_none()).ok_or(Malformed)?;
            let mut listed = listing.files.iter().map(|stat| seen(stat, contents)).collect::<Result<Vec<_>, _>>()?;
            listed.sort_by_key(|seen| seen.path);
            Reply::Items(listed)
        }
        Call::ListVersions(_) => {
            let listed = response.json::<Versions>().ok_or(Malformed)?.versions;
            let rows = listed.iter().map(|it| Ok((it.version, described(it.size, it.sha256.as_deref(), contents)?)));
            Reply::Versions(rows.collect::<Result<_, _>>()?)
        }
        Call::ListTrash => {
            let listed = response.json::<Trash>().ok_or(Malformed)?.entries;
            let rows = listed.iter().map(|entry| Some((entry.file_id, Path::parse(&entry.path)?)));
            Reply::Trash(rows.collect::<Option<_>>().ok_or(Malformed)?)
        }
        Call::EmptyTrash(_) => Reply::Emptied(response.json::<Emptied>().ok_or(Malformed)?.removed),
        Call::Lock { token, .. } | Call::Renew(token, _) => {
            let locked: Locked = response.json().ok_or(Malformed)?;
            ledger.tokens.entry(token).or_insert(locked.lock_token);
            Reply::Fence(locked.fence)
        }
        _ => Reply::Done,
    })
}

/// The version that the response's `ETag` names.
pub(super) fn tagged(path: Path, content: Content, response: &Response) -> Option<Seen> {
    let (id, version) = response.header("etag")?.trim_matches('"').split_once('-')?;
    Some(Seen {
        path,
        id: id.parse().ok()?,
        version: Some((version.parse().ok()?, content)),
        locked_by: None,
        fence: None,
    })
}

fn seen(stat: &Stat, contents: &Contents) -> Result<Seen, Invalid> {
    let version = match stat.version.zip(stat.size) {
        Some((version, size)) => Some((version, described(size, stat.sha256.as_deref(), contents)?)),
        None => None,
    };
    let user = |name: &str| name.strip_prefix("user")?.parse().ok().map(User);
    let locked_by = stat.lock.as_ref().map(|lock| user(&lock.owner).ok_or(Malformed)).transpose()?;
    let fence = stat.lock.as_ref().map(|lock| lock.fence);
    Ok(Seen { path: Path::parse(&stat.path).ok_or(Malformed)?, id: stat.file_id, version, locked_by, fence })
}

fn described(size: u64, sha256: Option<&str>, contents: &Contents) -> Result<Content, Invalid> {
    identify(size, sha256.map(hex::decode).transpose().map_err(|_| Malformed)?, contents)
}

fn identify(size: u64, digest: Option<Vec<u8>>, contents: &Contents) -> Result<Content, Invalid> {
    let digest = digest.map(<[u8; 32]>::try_from).transpose().map_err(|_| Malformed)?;
    contents.find(size, digest).ok_or_else(|| {
        WrongByte(format!("no client has written {size} bytes with the digest {:?}", digest.map(hex::encode)))
    })
}

/// The content that the headers describe, if the body is the requested part of it, or a prefix after an interruption.
fn downloaded(request: &Request, response: &Response, contents: &Contents) -> Result<Content, Invalid> {
    let length = response.number("content-length").ok_or(Malformed)?;
    let (first, size) = match request.headers.iter().find(|(name, _)| *name == "range") {
        Some((_, asked)) => served_range(asked, response, length).ok_or(Malformed)?,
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
fn served_range(asked: &str, response: &Response, length: usize) -> Option<(usize, usize)> {
    let (first, last) = asked.strip_prefix("bytes=")?.split_once('-')?;
    let (served, size) = response.header("content-range")?.split_once('/')?;
    let (first, last, size): (usize, usize, usize) = (first.parse().ok()?, last.parse().ok()?, size.parse().ok()?);
    let last = last.min(size.checked_sub(1)?);
    (served == format!("bytes {first}-{last}") && first + length == last + 1).then_some((first, size))
}
