//! Walks both trees together, merging the sorted listings of each directory. Neither tree is ever held in memory
//! completely.

use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;

use futures_util::stream::{self, Peekable, StreamExt};

use super::side::{Entries, Entry, Side, What};
use crate::error::CliError;
use crate::spelling::{collision, composed, exists, fold};
use ringmaster_client::Directory;

/// The source and destination entries at one relative path. At least one of them exists.
#[derive(Debug)]
pub(super) struct Pair {
    /// The path components below the roots.
    pub(super) names: Vec<String>,
    pub(super) at: At,
    pub(super) from: Option<What>,
    pub(super) to: Option<What>,
    /// The local entry's name differs in more than Unicode normalization, but its disk treats both names as one.
    pub(super) is_respelled: bool,
    /// With `--preserve`: the mode of `from`.
    pub(super) mode: Option<u32>,
    /// Whether `mode` is set and differs from the mode of `to`.
    pub(super) mode_differs: bool,
}

/// The paths of an entry on both sides. If the source lacks the entry, `from` is its nearest existing ancestor.
#[derive(Clone, Debug)]
pub(super) struct At {
    pub(super) from: Side,
    pub(super) to: Side,
}

/// One step of the walk.
#[derive(Debug)]
pub(super) enum Step {
    Pair(Pair),
    /// The end of a directory that was entered.
    End {
        names: Vec<String>,
        at: At,
        /// The directory exists only in the destination, and nothing in it must be kept.
        is_left_over: bool,
    },
}

/// A depth-first walk of both trees. The caller descends into a directory by calling `enter`.
pub(super) struct Trees {
    directory: Directory,
    preserves: bool,
    open: Vec<Level>,
}

struct Level {
    names: Vec<String>,
    at: At,
    from: Pin<Box<Peekable<Entries>>>,
    to: Pin<Box<Peekable<Entries>>>,
    /// Entries of a local destination that no source name equals, by [`fold`]. They wait until the source is fully listed,
    /// because any later name may be another spelling of one of them.
    unmatched: BTreeMap<String, Vec<Entry>>,
    /// Source entries whose names exist in a local destination although its listing lacks them.
    respelled: VecDeque<Entry>,
    is_left_over: bool,
}

impl Trees {
    /// `to_exists` is false if the destination did not exist before this run.
    pub(super) fn new(directory: &Directory, at: At, to_is_there: bool, preserves: bool) -> Self {
        let mut trees = Self { directory: directory.clone(), preserves, open: Vec::new() };
        trees.enter(Vec::new(), at, true, to_is_there);
        trees
    }

    /// Descends into a directory. `from` and `to` say on which sides it exists.
    pub(super) fn enter(&mut self, names: Vec<String>, at: At, from: bool, to: bool) {
        let is_left_over = !from;
        let entries = |side: &Side, is_there: bool| -> Entries {
            if is_there { side.entries(&self.directory, self.preserves) } else { stream::empty().boxed() }
        };
        let (from, to) = (entries(&at.from, from), entries(&at.to, to));
        let (from, to) = (Box::pin(from.peekable()), Box::pin(to.peekable()));
        let (unmatched, respelled) = (BTreeMap::new(), VecDeque::new());
        self.open.push(Level { names, at, from, to, unmatched, respelled, is_left_over });
    }

    /// Marks the current directory and its ancestors as not extraneous, because an entry in it is kept.
    pub(super) fn keep(&mut self) {
        self.open.iter_mut().for_each(|level| level.is_left_over = false);
    }

    /// Returns `None` at the end. The walk can continue after an error, but a caller that deletes entries missing from
    /// the source must stop.
    pub(super) async fn next(&mut self) -> Option<Result<Step, CliError>> {
        let level = self.open.last_mut()?;
        let step = level.next().await.transpose();
        if step.is_some() {
            return step;
        }
        self.open.pop().map(|Level { names, at, is_left_over, .. }| Ok(Step::End { names, at, is_left_over }))
    }
}

impl Level {
    async fn next(&mut self) -> Result<Option<Step>, CliError> {
        loop {
            match (self.merge().await?, &self.at.to) {
                ((None, None), _) => break,
                ((None, Some(to)), Side::Here(_)) => self.unmatched.entry(fold(&to.name)).or_default().push(to),
                ((Some(from), None), Side::Here(folder)) => {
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
            if let (None, Side::Here(folder)) = (&to, &self.at.to) {
                from.what = What::Invalid(collision(&folder.join(&from.name)));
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
    async fn merge(&mut self) -> Result<(Option<Entry>, Option<Entry>), CliError> {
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

    fn pair(&self, mut from: Option<Entry>, to: Option<Entry>) -> Result<Option<Step>, CliError> {
        let Some(name) = from.as_ref().or(to.as_ref()).map(|entry| entry.name.clone()) else { return Ok(None) };
        let to_name = to.as_ref().map_or(&name, |entry| &entry.name);
        let is_respelled = *to_name != name && composed(to_name) != composed(&name);
        // A name that the source cannot have does no harm, because nothing is written there.
        let source = if from.is_some() { self.at.from.join(&name)? } else { self.at.from.clone() };
        let destination = match (self.at.to.join(to_name), &mut from) {
            (Ok(destination), _) => destination,
            (Err(error), Some(from)) => {
                if !matches!(from.what, What::Other(_)) {
                    from.what = What::Invalid(error);
                }
                self.at.to.clone()
            }
            (Err(error), None) => return Err(error),
        };
        let at = At { from: source, to: destination };
        let names = self.names.iter().cloned().chain([name]).collect();
        let mode = from.as_ref().and_then(|entry| entry.mode);
        let mode_differs = mode.is_some() && mode != to.as_ref().and_then(|entry| entry.mode);
        let what = |entry: Option<Entry>| entry.map(|entry| entry.what);
        Ok(Some(Step::Pair(Pair { names, at, from: what(from), to: what(to), is_respelled, mode, mode_differs })))
    }
}
