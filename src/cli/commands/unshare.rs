use crate::error::CliError;
use crate::remote::Remote;
use crate::session::Session;
use ringmaster_protocol::sharing::Unshare;

/// Stop sharing a file or a directory with a user or a group
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The shared file or directory
    #[arg(value_name = "REMOTE")]
    file: Remote,
    /// User or group that loses access
    username: String,
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    Ok(directory.unshare(&Unshare { file: args.file.name(), username: args.username }).await?)
}
