//! Upload sources: data of known length that can be reread from the start, so that an interrupted attempt can be
//! retried.

use std::fmt;
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryStreamExt, stream};
use parking_lot::Mutex;
use rustix::fs::OFlags;
use sha2::Digest as _;
use sha2::digest::common::hazmat::SerializableState;
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};
use tokio_util::io::{ReaderStream, StreamReader};

use super::error::ClientError;
use super::spool::{Spool, SpoolStorage};
use ringmaster_platform::hashing::{Sha256Hasher, sha256};
use ringmaster_platform::local::{self, LocalFileKind};
use ringmaster_types::Sha256;

/// A file up to this size is hashed before it is sent, so that the node can reject corrupt data; the second read hits
/// the page cache. A larger file would be read from disk twice, so its digest is compared after the upload.
const MAX_PREHASH_BYTES: u64 = 64 << 20;
/// The size of one read from a file.
const CHUNK_BYTES: usize = 256 * 1024;

/// A reader for one pass over a source.
pub type SourceReader = Box<dyn AsyncRead + Send + Unpin>;
/// Receives the number of bytes sent in the current attempt. The count restarts at 0 with each attempt.
pub type ProgressCallback = Arc<dyn Fn(u64) + Send + Sync>;

type OpenSourceFn = dyn Fn() -> BoxFuture<'static, io::Result<SourceReader>> + Send + Sync;
type OpenSourceAtFn = dyn Fn(u64) -> io::Result<SourceReader> + Send + Sync;

/// The content of an upload.
#[derive(Clone)]
pub struct UploadSource {
    name: String,
    length: u64,
    /// The modification time of a file that the user specified, in fractional Unix seconds.
    modified: Option<String>,
    /// The digest, if known before sending.
    digest: Option<Sha256>,
    /// If `digest` is unknown: the digest from the last attempt that sent all data.
    sent_digest: Arc<Mutex<Option<Sha256>>>,
    open: Arc<OpenSourceFn>,
    /// Set if the source is seekable.
    open_at: Option<Arc<OpenSourceAtFn>>,
    hashed_by_caller: bool,
}

impl UploadSource {
    /// Opens a local path.
    ///
    /// A regular file is opened once and read in place; the upload fails if the file changes meanwhile. A block device
    /// is also read in place, at its full length. Input that can only be read once or reports no true size (a pipe, a
    /// character device, files in `/proc`) is spooled first, as by [`Self::stream`].
    ///
    /// # Errors
    /// If the file cannot be read, changes meanwhile, or is a directory or a socket.
    pub async fn file(path: impl Into<PathBuf>) -> Result<Self, ClientError> {
        let path = path.into();
        let name = path.display().to_string();
        // Opening a pipe blocks until it has a writer.
        blocking(move || {
            let read_error = |error: &io::Error| ClientError::local(format_args!("cannot read {name}"), error);
            let (file, kind) = open_any(&path).map_err(|error| read_error(&error))?;
            match kind {
                LocalFileKind::File => {}
                LocalFileKind::Block => {
                    let length = (&file).seek(SeekFrom::End(0)).map_err(|error| read_error(&error))?;
                    return Ok(Self::from_open_file(name, length, None, file, None));
                }
                _ => return Self::spooled(name, file),
            }
            let original = SizeAndMtime::of(&file).map_err(|error| read_error(&error))?;
            if original.length > MAX_PREHASH_BYTES {
                return Ok(Self {
                    modified: original.mtime_header(),
                    ..Self::from_open_file(name, original.length, None, file, Some(original))
                });
            }
            let (length, digest) = hash_file(&file).map_err(|error| read_error(&error))?;
            original.ensure_unchanged(&file).map_err(|error| read_error(&error))?;
            if length == original.length {
                let source = Self::from_open_file(name, length, Some(digest), file, Some(original));
                return Ok(Self { modified: original.mtime_header(), ..source });
            }
            // The file is unchanged, but its reported size is wrong.
            (&file).rewind().map_err(|error| read_error(&error))?;
            Self::spooled(name, file)
        })
        .await
    }

    /// Opens a regular file with a known digest, which the receiver verifies.
    ///
    /// # Errors
    /// If the file cannot be read, or is not a regular file.
    pub async fn known(path: impl Into<PathBuf>, digest: Sha256) -> Result<Self, ClientError> {
        let path = path.into();
        let name = path.display().to_string();
        blocking(move || {
            let opened = local::open_file(&path).and_then(|file| Ok((SizeAndMtime::of(&file)?, file)));
            let opened = opened.map_err(|error| ClientError::local(format_args!("cannot read {name}"), &error));
            opened
                .map(|(original, file)| Self::from_open_file(name, original.length, Some(digest), file, Some(original)))
        })
        .await
    }

