//! The `FROM... TO` arguments of `mv` and `cp`.

use std::fmt::Display;

use crate::error::CliError;
use crate::remote::{RemoteArg, RemotePath};
use ringmaster_client::DirectoryClient;
use ringmaster_protocol::api::{EntryInfo, EntryKindName};
use ringmaster_protocol::problem::Code;

// `to` collects all arguments after the first, because clap allows options between the values of a positional list only
// if that list comes last.
#[derive(Debug, clap::Args)]
pub(in crate::commands) struct MoveOperands {
    /// Source file or directory
    from: RemoteArg,
    /// Further sources, if any, and then the destination
    #[arg(required = true)]
    to: Vec<RemoteArg>,
}

/// The resolved last argument of `mv` or `cp`.
pub(in crate::commands) enum MoveDestination {
    /// A directory, in which each source keeps its name.
    Inside(RemotePath),
    /// The new path of the only source.
    At(RemotePath),
}

impl MoveOperands {
    /// The sources and their destination.
    ///
    /// # Errors
    /// When there are several sources and the destination is not a directory.
    pub(in crate::commands) async fn resolve(
        self,
        directory: &DirectoryClient,
    ) -> Result<(Vec<RemoteArg>, MoveDestination), CliError> {
        let mut sources = self.to;
        let to = sources.pop().ok_or_else(|| CliError::usage("the destination <TO> is missing"))?;
        sources.insert(0, self.from);
        let target = match (stat_of(directory, &to).await, &to) {
            (Ok(stat), _) if stat.kind == EntryKindName::Directory => {
                MoveDestination::Inside(RemotePath::from_stat(&stat)?)
            }
            (Ok(stat), _) => MoveDestination::At(RemotePath::from_stat(&stat)?),
            (Err(error), RemoteArg::Path { place, slash }) if error.is(Code::NotFound) => {
                if *slash {
                    MoveDestination::Inside(place.clone())
                } else {
                    MoveDestination::At(place.clone())
                }
            }
            (Err(error), _) => return Err(error),
        };
        if sources.len() > 1 && matches!(target, MoveDestination::At(_)) {
            return Err(CliError::usage(format!("{to} is not a directory"))
                .hint("several sources need a directory as their destination; end a new one with a slash"));
        }
        Ok((sources, target))
    }
}

impl MoveDestination {
    pub(in crate::commands) fn path_for(&self, source: &RemotePath) -> Result<RemotePath, CliError> {
        match (self, source.file_name()) {
            (Self::At(place), _) => Ok(place.clone()),
            (Self::Inside(directory), Some(name)) => directory.join([name]),
            (Self::Inside(_), None) => {
                Err(CliError::usage("the root directory has no name, so it cannot be placed in a directory"))
            }
        }
    }
}

pub(in crate::commands) async fn stat_of(
    directory: &DirectoryClient,
    remote: &RemoteArg,
) -> Result<EntryInfo, CliError> {
    directory.stat(&remote.name()).await.map_err(|error| CliError::from(error).about(remote))
}

/// Names the destination in the error if it is taken, and otherwise the source.
pub(in crate::commands) fn add_path_context(error: CliError, from: impl Display, to: &RemotePath) -> CliError {
    if error.is(Code::AlreadyExists) { error.about(to) } else { error.about(from) }
}
