use std::str::FromStr;

use super::policy::{format_time, parse_time};
use crate::error::CliError;
use crate::remote::RemoteArg;
use crate::session::CliSession;
use crate::table::{TextTable, or_dash};
use ringmaster_protocol::retention::{OwnRetention, RetentionInfo, RetentionList, SetRetentionRequest};

/// Show or set how long a directory keeps versions and deleted files
///
/// Settings apply to everything below DIR, and those not given are unchanged. A directory without its own setting
/// inherits it from the nearest parent that has one, or else from the cluster policy. Existing versions and trash
/// entries keep their expiry time. Without DIR, lists your directories that have their own settings.
#[derive(Debug, clap::Args)]
pub(crate) struct RetentionArgs {
    /// Directory to show or change
    #[arg(value_name = "DIR")]
    directory: Option<RemoteArg>,
    /// Number of older versions to keep per file; 0 for none, or `inherit`
    #[arg(long, value_name = "NUMBER", requires = "directory")]
    versions_keep: Option<RetentionArgValue<u32>>,
    /// How long to keep older versions, such as 30days; 0s for not at all, or `inherit`
    #[arg(long, value_name = "TIME", requires = "directory", value_parser = time)]
    versions: Option<RetentionArgValue<u64>>,
    /// How long deleted files stay in the trash; 0s for not at all, or `inherit`
    #[arg(long, value_name = "TIME", requires = "directory", value_parser = time)]
    trash: Option<RetentionArgValue<u64>>,
    /// Inherit all three settings
    #[arg(long, requires = "directory", conflicts_with_all = ["versions_keep", "versions", "trash"])]
    clear: bool,
}

/// The value of one retention option. `None` means that it is inherited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RetentionArgValue<T>(Option<T>);

const INHERIT: &str = "inherit";

impl FromStr for RetentionArgValue<u32> {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == INHERIT {
            return Ok(Self(None));
        }
        text.parse().map(|number| Self(Some(number))).map_err(|_| format!("expected a number or `{INHERIT}`"))
    }
}

fn time(text: &str) -> Result<RetentionArgValue<u64>, String> {
    if text == INHERIT { Ok(RetentionArgValue(None)) } else { parse_time(text).map(|ms| RetentionArgValue(Some(ms))) }
}

impl RetentionArgs {
    /// Returns the request to send, or `None` if no option asks for a change.
    fn change(&self, own: &OwnRetention) -> Option<SetRetentionRequest> {
        if self.clear {
            return Some(SetRetentionRequest::default());
        }
        if self.versions_keep.is_none() && self.versions.is_none() && self.trash.is_none() {
            return None;
        }
        Some(SetRetentionRequest {
            versions_keep: self.versions_keep.map_or(own.versions_keep, |value| value.0),
            versions_ms: self.versions.map_or(own.versions_ms, |value| value.0),
            trash_ms: self.trash.map_or(own.trash_ms, |value| value.0),
            ..SetRetentionRequest::default()
        })
    }
}

pub(super) async fn run(args: RetentionArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let Some(remote) = &args.directory else {
        session.out.result(&directory.retentions().await?, list);
        return Ok(());
    };
    let (name, about) = (remote.name(), |error| CliError::from(error).about(remote));
    let mut retention = directory.retention(&name).await.map_err(about)?;
    if let Some(change) = args.change(&retention.own) {
        // Address the directory by id, in case its path now refers to another one.
        let change = SetRetentionRequest { file_id: Some(retention.file_id), ..change };
        directory.set_retention(&change).await.map_err(about)?;
        retention = directory.retention(&name).await.map_err(about)?;
    }
    session.out.result(&retention, describe);
    Ok(())
}

fn describe(retention: &RetentionInfo) -> String {
    if retention.effective.is_versioned() {
        return "Retention does not apply, because the bucket has versioning: see `ringmaster bucket`.\n".to_owned();
    }
    let mut table = TextTable::new(&[]);
    let mut line = |name: &str, value: String, own: bool, description: &str| {
        let origin = if own { "set here" } else { "inherited" };
        table.row(vec![format!("{name}={value}"), origin.to_owned(), description.to_owned()]);
    };
    let (own, effective) = (&retention.own, &retention.effective);
    let keep = effective.versions_keep.to_string();
    line("versions_keep", keep, own.versions_keep.is_some(), "older versions kept per file; 0 for none");
    line("versions", format_time(effective.versions_ms), own.versions_ms.is_some(), "how long older versions are kept");
    line("trash", format_time(effective.trash_ms), own.trash_ms.is_some(), "how long deleted files stay in the trash");
    table.render()
}

fn list(retention: &RetentionList) -> String {
    if retention.directories.is_empty() {
        return String::new();
    }
    let mut table = TextTable::with_titles(&[true], &["VERSIONS", "KEPT FOR", "TRASH", "DIRECTORY"]);
    for entry in &retention.directories {
        let own = &entry.own;
        table.row(vec![
            or_dash(own.versions_keep),
            or_dash(own.versions_ms.map(format_time)),
            or_dash(own.trash_ms.map(format_time)),
            entry.path.clone(),
        ]);
    }
    table.render()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(
        versions_keep: Option<RetentionArgValue<u32>>,
        trash: Option<RetentionArgValue<u64>>,
        clear: bool,
    ) -> RetentionArgs {
        RetentionArgs { directory: None, versions_keep, versions: None, trash, clear }
    }

    #[test]
    fn keeps_omitted_settings_and_clears_inherited_ones() {
        let own = OwnRetention { versions_keep: Some(1), versions_ms: Some(2), trash_ms: Some(3) };
        assert_eq!(args(None, None, false).change(&own), None, "it is only shown");
        let set = args(Some(RetentionArgValue(None)), Some(RetentionArgValue(Some(9))), false).change(&own);
        let expected =
            SetRetentionRequest { versions_ms: Some(2), trash_ms: Some(9), ..SetRetentionRequest::default() };
        assert_eq!(set, Some(expected));
        assert_eq!(args(None, None, true).change(&own), Some(SetRetentionRequest::default()));
    }

    #[test]
    fn parses_values_like_policy_set() {
        assert_eq!("7".parse(), Ok(RetentionArgValue(Some(7_u32))));
        assert_eq!("inherit".parse::<RetentionArgValue<u32>>(), Ok(RetentionArgValue(None)));
        assert_eq!(time("30days"), Ok(RetentionArgValue(Some(30 * 86_400_000))));
        assert_eq!(time("0s"), Ok(RetentionArgValue(Some(0))));
        assert_eq!(time("inherit"), Ok(RetentionArgValue(None)));
        for invalid in ["", "-1", "30", "ever"] {
            assert!(
                time(invalid).is_err() && invalid.parse::<RetentionArgValue<u32>>().is_ok() == (invalid == "30"),
                "{invalid}"
            );
        }
    }
}
