//! A short encoding of a large selection of one directory's entries, for the URL of a ticket.
//!
//! A browser downloads by `GET`, any node must serve the URL, and proxies accept about 8 KiB of it. So the URL
//! describes the selection by position among the directory's entries, sorted by id: a new entry has a higher id and
//! shifts nothing. Other changes do shift positions, and a digest of the selected ids detects that.
//!
//! The text is `./` and base64url of the digest and the lengths of alternating unselected and selected runs, in Elias
//! gamma code. That takes at most 1.5 bits per entry. No list of names starts with `./`, so a node of an older release
//! refuses it.

use std::collections::HashSet;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;

use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::PageParams;
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::FileRef;
use ringmaster_domain::{FileId, WallTime};
use ringmaster_platform::hashing::sha256;
use ringmaster_protocol::problem::Code;

pub(crate) const PREFIX: &str = "./";
const DIGEST_BYTES: usize = 12;
/// Entries per listing query.
pub(crate) const PAGE_SIZE: usize = 1000;
/// The most entries of a directory that are listed to encode or decode a selection. All of them are held in memory.
const MAX_LISTED: usize = 200_000;

pub(crate) fn name_of(stat: &Stat) -> &str {
    stat.path.split_last().map_or("", |(_, name)| name)
}

/// A short equivalent of `names` for a URL. `None` if the directory has more than [`MAX_LISTED`] entries.
pub(crate) async fn shorten(caller: &Caller, directory: &Stat, names: &str) -> ApiResult<Option<String>> {
    let Some(entries) = entries_by_id(caller, directory).await? else { return Ok(None) };
    let mut wanted: HashSet<&str> = names.split('/').collect();
    let selected: Vec<bool> = entries.iter().map(|entry| wanted.remove(entry.name.as_str())).collect();
    if !wanted.is_empty() {
        let detail = "a selected item is not in the directory: reload the listing and select again";
        return Err(ApiError::new(Code::NotFound, detail));
    }
    Ok(Some(encode(&ids_of(&entries), &selected)))
}

/// The entries that a result of [`shorten`] stands for, sorted by name.
pub(crate) async fn expand(caller: &Caller, directory: &Stat, text: &str) -> ApiResult<Vec<ZipSourceEntry>> {
    let stale = || ApiError::invalid("the selection does not match the directory any more: start the download again");
    let entries = entries_by_id(caller, directory).await?.ok_or_else(stale)?;
    let selected = decode(text, &ids_of(&entries)).ok_or_else(stale)?;
    let mut entries: Vec<ZipSourceEntry> =
        entries.into_iter().zip(selected).filter_map(|(entry, is_selected)| is_selected.then_some(entry)).collect();
    entries.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    Ok(entries)
}

/// `None` if the directory has more than [`MAX_LISTED`] entries.
async fn entries_by_id(caller: &Caller, directory: &Stat) -> ApiResult<Option<Vec<ZipSourceEntry>>> {
    let (mut entries, mut cursor) = (Vec::new(), Some(None));
    while let Some(from) = cursor {
        let page = caller.list(FileRef::Id(directory.file_id), PageParams { cursor: from, limit: PAGE_SIZE }).await?;
        entries.extend(page.stats.iter().map(ZipSourceEntry::of));
        if entries.len() > MAX_LISTED {
            return Ok(None);
        }
        cursor = page.next.map(Some);
    }
    entries.sort_unstable_by_key(|entry| entry.file_id.0);
    Ok(Some(entries))
}

fn ids_of(entries: &[ZipSourceEntry]) -> Vec<FileId> {
    entries.iter().map(|entry| entry.file_id).collect()
}

/// A file or directory of an archive.
pub(crate) struct ZipSourceEntry {
    pub(crate) file_id: FileId,
    /// The name in the archive. A directory's name ends with `/`.
    pub(crate) name: String,
    pub(crate) is_directory: bool,
    pub(crate) modified_at: WallTime,
}

impl ZipSourceEntry {
    pub(crate) fn of(stat: &Stat) -> Self {
        let (name, is_directory) = (name_of(stat).to_owned(), stat.content.is_none());
        Self { file_id: stat.file_id, name, is_directory, modified_at: stat.modified_at }
    }
}

