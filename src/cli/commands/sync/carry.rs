//! Transfers one file to the destination, unless it is already identical there.

use std::path::Path;

use indicatif::ProgressBar;

use super::digest;
use super::side::{Side, What};
use super::trees::Pair;
use crate::attributes::Dropped;
use crate::commands::get::download::{Content, Download};
use crate::commands::get::{blame_collision, blocking, has_digest};
use crate::destination::Named;
use crate::error::{CliError, Exit};
use crate::preserve::{local, stored};
use crate::readability::ReadabilityCheck;
use crate::remote::{Place, Remote, changed_at};
use ringmaster_client::{Directory, Source, UpdateOptions, WriteOptions, etag};
use ringmaster_domain::WallTime;
use ringmaster_protocol::api::{FileName, Stat};
use ringmaster_protocol::fs::InodeKind;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::versions::Copy;

/// Maximum attempts to compare and upload a file whose remote copy changes concurrently.
const LOOKS: u32 = 3;

/// Compares and transfers files.
pub(super) struct Carrier<'a> {
    pub(super) directory: &'a Directory,
    /// Compare checksums even if size and modification time match.
    pub(super) by_checksum: bool,
    pub(super) dry_run: bool,
    pub(super) preserve: bool,
    pub(super) dropped: Dropped,
    pub(super) readability: ReadabilityCheck,
}

/// A local file's metadata at the time of the walk.
#[derive(Clone, Copy)]
struct Local<'a> {
    path: &'a Path,
    size: u64,
    modified: Option<WallTime>,
}

