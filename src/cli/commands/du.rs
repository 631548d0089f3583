use serde::Serialize;

use super::ErrorTally;
use crate::error::CliError;
use crate::remote::{RemoteArg, RemotePath};
use crate::remote_walk::RemoteTreeWalk;
use crate::session::CliSession;
use crate::table::{counted, human_size};
use ringmaster_client::DirectoryClient;
use ringmaster_protocol::api::EntryKindName;
use ringmaster_protocol::escape::escape_name;
use ringmaster_protocol::versions::UsageInfo;

/// Show your storage usage and quota, or the size of directories
///
/// Your usage includes older versions and the trash, each at its full size. The size of a PATH is that of the current
/// versions of the files below it. Use --json for exact numbers.
#[derive(Debug, clap::Args)]
pub(crate) struct DuArgs {
    /// Files or directories to measure
    #[arg(value_name = "PATH")]
    paths: Vec<RemoteArg>,
}

/// Total size and number of the current files at or below a path.
#[derive(Serialize)]
struct PathUsage {
    path: String,
    bytes: u64,
    files: u64,
}

pub(super) async fn run(args: DuArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    if args.paths.is_empty() {
        session.out.result(&directory.usage().await?, describe);
    }
    let mut tally = ErrorTally::default();
    for path in &args.paths {
        match measure(&directory, path).await {
            Ok(total) => session.out.result(&total, |PathUsage { path, bytes, files }| {
                format!("{:>8}  {:>12}  {}\n", human_size(*bytes), counted(*files, "file", "files"), escape_name(path))
            }),
            Err(error) if args.paths.len() == 1 => return Err(error),
            Err(error) if tally.continues_after(&session.out, &error) => {}
            Err(_) => break,
        }
    }
    tally.result()
}

/// Fails if any directory cannot be listed, because a partial sum would look like the total.
async fn measure(directory: &DirectoryClient, path: &RemoteArg) -> Result<PathUsage, CliError> {
    let root = directory.stat(&path.name()).await.map_err(|error| CliError::from(error).about(path))?;
    if root.kind == EntryKindName::File {
        return Ok(PathUsage { path: path.to_string(), bytes: root.size.unwrap_or(0), files: 1 });
    }
    let mut total = PathUsage { path: path.to_string(), bytes: 0, files: 0 };
    let mut walk = RemoteTreeWalk::new(directory, RemotePath::from_stat(&root)?, usize::MAX);
    while let Some(stat) = walk.next().await.transpose()? {
        if stat.kind == EntryKindName::File {
            total.bytes = total.bytes.saturating_add(stat.size.unwrap_or(0));
            total.files += 1;
        }
        walk.descend(&stat)?;
    }
    Ok(total)
}

pub(super) fn describe(usage: &UsageInfo) -> String {
    let quota = match usage.max_bytes {
        0 => "no quota".to_owned(),
        bytes => format!("quota: {}", human_size(bytes)),
    };
    let limit = match usage.max_files {
        0 => "no limit".to_owned(),
        files => format!("limit: {files}"),
    };
    format!("{} used ({quota})\n{} ({limit})\n", human_size(usage.bytes), counted(usage.files, "file", "files"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shows_usage_with_its_limits() {
        let usage = UsageInfo { bytes: 1536, files: 2, max_bytes: 10 << 30, max_files: 0 };
        assert_eq!(describe(&usage), "1.5 KiB used (quota: 10 GiB)\n2 files (no limit)\n");
    }
}
