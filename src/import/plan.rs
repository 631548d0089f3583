//! Plans the import of one key from its versions on both sides and from the journal, which records the versions that
//! earlier runs have imported. It does no I/O.

use std::collections::{HashMap, HashSet};

use crate::error::{ImportError, Result};
use crate::journal::JournalVersionRecord;
use crate::listing::ListedS3Version;

/// A version that an import has stored at the destination.
pub(crate) struct ImportedVersion<'a> {
    pub(crate) dest: &'a ListedS3Version,
    /// `None` if the source no longer has it.
    pub(crate) source: Option<&'a ListedS3Version>,
    pub(crate) record: JournalVersionRecord,
}

/// The imported and the pending versions of one key, both oldest first.
pub(crate) struct KeyImportPlan<'a> {
    pub(crate) imported: Vec<ImportedVersion<'a>>,
    pub(crate) pending: Vec<&'a ListedS3Version>,
    /// A difference between the older versions of the two sides. It is reported, but newer versions are still imported.
    pub(crate) gap: Option<ImportError>,
}

pub(crate) fn new_record(source: &ListedS3Version) -> JournalVersionRecord {
    let (content, is_null) = (source.content(), source.is_null);
    JournalVersionRecord {
        source: source.identity(),
        here: None,
        receipt: 0,
        content,
        is_null,
        listed: None,
        baseline: None,
    }
}

/// Returns journal records for versions that an import has stored at the destination without recording it. They are
/// matched by a fingerprint that includes the date, because only an import can give a version the source's date.
pub(crate) fn recognise(
    source: &[ListedS3Version],
    dest: &[ListedS3Version],
    records: &[JournalVersionRecord],
) -> Vec<JournalVersionRecord> {
    let stored: HashSet<u64> = records.iter().filter_map(|record| record.here).collect();
    let unknown: Vec<&ListedS3Version> = dest.iter().filter(|version| !stored.contains(&version.identity())).collect();
    if unknown.is_empty() {
        return Vec::new();
    }
    let recorded: HashSet<u64> = records.iter().map(|record| record.source).collect();
    let unrecorded = source.iter().map(new_record).filter(|record| !recorded.contains(&record.source));
    let mut candidates: HashMap<u64, Vec<JournalVersionRecord>> = HashMap::new();
    for record in records.iter().copied().filter(|record| record.here.is_none()).chain(unrecorded).rev() {
        candidates.entry(record.content).or_default().push(record);
    }
    let recognised = |version: &ListedS3Version| {
        Some(JournalVersionRecord { here: Some(version.identity()), ..candidates.get_mut(&version.content())?.pop()? })
    };
    unknown.into_iter().filter_map(recognised).collect()
}

/// Fails with a conflict if the key's current state was changed at the destination. Such a key is not modified.
pub(crate) fn plan<'a>(
    source: &'a [ListedS3Version],
    dest: &'a [ListedS3Version],
    records: &[JournalVersionRecord],
) -> Result<KeyImportPlan<'a>> {
    let conflict = |text: &str| ImportError::Conflict(text.to_owned());
    let positions: HashMap<u64, usize> = source.iter().map(ListedS3Version::identity).zip(0..).collect();
    let mut stored: HashMap<u64, &JournalVersionRecord> =
        records.iter().filter_map(|it| Some((it.here?, it))).collect();
    let done: HashSet<usize> = stored.values().filter_map(|record| positions.get(&record.source).copied()).collect();
    let next = done.iter().max().map_or(0, |last| last + 1);
    let mut imported = Vec::new();
    for version in dest {
        let Some(&record) = stored.remove(&version.identity()) else {
            return Err(conflict(if version.is_marker { "it was deleted here" } else { "it was written here" }));
        };
        imported.push(ImportedVersion {
            dest: version,
            source: positions.get(&record.source).map(|at| &source[*at]),
            record,
        });
    }
    // The records that remain in `stored` are of versions that were deleted at the destination.
    let latest = records.iter().rev().find_map(|record| record.here).and_then(|identity| stored.get(&identity));
    if latest.is_some_and(|latest| next < source.len() || positions.contains_key(&latest.source)) {
        return Err(conflict(if dest.is_empty() {
            "it was deleted here"
        } else {
            "its latest version was deleted here"
        }));
    }
    let order = imported.iter().filter_map(|version| positions.get(&version.record.source));
    let gap = if stored.values().any(|record| positions.contains_key(&record.source)) {
        Some(conflict("an older version was deleted here"))
    } else if done.len() < next || !order.is_sorted() {
        Some(ImportError::Differs(
            "the source has an older version that cannot be inserted into the history here".to_owned(),
        ))
    } else {
        None
    };
    Ok(KeyImportPlan { imported, pending: source[next..].iter().collect(), gap })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a version with its own date. A dash is a marker, and all markers have the same date.
    fn versions(side: &str, letters: &str) -> Vec<ListedS3Version> {
        let version = |(at, letter): (usize, char)| ListedS3Version {
            id: format!("{side}{letter}{}", if letter == '-' { at } else { 0 }).into(),
            etag: "".into(),
            date_ms: letter.into(),
            size: 0,
            is_marker: letter == '-',
            is_latest: false,
            is_null: false,
            listed: None,
        };
        letters.char_indices().map(version).collect()
    }

    /// The numbers of versions to add and to remove, and whether there is a gap. `None` for a conflict.
    fn decide(recorded: &str, source: &str, dest: &str) -> Option<(usize, usize, bool)> {
        let mut records = recognise(&versions("s", recorded), &versions("h", recorded), &[]);
        let (source, dest) = (versions("s", source), versions("h", dest));
        records.extend(recognise(&source, &dest, &records));
        let plan = plan(&source, &dest, &records).ok()?;
        Some((plan.pending.len(), plan.imported.iter().filter(|it| it.source.is_none()).count(), plan.gap.is_some()))
    }

    #[test]
    fn catches_up_without_adding_a_version_twice() {
        assert_eq!(decide("", "ab-", ""), Some((3, 0, false)));
        assert_eq!(decide("a", "abc", "ab"), Some((1, 0, false)));
        assert_eq!(decide("a-", "a---", "a--"), Some((1, 0, false)));
        assert_eq!(decide("ab", "bc", "ab"), Some((1, 1, false)));
        assert_eq!(decide("ab", "a", "a"), Some((0, 0, false)));
        assert_eq!(decide("b", "ab", "b"), Some((0, 0, true)));
    }

    #[test]
    fn leaves_local_changes_alone() {
        for (source, dest) in [("abc", "abx"), ("abc", "ab-"), ("ab", ""), ("c", ""), ("abc", "a"), ("", "abx")] {
            assert_eq!(decide("ab", source, dest), None, "{source} {dest}");
        }
        assert_eq!(decide("ab", "abc", "b"), Some((1, 0, true)));
    }
}
