use crate::error::CliError;
use crate::remote::RemoteArg;
use crate::session::CliSession;
use crate::table::{TextTable, or_dash};
use ringmaster_client::PageOptions;
use ringmaster_protocol::versions::{RestoreVersionRequest, VersionList};

/// List the versions of a file, or restore one
///
/// To download an older version, use `ringmaster get --version N`.
#[derive(Debug, clap::Args)]
pub(crate) struct HistoryArgs {
    /// File whose versions to list
    #[arg(value_name = "REMOTE")]
    file: RemoteArg,
    /// Restore this version as a new version; the current content stays in the history
    #[arg(long, value_name = "N")]
    restore: Option<u64>,
    /// Token of the lock on the file, as printed by `lock`
    #[arg(long, value_name = "TOKEN", requires = "restore")]
    lock_token: Option<String>,
}

pub(super) async fn run(args: HistoryArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let about = |error| CliError::from(error).about(&args.file);
    if let Some(version) = args.restore {
        let restore = RestoreVersionRequest { file: args.file.name(), version, lock_token: args.lock_token.clone() };
        let stat = directory.restore_version(&restore, None).await.map_err(about)?;
        session.out.success(&stat, |stat| {
            format!("{}  version {}  {} bytes\n", args.file, or_dash(stat.version), or_dash(stat.size))
        });
        return Ok(());
    }
    let mut page = PageOptions::default();
    loop {
        let is_first = page.cursor.is_none();
        let versions = directory.versions(&args.file.name(), &page).await.map_err(about)?;
        session.out.result(&versions, |versions| describe(versions, is_first));
        match versions.next_cursor {
            Some(cursor) if !session.out.is_closed() => page.cursor = Some(cursor),
            _ => return Ok(()),
        }
    }
}

fn describe(page: &VersionList, is_first: bool) -> String {
    const RIGHT_ALIGNED: &[bool] = &[true, true];
    let mut table = if is_first {
        TextTable::with_titles(RIGHT_ALIGNED, &["VERSION", "SIZE", "CREATED", "AUTHOR", "EXPIRES"])
    } else {
        TextTable::new(RIGHT_ALIGNED)
    };
    for version in &page.versions {
        table.row(vec![
            version.version.to_string(),
            version.size.to_string(),
            version.made_at.clone(),
            version.made_by.clone(),
            match version.kept_until.as_deref() {
                None => "(current)",
                // The year 9999 means no expiry, which is the case in a bucket with versioning.
                Some(date) if date.starts_with("9999-") => "-",
                Some(date) => date,
            }
            .to_owned(),
        ]);
    }
    table.render()
}
