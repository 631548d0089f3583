//! Implements `--delete`, which removes the entries that exist only in the destination. Safety checks run first, and
//! nothing is deleted if one of them fails.

use std::fs;
use std::io::{IsTerminal as _, stderr, stdin};

use futures_util::stream::{FuturesUnordered, StreamExt, TryStreamExt};

use super::report::SyncAction;
use super::side::{SyncItem, SyncLocation};
use super::trees::{SyncPair, SyncPaths, SyncWalk, SyncWalkStep};
use super::{SyncRun, display_path};
use crate::commands::get::blocking;
use crate::commands::trash::confirm;
use crate::error::CliError;
use crate::output::Output;
use crate::remote_walk::RemoteTreeWalk;
use crate::replacement::is_partial_name;
use ringmaster_platform::local::folder_of;
use ringmaster_protocol::api::{DeleteRequest, FileSelector};
use ringmaster_protocol::problem::Code;

/// One entry to delete.
pub(super) struct SyncDeletion {
    names: Vec<String>,
    location: SyncLocation,
    item: SyncItem,
    /// False for a directory whose entries were deleted one by one before it.
    recursive: bool,
}

/// A walk that finds the entries to delete. It ends at the first error, because an unreadable source entry must not be
/// treated as absent.
struct ExtraneousWalk<'a> {
    run: &'a SyncRun<'a>,
    trees: SyncWalk,
    /// Whether to report the entries that are left alone.
    reports: bool,
}

impl ExtraneousWalk<'_> {
    async fn next(&mut self) -> Result<Option<SyncDeletion>, CliError> {
        let excludes = &self.run.excludes;
        while let Some(step) = self.trees.next().await {
            let deletion = match step? {
                SyncWalkStep::SyncPair(pair) if excludes.covers(&pair) => {
                    self.trees.keep();
                    continue;
                }
                SyncWalkStep::SyncPair(SyncPair { names, paths, from, to, .. }) => match (from, to) {
                    (Some(SyncItem::Invalid(error)), _) | (_, Some(SyncItem::Invalid(error))) => return Err(error),
                    (Some(SyncItem::Directory), Some(SyncItem::Directory)) => {
                        self.trees.enter(names, paths, true, true);
                        continue;
                    }
                    (Some(_), _) | (None, None) => continue,
                    (None, Some(SyncItem::Other(kind))) => {
                        if self.reports {
                            Output::note(format_args!("not deleting {}: it is {kind}", display_path(&paths.to)));
                        }
                        self.trees.keep();
                        continue;
                    }
                    // Without exclude patterns, a remote directory is instead deleted as one entry, so that it can be
                    // restored as one.
                    (None, Some(SyncItem::Directory))
                        if !excludes.is_empty() || matches!(paths.to, SyncLocation::Local(_)) =>
                    {
                        self.trees.enter(names, paths, false, true);
                        continue;
                    }
                    (None, Some(item)) => SyncDeletion { names, location: paths.to, item, recursive: true },
                },
                SyncWalkStep::End { names, paths, is_extraneous: true } => {
                    SyncDeletion { names, location: paths.to, item: SyncItem::Directory, recursive: false }
                }
                SyncWalkStep::End { .. } => continue,
            };
            return excludes.ambiguity_error(&deletion.names).map_or(Ok(Some(deletion)), Err);
        }
        Ok(None)
    }
}

