use std::io::ErrorKind as Io;
use std::os::fd::AsFd;

use crate::error::CliError;
use crate::range::{self, read_options};
use crate::remote::RemoteArg;
use crate::session::CliSession;
use ringmaster_client::{ClientError, ClientErrorKind, DirectoryClient, ReadOptions};
use ringmaster_protocol::range::HttpByteRange;

/// Write files to standard output
#[derive(Debug, clap::Args)]
pub(crate) struct CatArgs {
    /// Files to print
    #[arg(required = true, value_name = "REMOTE")]
    files: Vec<RemoteArg>,
    /// Print only this byte range of each file: 0-499 (the first 500), 500- (the rest) or -500 (the last 500)
    #[arg(long, value_name = "RANGE", allow_hyphen_values = true, value_parser = range::parse)]
    range: Option<HttpByteRange>,
}

pub(super) async fn run(args: CatArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    // Duplicate the descriptor: `std::io::Stdout` is line-buffered and would scan the data for newlines.
    let stdout = std::io::stdout().as_fd().try_clone_to_owned();
    let stdout = stdout.map_err(|error| CliError::local("cannot write to standard output", &error))?;
    let mut stdout = tokio::fs::File::from_std(stdout.into());
    for file in &args.files {
        let options = match args.range {
            None => ReadOptions::default(),
            Some(range) => {
                range_options(&directory, file, range).await.map_err(|error| CliError::from(error).about(file))?
            }
        };
        match directory.read(&file.name(), &options, &mut stdout).await {
            Ok(_) => {}
            // The reader has closed the pipe, as `head` does.
            Err(error) if matches!(error.kind(), ClientErrorKind::Local(Io::BrokenPipe)) => return Ok(()),
            Err(error) => return Err(CliError::from(error).about(file)),
        }
    }
    Ok(())
}

/// A suffix range depends on the file's size, so the read is pinned to the version that had this size.
async fn range_options(
    directory: &DirectoryClient,
    file: &RemoteArg,
    range: HttpByteRange,
) -> Result<ReadOptions, ClientError> {
    let HttpByteRange::Last(_) = range else { return Ok(read_options(range, 0, None)) };
    let head = directory.read_head(&file.name()).await?;
    Ok(read_options(range, head.size.unwrap_or_default(), head.etag))
}
