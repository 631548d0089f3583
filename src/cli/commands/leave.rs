use crate::error::CliError;
use crate::remote::Remote;
use crate::session::Session;

/// Give up what somebody shared with you
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[arg(value_name = "REMOTE")]
    file: Remote,
    /// Give it up for a group that you manage
    #[arg(long)]
    group: Option<String>,
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    Ok(session.directory()?.leave_share(&args.file.name(), args.group).await?)
}
