use crate::error::CliError;
use crate::output::Output;
use crate::remote::RemoteArg;
use crate::session::CliSession;
use ringmaster_domain::is_bucket_name;
use ringmaster_protocol::buckets::BucketSettingsResponse;
use ringmaster_protocol::sharing::{SharePermission, ShareRequest};

/// Share a file or a directory with a user or a group
///
/// Recipients access it as OWNER:/PATH, where OWNER is your username, and see it in `ringmaster shares`.
#[derive(Debug, clap::Args)]
pub(crate) struct ShareArgs {
    /// File or directory to share
    #[arg(value_name = "REMOTE")]
    file: RemoteArg,
    /// User or group to share with
    username: String,
    /// Allow changes; in a directory, also creating, moving and deleting entries
    #[arg(short, long)]
    write: bool,
}

pub(super) async fn run(args: ShareArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let permission = if args.write { SharePermission::Write } else { SharePermission::Read };
    let share = ShareRequest { file: args.file.name(), username: args.username, permission };
    let granted = directory.share(&share).await?;
    session.out.success(&granted, |granted| {
        let access = if granted.permission == SharePermission::Write { "read and write" } else { "read" };
        let prefix = if granted.group { "members of " } else { "" };
        format!("{prefix}{} can {access} {}\n", granted.username, args.file)
    });
    if session.out.shows_progress()
        && let Ok(BucketSettingsResponse { bucket, .. }) = directory.bucket_settings(&share.file).await
        && is_bucket_name(&bucket.name)
    {
        Output::note(match bucket.published {
            Some(name) => {
                format!("If S3 does not list this bucket for them, they can run `ringmaster bucket attach {name}`.")
            }
            None => format!("The name is not published for S3: `ringmaster bucket publish {}` says why.", args.file),
        });
    }
    Ok(())
}
