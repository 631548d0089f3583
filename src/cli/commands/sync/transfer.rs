//! Transfers one file to the destination, unless it is already identical there.

use std::path::Path;

use indicatif::ProgressBar;

use super::digest;
use super::side::{SyncItem, SyncLocation};
use super::trees::SyncPair;
use crate::attributes::DroppedAttributes;
use crate::commands::get::download::{ContentIdentity, FileDownload};
use crate::commands::get::{blocking, explain_collision, has_digest};
use crate::destination::LocalNameOrigin;
use crate::error::{CliError, CliExitCode};
use crate::preserve::{local, stored};
use crate::readability::ReadabilityCheck;
use crate::remote::{RemoteArg, RemotePath, modified_time};
use ringmaster_client::{DirectoryClient, UpdateOptions, UploadSource, WriteOptions, etag};
use ringmaster_domain::WallTime;
use ringmaster_protocol::api::{EntryInfo, FileSelector};
use ringmaster_protocol::fs::InodeKindName;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::versions::CopyFileRequest;

/// Maximum attempts to compare and upload a file whose remote copy changes concurrently.
const MAX_ATTEMPTS: u32 = 3;

/// Compares and transfers files.
pub(super) struct FileSyncer<'a> {
    pub(super) directory: &'a DirectoryClient,
    /// Compare checksums even if size and modification time match.
    pub(super) by_checksum: bool,
    pub(super) dry_run: bool,
    pub(super) preserve: bool,
    pub(super) dropped: DroppedAttributes,
    pub(super) readability: ReadabilityCheck,
}

/// A local file's metadata at the time of the walk.
#[derive(Clone, Copy)]
struct LocalFileInfo<'a> {
    path: &'a Path,
    size: u64,
    modified: Option<WallTime>,
}

