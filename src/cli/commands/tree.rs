use std::num::NonZeroUsize;

use super::ErrorTally;
use super::ls::{base_name, qualified_path};
use crate::error::CliError;
use crate::remote::{RemoteArg, RemotePath};
use crate::remote_walk::RemoteTreeWalk;
use crate::session::CliSession;
use ringmaster_protocol::api::{EntryInfo, EntryKindName};

/// Show a directory and its contents as a tree
#[derive(Debug, clap::Args)]
pub(crate) struct TreeArgs {
    /// Directory to show
    #[arg(default_value = "/")]
    path: RemoteArg,
    /// Maximum depth; 1 shows only the entries of PATH
    #[arg(long, value_name = "N")]
    depth: Option<NonZeroUsize>,
}

pub(super) async fn run(args: TreeArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let root = directory.stat(&args.path.name()).await.map_err(|error| CliError::from(error).about(&args.path))?;
    session.out.result(&root, |root| format!("{}\n", qualified_path(root)));
    if root.kind == EntryKindName::File {
        return Ok(());
    }
    let mut walk = RemoteTreeWalk::new(
        &directory,
        RemotePath::from_stat(&root)?,
        args.depth.map_or(usize::MAX, NonZeroUsize::get),
    );
    let mut tally = ErrorTally::default();
    while let Some(found) = walk.next().await {
        let followed = found.and_then(|stat| {
            session.out.result(&stat, |stat| line(&walk.last_flags().collect::<Vec<_>>(), stat));
            walk.descend(&stat)
        });
        match followed {
            Err(error) if !tally.continues_after(&session.out, &error) => break,
            _ if session.out.is_closed() => break,
            _ => {}
        }
    }
    tally.result()
}

/// Formats an entry with its tree-drawing prefix. `lasts` says for each level whether its current entry is the last.
fn line(lasts: &[bool], stat: &EntryInfo) -> String {
    let Some((last, above)) = lasts.split_last() else { return String::new() };
    let above: String = above.iter().map(|last| if *last { "    " } else { "│   " }).collect();
    let slash = if stat.kind == EntryKindName::Directory { "/" } else { "" };
    format!("{above}{} {}{slash}\n", if *last { "└──" } else { "├──" }, base_name(stat))
}