impl SyncRun<'_> {
    /// Runs the checks that precede any deletion. With `--max-delete` it returns the complete list of deletions, so
    /// that the limit also holds if the source changes afterwards.
    pub(super) async fn check_deletions(&self, paths: &SyncPaths) -> Result<Option<Vec<SyncDeletion>>, CliError> {
        if let Some(limit) = self.args.max_delete {
            let plan = self.plan(paths, limit).await?;
            if !plan.is_empty() && self.is_source_empty(paths).await? {
                Output::note(emptying_warning(paths));
            }
            return Ok(Some(plan));
        }
        if self.excludes.has_ambiguities() {
            let mut walk = self.extraneous(paths, false);
            while walk.next().await?.is_some() {}
        }
        if self.is_source_empty(paths).await? && self.extraneous(paths, false).next().await?.is_some() {
            Output::note(emptying_warning(paths));
            if stdin().is_terminal() && stderr().is_terminal() && !self.args.yes && !self.args.dry_run {
                confirm("Delete it all? [y/N]".to_owned()).await?;
            } else {
                Output::note("hint: --max-delete N stops such a run, for example when a disk is not mounted");
            }
        }
        Ok(None)
    }

    /// Deletes the planned entries or, without a plan, those that a walk finds. Returns their number.
    pub(super) async fn delete(&self, paths: &SyncPaths, plan: Option<Vec<SyncDeletion>>) -> Result<u64, CliError> {
        let (mut plan, mut walk) = (plan.map(Vec::into_iter), self.extraneous(paths, true));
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

    fn extraneous(&self, paths: &SyncPaths, reports: bool) -> ExtraneousWalk<'_> {
        ExtraneousWalk {
            run: self,
            trees: SyncWalk::new(self.directory, paths.clone(), true, self.args.preserve),
            reports,
        }
    }

    /// Lists the deletions, unless they remove more than `limit` files and directories, at any depth.
    async fn plan(&self, paths: &SyncPaths, limit: u64) -> Result<Vec<SyncDeletion>, CliError> {
        let (mut walk, mut plan, mut count) = (self.extraneous(paths, true), Vec::new(), 0_u64);
        while let Some(deletion) = walk.next().await? {
            let is_partial = matches!(deletion.item, SyncItem::LocalFile { .. })
                && deletion.names.last().is_some_and(|it| is_partial_name(it));
            count += u64::from(!is_partial);
            if let SyncDeletion {
                location: SyncLocation::Cluster(place),
                item: SyncItem::Directory,
                recursive: true,
                ..
            } = &deletion
            {
                let mut subtree = RemoteTreeWalk::new(self.directory, place.clone(), usize::MAX);
                while count <= limit
                    && let Some(stat) = subtree.next().await
                {
                    subtree.descend(&stat?)?;
                    count += 1;
                }
            }
            if count > limit {
                let to = display_path(&paths.to);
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
    async fn is_source_empty(&self, paths: &SyncPaths) -> Result<bool, CliError> {
        let mut entries = paths.from.entries(self.directory, self.args.preserve);
        while let Some(entry) = entries.try_next().await? {
            let is_ignored = matches!(entry.item, SyncItem::Other(_)) || is_partial_name(&entry.name);
            if !is_ignored && entry.name != "lost+found" && !self.excludes.matches(&entry.name) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn delete_one(&self, deletion: SyncDeletion) -> Result<(), CliError> {
        let SyncDeletion { names, location, item, recursive } = deletion;
        let is_directory = matches!(item, SyncItem::Directory);
        if !self.args.dry_run {
            match location {
                SyncLocation::Local(path) => {
                    if self.args.preserve && names.len() > 1 {
                        // An earlier run may have made the parent directory read-only.
                        self.modes.open(folder_of(&path), None)?;
                    }
                    blocking(move || {
                        let deleted = if is_directory { fs::remove_dir(&path) } else { fs::remove_file(&path) };
                        let context = format!("cannot delete {}", path.display());
                        deleted.map_err(|error| CliError::local(context, &error))
                    })
                    .await?;
                }
                SyncLocation::Cluster(place) => {
                    let file = match &item {
                        // Delete by id, so that a file that has since replaced this one is not deleted.
                        SyncItem::RemoteFile(stat) | SyncItem::RemoteLink(stat) => {
                            FileSelector { file_id: Some(stat.file_id), ..FileSelector::default() }
                        }
                        _ => place.name(),
                    };
                    let (permanently, break_locks, lock_token) = (false, false, None);
                    let delete = DeleteRequest { file, recursive, permanently, break_locks, lock_token };
                    match self.directory.delete(&delete).await.map_err(CliError::from) {
                        // Ignore `NotFound`: a directory that was created automatically as a parent disappears with its
                        // last entry.
                        Err(error) if !error.is(Code::NotFound) => return Err(error.about(place)),
                        _ => {}
                    }
                }
            }
        }
        let slash = if is_directory { "/" } else { "" };
        self.report_change(SyncAction::Delete, &format!("{}{slash}", names.join("/")), None);
        Ok(())
    }
}

fn emptying_warning(paths: &SyncPaths) -> String {
    format!("warning: {} is empty, so --delete empties {}", display_path(&paths.from), display_path(&paths.to))
}
