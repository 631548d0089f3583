use crate::error::CliError;
use crate::remote::RemoteArg;
use crate::session::CliSession;
use ringmaster_protocol::sharing::UnshareRequest;

/// Stop sharing a file or a directory with a user or a group
#[derive(Debug, clap::Args)]
pub(crate) struct UnshareArgs {
    /// The shared file or directory
    #[arg(value_name = "REMOTE")]
    file: RemoteArg,
    /// User or group that loses access
    username: String,
}

pub(super) async fn run(args: UnshareArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    Ok(directory.unshare(&UnshareRequest { file: args.file.name(), username: args.username }).await?)
}
