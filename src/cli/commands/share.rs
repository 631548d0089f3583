use crate::error::CliError;
use crate::output::Output;
use crate::remote::Remote;
use crate::session::Session;
use ringmaster_domain::is_bucket_name;
use ringmaster_protocol::buckets::BucketSettings;
use ringmaster_protocol::sharing::{Share, SharePermission};

/// Share a file or a directory with a user or a group
///
/// Recipients access it as OWNER:/PATH, where OWNER is your username, and see it in `ringmaster shares`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// File or directory to share
    #[arg(value_name = "REMOTE")]
    file: Remote,
    /// User or group to share with
    username: String,
    /// Allow changes; in a directory, also creating, moving and deleting entries
    #[arg(short, long)]
    write: bool,
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    let permission = if args.write { SharePermission::Write } else { SharePermission::Read };
    let share = Share { file: args.file.name(), username: args.username, permission };
    let granted = directory.share(&share).await?;
    session.out.done(&granted, |granted| {
        let may = if granted.permission == SharePermission::Write { "read and write" } else { "read" };
        let who = if granted.group { "members of " } else { "" };
        format!("{who}{} can {may} {}\n", granted.username, args.file)
    });
    if session.out.shows_progress()
        && let Ok(BucketSettings { bucket, .. }) = directory.bucket_settings(&share.file).await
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
