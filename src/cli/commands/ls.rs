use std::borrow::Cow;

use clap::ArgAction;

use super::stat::permission;
use crate::error::{CliError, Exit};
use crate::remote::{Remote, modified};
use crate::session::Session;
use crate::table::{Table, short_size};
use ringmaster_client::{Directory, Page};
use ringmaster_protocol::api::{Kind, PermissionName, Stat};
use ringmaster_protocol::buckets::{MarkedListing, MarkedStat};
use ringmaster_protocol::shown::shown;

/// List a directory, or every file that you can access
#[derive(Debug, clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Args {
    /// Directory or file to list
    #[arg(value_name = "REMOTE", default_value = "/")]
    at: Remote,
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
pub(super) enum OnlyList {
    /// List the entries (the default)
    #[command(visible_alias = "ls")]
    List,
}

/// Prints pages as they arrive, because a listing may not fit in memory. Columns are aligned within a page.
pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    let prefix = prefix(&args)?;
    let mut page = Page::default();
    loop {
        let listing = if args.all {
            directory.marked_all(prefix.as_deref(), &page).await?
        } else {
            list(&directory, &args.at, &page).await?
        };
        session.out.answer(&listing, |listing| describe(&args, listing));
        match listing.next_cursor {
            Some(cursor) if !session.out.is_closed() => page.cursor = Some(cursor),
            _ => return Ok(()),
        }
    }
}

/// Returns the path prefix for `--all`, or `None` for the root.
fn prefix(args: &Args) -> Result<Option<String>, CliError> {
    match &args.at {
        Remote::Place { place, slash } if place.owner.is_none() => {
            let slash = if *slash { "/" } else { "" };
            Ok((!place.path.is_root()).then(|| format!("{}{slash}", place.path)))
        }
        other if args.all => Err(CliError::usage(format!("{other}: --all takes a path prefix without an owner"))),
        _ => Ok(None),
    }
}

async fn list(directory: &Directory, at: &Remote, page: &Page) -> Result<MarkedListing, CliError> {
    match directory.marked_list(&at.name(), page).await.map_err(CliError::from) {
        // Listing a file shows the file itself, as ls(1) does.
        Err(error) if error.exit == Exit::Refused && page.cursor.is_none() => {
            match directory.marked_stat(&at.name()).await {
                Ok(file) if file.stat.kind == Kind::File => Ok(MarkedListing { files: vec![file], next_cursor: None }),
                _ => Err(error.about(at)),
            }
        }
        result => result,
    }
}

fn describe(args: &Args, listing: &MarkedListing) -> String {
    if !args.long {
        return listing.files.iter().map(|file| format!("{}\n", shown_name(args, &file.stat))).collect();
    }
    let mut table = Table::new(&[false, false, true, true]);
    for MarkedStat { stat, public_acl } in &listing.files {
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
            shown_name(args, stat),
        ]);
    }
    table.render()
}

/// Returns the base name in a directory listing, and the qualified path with `--all`.
fn shown_name(args: &Args, stat: &Stat) -> String {
    let slash = if stat.kind == Kind::Directory { "/" } else { "" };
    if !args.all {
        return format!("{}{slash}", last_name(stat));
    }
    format!("{}{slash}", whole_name(stat))
}

pub(super) fn last_name(stat: &Stat) -> Cow<'_, str> {
    shown(stat.path.rsplit('/').next().unwrap_or_default())
}

/// Returns the path in the form that other commands accept, with `OWNER:` for another user's file.
pub(super) fn whole_name(stat: &Stat) -> String {
    let path = shown(&stat.path);
    match stat.permission {
        PermissionName::Owner => path.into_owned(),
        PermissionName::Read | PermissionName::Write => format!("{}:{path}", stat.owner),
    }
}
