use std::str::FromStr;

use super::policy::{parse_time, shown_time};
use crate::error::CliError;
use crate::remote::Remote;
use crate::session::Session;
use crate::table::{Table, or_dash};
use ringmaster_protocol::retention::{OwnRetention, Retention, Retentions, SetRetention};

/// Show or set how long a directory keeps versions and deleted files
///
/// Settings apply to everything below DIR, and those not given are unchanged. A directory without its own setting
/// inherits it from the nearest parent that has one, or else from the cluster policy. Existing versions and trash
/// entries keep their expiry time. Without DIR, lists your directories that have their own settings.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Directory to show or change
    #[arg(value_name = "DIR")]
    directory: Option<Remote>,
    /// Number of older versions to keep per file; 0 for none, or `inherit`
    #[arg(long, value_name = "NUMBER", requires = "directory")]
    versions_keep: Option<Said<u32>>,
    /// How long to keep older versions, such as 30days; 0s for not at all, or `inherit`
    #[arg(long, value_name = "TIME", requires = "directory", value_parser = time)]
    versions: Option<Said<u64>>,
    /// How long deleted files stay in the trash; 0s for not at all, or `inherit`
    #[arg(long, value_name = "TIME", requires = "directory", value_parser = time)]
    trash: Option<Said<u64>>,
    /// Inherit all three settings
    #[arg(long, requires = "directory", conflicts_with_all = ["versions_keep", "versions", "trash"])]
    clear: bool,
}

/// The value of one retention option. `None` means that it is inherited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Said<T>(Option<T>);

const INHERIT: &str = "inherit";

impl FromStr for Said<u32> {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == INHERIT {
            return Ok(Self(None));
        }
        text.parse().map(|number| Self(Some(number))).map_err(|_| format!("expected a number or `{INHERIT}`"))
    }
}

fn time(text: &str) -> Result<Said<u64>, String> {
    if text == INHERIT { Ok(Said(None)) } else { parse_time(text).map(|ms| Said(Some(ms))) }
}

impl Args {
    /// Returns the request to send, or `None` if no option asks for a change.
    fn change(&self, own: &OwnRetention) -> Option<SetRetention> {
        if self.clear {
            return Some(SetRetention::default());
        }
        if self.versions_keep.is_none() && self.versions.is_none() && self.trash.is_none() {
            return None;
        }
        Some(SetRetention {
            versions_keep: self.versions_keep.map_or(own.versions_keep, |said| said.0),
            versions_ms: self.versions.map_or(own.versions_ms, |said| said.0),
            trash_ms: self.trash.map_or(own.trash_ms, |said| said.0),
            ..SetRetention::default()
        })
    }
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    let Some(place) = &args.directory else {
        session.out.answer(&directory.retentions().await?, list);
        return Ok(());
    };
    let (name, about) = (place.name(), |error| CliError::from(error).about(place));
    let mut found = directory.retention(&name).await.map_err(about)?;
    if let Some(change) = args.change(&found.own) {
        // Address the directory by id, in case its path now refers to another one.
        let change = SetRetention { file_id: Some(found.file_id), ..change };
        directory.set_retention(&change).await.map_err(about)?;
        found = directory.retention(&name).await.map_err(about)?;
    }
    session.out.answer(&found, describe);
    Ok(())
}

fn describe(found: &Retention) -> String {
    if found.effective.is_versioned() {
        return "Retention does not apply, because the bucket has versioning: see `ringmaster bucket`.\n".to_owned();
    }
    let mut table = Table::new(&[]);
    let mut line = |name: &str, value: String, own: bool, is: &str| {
        let whose = if own { "set here" } else { "inherited" };
        table.row(vec![format!("{name}={value}"), whose.to_owned(), is.to_owned()]);
    };
    let (own, counts) = (&found.own, &found.effective);
    let keep = counts.versions_keep.to_string();
    line("versions_keep", keep, own.versions_keep.is_some(), "older versions kept per file; 0 for none");
    line("versions", shown_time(counts.versions_ms), own.versions_ms.is_some(), "how long older versions are kept");
    line("trash", shown_time(counts.trash_ms), own.trash_ms.is_some(), "how long deleted files stay in the trash");
    table.render()
}

fn list(found: &Retentions) -> String {
    if found.directories.is_empty() {
        return String::new();
    }
    let mut table = Table::with_titles(&[true], &["VERSIONS", "KEPT FOR", "TRASH", "DIRECTORY"]);
    for one in &found.directories {
        let own = &one.own;
        table.row(vec![
            or_dash(own.versions_keep),
            or_dash(own.versions_ms.map(shown_time)),
            or_dash(own.trash_ms.map(shown_time)),
            one.path.clone(),
        ]);
    }
    table.render()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(versions_keep: Option<Said<u32>>, trash: Option<Said<u64>>, clear: bool) -> Args {
        Args { directory: None, versions_keep, versions: None, trash, clear }
    }

    #[test]
    fn what_is_not_given_stays_and_what_is_inherited_goes() {
        let own = OwnRetention { versions_keep: Some(1), versions_ms: Some(2), trash_ms: Some(3) };
        assert_eq!(args(None, None, false).change(&own), None, "it is only shown");
        let set = args(Some(Said(None)), Some(Said(Some(9))), false).change(&own);
        let expected = SetRetention { versions_ms: Some(2), trash_ms: Some(9), ..SetRetention::default() };
        assert_eq!(set, Some(expected));
        assert_eq!(args(None, None, true).change(&own), Some(SetRetention::default()));
    }

    #[test]
    fn values_are_read_as_the_policy_is() {
        assert_eq!("7".parse(), Ok(Said(Some(7_u32))));
        assert_eq!("inherit".parse::<Said<u32>>(), Ok(Said(None)));
        assert_eq!(time("30days"), Ok(Said(Some(30 * 86_400_000))));
        assert_eq!(time("0s"), Ok(Said(Some(0))));
        assert_eq!(time("inherit"), Ok(Said(None)));
        for wrong in ["", "-1", "30", "ever"] {
            assert!(time(wrong).is_err() && wrong.parse::<Said<u32>>().is_ok() == (wrong == "30"), "{wrong}");
        }
    }
}
