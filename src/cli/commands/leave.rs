use crate::error::CliError;
use crate::remote::Remote;
use crate::session::Session;

/// Remove your access to something that was shared with you
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The shared file or directory, as OWNER:/PATH
    #[arg(value_name = "REMOTE")]
    file: Remote,
    /// Remove the access of this group, which you must manage
    #[arg(long)]
    group: Option<String>,
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    Ok(session.directory()?.leave_share(&args.file.name(), args.group).await?)
}
