//! One file from one side to the other, unless it is there already.

use std::path::Path;

use indicatif::ProgressBar;

use super::side::{Side, What};
use super::trees::At;
use crate::attributes::Dropped;
use crate::commands::get::download::{Content, Download};
use crate::commands::get::{blame_collision, blocking, has_digest};
use crate::destination::Named;
use crate::error::CliError;
use crate::remote::{Place, changed_at};
use ringmaster_client::{Directory, Source, UpdateOptions, WriteOptions, etag};
use ringmaster_domain::WallTime;
use ringmaster_platform::local;
use ringmaster_protocol::api::{FileName, Stat};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::versions::Copy;

/// How often a file that somebody else changes meanwhile is compared anew.
const LOOKS: u32 = 3;

/// How files are compared and carried.
pub(super) struct Carrier<'a> {
    pub(super) directory: &'a Directory,
    /// Whatever sizes and times say.
    pub(super) by_checksum: bool,
    pub(super) dry_run: bool,
    pub(super) dropped: Dropped,
}

/// A file of this machine as the walk has found it.
#[derive(Clone, Copy)]
struct Local<'a> {
    path: &'a Path,
    size: u64,
    modified: Option<WallTime>,
}

impl Carrier<'_> {
    /// Returns the file's size if it was transferred, or would be, and `None` if both sides are equal.
    ///
    /// With an `objection`, a local file that differs is not replaced, and the objection is returned.
    pub(super) async fn carry(
        &self,
        at: &At,
        from: &What,
        to: Option<&What>,
        objection: Option<CliError>,
    ) -> Result<Option<u64>, CliError> {
        match (&at.from, from, &at.to) {
            (Side::Here(path), What::File { size, modified }, Side::Cluster(place)) => {
                let there = match to {
                    Some(What::Stored(stat)) => Some(Stat::clone(stat)),
                    _ => None,
                };
                let sent = self.send(Local { path, size: *size, modified: *modified }, place, there).await?;
                Ok(sent.inspect(|_| self.dropped.count(path)))
            }
            (Side::Cluster(_), What::Stored(stat), Side::Here(path)) => {
                let here = match to {
                    Some(What::File { size, modified }) => Some(Local { path, size: *size, modified: *modified }),
                    _ => None,
                };
                self.fetch(stat, path, here, objection).await
            }
            (Side::Cluster(_), What::Stored(stat), Side::Cluster(place)) => {
                let there = match to {
                    Some(What::Stored(there)) => Some(there.as_ref()),
                    _ => None,
                };
                self.copy(stat, place, there).await
            }
            _ => Ok(None),
        }
    }

    async fn send(&self, local: Local<'_>, to: &Place, mut there: Option<Stat>) -> Result<Option<u64>, CliError> {
        let name = to.name();
        for look in 1.. {
            if let Some(stat) = &there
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
                // Somebody was faster: a run before this one that was broken off, for one.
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
        here: Option<Local<'_>>,
        objection: Option<CliError>,
    ) -> Result<Option<u64>, CliError> {
        let modified = changed_at(stat);
        if let Some(found) = here
            && self.are_same(found, stat).await?
        {
            if let Some(at) = modified.filter(|_| !self.dry_run && found.modified != modified) {
                // So that the next run need not read it. Where it may not be set, that run reads it.
                let path = to.to_owned();
                let set = move || local::open_file(&path).and_then(|file| local::set_modified_ms(&file, at.0));
                blocking(move || Ok(set().ok())).await?;
            }
            return Ok(None);
        }
        if let Some(objection) = objection.filter(|_| here.is_some()) {
            return Err(objection);
        }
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
        match download.save(to, Named::ByCluster, here.is_some(), modified).await {
            Ok(content) => Ok(Some(content.size)),
            Err(error) if error.is(Code::VersionConflict) => {
                Err(error.without_hints().hint("the file changed during the sync: run it again"))
            }
            Err(error) if here.is_none() => Err(blame_collision(error, to).await),
            Err(error) => Err(error),
        }
    }

    async fn copy(&self, stat: &Stat, to: &Place, there: Option<&Stat>) -> Result<Option<u64>, CliError> {
        if there.is_some_and(|there| are_copies(stat, there)) {
            return Ok(None);
        }
        if !self.dry_run {
            let file = FileName { file_id: Some(stat.file_id), ..FileName::default() };
            let (to, to_owner) = (to.path.to_string(), to.owner.clone());
            self.directory.copy(&Copy { file, to, to_owner, replace: there.is_some() }).await?;
        }
        Ok(stat.size)
    }

    /// By size and time, and by the digest where only the time differs.
    async fn are_same(&self, local: Local<'_>, stat: &Stat) -> Result<bool, CliError> {
        let same_time = local.modified.is_some() && local.modified == changed_at(stat);
        if stat.size != Some(local.size) {
            return Ok(false);
        }
        // What came in parts has no digest of the whole.
        let Some(digest) = stat.sha256.clone().filter(|_| self.by_checksum || !same_time) else { return Ok(same_time) };
        has_digest(local.path, digest).await
    }
}

/// Whether it is refused because the file is not as it was listed.
fn is_of_another(error: &CliError) -> bool {
    [Code::AlreadyExists, Code::VersionConflict, Code::NotFound].into_iter().any(|code| error.is(code))
}

/// Where a digest is missing, a copy is known by its time: it is no older than what it was made of.
fn are_copies(one: &Stat, other: &Stat) -> bool {
    match (&one.sha256, &other.sha256) {
        (Some(one), Some(other)) => one == other,
        _ => one.size == other.size && one.mtime == other.mtime && other.modified_at >= one.modified_at,
    }
}
