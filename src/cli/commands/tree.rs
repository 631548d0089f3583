use std::num::NonZeroUsize;

use super::Tally;
use super::ls::{last_name, whole_name};
use crate::below::Below;
use crate::error::CliError;
use crate::remote::{Place, Remote};
use crate::session::Session;
use ringmaster_protocol::api::{Kind, Stat};

/// Show a directory and its contents as a tree
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Directory to show
    #[arg(default_value = "/")]
    path: Remote,
    /// Maximum depth; 1 shows only the entries of PATH
    #[arg(long, value_name = "N")]
    depth: Option<NonZeroUsize>,
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    let root = directory.stat(&args.path.name()).await.map_err(|error| CliError::from(error).about(&args.path))?;
    session.out.answer(&root, |root| format!("{}\n", whole_name(root)));
    if root.kind == Kind::File {
        return Ok(());
    }
    let mut below = Below::new(&directory, Place::of(&root)?, args.depth.map_or(usize::MAX, NonZeroUsize::get));
    let mut tally = Tally::default();
    while let Some(found) = below.next().await {
        let followed = found.and_then(|stat| {
            session.out.answer(&stat, |stat| line(&below.lasts().collect::<Vec<_>>(), stat));
            below.follow(&stat)
        });
        match followed {
            Err(error) if !tally.goes_on_after(&session.out, &error) => break,
            _ if session.out.is_closed() => break,
            _ => {}
        }
    }
    tally.result()
}

/// Formats an entry with its tree-drawing prefix. `lasts` says for each level whether its current entry is the last.
fn line(lasts: &[bool], stat: &Stat) -> String {
    let Some((last, above)) = lasts.split_last() else { return String::new() };
    let above: String = above.iter().map(|last| if *last { "    " } else { "│   " }).collect();
    let slash = if stat.kind == Kind::Directory { "/" } else { "" };
    format!("{above}{} {}{slash}\n", if *last { "└──" } else { "├──" }, last_name(stat))
}
