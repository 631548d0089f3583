//! Downloads one file, for `get` and `sync`. A large file resumes where an earlier run stopped.

use std::io::{self, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use indicatif::ProgressBar;
use tokio::fs::File;
use tokio::io::{AsyncReadExt, AsyncSeekExt};
use tokio::sync::{Notify, watch};

use super::has_digest;
use super::ranges::{self, RangeWriter};
use crate::destination::{DownloadDestination, LocalNameOrigin};
use crate::error::{CliError, CliExitCode};
use crate::output::Output;
use ringmaster_client::{ClientErrorKind, DirectoryClient, ReadHead, ReadOptions, etag};
use ringmaster_domain::WallTime;
use ringmaster_protocol::api::{EntryInfo, FileSelector};
use ringmaster_protocol::problem::Code;

/// Smaller files are downloaded again in moments, which is not worth leaving a partial file behind.
const MIN_RESUMABLE_BYTES: u64 = 8 << 20;
/// How much of the end of a partial file is compared with the remote file before more is appended.
const OVERLAP_BYTES: u64 = 64 << 10;

/// Identifies the bytes of one version of a file.
#[derive(Clone, Debug)]
pub(in crate::commands) struct ContentIdentity {
    pub(in crate::commands) etag: Option<String>,
    pub(in crate::commands) size: u64,
    /// `None` for files that were uploaded in parts or recently patched.
    pub(in crate::commands) sha256: Option<String>,
}

impl ContentIdentity {
    pub(in crate::commands) fn of(stat: &EntryInfo) -> Self {
        let etag = stat.version.map(|version| etag(stat.file_id, version));
        Self { etag, size: stat.size.unwrap_or(0), sha256: stat.sha256.clone() }
    }

    pub(super) fn from_head(head: ReadHead) -> Self {
        Self { etag: head.etag, size: head.size.unwrap_or(0), sha256: head.sha256.map(|digest| digest.to_string()) }
    }

    /// The identity of a partial download, or `None` if it is not to be resumed.
    fn resume_key(&self) -> Option<String> {
        let etag = self.etag.as_ref().filter(|_| self.size >= MIN_RESUMABLE_BYTES)?;
        // A power cut can leave holes in a partial file. Without a digest to find them, it is trusted until
        // the next boot. Only Linux has a boot id, so elsewhere such a download starts again.
        let validator =
            self.sha256.clone().or_else(|| std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok())?;
        let key = format!("{etag} {} {validator}", self.size);
        Some(if self.is_parallel() { format!("{key} {}", ranges::LAYOUT) } else { key })
    }

    const fn is_parallel(&self) -> bool {
        self.size > ranges::SEGMENT_BYTES
    }
}

/// Why a partial file was not completed.
enum ResumeDownloadError {
    Failed(CliError),
    /// The server, or a proxy in front of it, ignores `Range` or `If-Match`.
    NeedsOneStream,
}

impl ResumeDownloadError {
    /// Whether the file was deleted, moved or replaced, or the right to read it has ended.
    fn is_gone(&self) -> bool {
        let codes = [Code::NotFound, Code::VersionConflict, Code::Unauthenticated, Code::Forbidden];
        matches!(self, Self::Failed(error) if codes.into_iter().any(|code| error.is(code)))
    }
}

impl From<CliError> for ResumeDownloadError {
    fn from(error: CliError) -> Self {
        Self::Failed(error)
    }
}

pub(in crate::commands) struct FileDownload<'a> {
    pub(in crate::commands) directory: &'a DirectoryClient,
    pub(in crate::commands) file: &'a FileSelector,
    /// An older version to read instead of the current one.
    pub(in crate::commands) version: Option<u64>,
    /// The content's identity according to a listing. If `None`, it is requested from the node.
    pub(in crate::commands) listed: Option<ContentIdentity>,
    /// Whether to fail with `version_conflict` if the file is no longer as listed, rather than download the new
    /// version.
    pub(in crate::commands) only_as_listed: bool,
    pub(in crate::commands) bar: &'a ProgressBar,
}

