//! The `FROM... TO` arguments of `mv` and `cp`.

use std::fmt::Display;

use crate::error::CliError;
use crate::remote::{Place, Remote};
use ringmaster_client::Directory;
use ringmaster_protocol::api::{Kind, Stat};
use ringmaster_protocol::problem::Code;

// The second field is the list, because clap allows no options between the values of a list that is not last.
#[derive(Debug, clap::Args)]
pub(in crate::commands) struct Operands {
    /// Source file or directory
    from: Remote,
    /// Further sources, if any, and then the destination
    #[arg(required = true)]
    to: Vec<Remote>,
}

/// The resolved last argument of `mv` or `cp`.
pub(in crate::commands) enum Target {
    /// A directory, in which each source keeps its name.
    Inside(Place),
    /// The new path of the only source.
    At(Place),
}

impl Operands {
    /// The sources and their destination.
    ///
    /// # Errors
    /// When there are several sources and the destination is not a directory.
    pub(in crate::commands) async fn resolve(self, directory: &Directory) -> Result<(Vec<Remote>, Target), CliError> {
        let mut sources = self.to;
        let to = sources.pop().ok_or_else(|| CliError::usage("the destination <TO> is missing"))?;
        sources.insert(0, self.from);
        let target = match (stat_of(directory, &to).await, &to) {
            (Ok(stat), _) if stat.kind == Kind::Directory => Target::Inside(Place::of(&stat)?),
            (Ok(stat), _) => Target::At(Place::of(&stat)?),
            (Err(error), Remote::Place { place, slash }) if error.is(Code::NotFound) => {
                if *slash {
                    Target::Inside(place.clone())
                } else {
                    Target::At(place.clone())
                }
            }
            (Err(error), _) => return Err(error),
        };
        if sources.len() > 1 && matches!(target, Target::At(_)) {
            return Err(CliError::usage(format!("{to} is not a directory"))
                .hint("several sources need a directory as their destination; end a new one with a slash"));
        }
        Ok((sources, target))
    }
}

impl Target {
    pub(in crate::commands) fn place_for(&self, source: &Place) -> Result<Place, CliError> {
        match (self, source.last()) {
            (Self::At(place), _) => Ok(place.clone()),
            (Self::Inside(directory), Some(name)) => directory.join([name]),
            (Self::Inside(_), None) => {
                Err(CliError::usage("the root directory has no name, so it cannot be placed in a directory"))
            }
        }
    }
}

pub(in crate::commands) async fn stat_of(directory: &Directory, remote: &Remote) -> Result<Stat, CliError> {
    directory.stat(&remote.name()).await.map_err(|error| CliError::from(error).about(remote))
}

/// Names the destination in the error if it is taken, and otherwise the source.
pub(in crate::commands) fn blame(error: CliError, from: impl Display, to: &Place) -> CliError {
    if error.is(Code::AlreadyExists) { error.about(to) } else { error.about(from) }
}