/// Encodes which of `ids` are `selected`. Both have one item per entry of the directory, in the order of the ids.
fn encode(ids: &[FileId], selected: &[bool]) -> String {
    // The first run is always an unselected one, and could be empty. It gets one extra item, because Elias gamma code
    // cannot represent zero.
    let flags: Vec<bool> = [false].into_iter().chain(selected.iter().copied()).collect();
    let mut bits = Vec::new();
    for run in flags.chunk_by(PartialEq::eq).map(<[bool]>::len) {
        let width = run.ilog2();
        bits.extend((0..width).map(|_| false));
        bits.extend((0..=width).rev().map(|bit| (run >> bit) & 1 == 1));
    }
    let mut bytes = digest(ids, selected);
    for byte in bits.chunks(8) {
        bytes.push(byte.iter().enumerate().map(|(at, bit)| u8::from(*bit) << (7 - at)).sum());
    }
    format!("{PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode(bytes))
}

/// Which of `ids` the text selects. `None` if it is malformed, or if these are not the entries that were selected.
fn decode(text: &str, ids: &[FileId]) -> Option<Vec<bool>> {
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(text.strip_prefix(PREFIX)?).ok()?;
    let (expected, runs) = bytes.split_at_checked(DIGEST_BYTES)?;
    let mut bits = runs.iter().flat_map(|byte| (0..8).rev().map(move |bit| (byte >> bit) & 1 == 1));
    let (mut flags, mut is_selected) = (Vec::new(), false);
    while let Some(width) = bits.position(|bit| bit) {
        let run = (0..width).try_fold(1_usize, |run, _| Some(run.checked_mul(2)? + usize::from(bits.next()?)))?;
        flags.resize(flags.len().saturating_add(run).min(ids.len() + 1), is_selected);
        is_selected = !is_selected;
    }
    flags.resize(ids.len() + 1, false);
    let selected = flags.split_off(1);
    (digest(ids, &selected) == expected).then_some(selected)
}

fn digest(ids: &[FileId], selected: &[bool]) -> Vec<u8> {
    let chosen = ids.iter().zip(selected).filter(|(_, is_selected)| **is_selected);
    let bytes: Vec<u8> = chosen.flat_map(|(id, _)| id.0.to_be_bytes()).collect();
    sha256(bytes).0[..DIGEST_BYTES].to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_testkit::fuzz::try_text;

    fn ids(count: u64) -> Vec<FileId> {
        (0..count).map(|at| FileId(1_000_000 + at * 977)).collect()
    }

    #[test]
    fn every_small_selection_round_trips() {
        let ids = ids(10);
        for pattern in 0..1024 {
            let selected: Vec<bool> = (0..10).map(|at| (pattern >> at) & 1 == 1).collect();
            assert_eq!(decode(&encode(&ids, &selected), &ids), Some(selected));
        }
    }

    #[test]
    fn any_selection_among_5000_entries_fits_in_a_url() {
        let ids = ids(5000);
        for (run, longest) in [(5000, 30), (1, 900), (2, 1300), (3, 900), (100, 200)] {
            let selected: Vec<bool> = (0..5000).map(|at| (at / run) & 1 == 0).collect();
            let text = encode(&ids, &selected);
            assert!(text.len() <= longest, "runs of {run} take {} bytes", text.len());
            assert_eq!(decode(&text, &ids), Some(selected));
        }
    }

    #[test]
    fn a_changed_directory_never_yields_other_entries() {
        let text = encode(&ids(4), &[false, true, true, false]);
        assert_eq!(decode(&text, &ids(5)), Some(vec![false, true, true, false, false]), "an entry was added");
        assert_eq!(decode(&text, &ids(3)), Some(vec![false, true, true]), "a later entry was removed");
        assert_eq!(decode(&text, &ids(4)[1..]), None, "an earlier entry was removed");
        assert_eq!(decode(&text, &ids(2)), None, "a selected entry was removed");
    }

    #[test]
    fn fuzz_malformed_text_is_refused() {
        let (ids, selected) = (ids(4), vec![true, false, true, true]);
        let endless = format!("{PREFIX}{}{}", "A".repeat(100), "_".repeat(100));
        assert_eq!(decode(&endless, &ids), None);
        try_text(&[encode(&ids, &selected).as_str()], |text| {
            assert!(decode(text, &ids).is_none_or(|decoded| decoded == selected));
        });
    }
}
