use std::path::PathBuf;

use crate::error::CliError;
use crate::session::CliSession;

/// Let a file server delete a partly unreadable pack segment
///
/// Run it on the file server's machine; the server need not be stopped. The server moves the readable copies elsewhere
/// and then deletes the file. Copies in the unreadable parts are lost, so first check with `ringmaster ring status`
/// that no file lacks copies. A segment that the server does not retain is left alone.
#[derive(Debug, clap::Args)]
#[cfg_attr(not(feature = "server"), allow(dead_code, reason = "a client-only build only parses the arguments"))]
pub(crate) struct ReleaseSegmentArgs {
    /// The segment, as the file server's log names it
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Confirm that the unreadable parts may be deleted
    #[arg(long)]
    yes: bool,
}

#[cfg(feature = "server")]
pub(super) fn run(args: &ReleaseSegmentArgs, session: &CliSession) -> Result<(), CliError> {
    ringmaster_fileserver::release_segment(&args.file, args.yes)?;
    let file = args.file.display().to_string();
    if !args.yes {
        return Err(CliError::usage(format!(
            "releasing {file} permanently deletes the copies in its unreadable parts"
        ))
        .hint("check with `ringmaster ring status` that all files are fully replicated, then repeat the command with --yes"));
    }
    session.out.success(&serde_json::json!({ "requested": file }), |_| {
        format!("Requested the release of {file}. The file server logs the result.\n")
    });
    Ok(())
}

#[cfg(not(feature = "server"))]
pub(super) fn run(_: &ReleaseSegmentArgs, _: &CliSession) -> Result<(), CliError> {
    Err(CliError::client_only("release a pack segment"))
}
