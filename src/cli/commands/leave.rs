use crate::error::CliError;
use crate::remote::RemoteArg;
use crate::session::CliSession;

/// Remove your access to something that was shared with you
#[derive(Debug, clap::Args)]
pub(crate) struct LeaveArgs {
    /// The shared file or directory, as OWNER:/PATH
    #[arg(value_name = "REMOTE")]
    file: RemoteArg,
    /// Remove the access of this group, which you must manage
    #[arg(long)]
    group: Option<String>,
}

pub(super) async fn run(args: LeaveArgs, session: &CliSession) -> Result<(), CliError> {
    Ok(session.directory()?.leave_share(&args.file.name(), args.group).await?)
}
