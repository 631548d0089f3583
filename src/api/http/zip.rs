//! `/zip`: a directory, or some of what is in it, as one file for a person to keep.
//!
//! The tree is walked first, so that what is too much is refused before a byte is sent. Then file after file goes out as it
//! is by then, and not compressed: photos and films would get no smaller. What is deleted meanwhile is left out. A file's
//! bytes come from its next copy where one fails; the download breaks off where the node dies, or a file cannot be read.

use std::io::{self, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::vec::IntoIter;

use axum::body::Body;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use zip::write::{FullFileOptions, SimpleFileOptions, StreamWriter};
use zip::{CompressionMethod, ZipWriter};

use super::request::{Query, file_ref};
use super::tickets::{Reader, attachment};
use crate::error::HttpResult;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{Paging, path_ref};
use ringmaster_directory::transfer::download::Download;
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::FileRef;
use ringmaster_domain::{FileId, WallTime};
use ringmaster_protocol::api::FileName;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::versions::ZipName;

/// Entries of one archive. What it says of each is held until its end.
const MOST: usize = 50_000;
/// Entries of one read.
const PAGE: usize = 1000;
/// Bytes that are sent together, where there are as many.
const TOGETHER: usize = 64 * 1024;

pub(crate) async fn zip(Reader(caller): Reader, Query(asked): Query<ZipName>) -> HttpResult<Response> {
    let name = FileName { file_id: asked.file_id, path: asked.path, owner: asked.owner };
    let directory = caller.stat(file_ref(&name)?).await?;
    if directory.content.is_some() {
        return Err(ApiError::invalid("this is a file: read it with GET /read").into());
    }
    Ok(archive(caller, &directory, asked.names.as_deref(), asked.download).await?)
}

/// A directory as an archive, which a browser keeps under that name.
pub(super) async fn archive(
    caller: Caller,
    directory: &Stat,
    names: Option<&str>,
    kept_as: Option<String>,
) -> ApiResult<Response> {
    let called = name_of(directory);
    let kept_as = kept_as.unwrap_or_else(|| format!("{}.zip", if called.is_empty() { "files" } else { called }));
    let entries = Walk::over(&caller, directory, names).await?;
    let sink = Sink::default();
    let writer = ZipWriter::new_stream(sink.clone());
    let archive = Archive { caller, left: entries.into_iter(), open: None, writer: Some(writer), sink };
    let bytes = stream::try_unfold(archive, |mut archive| async move {
        let bytes = archive.next().await.inspect_err(|error| {
            tracing::warn!(error = error.detail, cause = ?error.cause, "an archive broke off on its way to its reader");
        });
        let bytes = bytes.map_err(|error| io::Error::other(error.detail))?;
        Ok::<_, io::Error>(bytes.map(|bytes| (bytes, archive)))
    });
    let mut response = Body::from_stream(bytes).into_response();
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/zip"));
    headers.insert(header::CONTENT_DISPOSITION, attachment(&kept_as)?);
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("private, no-store"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    Ok(response)
}

pub(super) fn name_of(stat: &Stat) -> &str {
    stat.path.split_last().map_or("", |(_, name)| name)
}

struct Entry {
    file_id: FileId,
    /// In the archive. That of a directory ends with `/`.
    name: String,
    modified_at: WallTime,
}

/// Finds what belongs into an archive.
#[derive(Default)]
struct Walk {
    found: Vec<Entry>,
    /// Directories that are to be looked into, with their names in the archive.
    left: Vec<(FileId, String)>,
}

impl Walk {
    async fn over(caller: &Caller, directory: &Stat, names: Option<&str>) -> ApiResult<Vec<Entry>> {
        let mut walk = Self::default();
        if let Some(names) = names {
            let above = directory.path.to_string();
            for name in names.split('/') {
                let path = format!("{}/{name}", above.trim_end_matches('/'));
                let at = path_ref(&path, Some(&directory.owner))?;
                walk.take(&caller.stat(FileRef::Path(at)).await?, "")?;
            }
        } else if directory.path.is_root() {
            walk.left.push((directory.file_id, String::new()));
        } else {
            walk.take(directory, "")?;
        }
        while let Some((directory, name)) = walk.left.pop() {
            let mut cursor = Some(None);
            while let Some(from) = cursor.take() {
                let page = match caller.list(FileRef::Id(directory), Paging { cursor: from, limit: PAGE }).await {
                    Err(error) if error.code == Code::NotFound => break,
                    page => page?,
                };
                cursor = page.next.map(Some);
                for stat in &page.stats {
                    walk.take(stat, &name)?;
                }
            }
        }
        Ok(walk.found)
    }

    fn take(&mut self, stat: &Stat, above: &str) -> ApiResult<()> {
        if self.found.len() == MOST {
            let detail =
                "an archive has 50,000 files and directories at most: ask for less at once, or use `ringmaster get -r`";
            return Err(ApiError::invalid(detail));
        }
        let mut name = format!("{above}{}", name_of(stat));
        if stat.content.is_none() {
            name.push('/');
            self.left.push((stat.file_id, name.clone()));
        }
        self.found.push(Entry { file_id: stat.file_id, name, modified_at: stat.modified_at });
        Ok(())
    }
}

/// What the archive's writer has written, and nobody has taken yet.
#[derive(Clone, Default)]
struct Sink(Arc<Mutex<Vec<u8>>>);

impl Sink {
    /// Of a sink that a panic left, the bytes are what they were.
    fn bytes(&self) -> MutexGuard<'_, Vec<u8>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bytes().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// An archive on its way out.
struct Archive {
    caller: Caller,
    left: IntoIter<Entry>,
    /// What is left of the file that is written.
    open: Option<Download>,
    /// Until its end is written.
    writer: Option<ZipWriter<StreamWriter<Sink>>>,
    sink: Sink,
}

impl Archive {
    async fn next(&mut self) -> ApiResult<Option<Bytes>> {
        while self.sink.bytes().len() < TOGETHER {
            let Some(writer) = &mut self.writer else { break };
            if let Some(open) = &mut self.open {
                match open.next().await {
                    Some(bytes) => writer.write_all(&bytes.map_err(ApiError::internal)?).map_err(ApiError::internal)?,
                    None => self.open = None,
                }
            } else if let Some(entry) = self.left.next() {
                self.open = begin(&self.caller, &entry, writer).await?;
            } else if let Some(writer) = self.writer.take() {
                writer.finish().map_err(ApiError::internal)?;
            }
        }
        let bytes = std::mem::take(&mut *self.sink.bytes());
        Ok((!bytes.is_empty()).then(|| bytes.into()))
    }
}

/// Writes what an archive says of an entry, and opens its bytes.
async fn begin(
    caller: &Caller,
    entry: &Entry,
    writer: &mut ZipWriter<StreamWriter<Sink>>,
) -> ApiResult<Option<Download>> {
    if entry.name.ends_with('/') {
        let options = options(entry.modified_at, 0).map_err(ApiError::internal)?;
        writer.add_directory(entry.name.as_str(), options).map_err(ApiError::internal)?;
        return Ok(None);
    }
    let opened = caller.open(FileRef::Id(entry.file_id), None, |stat, content| {
        let said = content.attributes.as_ref().and_then(|attributes| attributes.mtime);
        Ok(((said.unwrap_or(stat.modified_at), content.size), 0..content.size))
    });
    let ((modified_at, size), bytes) = match opened.await {
        Err(error) if error.code == Code::NotFound => return Ok(None),
        opened => opened?,
    };
    let options = options(modified_at, size).map_err(ApiError::internal)?;
    writer.start_file(&entry.name, options).map_err(ApiError::internal)?;
    Ok(bytes)
}

/// The time stands there twice: in the old way, by the clock of who unpacks it, and in seconds since 1970.
fn options(modified_at: WallTime, size: u64) -> anyhow::Result<FullFileOptions<'static, 'static>> {
    let options = SimpleFileOptions::default()
        .compression_method(CompressionMethod::Stored)
        // Without a word of this, an entry has to be smaller than 4 GiB.
        .large_file(size >= u64::from(u32::MAX));
    let options = options.into_full_options();
    let Ok(at) = jiff::Timestamp::from_millisecond(i64::try_from(modified_at.0)?) else { return Ok(options) };
    let options = match jiff::tz::Offset::UTC.to_datetime(at).try_into() {
        Ok(date) => options.last_modified_time(date),
        // Before 1980, or after 2107.
        Err(_) => options,
    };
    let seconds = u32::try_from(at.as_second()).ok();
    Ok(if seconds.is_some() { options.with_extended_timestamp(seconds, None, None)? } else { options })
}
