//! Lists the files that are missing or damaged in a backup.

use super::output::Output;
use ringmaster_backup::FileFault;

/// Maximum number of files to list. More than a screen or two is not useful.
const SHOWN: usize = 100;

/// Prints the first few of `count` files to standard error, each prefixed with `label`. A last line gives the number of
/// omitted files and `list_hint`, which says how to list them all.
pub(super) fn note(what: &str, faults: &[FileFault], count: u64, all_by: &str) {
    for line in lines(faults, count, all_by) {
        Output::note(format_args!("{what}: {line}"));
    }
}

/// The lines of [`note`], for a command that prints them as its result.
pub(super) fn lines(faults: &[FileFault], count: u64, all_by: &str) -> impl Iterator<Item = String> {
    let shown = faults.len().min(SHOWN);
    let more = count.saturating_sub(shown as u64);
    let last = (more > 0).then(|| format!("… and {more} more: {all_by}"));
    faults[..shown].iter().map(ToString::to_string).chain(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_shown_is_counted() {
        let fault = |file_id| FileFault { file_id, path: format!("ann:/{file_id}"), detail: "it is gone".to_owned() };
        let faults: Vec<_> = (0..130).map(fault).collect();
        let told: Vec<_> = lines(&faults, 5_000, "ask again").collect();
        assert_eq!((told.len(), told[7].as_str()), (101, "ann:/7 (file 7): it is gone"));
        assert_eq!(told[100], "… and 4900 more: ask again");
        assert_eq!(lines(&faults[..100], 100, "ask again").count(), 100);
    }
}
