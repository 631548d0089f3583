//! Walks both trees together, merging the sorted listings of each directory. Neither tree is ever held in memory
//! completely.

use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;

use futures_util::stream::{self, Peekable, StreamExt};

use super::side::{SyncEntry, SyncEntryStream, SyncItem, SyncLocation};
use crate::error::CliError;
use crate::name_folding::{collision, composed, exists, fold};
use ringmaster_client::DirectoryClient;

/// The source and destination entries at one relative path. At least one of them exists.
#[derive(Debug)]
pub(super) struct SyncPair {
    /// The path components below the roots.
    pub(super) names: Vec<String>,
    pub(super) paths: SyncPaths,
    pub(super) from: Option<SyncItem>,
    pub(super) to: Option<SyncItem>,
    /// The local name differs from the source's by more than Unicode normalization, for example in case, but the local
    /// file system treats both as the same name.
    pub(super) is_respelled: bool,
    /// With `--preserve`: the mode of `from`.
    pub(super) mode: Option<u32>,
    /// Whether `mode` is set and differs from the mode of `to`.
    pub(super) mode_differs: bool,
}

/// The paths of an entry on both sides. If the source lacks the entry, `from` is its nearest existing ancestor.
#[derive(Clone, Debug)]
pub(super) struct SyncPaths {
    pub(super) from: SyncLocation,
    pub(super) to: SyncLocation,
}

/// One step of the walk.
#[derive(Debug)]
pub(super) enum SyncWalkStep {
    SyncPair(SyncPair),
    /// The end of a directory that was entered.
    End {
        names: Vec<String>,
        paths: SyncPaths,
        /// The directory exists only in the destination, and nothing in it must be kept.
        is_extraneous: bool,
    },
}

/// A depth-first walk of both trees. The caller descends into a directory by calling `enter`.
pub(super) struct SyncWalk {
    directory: DirectoryClient,
    preserves: bool,
    stack: Vec<SyncWalkLevel>,
}

struct SyncWalkLevel {
    names: Vec<String>,
    paths: SyncPaths,
    from: Pin<Box<Peekable<SyncEntryStream>>>,
    to: Pin<Box<Peekable<SyncEntryStream>>>,
    /// Entries of a local destination whose names equal no source name, keyed by [`fold`]. They are held until the
    /// source is fully listed, because the file system may treat a later source name as the same name, for example by
    /// ignoring case.
    unmatched: BTreeMap<String, Vec<SyncEntry>>,
    /// Source entries whose names are not in the local destination's listing, but which its file system resolves to an
    /// existing entry.
    respelled: VecDeque<SyncEntry>,
    is_extraneous: bool,
}

impl SyncWalk {
    /// `to_exists` is false if the destination did not exist before this run.
    pub(super) fn new(directory: &DirectoryClient, paths: SyncPaths, to_exists: bool, preserves: bool) -> Self {
        let mut trees = Self { directory: directory.clone(), preserves, stack: Vec::new() };
        trees.enter(Vec::new(), paths, true, to_exists);
        trees
    }

    /// Descends into a directory. `from` and `to` say on which sides it exists.
    pub(super) fn enter(&mut self, names: Vec<String>, paths: SyncPaths, from: bool, to: bool) {
        let is_extraneous = !from;
        let entries = |side: &SyncLocation, is_present: bool| -> SyncEntryStream {
            if is_present { side.entries(&self.directory, self.preserves) } else { stream::empty().boxed() }
        };
        let (from, to) = (entries(&paths.from, from), entries(&paths.to, to));
        let (from, to) = (Box::pin(from.peekable()), Box::pin(to.peekable()));
        let (unmatched, respelled) = (BTreeMap::new(), VecDeque::new());
        self.stack.push(SyncWalkLevel { names, paths, from, to, unmatched, respelled, is_extraneous });
    }

    /// Marks the current directory and its ancestors as not extraneous, because an entry in it is kept.
    pub(super) fn keep(&mut self) {
        self.stack.iter_mut().for_each(|level| level.is_extraneous = false);
    }

