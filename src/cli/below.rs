//! What is below a directory of the cluster, one entry after another, as `walk` has it for this machine.

use std::pin::Pin;

use futures_util::stream::{BoxStream, Peekable, StreamExt};

use super::error::CliError;
use super::remote::Place;
use ringmaster_client::{ClientError, Directory};
use ringmaster_protocol::api::{Kind, Stat};

type Entries = BoxStream<'static, Result<Stat, ClientError>>;

/// A walk in depth, in the order of the names. It holds a page a level, however many entries there are.
pub(super) struct Below {
    directory: Directory,
    open: Vec<Level>,
    /// How far down it goes.
    most: usize,
}

struct Level {
    at: Place,
    listing: Pin<Box<Peekable<Entries>>>,
    /// What was taken last is the last that there is.
    is_last: bool,
}

impl Below {
    /// `most` is the number of levels, 1 for the directory's own entries.
    pub(super) fn new(directory: &Directory, at: Place, most: usize) -> Self {
        let mut below = Self { directory: directory.clone(), open: Vec::new(), most };
        below.enter(at);
        below
    }

    /// The next entry. Where a directory cannot be listed, the error takes the place of what is left of it.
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

    /// Goes on in the directory that was taken last, unless that is too deep.
    pub(super) fn follow(&mut self, stat: &Stat) -> Result<(), CliError> {
        if stat.kind == Kind::Directory && self.open.len() < self.most {
            self.enter(Place::of(stat)?);
        }
        Ok(())
    }

    /// Of the entry that was taken last and the directories that lead to it: whether each is the last of its own.
    pub(super) fn lasts(&self) -> impl Iterator<Item = bool> {
        self.open.iter().map(|level| level.is_last)
    }

    fn enter(&mut self, at: Place) {
        let listing = self.directory.list_entries(at.name()).boxed();
        self.open.push(Level { at, listing: Box::pin(listing.peekable()), is_last: false });
    }
}
