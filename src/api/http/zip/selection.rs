//! A short encoding of a large selection of one directory's entries, for the URL of a ticket.
//!
//! A browser downloads by `GET`, any node must serve the URL, and proxies accept about 8 KiB of it. So the URL describes the
//! selection by position among the directory's entries, sorted by id: a new entry has a higher id and shifts nothing. Other
//! changes do shift positions, and a digest of the selected ids detects that.
//!
//! The text is `./` and base64url of the digest and the lengths of alternating unselected and selected runs, in Elias gamma
//! code. That takes at most 1.5 bits per entry. No list of names starts with `./`, so a node of an older release refuses it.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;

use ringmaster_domain::FileId;
use ringmaster_platform::hashing::sha256;

pub(super) const PREFIX: &str = "./";
const DIGEST_BYTES: usize = 12;

/// Encodes which of `ids` are `selected`. Both have one item per entry of the directory, in the order of the ids.
pub(super) fn encode(ids: &[FileId], selected: &[bool]) -> String {
    // The first run is an unselected one. It has one extra item, because the code has no zero.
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
pub(super) fn decode(text: &str, ids: &[FileId]) -> Option<Vec<bool>> {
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
    fn malformed_text_is_refused() {
        let (ids, selected) = (ids(4), vec![true, false, true, true]);
        let endless = format!("{PREFIX}{}{}", "A".repeat(100), "_".repeat(100));
        assert_eq!(decode(&endless, &ids), None);
        try_text(&[encode(&ids, &selected).as_str()], |text| {
            assert!(decode(text, &ids).is_none_or(|decoded| decoded == selected));
        });
    }
}