impl FileDownload<'_> {
    /// Downloads to `local`, and sets its modification time to `modified` if given. Returns the identity of the
    /// downloaded content.
    pub(in crate::commands) async fn save(
        &self,
        local: &Path,
        origin: LocalNameOrigin,
        replace: bool,
        modified: Option<WallTime>,
    ) -> Result<ContentIdentity, CliError> {
        let (mut destination, mut output) = DownloadDestination::open(local, replace, origin).await?;
        let expected = match &self.listed {
            None if destination.is_file() => self.fetch_identity().await?,
            listed => listed.clone(),
        };
        if let Some(content) = &expected
            && let Some((mut file, path)) = content.resume_key().and_then(|key| destination.make_resumable(&key))
        {
            let mut notice = PartialFileNotice(Some(path.clone()));
            let resumed = if content.is_parallel() {
                self.resume_in_parallel(content, &mut file, &path).await
            } else {
                self.resume(content, &mut file, &path).await.map_err(ResumeDownloadError::Failed)
            };
            let resumed = match resumed {
                Err(ResumeDownloadError::Failed(error))
                    if error.exit == CliExitCode::Unavailable || error.is(Code::Unauthenticated) =>
                {
                    return Err(error);
                }
                resumed => resumed,
            };
            notice.0.take();
            destination.remove_on_drop();
            match resumed {
                Ok(()) => return destination.finish(file, modified).await.map(|()| content.clone()),
                Err(ResumeDownloadError::Failed(error)) if !error.is(Code::VersionConflict) || self.only_as_listed => {
                    return Err(error);
                }
                Err(_) => self.bar.set_position(0),
            }
            (destination, output) = DownloadDestination::open(local, replace, origin).await?;
        }
        let if_match = expected.filter(|_| self.only_as_listed).and_then(|content| content.etag);
        let content = self.read(0, if_match, &mut output).await?;
        destination.finish(output, modified).await?;
        Ok(content)
    }

    /// Requests the identity of the file's content. Returns `None` if the node refuses, so that the download itself is
    /// attempted and reports a more detailed error.
    async fn fetch_identity(&self) -> Result<Option<ContentIdentity>, CliError> {
        let head = if self.version.is_some() {
            let first_byte = ReadOptions { to: Some(1), version: self.version, ..ReadOptions::default() };
            self.directory.read(self.file, &first_byte, &mut tokio::io::sink()).await.map(|read| read.head)
        } else {
            self.directory.read_head(self.file).await
        };
        match head.map_err(CliError::from) {
            Ok(head) => Ok(Some(ContentIdentity::from_head(head))),
            Err(error) if error.exit == CliExitCode::Unavailable => Err(error),
            Err(_) => Ok(None),
        }
    }

    /// Completes the partial file at `path`. If its bytes turn out not to be those of `content`, starts again.
    async fn resume(&self, content: &ContentIdentity, file: &mut File, path: &Path) -> Result<(), CliError> {
        let local_error = |error: io::Error| cannot_use(path, &error);
        let valid_bytes = file.metadata().await.map_err(local_error)?.len();
        if (1..=content.size).contains(&valid_bytes) && self.matches_before(valid_bytes, content, file, path).await? {
            self.bar.set_position(valid_bytes);
            self.bar.reset_eta();
            if valid_bytes < content.size {
                self.read(valid_bytes, content.etag.clone(), file).await?;
            }
            let Some(sha256) = content.sha256.clone() else { return Ok(()) };
            if has_digest(path, sha256).await? {
                return Ok(());
            }
        }
        if valid_bytes > 0 {
            file.set_len(0).await.map_err(local_error)?;
            file.rewind().await.map_err(local_error)?;
            self.bar.set_position(0);
        }
        self.read(0, content.etag.clone(), file).await.map(drop)
    }

    /// As [`Self::resume`], with several streams.
    async fn resume_in_parallel(
        &self,
        content: &ContentIdentity,
        file: &mut File,
        path: &Path,
    ) -> Result<(), ResumeDownloadError> {
        let local_error = |error: io::Error| cannot_use(path, &error);
        let length = file.metadata().await.map_err(local_error)?.len();
        let shared = Arc::new(file.try_clone().await.map_err(local_error)?.into_std().await);
        let missing = ranges::missing(&shared, content.size).await.map_err(local_error)?;
        let valid_bytes = missing.iter().find(|range| !range.is_empty()).map_or(content.size, |range| range.start);
        if valid_bytes > 0
            && length <= content.size
            && self.matches_before(valid_bytes, content, file, path).await?
            && self.fill(content, &shared, path, missing).await?
        {
            return Ok(());
        }
        file.set_len(0).await.map_err(local_error)?;
        let all = ranges::missing(&shared, content.size).await.map_err(local_error)?;
        if self.fill(content, &shared, path, all).await? {
            return Ok(());
        }
        let corrupt = CliError::refused("the downloaded data is corrupt: it does not have the file's SHA-256");
        Err(corrupt.hint("download the file again").into())
    }

    /// Fetches the `missing` ranges. Returns whether the whole file then has the digest of `content`, if there is one.
    async fn fill(
        &self,
        content: &ContentIdentity,
        file: &Arc<std::fs::File>,
        path: &Path,
        missing: Vec<Range<u64>>,
    ) -> Result<bool, ResumeDownloadError> {
        self.bar.set_position(content.size - missing.iter().map(|range| range.end - range.start).sum::<u64>());
        self.bar.reset_eta();
        let (complete, progress) = watch::channel(missing.first().map_or(content.size, |range| range.start));
        let fetch = |range, started| self.read_range(content, file, range, started);
        let fetching = ranges::fetch_all(missing, &complete, fetch, ResumeDownloadError::is_gone);
        let verifying = async {
            let Some(expected) = &content.sha256 else { return Ok(true) };
            let digest =
                ranges::digest(file, content.size, progress).await.map_err(|error| cannot_use(path, &error))?;
            Ok::<_, ResumeDownloadError>(digest == *expected)
        };
        Ok(tokio::try_join!(fetching, verifying)?.1)
    }

    async fn read_range(
        &self,
        content: &ContentIdentity,
        file: &Arc<std::fs::File>,
        range: Range<u64>,
        started: Option<Arc<Notify>>,
    ) -> Result<(), ResumeDownloadError> {
        if range.is_empty() {
            return Ok(());
        }
        let (from, to) = (range.start, Some(range.end));
        let options = ReadOptions { from, to, if_match: content.etag.clone(), version: self.version };
        let mut output = self.bar.wrap_async_write(RangeWriter::new(file.clone(), range, started));
        match self.directory.read(self.file, &options, &mut output).await {
            Ok(read) if read.head.etag == content.etag => Ok(()),
            Err(error) if !matches!(error.kind(), ClientErrorKind::Local(io::ErrorKind::Unsupported)) => {
                Err(ResumeDownloadError::Failed(error.into()))
            }
            _ => Err(ResumeDownloadError::NeedsOneStream),
        }
    }

    /// Whether the last bytes before `end` are the same in the partial and the remote file. Leaves `file` at `end`.
    async fn matches_before(
        &self,
        end: u64,
        content: &ContentIdentity,
        file: &mut File,
        path: &Path,
    ) -> Result<bool, CliError> {
        let local_error = |error: io::Error| cannot_use(path, &error);
        let from = end.saturating_sub(OVERLAP_BYTES);
        let (mut local, mut remote) = (vec![0; (end - from) as usize], Vec::new());
        file.seek(SeekFrom::Start(from)).await.map_err(local_error)?;
        file.read_exact(&mut local).await.map_err(local_error)?;
        let overlap = ReadOptions { from, to: Some(end), if_match: content.etag.clone(), version: self.version };
        self.directory.read(self.file, &overlap, &mut remote).await?;
        Ok(local == remote)
    }

    async fn read(&self, from: u64, if_match: Option<String>, output: &mut File) -> Result<ContentIdentity, CliError> {
        let options = ReadOptions { from, to: None, if_match, version: self.version };
        let read = self.directory.read(self.file, &options, &mut self.bar.wrap_async_write(output)).await?;
        Ok(ContentIdentity { size: from + read.bytes, ..ContentIdentity::from_head(read.head) })
    }
}

fn cannot_use(path: &Path, error: &io::Error) -> CliError {
    CliError::local(format_args!("cannot use {}", path.display()), error)
}

/// Tells the user about a partial file when its download fails or is interrupted.
struct PartialFileNotice(Option<PathBuf>);

impl Drop for PartialFileNotice {
    fn drop(&mut self) {
        if let Some(path) = &self.0 {
            Output::note(format_args!("note: the same command resumes the partial download {}", path.display()));
        }
    }
}
