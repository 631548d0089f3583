//! `/zip`: downloads a directory, or a selection of its entries, as one archive.
//!
//! The tree is walked first, so that an oversized archive is refused before any byte is sent. Each file is then sent in
//! its current version, or skipped if it has been deleted. Nothing is compressed, because photos and videos would not
//! shrink. A failed read continues from another copy. The download aborts if the node dies or a file is unreadable.

mod names;
mod writer;

use std::collections::HashSet;
use std::io;
use std::vec::IntoIter;

use axum::body::Body;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::{StreamExt, stream};

use super::request::{Query, file_ref};
pub(super) use super::tickets::selection::name_of;
use super::tickets::selection::{PAGE_SIZE, PREFIX, ZipSourceEntry, expand};
use super::tickets::{DownloadCaller, attachment};
use crate::error::HttpResult;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{PageParams, path_ref};
use ringmaster_directory::transfer::download::DownloadStream;
use ringmaster_domain::FileId;
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::FileRef;
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::versions::ZipQuery;
use writer::ZipWriter;

/// Maximum entries per archive. The metadata of each stays in memory until the archive ends.
const MAX_ENTRIES: usize = 50_000;
/// Output is buffered until it reaches this size or the archive ends.
const MIN_CHUNK_BYTES: usize = 64 * 1024;

pub(crate) async fn zip(DownloadCaller(caller): DownloadCaller, Query(query): Query<ZipQuery>) -> HttpResult<Response> {
    let name = FileSelector { file_id: query.file_id, path: query.path, owner: query.owner };
    let directory = caller.stat(file_ref(&name)?).await?;
    if directory.content.is_some() {
        return Err(ApiError::invalid("the path is a file, not a directory: download it with GET /read").into());
    }
    Ok(archive(caller, &directory, query.names.as_deref(), query.download).await?)
}