impl Carrier<'_> {
    /// Returns the file's size if it was transferred, or would be, and `None` if both sides are equal.
    ///
    /// With a `veto`, a local file that differs is not replaced, and that error is returned.
    pub(super) async fn carry(&self, pair: &Pair, objection: Option<CliError>) -> Result<Option<u64>, CliError> {
        let Pair { at, from, to, .. } = pair;
        let objection = objection.filter(|_| to.is_some() && matches!(at.to, Side::Here(_)));
        if let Some(target) = at.from.link_target(self.directory, from.as_ref()).await? {
            return self.link(pair, target, objection).await;
        }
        let carried = match (&at.from, from, &at.to) {
            (Side::Here(path), Some(What::File { size, modified }), Side::Cluster(place)) => {
                let sent = self.send(Local { path, size: *size, modified: *modified }, place, to.as_ref()).await?;
                sent.inspect(|_| self.dropped.count(path))
            }
            (_, Some(What::Stored(stat)), Side::Here(path)) => return self.fetch(stat, path, pair, objection).await,
            (_, Some(What::Stored(stat)), Side::Cluster(place)) => self.copy(stat, place, to.as_ref()).await?,
            _ => return Ok(None),
        };
        if let (Side::Cluster(place), Some(mode)) = (&at.to, pair.mode)
            && !self.dry_run
            && (pair.mode_differs || carried.is_some())
        {
            stored::set_mode(self.directory, &place.name(), InodeKind::File, mode).await?;
        }
        Ok(carried)
    }

    async fn link(&self, pair: &Pair, target: String, objection: Option<CliError>) -> Result<Option<u64>, CliError> {
        if pair.at.to.link_target(self.directory, pair.to.as_ref()).await?.as_ref() == Some(&target) {
            return Ok(None);
        }
        objection.map_or(Ok(()), Err)?;
        let (size, replace) = (target.len() as u64, pair.to.is_some());
        match pair.at.to.clone() {
            _ if self.dry_run => {}
            Side::Here(path) => blocking(move || local::make_link(&path, &target, replace)).await?,
            Side::Cluster(place) => stored::make_link(self.directory, &place, target, replace).await?,
        }
        Ok(Some(size))
    }

    async fn send(&self, local: Local<'_>, to: &Place, listed: Option<&What>) -> Result<Option<u64>, CliError> {
        let mut there = match listed {
            Some(What::Stored(stat) | What::StoredLink(stat)) => Some(Stat::clone(stat)),
            _ => None,
        };
        let name = to.name();
        for look in 1.. {
            if let Some(stat) = &there
                && !matches!(listed, Some(What::StoredLink(_)))
                && stat.size == Some(local.size)
                && self.readability.is_readable(self.directory, stat).await?
                && self.are_same(local, stat).await?
            {
                return Ok(None);
            }
            if self.dry_run {
                break;
            }
            let source = Source::file(local.path).await?;
            let stored = match &there {
                None => self.directory.write(&name, source, WriteOptions::default()).await,
                Some(stat) => {
                    let options = UpdateOptions {
                        content_type: stat.content_type.clone(),
                        if_match: Some(etag(stat.file_id, stat.version.unwrap_or_default())),
                        ..UpdateOptions::default()
                    };
                    self.directory.update(&name, source, options).await
                }
            };
            match stored.map_err(CliError::from) {
                Ok(stat) => return Ok(stat.size),
                // Another writer changed the file first, for example an interrupted earlier run.
                Err(error) if look < LOOKS && is_of_another(&error) => {
                    there = match self.directory.stat(&name).await.map_err(CliError::from) {
                        Ok(stat) => Some(stat),
                        Err(error) if error.is(Code::NotFound) => None,
                        Err(error) => return Err(error),
                    };
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Some(local.size))
    }

    async fn fetch(
        &self,
        stat: &Stat,
        to: &Path,
        pair: &Pair,
        objection: Option<CliError>,
    ) -> Result<Option<u64>, CliError> {
        let here = match pair.to {
            Some(What::File { size, modified }) => Some(Local { path: to, size, modified }),
            _ => None,
        };
        let modified = changed_at(stat);
        if let Some(found) = here
            && self.are_same(found, stat).await?
        {
            if let Some(at) = modified.filter(|_| !self.dry_run && found.modified != modified) {
                // Set the time so that the next run need not hash the file. If this fails, the next run hashes it
                // again.
                local::try_set_modified(to, at.0);
            }
            if let Some(mode) = pair.mode.filter(|_| !self.dry_run) {
                local::set_mode(to, mode)?;
            }
            return Ok(None);
        }
        objection.map_or(Ok(()), Err)?;
        if self.dry_run {
            return Ok(stat.size);
        }
        let download = Download {
            directory: self.directory,
            file: &FileName { file_id: Some(stat.file_id), ..FileName::default() },
            version: None,
            listed: Some(Content::of(stat)),
            only_as_listed: true,
            bar: &ProgressBar::hidden(),
        };
        let named = if self.preserve { Named::Preserved { mode: pair.mode } } else { Named::ByCluster };
        match download.save(to, named, pair.to.is_some(), modified).await {
            Ok(content) => Ok(Some(content.size)),
            Err(error) if error.is(Code::VersionConflict) => {
                Err(error.without_hints().hint("the file changed during the sync: run it again"))
            }
            Err(error) if pair.to.is_none() => Err(blame_collision(error, to).await),
            Err(error) => Err(error),
        }
    }

    async fn copy(&self, stat: &Stat, to: &Place, there: Option<&What>) -> Result<Option<u64>, CliError> {
        if let Some(What::Stored(there)) = there
            && !self.restores(stat, there).await?
            && self.are_copies(stat, there).await?
        {
            return Ok(None);
        }
        if !self.dry_run {
            let file = FileName { file_id: Some(stat.file_id), ..FileName::default() };
            let (to, to_owner) = (to.path.to_string(), to.owner.clone());
            self.directory.copy(&Copy { file, to, to_owner, replace: there.is_some() }).await?;
        }
        Ok(stat.size)
    }

    /// Whether `copy` has lost its data, and `source` has not.
    async fn restores(&self, source: &Stat, copy: &Stat) -> Result<bool, CliError> {
        Ok(!self.readability.is_readable(self.directory, copy).await?
            && self.readability.is_readable(self.directory, source).await?)
    }

    /// Compares by size and time, and by digest if only the time differs or `--checksum` is given.
    async fn are_same(&self, local: Local<'_>, stat: &Stat) -> Result<bool, CliError> {
        let same_time = local.modified.is_some() && local.modified == changed_at(stat);
        if stat.size != Some(local.size) {
            return Ok(false);
        }
        if !self.by_checksum && (same_time || stat.sha256.is_none()) {
            return Ok(same_time);
        }
        has_digest(local.path, digest::of(self.directory, stat).await?).await
    }

    /// Without digests, a copy is recognized by its time: it is no older than its source, and has not been patched since.
    async fn are_copies(&self, source: &Stat, copy: &Stat) -> Result<bool, CliError> {
        if source.size != copy.size {
            return Ok(false);
        }
        if self.by_checksum {
            return Ok(digest::of(self.directory, source).await? == digest::of(self.directory, copy).await?);
        }
        if source.sha256.is_some() || copy.sha256.is_some() {
            return Ok(source.sha256 == copy.sha256);
        }
        if source.mtime != copy.mtime || copy.modified_at < source.modified_at {
            return Ok(false);
        }
        match self.directory.inode(&Remote::Id(copy.file_id).name()).await.map_err(CliError::from) {
            // A cluster that lacks this call has no patches.
            Err(error) if error.exit == Exit::Refused => Ok(true),
            inode => inode.map(|inode| inode.origin == inode.version),
        }
    }
}

/// Whether the write was refused because the file has changed since it was listed.
fn is_of_another(error: &CliError) -> bool {
    [Code::AlreadyExists, Code::VersionConflict, Code::NotFound].into_iter().any(|code| error.is(code))
}