    /// Returns `None` at the end. The walk can continue after an error, but a caller that deletes entries missing from
    /// the source must stop.
    pub(super) async fn next(&mut self) -> Option<Result<SyncWalkStep, CliError>> {
        let level = self.stack.last_mut()?;
        let step = level.next().await.transpose();
        if step.is_some() {
            return step;
        }
        self.stack.pop().map(|SyncWalkLevel { names, paths, is_extraneous, .. }| {
            Ok(SyncWalkStep::End { names, paths, is_extraneous })
        })
    }
}

impl SyncWalkLevel {
    async fn next(&mut self) -> Result<Option<SyncWalkStep>, CliError> {
        loop {
            match (self.merge().await?, &self.paths.to) {
                ((None, None), _) => break,
                ((None, Some(to)), SyncLocation::Local(_)) => {
                    self.unmatched.entry(fold(&to.name)).or_default().push(to)
                }
                ((Some(from), None), SyncLocation::Local(folder)) => {
                    let path = folder.join(&from.name);
                    if !exists(&path).await {
                        return self.pair(Some(from), None);
                    }
                    self.respelled.push_back(from);
                }
                ((from, to), _) => return self.pair(from, to),
            }
        }
        if let Some(mut from) = self.respelled.pop_front() {
            let to = self.unmatched.get_mut(&fold(&from.name)).filter(|similar| similar.len() == 1).and_then(Vec::pop);
            if let (None, SyncLocation::Local(folder)) = (&to, &self.paths.to) {
                from.item = SyncItem::Invalid(collision(&folder.join(&from.name)));
            }
            return self.pair(Some(from), to);
        }
        while let Some((key, mut similar)) = self.unmatched.pop_first() {
            if let Some(to) = similar.pop() {
                self.unmatched.insert(key, similar);
                return self.pair(None, Some(to));
            }
        }
        Ok(None)
    }

    /// Returns both sides' entries for the next name in order, or `(None, None)` at the end.
    async fn merge(&mut self) -> Result<(Option<SyncEntry>, Option<SyncEntry>), CliError> {
        let first = match (self.from.as_mut().peek().await, self.to.as_mut().peek().await) {
            (None, None) => return Ok((None, None)),
            // An error is reported at once.
            (Some(Err(_)), _) | (Some(_), None) => Ordering::Less,
            (_, Some(Err(_))) | (None, Some(_)) => Ordering::Greater,
            (Some(Ok(from)), Some(Ok(to))) => from.name.cmp(&to.name),
        };
        let from = if first == Ordering::Greater { None } else { self.from.next().await.transpose()? };
        let to = if first == Ordering::Less { None } else { self.to.next().await.transpose()? };
        Ok((from, to))
    }

    fn pair(&self, mut from: Option<SyncEntry>, to: Option<SyncEntry>) -> Result<Option<SyncWalkStep>, CliError> {
        let Some(name) = from.as_ref().or(to.as_ref()).map(|entry| entry.name.clone()) else { return Ok(None) };
        let to_name = to.as_ref().map_or(&name, |entry| &entry.name);
        let is_respelled = *to_name != name && composed(to_name) != composed(&name);
        // If only the destination has the entry, its name may be invalid in the source, so use the parent's path there.
        // Nothing is written to the source.
        let source = if from.is_some() { self.paths.from.join(&name)? } else { self.paths.from.clone() };
        let destination = match (self.paths.to.join(to_name), &mut from) {
            (Ok(destination), _) => destination,
            (Err(error), Some(from)) => {
                if !matches!(from.item, SyncItem::Other(_)) {
                    from.item = SyncItem::Invalid(error);
                }
                self.paths.to.clone()
            }
            (Err(error), None) => return Err(error),
        };
        let paths = SyncPaths { from: source, to: destination };
        let names = self.names.iter().cloned().chain([name]).collect();
        let mode = from.as_ref().and_then(|entry| entry.mode);
        let mode_differs = mode.is_some() && mode != to.as_ref().and_then(|entry| entry.mode);
        let item_of = |entry: Option<SyncEntry>| entry.map(|entry| entry.item);
        Ok(Some(SyncWalkStep::SyncPair(SyncPair {
            names,
            paths,
            from: item_of(from),
            to: item_of(to),
            is_respelled,
            mode,
            mode_differs,
        })))
    }
}
