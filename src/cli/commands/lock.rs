use std::time::Duration;

use crate::error::CliError;
use crate::remote::RemoteArg;
use crate::session::{CliSession, parse_duration};

/// Lock a file or a directory for writing, and print the lock token
///
/// While the lock is held, the token is required to update, move or delete the file, or anything in the directory:
/// `TOKEN=$(ringmaster lock FILE)`, `ringmaster put --lock-token $TOKEN …`, `ringmaster unlock $TOKEN`.
#[derive(Debug, clap::Args)]
pub(crate) struct LockArgs {
    /// File or directory to lock
    #[arg(value_name = "REMOTE")]
    file: RemoteArg,
    /// Time until the lock expires, from 1s to 1h
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = parse_duration)]
    ttl: Duration,
}

pub(super) async fn run(args: LockArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let locked = directory.lock(&args.file.name(), Some(args.ttl)).await?;
    session.out.result(&locked, |locked| format!("{}\n", locked.lock_token));
    Ok(())
}
