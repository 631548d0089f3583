use crate::error::CliError;
use crate::remote::RemoteArg;
use crate::session::CliSession;

/// Release a lock
#[derive(Debug, clap::Args)]
pub(crate) struct UnlockArgs {
    /// Lock token, as printed by `lock`
    #[arg(required_unless_present = "break_lock")]
    token: Option<String>,
    /// Break another user's lock on a file that you own; admins can break any lock
    #[arg(long = "break", value_name = "REMOTE", conflicts_with = "token")]
    break_lock: Option<RemoteArg>,
}

pub(super) async fn run(args: UnlockArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    if let Some(file) = &args.break_lock {
        return directory.break_lock(&file.name()).await.map_err(|error| CliError::from(error).about(file));
    }
    Ok(directory.unlock(args.token.as_deref().unwrap_or_default()).await?)
}