/// Streams a directory as an archive, which a browser saves as `download_name`.
pub(super) async fn archive(
    caller: Caller,
    directory: &Stat,
    names: Option<&str>,
    download_name: Option<String>,
) -> ApiResult<Response> {
    let dir_name = name_of(directory);
    let download_name =
        download_name.unwrap_or_else(|| format!("{}.zip", if dir_name.is_empty() { "files" } else { dir_name }));
    let entries = ZipEntryCollector::collect(&caller, directory, names).await?;
    let archive = ZipStream { caller, remaining: entries.into_iter(), open: None, writer: Some(ZipWriter::default()) };
    let bytes = stream::try_unfold(archive, |mut archive| async move {
        let bytes = archive.next().await.inspect_err(|error| {
            tracing::warn!(error = error.detail, cause = ?error.cause, "a zip download was interrupted");
        });
        let bytes = bytes.map_err(|error| io::Error::other(error.detail))?;
        Ok::<_, io::Error>(bytes.map(|bytes| (bytes, archive)))
    });
    let mut response = Body::from_stream(bytes).into_response();
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/zip"));
    headers.insert(header::CONTENT_DISPOSITION, attachment(&download_name)?);
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("private, no-store"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    Ok(response)
}

/// Finds the entries of an archive.
#[derive(Default)]
struct ZipEntryCollector {
    found: Vec<ZipSourceEntry>,
    /// The number of entries in `found` that have their final names. The others belong to the directory that is being
    /// listed.
    named_count: usize,
    /// Directories that are still to be listed, with their names in the archive.
    remaining: Vec<(FileId, String)>,
}

impl ZipEntryCollector {
    async fn collect(caller: &Caller, directory: &Stat, names: Option<&str>) -> ApiResult<Vec<ZipSourceEntry>> {
        let mut walk = Self::default();
        if let Some(text) = names.filter(|names| names.starts_with(PREFIX)) {
            for entry in expand(caller, directory, text).await? {
                walk.add(entry)?;
            }
        } else if let Some(names) = names {
            let (parent, mut seen) = (directory.path.to_string(), HashSet::new());
            for name in names.split('/') {
                if !seen.insert(name) {
                    continue;
                }
                let path = format!("{}/{name}", parent.trim_end_matches('/'));
                let at = path_ref(&path, Some(&directory.owner))?;
                walk.add(ZipSourceEntry::of(&caller.stat(FileRef::Path(at)).await?))?;
            }
        } else if directory.path.is_root() {
            walk.remaining.push((directory.file_id, String::new()));
        } else {
            walk.add(ZipSourceEntry::of(directory))?;
        }
        walk.name_added("");
        while let Some((directory, name)) = walk.remaining.pop() {
            let mut cursor = Some(None);
            while let Some(from) = cursor.take() {
                let page =
                    match caller.list(FileRef::Id(directory), PageParams { cursor: from, limit: PAGE_SIZE }).await {
                        Err(error) if matches!(error.code, Code::NotFound | Code::Forbidden) => break,
                        page => page?,
                    };
                cursor = page.next.map(Some);
                for stat in &page.stats {
                    walk.add(ZipSourceEntry::of(stat))?;
                }
            }
            walk.name_added(&name);
        }
        Ok(walk.found)
    }

    fn add(&mut self, entry: ZipSourceEntry) -> ApiResult<()> {
        if self.found.len() == MAX_ENTRIES {
            let detail = "a zip archive is limited to 50,000 files and directories: select fewer, or use \
                          `ringmaster get -r`";
            return Err(ApiError::invalid(detail));
        }
        self.found.push(entry);
        Ok(())
    }

    /// Assigns archive names to the entries of the directory `parent`. Collisions can be detected only once all its
    /// entries are known.
    fn name_added(&mut self, parent: &str) {
        let added = &mut self.found[self.named_count..];
        let safe = names::portable(&added.iter().map(|entry| entry.name.as_str()).collect::<Vec<_>>());
        for (entry, name) in added.iter_mut().zip(safe) {
            entry.name = format!("{parent}{name}");
            if entry.is_directory {
                entry.name.push('/');
                self.remaining.push((entry.file_id, entry.name.clone()));
            }
        }
        self.named_count = self.found.len();
    }
}

/// An archive that is being sent.
struct ZipStream {
    caller: Caller,
    remaining: IntoIter<ZipSourceEntry>,
    /// The rest of the current file.
    open: Option<DownloadStream>,
    /// `None` once the end has been written.
    writer: Option<ZipWriter>,
}

impl ZipStream {
    async fn next(&mut self) -> ApiResult<Option<Bytes>> {
        let Some(writer) = &mut self.writer else { return Ok(None) };
        while writer.pending() < MIN_CHUNK_BYTES {
            if let Some(open) = &mut self.open {
                if let Some(bytes) = open.next().await {
                    writer.write(&bytes.map_err(ApiError::internal)?).map_err(ApiError::internal)?;
                } else {
                    self.open = None;
                    writer.end_file().map_err(ApiError::internal)?;
                }
            } else if let Some(entry) = self.remaining.next() {
                self.open = begin(&self.caller, &entry, writer).await?;
            } else {
                return Ok(self.writer.take().map(ZipWriter::finish));
            }
        }
        Ok(Some(writer.take()))
    }
}

/// Writes the header of an entry and opens its bytes. An entry without bytes is complete afterwards.
async fn begin(caller: &Caller, entry: &ZipSourceEntry, writer: &mut ZipWriter) -> ApiResult<Option<DownloadStream>> {
    if entry.is_directory {
        writer.add_directory(&entry.name, entry.modified_at).map_err(ApiError::internal)?;
        return Ok(None);
    }
    let opened = caller.open(FileRef::Id(entry.file_id), None, |stat, content| {
        let mtime = content.attributes.as_ref().and_then(|attributes| attributes.mtime);
        Ok(((mtime.unwrap_or(stat.modified_at), content.size), 0..content.size))
    });
    let ((modified_at, size), bytes) = match opened.await {
        // A bucket policy can deny single files of a shared folder.
        Err(error) if matches!(error.code, Code::NotFound | Code::Forbidden) => return Ok(None),
        opened => opened?,
    };
    writer.start_file(&entry.name, modified_at, size).map_err(ApiError::internal)?;
    if bytes.is_none() {
        writer.end_file().map_err(ApiError::internal)?;
    }
    Ok(bytes)
}
