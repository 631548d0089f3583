use std::io::{BufRead, IsTerminal, stdin};
use std::str::FromStr;

use crate::error::CliError;
use crate::output::Output;
use crate::session::CliSession;
use crate::table::{TextTable, or_dash};
use ringmaster_client::{DirectoryClient, PageOptions};
use ringmaster_domain::FilePath;
use ringmaster_platform::task::spawn_blocking;
use ringmaster_protocol::versions::{EmptyTrashResponse, RestoreTrashedRequest, TrashList};

/// List, restore or permanently delete files in the trash
///
/// Deleted files stay in the trash for the retention period, and count towards your quota. Without a subcommand, lists
/// the trash, oldest deletion first.
#[derive(Debug, clap::Args)]
pub(crate) struct TrashArgs {
    #[command(subcommand)]
    action: Option<TrashCommand>,
}

#[derive(Debug, clap::Subcommand)]
enum TrashCommand {
    /// List the trash (the default)
    #[command(visible_alias = "ls")]
    List,
    /// Restore an entry to its original path, with its contents and shares
    Restore {
        /// ID or original path of the entry; a path selects its most recent deletion
        #[arg(value_name = "ID|PATH")]
        what: TrashEntrySelector,
        /// Restore to this path instead
        #[arg(long, value_name = "PATH", value_parser = parse_path)]
        to: Option<FilePath>,
    },
    /// Permanently delete everything in the trash, or one entry
    Empty {
        /// ID or original path of the entry; a path selects its most recent deletion
        #[arg(value_name = "ID|PATH")]
        what: Option<TrashEntrySelector>,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
    /// Permanently delete one entry
    #[command(visible_aliases = ["rm", "delete"])]
    Remove {
        /// ID or original path of the entry; a path selects its most recent deletion
        #[arg(value_name = "ID|PATH")]
        what: TrashEntrySelector,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

/// An entry of the trash: `17`, `id:17`, or the path that it had.
#[derive(Clone, Debug, PartialEq, Eq)]
enum TrashEntrySelector {
    Id(u64),
    Path(FilePath),
}

impl FromStr for TrashEntrySelector {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = text.strip_prefix("id:").unwrap_or(text);
        match number.parse() {
            Ok(id) => Ok(Self::Id(id)),
            Err(_) => parse_path(text).map(Self::Path),
        }
    }
}

fn parse_path(text: &str) -> Result<FilePath, String> {
    FilePath::parse(text).map_err(|error| error.to_string())
}

pub(super) async fn run(args: TrashArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    match args.action {
        None | Some(TrashCommand::List) => list(&directory, session).await,
        Some(TrashCommand::Restore { what, to }) => {
            let file_id = what.find(&directory).await?;
            let restore = RestoreTrashedRequest { file_id, to: to.map(|path| path.to_string()) };
            let stat = directory.restore_trashed(&restore).await?;
            session.out.success(&stat, |stat| format!("{}\n", stat.path));
            Ok(())
        }
        Some(TrashCommand::Empty { what, yes }) => empty(&directory, session, what, yes).await,
        Some(TrashCommand::Remove { what, yes }) => empty(&directory, session, Some(what), yes).await,
    }
}

async fn list(directory: &DirectoryClient, session: &CliSession) -> Result<(), CliError> {
    let mut page = PageOptions::default();
    loop {
        let is_first = page.cursor.is_none();
        let trash = directory.trash(&page).await?;
        session.out.result(&trash, |trash| describe(trash, is_first));
        match trash.next_cursor {
            Some(cursor) if !session.out.is_closed() => page.cursor = Some(cursor),
            _ => return Ok(()),
        }
    }
}

fn describe(page: &TrashList, is_first: bool) -> String {
    const RIGHT_ALIGNED: &[bool] = &[true, true];
    if is_first && page.entries.is_empty() {
        return String::new();
    }
    let mut table = if is_first {
        TextTable::with_titles(RIGHT_ALIGNED, &["ID", "SIZE", "DELETED", "BY", "EXPIRES", "PATH"])
    } else {
        TextTable::new(RIGHT_ALIGNED)
    };
    for entry in &page.entries {
        table.row(vec![
            entry.file_id.to_string(),
            or_dash(entry.size),
            entry.deleted_at.clone(),
            entry.deleted_by.clone(),
            entry.kept_until.clone(),
            entry.path.clone(),
        ]);
    }
    table.render()
}

impl TrashEntrySelector {
    /// Resolves the selector to a file id.
    async fn find(&self, directory: &DirectoryClient) -> Result<u64, CliError> {
        let path = match self {
            Self::Id(id) => return Ok(*id),
            Self::Path(path) => path.to_string(),
        };
        let (mut found, mut page) = (None, PageOptions { cursor: None, limit: Some(1000) });
        loop {
            let trash = directory.trash(&page).await?;
            // The most recent deletion is listed last.
            found = trash.entries.iter().rfind(|entry| entry.path == path).map(|entry| entry.file_id).or(found);
            page.cursor = trash.next_cursor;
            if page.cursor.is_none() {
                break;
            }
        }
        found.ok_or_else(|| {
            CliError::refused(format!("{path} is not in your trash")).hint(
                "`ringmaster trash` lists its entries; to get a file of a deleted directory, restore the \
                     directory",
            )
        })
    }
}

async fn empty(
    directory: &DirectoryClient,
    session: &CliSession,
    entry: Option<TrashEntrySelector>,
    yes: bool,
) -> Result<(), CliError> {
    let file_id = match &entry {
        Some(entry) => Some(entry.find(directory).await?),
        None => None,
    };
    if !yes {
        let entry = file_id.map_or_else(|| "everything in the trash".to_owned(), |id| format!("id:{id}"));
        confirm(format!("Permanently delete {entry}? [y/N] ")).await?;
    }
    let mut removed = 0;
    loop {
        // Each request has its own idempotency key, so retrying one does not remove entries that were trashed after its
        // first attempt.
        let emptied = directory.empty_trash(file_id).await?;
        removed += emptied.removed;
        if !emptied.more {
            break;
        }
    }
    session.out.success(&EmptyTrashResponse { removed, more: false }, |emptied| match emptied.removed {
        1 => "permanently deleted 1 entry\n".to_owned(),
        removed => format!("permanently deleted {removed} entries\n"),
    });
    Ok(())
}

/// Asks for confirmation at the terminal, and fails unless the user agrees.
pub(super) async fn confirm(question: String) -> Result<(), CliError> {
    if !stdin().is_terminal() {
        return Err(CliError::usage("cannot ask for confirmation without a terminal").hint("use --yes to confirm"));
    }
    Output::note(question.trim_end());
    let reading = spawn_blocking(|| {
        let mut line = String::new();
        stdin().lock().read_line(&mut line).map(|_| line)
    });
    let line = reading.await.map_err(|error| CliError::refused(error.to_string()))?;
    let line = line.map_err(|error| CliError::local("cannot read the confirmation", &error))?;
    match line.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(CliError::refused("not confirmed: nothing was changed")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_id_or_path() {
        assert_eq!("17".parse(), Ok(TrashEntrySelector::Id(17)));
        assert_eq!("id:17".parse(), Ok(TrashEntrySelector::Id(17)));
        let path = FilePath::parse("/17").expect("a path");
        assert_eq!("/17".parse(), Ok(TrashEntrySelector::Path(path)));
        for invalid in ["", "a//b", "/../a"] {
            assert!(invalid.parse::<TrashEntrySelector>().is_err(), "{invalid}");
        }
    }
}
