//! `ringmaster mv`: moves or renames entries within one owner's files.

pub(super) mod operands;

use super::ErrorTally;
use crate::error::CliError;
use crate::remote::{RemoteArg, RemotePath};
use crate::session::CliSession;
use operands::{MoveDestination, MoveOperands, add_path_context, stat_of};
use ringmaster_client::DirectoryClient;
use ringmaster_protocol::api::{EntryInfo, MoveRequest, PermissionName};

/// Move or rename files and directories
///
/// If TO is a directory or ends with a slash, each FROM is moved into it under its own name. Existing files are never
/// overwritten.
#[derive(Debug, clap::Args)]
#[command(override_usage = "ringmaster mv [OPTIONS] <FROM>... <TO>")]
pub(crate) struct MvArgs {
    #[command(flatten)]
    operands: MoveOperands,
    #[command(flatten)]
    locks: MvLockArgs,
}

#[derive(Debug, clap::Args)]
struct MvLockArgs {
    /// Override other users' locks on files that you own
    #[arg(long)]
    break_locks: bool,
    /// Token of the lock on FROM, as printed by `lock`
    #[arg(long, value_name = "TOKEN")]
    lock_token: Option<String>,
}

pub(super) async fn run(args: MvArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let (sources, target) = args.operands.resolve(&directory).await?;
    let mut tally = ErrorTally::default();
    for source in &sources {
        match move_source(&directory, source, &target, &args.locks).await {
            Ok(stat) => session.out.result(&stat, |_| String::new()),
            Err(error) if sources.len() == 1 => return Err(error),
            Err(error) if tally.continues_after(&session.out, &error) => {}
            Err(_) => break,
        }
    }
    tally.result()
}

async fn move_source(
    directory: &DirectoryClient,
    source: &RemoteArg,
    target: &MoveDestination,
    locks: &MvLockArgs,
) -> Result<EntryInfo, CliError> {
    let from = match source {
        RemoteArg::Path { place, .. } => place.clone(),
        RemoteArg::Id(_) => {
            let stat = stat_of(directory, source).await?;
            let owner = (stat.permission != PermissionName::Owner).then(|| stat.owner.clone());
            RemotePath { owner, ..RemotePath::from_stat(&stat)? }
        }
    };
    let mut to = target.path_for(&from)?;
    // A path that the server returns always names its owner, whereas users may omit their own name. Drop the
    // destination's owner in that case, so that the comparison below succeeds.
    if from.owner.is_none() && to.owner.is_some() && to.owner == Some(stat_of(directory, source).await?.owner) {
        to.owner = None;
    }
    if from.owner != to.owner {
        return Err(CliError::usage(format!("cannot move {source} to {to}: a move cannot change the owner"))
            .hint("use `ringmaster cp`; to move within another user's files, write OWNER:/ before both paths"));
    }
    let rename = MoveRequest {
        from: from.path.to_string(),
        to: to.path.to_string(),
        owner: from.owner,
        lock_token: locks.lock_token.clone(),
        break_locks: locks.break_locks,
    };
    directory.rename(&rename).await.map_err(|error| add_path_context(error.into(), source, &to))
}
