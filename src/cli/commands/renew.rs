use std::time::Duration;

use crate::error::CliError;
use crate::session::{CliSession, parse_duration};

/// Extend a lock
///
/// The token stays the same. An expired lock cannot be renewed: lock the file again.
#[derive(Debug, clap::Args)]
pub(crate) struct RenewArgs {
    /// Lock token, as printed by `lock`
    token: String,
    /// Time from now until the lock expires, from 1s to 1h
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = parse_duration)]
    ttl: Duration,
}

pub(super) async fn run(args: RenewArgs, session: &CliSession) -> Result<(), CliError> {
    let locked = session.directory()?.renew(&args.token, Some(args.ttl)).await?;
    session.out.success(&locked, |locked| format!("locked until {}\n", locked.expires_at));
    Ok(())
}