    /// Spools input that can only be read once into memory or a temporary file. `name` is for error messages.
    ///
    /// # Errors
    /// If the input cannot be read, or there is no space to spool it.
    pub async fn stream(name: impl Into<String>, from: impl Read + Send + 'static) -> Result<Self, ClientError> {
        let name = name.into();
        blocking(move || Self::spooled(name, from)).await
    }

    fn spooled(name: String, from: impl Read) -> Result<Self, ClientError> {
        let Spool { storage: spooled, length, digest } = Spool::fill(&name, from)?;
        Ok(match spooled {
            SpoolStorage::InMemory(bytes) => Self { digest: Some(digest), ..Self::in_memory(name, bytes) },
            SpoolStorage::OnDisk(file) => Self::from_open_file(name, length, Some(digest), file, None),
        })
    }

    fn from_open_file(
        name: String,
        length: u64,
        digest: Option<Sha256>,
        file: File,
        original: Option<SizeAndMtime>,
    ) -> Self {
        let file = Arc::new(file);
        let again = file.clone();
        let open = move || std::future::ready(range_reader(file.clone(), 0, length, original)).boxed();
        let open_at: Arc<OpenSourceAtFn> = Arc::new(move |from| range_reader(again.clone(), from, length, original));
        Self { digest, open_at: Some(open_at), ..Self::reader(name, length, open) }
    }

    fn in_memory(name: String, bytes: Bytes) -> Self {
        Self::reader(name, bytes.len() as u64, move || {
            let reader: SourceReader = Box::new(io::Cursor::new(bytes.clone()));
            std::future::ready(Ok(reader)).boxed()
        })
    }

    /// The concatenation of several files, `length` bytes in total.
    pub fn files(name: impl Into<String>, length: u64, digest: Option<Sha256>, paths: Vec<PathBuf>) -> Self {
        let paths = Arc::new(paths);
        let open = move || {
            let paths = paths.clone();
            let chain = stream::iter((0..paths.len()).map(move |index| Ok::<_, io::Error>(paths[index].clone())));
            let opened = chain.and_then(async |path| {
                let file =
                    tokio::task::spawn_blocking(move || local::open_file(&path)).await.map_err(io::Error::other)?;
                Ok(ReaderStream::with_capacity(tokio::fs::File::from_std(file?), CHUNK_BYTES))
            });
            let reader: SourceReader = Box::new(StreamReader::new(Box::pin(opened.try_flatten())));
            std::future::ready(Ok(reader)).boxed()
        };
        Self { digest, ..Self::reader(name, length, open) }
    }

    /// Bytes in memory.
    pub fn bytes(bytes: impl Into<Bytes>) -> Self {
        let bytes: Bytes = bytes.into();
        let digest = Some(sha256(&bytes));
        Self { digest, ..Self::in_memory("bytes in memory".to_owned(), bytes) }
    }

    /// Anything that can be read again from its start: `open` is called for each attempt and gives at least `length`
    /// bytes, of which `length` are sent. `name` is for error messages.
    pub fn reader(
        name: impl Into<String>,
        length: u64,
        open: impl Fn() -> BoxFuture<'static, io::Result<SourceReader>> + Send + Sync + 'static,
    ) -> Self {
        let (name, open) = (name.into(), Arc::new(open));
        Self {
            name,
            length,
            modified: None,
            digest: None,
            sent_digest: Arc::default(),
            open,
            open_at: None,
            hashed_by_caller: false,
        }
    }

    /// The length in bytes.
    pub const fn length(&self) -> u64 {
        self.length
    }

    /// The value of the [`MTIME`](ringmaster_protocol::api::MTIME) header.
    pub(super) fn modified(&self) -> Option<&str> {
        self.modified.as_deref()
    }

    /// The digest to send with the request, if known in advance.
    pub const fn digest(&self) -> Option<Sha256> {
        self.digest
    }

    /// The digest to compare the response with. `None` if it was not known in advance and no attempt sent all data.
    pub(super) fn sent_digest(&self) -> Option<Sha256> {
        self.digest.or_else(|| *self.sent_digest.lock())
    }

    pub(super) const fn is_seekable(&self) -> bool {
        self.open_at.is_some()
    }

