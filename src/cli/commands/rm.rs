use super::ErrorTally;
use crate::error::CliError;
use crate::remote::RemoteArg;
use crate::session::CliSession;
use ringmaster_protocol::api::DeleteRequest;

/// Move files and directories to the trash
///
/// Inside a versioned bucket, files get delete markers instead. Where `ringmaster retention` shows no trash, as in an
/// unversioned bucket that was created through S3, they are deleted permanently.
#[derive(Debug, clap::Args)]
pub(crate) struct RmArgs {
    /// Files or directories to delete
    #[arg(required = true, value_name = "REMOTE")]
    files: Vec<RemoteArg>,
    /// Delete directories and their contents
    #[arg(short, long)]
    recursive: bool,
    /// Delete permanently, bypassing the trash
    #[arg(long)]
    permanently: bool,
    /// Override other users' locks on files that you own
    #[arg(long)]
    break_locks: bool,
    /// Token of the lock on the file, as printed by `lock`
    #[arg(long, value_name = "TOKEN")]
    lock_token: Option<String>,
}

pub(super) async fn run(args: RmArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let mut tally = ErrorTally::default();
    for file in &args.files {
        let delete = DeleteRequest {
            file: file.name(),
            recursive: args.recursive,
            permanently: args.permanently,
            break_locks: args.break_locks,
            lock_token: args.lock_token.clone(),
        };
        let Err(error) = directory.delete(&delete).await else {
            if session.out.json {
                // The node's response has no body to print.
                session.out.line(serde_json::json!({ "removed": file.to_string() }));
            }
            continue;
        };
        let error = CliError::from(error).about(file);
        if args.files.len() == 1 {
            return Err(error);
        }
        if !tally.continues_after(&session.out, &error) {
            break;
        }
    }
    tally.result()
}
