//! Lists the files that are missing or damaged in a backup.

use super::output::Output;
use ringmaster_backup::BackupFileFault;

/// Maximum number of files to list. More than a screen or two is not useful.
const MAX_SHOWN: usize = 100;

/// Prints the first few of `count` files to standard error, each prefixed with `label`. A last line gives the number of
/// omitted files and `list_hint`, which says how to list them all.
pub(super) fn note(label: &str, faults: &[BackupFileFault], count: u64, list_hint: &str) {
    for line in lines(faults, count, list_hint) {
        Output::note(format_args!("{label}: {line}"));
    }
}

/// The lines of [`note`], for a command that prints them as its result.
pub(super) fn lines(faults: &[BackupFileFault], count: u64, list_hint: &str) -> impl Iterator<Item = String> {
    let shown = faults.len().min(MAX_SHOWN);
    let more = count.saturating_sub(shown as u64);
    let last = (more > 0).then(|| format!("… and {more} more: {list_hint}"));
    faults[..shown].iter().map(ToString::to_string).chain(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_omitted_files() {
        let fault =
            |file_id| BackupFileFault { file_id, path: format!("ann:/{file_id}"), detail: "it is gone".to_owned() };
        let faults: Vec<_> = (0..130).map(fault).collect();
        let printed: Vec<_> = lines(&faults, 5_000, "ask again").collect();
        assert_eq!((printed.len(), printed[7].as_str()), (101, "ann:/7 (file 7): it is gone"));
        assert_eq!(printed[100], "… and 4900 more: ask again");
        assert_eq!(lines(&faults[..100], 100, "ask again").count(), 100);
    }
}
