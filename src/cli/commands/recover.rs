//! `cluster recover`: makes a surviving directory node a cluster of one, offline.

#[cfg(feature = "server")]
mod survivor;

use std::path::PathBuf;

use crate::error::CliError;
use crate::session::CliSession;

/// Recover from a lost quorum, using one surviving directory node
///
/// Stop the survivor first. Without --yes, this prints the node's last log entry and what may be lost, and changes
/// nothing: run it on every survivor and choose the newest. With --yes, the node becomes a cluster of one with the same
/// id, secret and certificates, in safe mode. Its previous files are kept. File servers rejoin by themselves, and the
/// other directory nodes can no longer use them. See docs/operate/recovery.md.
#[derive(Debug, clap::Args)]
pub(crate) struct RecoverArgs {
    /// The node's data_dir, or the folder of `ringmaster serve`
    dir: PathBuf,
    /// Recover instead of showing a preview
    #[arg(long)]
    yes: bool,
    /// The node's configuration, needed to contact the file servers. By default it is looked for in DIR, beside DIR and
    /// in /etc/ringmaster
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Continue from the node's state alone, without applying its Raft log; the latest changes may be lost
    #[arg(long)]
    without_log: bool,
    /// As a last resort, skip the unreadable rows of a damaged index and list what is lost
    #[arg(long)]
    salvage: bool,
}

pub(super) async fn run(args: RecoverArgs, session: &CliSession) -> Result<(), CliError> {
    #[cfg(not(feature = "server"))]
    return {
        let _ = session;
        Err(CliError::client_only(&format!("recover {}", args.dir.display())))
    };
    #[cfg(feature = "server")]
    survivor::run(args, session).await
}
