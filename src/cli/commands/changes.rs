//! `ringmaster changes`: prints the change feed.

use std::time::Duration;

use crate::error::{CliError, CliExitCode};
use crate::remote::RemoteArg;
use crate::session::CliSession;
use ringmaster_protocol::api::EntryKindName;
use ringmaster_protocol::changes::{CURSOR_EXPIRED, ChangeInfo, ChangeType, ChangesResponse};
use ringmaster_protocol::escape::escape_name;

/// The length of one long poll: half the idle timeout that proxies commonly have.
const POLL_TIMEOUT: Duration = Duration::from_secs(30);

/// Show the changes of a file or a directory tree
///
/// Without options, prints a cursor for the present moment. With --cursor, prints the changes since then, oldest first.
/// Each batch ends with the cursor that continues after it; with --json, a batch is one line. Moving or deleting a
/// directory is one change.
#[derive(Debug, clap::Args)]
pub(crate) struct ChangesArgs {
    /// File or directory to watch
    #[arg(value_name = "PATH")]
    remote: RemoteArg,
    /// Keep printing changes as they happen, until Ctrl-C
    #[arg(short, long)]
    follow: bool,
    /// Start after this cursor, which an earlier run has printed for the same PATH
    #[arg(long)]
    cursor: Option<String>,
}

pub(super) async fn run(args: ChangesArgs, session: &CliSession) -> Result<(), CliError> {
    let (directory, name) = (session.directory()?, args.remote.name());
    session.set_handles_interrupts(args.follow);
    let mut interrupted = std::pin::pin!(tokio::signal::ctrl_c());
    let wait = if args.follow { POLL_TIMEOUT } else { Duration::ZERO };
    let mut cursor = args.cursor;
    while !session.out.is_closed() {
        let page = tokio::select! {
            page = directory.changes(&name, cursor.as_deref(), wait) => page,
            _ = &mut interrupted, if args.follow => break,
        };
        let page = page.map_err(CliError::from).and_then(|page| page.ok_or_else(expired));
        let page = page.map_err(|error| match (error.about(&args.remote), &cursor) {
            (error, Some(cursor)) if error.exit == CliExitCode::Unavailable => {
                error.hint(format!("to continue, use --cursor {cursor}"))
            }
            (error, _) => error,
        })?;
        let is_last = !args.follow && !page.more;
        // With `--json`, empty pages are printed too: cursors expire, so a program must keep saving the newest one.
        if is_last || cursor.is_none() || !page.changes.is_empty() || session.out.json {
            session.out.result(&page, describe);
        }
        if is_last {
            break;
        }
        cursor = Some(page.cursor);
    }
    Ok(())
}

fn expired() -> CliError {
    CliError::refused("the cursor has expired, or belongs to another path or user, so changes may have been missed")
        .with_code(CURSOR_EXPIRED)
        .hint("run the command without --cursor to get a new one, then list the files again")
}

fn describe(page: &ChangesResponse) -> String {
    page.changes.iter().map(line).chain([format!("cursor: {}\n", page.cursor)]).collect()
}

fn line(change: &ChangeInfo) -> String {
    let verb = match change.change {
        ChangeType::Created => "created",
        ChangeType::Updated => "updated",
        ChangeType::Moved => "moved",
        ChangeType::Deleted => "deleted",
        ChangeType::Attributes => "attributes",
        ChangeType::Grants => "grants",
    };
    let slash = if change.kind == EntryKindName::Directory && change.path != "/" { "/" } else { "" };
    let from = change.from.as_ref().map(|from| format!("{}{slash} -> ", escape_name(from))).unwrap_or_default();
    format!("{}  {verb:10}  {from}{}{slash}\n", change.at, escape_name(&change.path))
}