    /// The data from offset `from` on. Reading it updates `digest`.
    pub(super) fn rest(&self, from: u64, digest: &Arc<Mutex<RunningDigest>>) -> Self {
        let (source, digest) = (self.clone(), digest.clone());
        let open = move || {
            let opened = source.read_from(from).map(|reader| {
                let reader: SourceReader =
                    Box::new(RunningDigestReader { reader, offset: from, digest: digest.clone() });
                reader
            });
            std::future::ready(opened).boxed()
        };
        let length = self.length.saturating_sub(from);
        Self { hashed_by_caller: true, ..Self::reader(self.name.clone(), length, open) }
    }

    /// A byte range of the source, which the caller hashes separately.
    pub(super) fn section(&self, range: Range<u64>) -> Self {
        let (source, from) = (self.clone(), range.start);
        let open = move || std::future::ready(source.read_from(from)).boxed();
        Self { hashed_by_caller: true, ..Self::reader(self.name.clone(), range.end - from, open) }
    }

    /// # Errors
    /// If the source cannot be read, or has changed.
    pub(super) fn read_from(&self, from: u64) -> io::Result<SourceReader> {
        let open_at = self.open_at.as_ref().ok_or_else(|| io::Error::other("it cannot be read from an offset"))?;
        open_at(from)
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) async fn open(&self) -> io::Result<SourceReader> {
        let reader = (self.open)().await?;
        if self.digest.is_some() || self.hashed_by_caller {
            return Ok(reader);
        }
        let hash = Some(Sha256Hasher::new());
        Ok(Box::new(SentDigestReader { reader, hash, remaining: self.length, sent_digest: self.sent_digest.clone() }))
    }
}

impl fmt::Debug for UploadSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").field("length", &self.length).finish_non_exhaustive()
    }
}

/// A file's metadata when it was opened, used to detect modifications.
#[derive(Clone, Copy, PartialEq, Eq)]
struct SizeAndMtime {
    length: u64,
    /// Seconds and nanoseconds.
    modified: (i64, i64),
}

impl SizeAndMtime {
    fn of(file: &File) -> io::Result<Self> {
        let metadata: Metadata = file.metadata()?;
        Ok(Self { length: metadata.len(), modified: (metadata.mtime(), metadata.mtime_nsec()) })
    }

    /// Formats the modification time for a node; `None` before 1970.
    fn mtime_header(self) -> Option<String> {
        let (seconds, nanoseconds) = self.modified;
        (seconds >= 0).then(|| format!("{seconds}.{:03}", nanoseconds / 1_000_000))
    }

    fn ensure_unchanged(self, file: &File) -> io::Result<()> {
        if Self::of(file)? == self {
            return Ok(());
        }
        let message = "it was modified during the upload: upload it when nothing writes to it, or pipe its current content \
             through standard input";
        Err(io::Error::new(io::ErrorKind::InvalidData, message))
    }
}

/// Reads the bytes `from..length` of an open file. With `original`, the last chunk is withheld unless the file is
/// unchanged, so no node ever receives all of a modified file.
fn range_reader(file: Arc<File>, from: u64, length: u64, original: Option<SizeAndMtime>) -> io::Result<SourceReader> {
    original.map_or(Ok(()), |original| original.ensure_unchanged(&file))?;
    let chunks = stream::try_unfold(from, move |offset| {
        let file = file.clone();
        async move {
            let max_bytes = usize::try_from(length.saturating_sub(offset)).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
            if max_bytes == 0 {
                return Ok(None);
            }
            let reading = tokio::task::spawn_blocking(move || {
                let mut chunk = vec![0; max_bytes];
                let read = file.read_at(&mut chunk, offset)?;
                chunk.truncate(read);
                match original {
                    Some(original) if read == 0 || offset + read as u64 == length => {
                        original.ensure_unchanged(&file)?
                    }
                    _ => {}
                }
                Ok::<_, io::Error>(Bytes::from(chunk))
            });
            let chunk = reading.await.map_err(io::Error::other)??;
            let next = offset + chunk.len() as u64;
            Ok::<_, io::Error>((!chunk.is_empty()).then_some((chunk, next)))
        }
    });
    Ok(Box::new(StreamReader::new(Box::pin(chunks))))
}

/// Returns the length and digest of the rest of the file. Stops reading once `MAX_PREHASH_BYTES` is exceeded.
fn hash_file(mut file: &File) -> io::Result<(u64, Sha256)> {
    let (mut hash, mut length) = (Sha256Hasher::new(), 0);
    let mut chunk = vec![0; CHUNK_BYTES];
    while length <= MAX_PREHASH_BYTES {
        let read = file.read(&mut chunk)?;
        if read == 0 {
            break;
        }
        hash.update(&chunk[..read]);
        length += read as u64;
    }
    Ok((length, hash.finish()))
}

