use std::path::PathBuf;

use clap::CommandFactory as _;

use crate::Cli;
use crate::error::CliError;

/// Write the manual pages, one for each command
///
/// `ringmaster manual ~/.local/share/man/man1`, then `man ringmaster-put`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The folder that they go into; it is made where it is missing
    #[arg(value_name = "DIR")]
    folder: PathBuf,
}

pub(super) fn run(args: &Args) -> Result<(), CliError> {
    let write = || {
        std::fs::create_dir_all(&args.folder)?;
        clap_mangen::generate_to(Cli::command(), &args.folder)
    };
    write().map_err(|error| CliError::local(format!("cannot write into {}", args.folder.display()), &error))
}
