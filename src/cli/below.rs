//! Walks a directory tree in the cluster. `walk` does the same for local directories.

use std::pin::Pin;

use futures_util::stream::{BoxStream, Peekable, StreamExt};

use super::error::CliError;
use super::remote::Place;
use ringmaster_client::{ClientError, Directory};
use ringmaster_protocol::api::{Kind, Stat};

type Entries = BoxStream<'static, Result<Stat, ClientError>>;

/// A depth-first walk in name order. It holds one page per level, however many entries there are.
pub(super) struct Below {
    directory: Directory,
    open: Vec<Level>,
    most: usize,
}

struct Level {
    at: Place,
    listing: Pin<Box<Peekable<Entries>>>,
    /// Whether the most recently returned entry is the last one in this directory.
    is_last: bool,
}

impl Below {
    /// `max_depth` is the number of levels; 1 lists only the directory's own entries.
    pub(super) fn new(directory: &Directory, at: Place, most: usize) -> Self {
        let mut below = Self { directory: directory.clone(), open: Vec::new(), most };
        below.enter(at);
        below
    }

    /// Returns the next entry. If a listing fails, returns the error and skips the rest of that directory.
    pub(super) async fn next(&mut self) -> Option<Result<Stat, CliError>> {
        loop {
            let level = self.open.last_mut()?;
            let stat = match level.listing.next().await {
                Some(Ok(stat)) => stat,
                Some(Err(error)) => {
                    let error = CliError::from(error).about(&level.at);
                    self.open.pop();
                    return Some(Err(error));
                }
                None => {
                    self.open.pop();
                    continue;
                }
            };
            level.is_last = level.listing.as_mut().peek().await.is_none();
            return Some(Ok(stat));
        }
    }

    /// Enters the most recently returned entry, if it is a directory within the depth limit.
    pub(super) fn follow(&mut self, stat: &Stat) -> Result<(), CliError> {
        if stat.kind == Kind::Directory && self.open.len() < self.most {
            self.enter(Place::of(stat)?);
        }
        Ok(())
    }

    /// For each level down to the most recently returned entry, whether the entry at that level is the last in its
    /// directory.
    pub(super) fn lasts(&self) -> impl Iterator<Item = bool> {
        self.open.iter().map(|level| level.is_last)
    }

    fn enter(&mut self, at: Place) {
        let listing = self.directory.list_entries(at.name()).boxed();
        self.open.push(Level { at, listing: Box::pin(listing.peekable()), is_last: false });
    }
}
