//! `--delete`: removes what only the destination has, after the checks that can stop all of it.

use std::fs;
use std::io::{IsTerminal as _, stderr, stdin};

use futures_util::stream::{FuturesUnordered, StreamExt, TryStreamExt};

use super::report::Action;
use super::side::{Side, What};
use super::trees::{At, Pair, Step, Trees};
use super::{Run, shown};
use crate::below::Below;
use crate::commands::get::blocking;
use crate::commands::trash::confirm;
use crate::error::CliError;
use crate::output::Output;
use crate::replacement::is_on_its_way;
use ringmaster_platform::local::folder_of;
use ringmaster_protocol::api::{Delete, FileName};
use ringmaster_protocol::problem::Code;

/// One entry to delete.
pub(super) struct Deletion {
    names: Vec<String>,
    at: Side,
    what: What,
    /// False for a directory whose entries were deleted one by one before it.
    recursive: bool,
}

/// A walk that finds the entries to delete. It ends at the first error, because an unreadable source entry must not be
/// treated as absent.
struct LeftOver<'a> {
    run: &'a Run<'a>,
    trees: Trees,
    /// Whether to report the entries that are left alone.
    reports: bool,
}

impl LeftOver<'_> {
    async fn next(&mut self) -> Result<Option<Deletion>, CliError> {
        let excludes = &self.run.excludes;
        while let Some(step) = self.trees.next().await {
            let deletion = match step? {
                Step::Pair(pair) if excludes.covers(&pair) => {
                    self.trees.keep();
                    continue;
                }
                Step::Pair(Pair { names, at, from, to, .. }) => match (from, to) {
                    (Some(What::Invalid(error)), _) | (_, Some(What::Invalid(error))) => return Err(error),
                    (Some(What::Directory), Some(What::Directory)) => {
                        self.trees.enter(names, at, true, true);
                        continue;
                    }
                    (Some(_), _) | (None, None) => continue,
                    (None, Some(What::Other(kind))) => {
                        if self.reports {
                            Output::note(format_args!("not deleting {}: it is {kind}", shown(&at.to)));
                        }
                        self.trees.keep();
                        continue;
                    }
                    // Without exclude patterns, a remote directory is instead deleted as one entry, so that it can be
                    // restored as one.
                    (None, Some(What::Directory)) if !excludes.is_empty() || matches!(at.to, Side::Here(_)) => {
                        self.trees.enter(names, at, false, true);
                        continue;
                    }
                    (None, Some(what)) => Deletion { names, at: at.to, what, recursive: true },
                },
                Step::End { names, at, is_left_over: true } => {
                    Deletion { names, at: at.to, what: What::Directory, recursive: false }
                }
                Step::End { .. } => continue,
            };
            return excludes.doubt(&deletion.names).map_or(Ok(Some(deletion)), Err);
        }
        Ok(None)
    }
}

