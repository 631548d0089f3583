use std::path::PathBuf;

use clap::CommandFactory as _;

use crate::Cli;
use crate::error::CliError;

/// Generate man pages, one for each command
///
/// For example: `ringmaster manual ~/.local/share/man/man1`, then `man ringmaster-put`.
#[derive(Debug, clap::Args)]
pub(crate) struct ManualArgs {
    /// Output directory; created if it does not exist
    #[arg(value_name = "DIR")]
    folder: PathBuf,
}

pub(super) fn run(args: &ManualArgs) -> Result<(), CliError> {
    let write = || {
        std::fs::create_dir_all(&args.folder)?;
        clap_mangen::generate_to(Cli::command(), &args.folder)
    };
    write().map_err(|error| CliError::local(format!("cannot write to {}", args.folder.display()), &error))
}
