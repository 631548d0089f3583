use std::borrow::Cow;

use clap::ArgAction;

use super::stat::permission;
use crate::error::{CliError, CliExitCode};
use crate::remote::{RemoteArg, modified};
use crate::session::CliSession;
use crate::table::{TextTable, short_size};
use ringmaster_client::{DirectoryClient, PageOptions};
use ringmaster_protocol::api::{EntryInfo, EntryKindName, PermissionName};
use ringmaster_protocol::buckets::{EntryInfoWithAcl, EntryListWithAcl};
use ringmaster_protocol::escape::escape_name;

/// List a directory, or every file that you can access
#[derive(Debug, clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct LsArgs {
    /// Directory or file to list
    #[arg(value_name = "REMOTE", default_value = "/")]
    at: RemoteArg,
    /// List all your files and those shared with you; REMOTE is then a path prefix
    #[arg(short, long)]
    all: bool,
    /// Show permission, owner, version, size and modification time; mark files that are locked or have a public ACL
    #[arg(short, long)]
    long: bool,
    /// Print sizes like 1.5K and 12M
    #[arg(short, long)]
    human_readable: bool,
    /// Print help
    #[arg(long, action = ArgAction::Help)]
    help: Option<bool>,
}

// For commands that do nothing but list. A doc comment here would replace their help.
#[derive(Debug, clap::Subcommand)]
pub(super) enum ListOnlyCommand {
    /// List the entries (the default)
    #[command(visible_alias = "ls")]
    List,
}

/// Prints pages as they arrive, because a listing may not fit in memory. Columns are aligned within a page.
pub(super) async fn run(args: LsArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let prefix = prefix(&args)?;
    let mut page = PageOptions::default();
    loop {
        let listing = if args.all {
            directory.marked_all(prefix.as_deref(), &page).await?
        } else {
            list(&directory, &args.at, &page).await?
        };
        session.out.result(&listing, |listing| describe(&args, listing));
        match listing.next_cursor {
            Some(cursor) if !session.out.is_closed() => page.cursor = Some(cursor),
            _ => return Ok(()),
        }
    }
}

/// Returns the path prefix for `--all`, or `None` for the root.
fn prefix(args: &LsArgs) -> Result<Option<String>, CliError> {
    match &args.at {
        RemoteArg::Path { place, slash } if place.owner.is_none() => {
            let slash = if *slash { "/" } else { "" };
            Ok((!place.path.is_root()).then(|| format!("{}{slash}", place.path)))
        }
        other if args.all => Err(CliError::usage(format!("{other}: --all takes a path prefix without an owner"))),
        _ => Ok(None),
    }
}

async fn list(directory: &DirectoryClient, at: &RemoteArg, page: &PageOptions) -> Result<EntryListWithAcl, CliError> {
    match directory.marked_list(&at.name(), page).await.map_err(CliError::from) {
        // Listing a file shows the file itself, as ls(1) does.
        Err(error) if error.exit == CliExitCode::Refused && page.cursor.is_none() => {
            match directory.marked_stat(&at.name()).await {
                Ok(file) if file.stat.kind == EntryKindName::File => {
                    Ok(EntryListWithAcl { files: vec![file], next_cursor: None })
                }
                _ => Err(error.about(at)),
            }
        }
        result => result,
    }
}

fn describe(args: &LsArgs, listing: &EntryListWithAcl) -> String {
    if !args.long {
        return listing.files.iter().map(|file| format!("{}\n", display_name(args, &file.stat))).collect();
    }
    let mut table = TextTable::new(&[false, false, true, true]);
    for EntryInfoWithAcl { stat, public_acl } in &listing.files {
        let size = match stat.size {
            Some(size) if args.human_readable => short_size(size),
            Some(size) => size.to_string(),
            None => "-".to_owned(),
        };
        let version = stat.version.map_or_else(|| "-".to_owned(), |version| format!("v{version}"));
        let marks = match (stat.lock.is_some(), public_acl) {
            (true, true) => "locked,public",
            (true, false) => "locked",
            (false, true) => "public",
            (false, false) => "",
        };
        table.row(vec![
            permission(stat.permission).to_owned(),
            stat.owner.clone(),
            version,
            size,
            modified(stat).to_owned(),
            marks.to_owned(),
            display_name(args, stat),
        ]);
    }
    table.render()
}

/// Returns the base name in a directory listing, and the qualified path with `--all`.
fn display_name(args: &LsArgs, stat: &EntryInfo) -> String {
    let slash = if stat.kind == EntryKindName::Directory { "/" } else { "" };
    if !args.all {
        return format!("{}{slash}", base_name(stat));
    }
    format!("{}{slash}", qualified_path(stat))
}

pub(super) fn base_name(stat: &EntryInfo) -> Cow<'_, str> {
    escape_name(stat.path.rsplit('/').next().unwrap_or_default())
}

/// Returns the path in the form that other commands accept, with `OWNER:` for another user's file.
pub(super) fn qualified_path(stat: &EntryInfo) -> String {
    let path = escape_name(&stat.path);
    match stat.permission {
        PermissionName::Owner => path.into_owned(),
        PermissionName::Read | PermissionName::Write => format!("{}:{path}", stat.owner),
    }
}