impl Run<'_> {
    /// Runs the checks that precede any deletion. With `--max-delete` it returns the complete list of deletions, so that
    /// the limit also holds if the source changes afterwards.
    pub(super) async fn check_deletions(&self, at: &At) -> Result<Option<Vec<Deletion>>, CliError> {
        if let Some(limit) = self.args.max_delete {
            let plan = self.plan(at, limit).await?;
            if !plan.is_empty() && self.is_source_empty(at).await? {
                Output::note(emptying(at));
            }
            return Ok(Some(plan));
        }
        if self.excludes.has_doubts() {
            let mut walk = self.left_over(at, false);
            while walk.next().await?.is_some() {}
        }
        if self.is_source_empty(at).await? && self.left_over(at, false).next().await?.is_some() {
            Output::note(emptying(at));
            if stdin().is_terminal() && stderr().is_terminal() && !self.args.yes && !self.args.dry_run {
                confirm("Delete it all? [y/N]".to_owned()).await?;
            } else {
                Output::note("hint: --max-delete N stops such a run, for example when a disk is not mounted");
            }
        }
        Ok(None)
    }

    /// Deletes the planned entries or, without a plan, those that a walk finds. Returns their number.
    pub(super) async fn delete(&self, at: &At, plan: Option<Vec<Deletion>>) -> Result<u64, CliError> {
        let (mut plan, mut walk) = (plan.map(Vec::into_iter), self.left_over(at, true));
        let (mut deleting, mut deleted) = (FuturesUnordered::new(), 0);
        while let Some(deletion) = if let Some(plan) = &mut plan { plan.next() } else { walk.next().await? } {
            deleted += 1;
            if deletion.recursive {
                deleting.push(self.delete_one(deletion));
                if deleting.len() >= usize::from(self.args.parallel.get()) {
                    deleting.next().await.transpose()?;
                }
            } else {
                while deleting.try_next().await?.is_some() {}
                self.delete_one(deletion).await?;
            }
        }
        while deleting.try_next().await?.is_some() {}
        Ok(deleted)
    }

    fn left_over(&self, at: &At, reports: bool) -> LeftOver<'_> {
        LeftOver { run: self, trees: Trees::new(self.directory, at.clone(), true, self.args.preserve), reports }
    }

    /// Lists the deletions, unless they remove more than `limit` files and directories, at any depth.
    async fn plan(&self, at: &At, limit: u64) -> Result<Vec<Deletion>, CliError> {
        let (mut walk, mut plan, mut count) = (self.left_over(at, true), Vec::new(), 0_u64);
        while let Some(deletion) = walk.next().await? {
            let is_partial =
                matches!(deletion.what, What::File { .. }) && deletion.names.last().is_some_and(|it| is_on_its_way(it));
            count += u64::from(!is_partial);
            if let Deletion { at: Side::Cluster(place), what: What::Directory, recursive: true, .. } = &deletion {
                let mut below = Below::new(self.directory, place.clone(), usize::MAX);
                while count <= limit
                    && let Some(stat) = below.next().await
                {
                    below.follow(&stat?)?;
                    count += 1;
                }
            }
            if count > limit {
                let to = shown(&at.to);
                return Err(CliError::refused(format!(
                    "more than {limit} files and directories would be deleted in {to}, which --max-delete forbids"
                ))
                .hint("check that the source is complete; --dry-run without --max-delete lists the deletions"));
            }
            plan.push(deletion);
        }
        Ok(plan)
    }

    /// Whether the source has nothing to transfer, like a mount point without its disk, or a newly formatted disk.
    async fn is_source_empty(&self, at: &At) -> Result<bool, CliError> {
        let mut entries = at.from.entries(self.directory, self.args.preserve);
        while let Some(entry) = entries.try_next().await? {
            let is_ignored = matches!(entry.what, What::Other(_)) || is_on_its_way(&entry.name);
            if !is_ignored && entry.name != "lost+found" && !self.excludes.matches(&entry.name) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn delete_one(&self, deletion: Deletion) -> Result<(), CliError> {
        let Deletion { names, at, what, recursive } = deletion;
        let is_directory = matches!(what, What::Directory);
        if !self.args.dry_run {
            match at {
                Side::Here(path) => {
                    if self.args.preserve && names.len() > 1 {
                        // An earlier run may have made the parent directory read-only.
                        self.modes.open(folder_of(&path), None)?;
                    }
                    blocking(move || {
                        let deleted = if is_directory { fs::remove_dir(&path) } else { fs::remove_file(&path) };
                        let cannot = format!("cannot delete {}", path.display());
                        deleted.map_err(|error| CliError::local(cannot, &error))
                    })
                    .await?;
                }
                Side::Cluster(place) => {
                    let file = match &what {
                        // Delete by id, so that a file that has since replaced this one is not deleted.
                        What::Stored(stat) | What::StoredLink(stat) => {
                            FileName { file_id: Some(stat.file_id), ..FileName::default() }
                        }
                        _ => place.name(),
                    };
                    let (permanently, break_locks, lock_token) = (false, false, None);
                    let delete = Delete { file, recursive, permanently, break_locks, lock_token };
                    match self.directory.delete(&delete).await.map_err(CliError::from) {
                        // An implicit directory disappears with its last entry.
                        Err(error) if !error.is(Code::NotFound) => return Err(error.about(place)),
                        _ => {}
                    }
                }
            }
        }
        let slash = if is_directory { "/" } else { "" };
        self.tell(Action::Delete, &format!("{}{slash}", names.join("/")), None);
        Ok(())
    }
}

fn emptying(at: &At) -> String {
    format!("warning: {} is empty, so --delete empties {}", shown(&at.from), shown(&at.to))
}