impl FileSyncer<'_> {
    /// Returns the file's size if it was transferred, or would be, and `None` if both sides are equal.
    ///
    /// With a `veto`, a local file that differs is not replaced, and that error is returned.
    pub(super) async fn transfer(&self, pair: &SyncPair, veto: Option<CliError>) -> Result<Option<u64>, CliError> {
        let SyncPair { paths: at, from, to, .. } = pair;
        let veto = veto.filter(|_| to.is_some() && matches!(at.to, SyncLocation::Local(_)));
        if let Some(target) = at.from.link_target(self.directory, from.as_ref()).await? {
            return self.link(pair, target, veto).await;
        }
        let transferred = match (&at.from, from, &at.to) {
            (SyncLocation::Local(path), Some(SyncItem::LocalFile { size, modified }), SyncLocation::Cluster(place)) => {
                let sent =
                    self.upload(LocalFileInfo { path, size: *size, modified: *modified }, place, to.as_ref()).await?;
                sent.inspect(|_| self.dropped.count(path))
            }
            (_, Some(SyncItem::RemoteFile(stat)), SyncLocation::Local(path)) => {
                return self.download(stat, path, pair, veto).await;
            }
            (_, Some(SyncItem::RemoteFile(stat)), SyncLocation::Cluster(place)) => {
                self.copy(stat, place, to.as_ref()).await?
            }
            _ => return Ok(None),
        };
        if let (SyncLocation::Cluster(place), Some(mode)) = (&at.to, pair.mode)
            && !self.dry_run
            && (pair.mode_differs || transferred.is_some())
        {
            stored::set_mode(self.directory, &place.name(), InodeKindName::File, mode).await?;
        }
        Ok(transferred)
    }

    async fn link(&self, pair: &SyncPair, target: String, veto: Option<CliError>) -> Result<Option<u64>, CliError> {
        if pair.paths.to.link_target(self.directory, pair.to.as_ref()).await?.as_ref() == Some(&target) {
            return Ok(None);
        }
        veto.map_or(Ok(()), Err)?;
        let (size, replace) = (target.len() as u64, pair.to.is_some());
        match pair.paths.to.clone() {
            _ if self.dry_run => {}
            SyncLocation::Local(path) => blocking(move || local::make_link(&path, &target, replace)).await?,
            SyncLocation::Cluster(place) => stored::make_link(self.directory, &place, target, replace).await?,
        }
        Ok(Some(size))
    }

    async fn upload(
        &self,
        local: LocalFileInfo<'_>,
        to: &RemotePath,
        listed: Option<&SyncItem>,
    ) -> Result<Option<u64>, CliError> {
        let mut existing = match listed {
            Some(SyncItem::RemoteFile(stat) | SyncItem::RemoteLink(stat)) => Some(EntryInfo::clone(stat)),
            _ => None,
        };
        let name = to.name();
        for attempt in 1.. {
            if let Some(stat) = &existing
                && !matches!(listed, Some(SyncItem::RemoteLink(_)))
                && stat.size == Some(local.size)
                && self.readability.is_readable(self.directory, stat).await?
                && self.are_same(local, stat).await?
            {
                return Ok(None);
            }
            if self.dry_run {
                break;
            }
            let source = UploadSource::file(local.path).await?;
            let stored = match &existing {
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
                Err(error) if attempt < MAX_ATTEMPTS && is_concurrent_change(&error) => {
                    existing = match self.directory.stat(&name).await.map_err(CliError::from) {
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

    async fn download(
        &self,
        stat: &EntryInfo,
        to: &Path,
        pair: &SyncPair,
        veto: Option<CliError>,
    ) -> Result<Option<u64>, CliError> {
        let existing = match pair.to {
            Some(SyncItem::LocalFile { size, modified }) => Some(LocalFileInfo { path: to, size, modified }),
            _ => None,
        };
        let modified = modified_time(stat);
        if let Some(found) = existing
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
        veto.map_or(Ok(()), Err)?;
        if self.dry_run {
            return Ok(stat.size);
        }
        let download = FileDownload {
            directory: self.directory,
            file: &FileSelector { file_id: Some(stat.file_id), ..FileSelector::default() },
            version: None,
            listed: Some(ContentIdentity::of(stat)),
            only_as_listed: true,
            bar: &ProgressBar::hidden(),
        };
        let origin =
            if self.preserve { LocalNameOrigin::Preserved { mode: pair.mode } } else { LocalNameOrigin::Cluster };
        match download.save(to, origin, pair.to.is_some(), modified).await {
            Ok(content) => Ok(Some(content.size)),
            Err(error) if error.is(Code::VersionConflict) => {
                Err(error.without_hints().hint("the file changed during the sync: run it again"))
            }
            Err(error) if pair.to.is_none() => Err(explain_collision(error, to).await),
            Err(error) => Err(error),
        }
    }

    async fn copy(
        &self,
        stat: &EntryInfo,
        to: &RemotePath,
        existing: Option<&SyncItem>,
    ) -> Result<Option<u64>, CliError> {
        if let Some(SyncItem::RemoteFile(existing)) = existing
            && !self.restores(stat, existing).await?
            && self.are_copies(stat, existing).await?
        {
            return Ok(None);
        }
        if !self.dry_run {
            let file = FileSelector { file_id: Some(stat.file_id), ..FileSelector::default() };
            let (to, to_owner) = (to.path.to_string(), to.owner.clone());
            self.directory.copy(&CopyFileRequest { file, to, to_owner, replace: existing.is_some() }).await?;
        }
        Ok(stat.size)
    }

    /// Whether `copy` has lost its data, and `source` has not.
    async fn restores(&self, source: &EntryInfo, copy: &EntryInfo) -> Result<bool, CliError> {
        Ok(!self.readability.is_readable(self.directory, copy).await?
            && self.readability.is_readable(self.directory, source).await?)
    }

    /// Compares by size and time, and by digest if only the time differs or `--checksum` is given.
    async fn are_same(&self, local: LocalFileInfo<'_>, stat: &EntryInfo) -> Result<bool, CliError> {
        let same_time = local.modified.is_some() && local.modified == modified_time(stat);
        if stat.size != Some(local.size) {
            return Ok(false);
        }
        if !self.by_checksum && (same_time || stat.sha256.is_none()) {
            return Ok(same_time);
        }
        has_digest(local.path, digest::remote_sha256(self.directory, stat).await?).await
    }

    /// Whether two remote files have the same content. If neither has a checksum, they count as equal when their sizes
    /// and modification times match, and `copy` was stored no earlier than `source` and has not been patched (modified
    /// in place) since.
    async fn are_copies(&self, source: &EntryInfo, copy: &EntryInfo) -> Result<bool, CliError> {
        if source.size != copy.size {
            return Ok(false);
        }
        if self.by_checksum {
            return Ok(digest::remote_sha256(self.directory, source).await?
                == digest::remote_sha256(self.directory, copy).await?);
        }
        if source.sha256.is_some() || copy.sha256.is_some() {
            return Ok(source.sha256 == copy.sha256);
        }
        if source.mtime != copy.mtime || copy.modified_at < source.modified_at {
            return Ok(false);
        }
        match self.directory.inode(&RemoteArg::Id(copy.file_id).name()).await.map_err(CliError::from) {
            // A cluster that lacks this endpoint does not support patches, so the copy cannot have been patched.
            Err(error) if error.exit == CliExitCode::Refused => Ok(true),
            inode => inode.map(|inode| inode.origin == inode.version),
        }
    }
}

/// Whether the write was refused because the file has changed since it was listed.
fn is_concurrent_change(error: &CliError) -> bool {
    [Code::AlreadyExists, Code::VersionConflict, Code::NotFound].into_iter().any(|code| error.is(code))
}
