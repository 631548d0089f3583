use crate::error::CliError;
use crate::remote::Remote;
use crate::session::Session;
use ringmaster_protocol::sharing::Unshare;

/// Take back what `share` gave
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[arg(value_name = "REMOTE")]
    file: Remote,
    /// A user, or a group
    username: String,
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    Ok(directory.unshare(&Unshare { file: args.file.name(), username: args.username }).await?)
}