/// Opens a file, device or pipe. Blocks until a pipe has a writer.
fn open_any(path: &Path) -> io::Result<(File, LocalFileKind)> {
    let kind = LocalFileKind::of(fs::metadata(path)?.file_type());
    if matches!(kind, LocalFileKind::Directory | LocalFileKind::Socket) {
        let message = format!("it is {kind}: specify a file, a device or a pipe");
        return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
    }
    let wait = matches!(kind, LocalFileKind::Pipe | LocalFileKind::Character);
    let flags = OFlags::NOCTTY | if wait { OFlags::empty() } else { OFlags::NONBLOCK };
    let file = File::options().read(true).custom_flags(local::flags(flags)).open(path)?;
    if LocalFileKind::of(file.metadata()?.file_type()) != kind {
        return Err(io::Error::other("it was replaced while it was being opened: try again"));
    }
    Ok((file, kind))
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ClientError> + Send + 'static,
) -> Result<T, ClientError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|error| Err(ClientError::local("cannot read", &io::Error::other(error))))
}

/// Hashes the data read through it, and publishes the digest at the end.
struct SentDigestReader {
    reader: SourceReader,
    hash: Option<Sha256Hasher>,
    remaining: u64,
    sent_digest: Arc<Mutex<Option<Sha256>>>,
}

impl AsyncRead for SentDigestReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let before = buffer.filled().len();
        ready!(Pin::new(&mut this.reader).poll_read(context, buffer))?;
        let new_bytes = &buffer.filled()[before..];
        let new_bytes = &new_bytes
            [..usize::try_from(this.remaining).map_or(new_bytes.len(), |remaining| remaining.min(new_bytes.len()))];
        this.remaining -= new_bytes.len() as u64;
        if let Some(hash) = &mut this.hash {
            hash.update(new_bytes);
        }
        if this.remaining == 0
            && let Some(hash) = this.hash.take()
        {
            *this.sent_digest.lock() = Some(hash.finish());
        }
        Poll::Ready(Ok(()))
    }
}

/// The digest of the prefix of a source that has been read so far, across requests.
#[derive(Clone, Default)]
pub(super) struct RunningDigest {
    /// Unlike [`Sha256Hasher`], this type exposes its state.
    hash: sha2::Sha256,
    /// The number of bytes hashed.
    offset: u64,
}

impl RunningDigest {
    /// Hashes `bytes`, which start at offset `from`, skipping any that are already hashed.
    pub(super) fn update(&mut self, from: u64, bytes: &[u8]) {
        let known = usize::try_from(self.offset.saturating_sub(from)).unwrap_or(usize::MAX);
        if from <= self.offset && known < bytes.len() {
            self.hash.update(&bytes[known..]);
            self.offset += (bytes.len() - known) as u64;
        }
    }

    pub(super) const fn offset(&self) -> u64 {
        self.offset
    }

    pub(super) fn digest(&self) -> Sha256 {
        Sha256(self.hash.clone().finalize().into())
    }

    /// The intermediate hash value in hexadecimal, after a multiple of 64 bytes.
    pub(super) fn state(&self) -> String {
        // `sha2` serializes the eight words first, each little-endian.
        let mut words = [0; 32];
        words.copy_from_slice(&self.hash.serialize()[..32]);
        words.chunks_mut(4).for_each(<[u8]>::reverse);
        Sha256(words).to_string()
    }
}

/// Reads `source` into `digest` up to the offset `to`, or to its end.
pub(super) async fn hash_up_to(
    source: &UploadSource,
    digest: &Mutex<RunningDigest>,
    to: u64,
) -> Result<(), ClientError> {
    let read_error = |error: io::Error| ClientError::local(format_args!("cannot read {}", source.name()), &error);
    let mut offset = digest.lock().offset();
    if offset >= to {
        return Ok(());
    }
    let mut reader = source.read_from(offset).map_err(read_error)?.take(to - offset);
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let read = reader.read(&mut chunk).await.map_err(read_error)?;
        if read == 0 {
            return Ok(());
        }
        digest.lock().update(offset, &chunk[..read]);
        offset += read as u64;
    }
}

/// Feeds the data read through it into a running digest.
struct RunningDigestReader {
    reader: SourceReader,
    offset: u64,
    digest: Arc<Mutex<RunningDigest>>,
}

impl AsyncRead for RunningDigestReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let before = buffer.filled().len();
        ready!(Pin::new(&mut this.reader).poll_read(context, buffer))?;
        let new_bytes = &buffer.filled()[before..];
        this.digest.lock().update(this.offset, new_bytes);
        this.offset += new_bytes.len() as u64;
        Poll::Ready(Ok(()))
    }
}
