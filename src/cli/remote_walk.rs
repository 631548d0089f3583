//! Walks a directory tree in the cluster. `walk` does the same for local directories.

use std::pin::Pin;

use futures_util::stream::{BoxStream, Peekable, StreamExt};

use super::error::CliError;
use super::remote::RemotePath;
use ringmaster_client::{ClientError, DirectoryClient};
use ringmaster_protocol::api::{EntryInfo, EntryKindName};

type RemoteEntryStream = BoxStream<'static, Result<EntryInfo, ClientError>>;

/// A depth-first walk in name order. It holds one page per level, however many entries there are.
pub(super) struct RemoteTreeWalk {
    directory: DirectoryClient,
    stack: Vec<RemoteWalkLevel>,
    max_depth: usize,
}

struct RemoteWalkLevel {
    at: RemotePath,
    listing: Pin<Box<Peekable<RemoteEntryStream>>>,
    /// Whether the most recently returned entry is the last one in this directory.
    is_last: bool,
}

impl RemoteTreeWalk {
    /// `max_depth` is the number of levels; 1 lists only the directory's own entries.
    pub(super) fn new(directory: &DirectoryClient, at: RemotePath, max_depth: usize) -> Self {
        let mut walk = Self { directory: directory.clone(), stack: Vec::new(), max_depth };
        walk.enter(at);
        walk
    }

    /// Returns the next entry. If a listing fails, returns the error and skips the rest of that directory.
    pub(super) async fn next(&mut self) -> Option<Result<EntryInfo, CliError>> {
        loop {
            let level = self.stack.last_mut()?;
            let stat = match level.listing.next().await {
                Some(Ok(stat)) => stat,
                Some(Err(error)) => {
                    let error = CliError::from(error).about(&level.at);
                    self.stack.pop();
                    return Some(Err(error));
                }
                None => {
                    self.stack.pop();
                    continue;
                }
            };
            level.is_last = level.listing.as_mut().peek().await.is_none();
            return Some(Ok(stat));
        }
    }

    /// Enters the most recently returned entry, if it is a directory within the depth limit.
    pub(super) fn descend(&mut self, stat: &EntryInfo) -> Result<(), CliError> {
        if stat.kind == EntryKindName::Directory && self.stack.len() < self.max_depth {
            self.enter(RemotePath::from_stat(stat)?);
        }
        Ok(())
    }

    /// For each level down to the most recently returned entry, whether the entry at that level is the last in its
    /// directory.
    pub(super) fn last_flags(&self) -> impl Iterator<Item = bool> {
        self.stack.iter().map(|level| level.is_last)
    }

    fn enter(&mut self, at: RemotePath) {
        let listing = self.directory.list_entries(at.name()).boxed();
        self.stack.push(RemoteWalkLevel { at, listing: Box::pin(listing.peekable()), is_last: false });
    }
}
