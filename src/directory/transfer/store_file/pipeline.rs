//! The loop of every upload in several extents: each extent is synced and committed while the next one arrives.

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, try_join};

use super::blob::{BlobWriter, UnsyncedBlob};
use super::extents::ExtentUpload;
use crate::error::{ApiError, ApiResult};
use crate::node::SharedNode;
use ringmaster_platform::task;

/// An extent that the file servers have received but not yet synced.
pub(super) struct SentExtent {
    pub(super) blob: UnsyncedBlob,
    /// The bytes after it that do not fill a block of SHA-256. They are kept in the index until the upload is resumed.
    pub(super) tail: Vec<u8>,
}

/// Cuts a request body into extents.
pub(super) trait ExtentSource: Send {
    /// Sends the next extent to the file servers. Returns `None` after the last one.
    fn send_next(&mut self) -> BoxFuture<'_, ApiResult<Option<SentExtent>>>;

    /// Whether an extent that has arrived must be committed even if the request is cancelled.
    fn is_resumable(&self) -> bool;
}

/// Appends `first` and all further extents of `source` to an upload, in order. At most two are uncommitted at a time.
///
/// # Errors
/// A failed commit cancels the next extent. A failure of the next extent waits for the commit of the previous one.
pub(super) async fn append_extents(
    node: &SharedNode,
    mut upload: ExtentUpload,
    first: SentExtent,
    source: &mut dyn ExtentSource,
) -> ApiResult<ExtentUpload> {
    let mut next = Some(first);
    while let Some(extent) = next {
        let future = Some(commit(node.clone(), upload, extent).boxed());
        let commit = ExtentCommit { future, outlives_request: source.is_resumable() };
        let send = async { Ok::<_, ApiError>(source.send_next().await) };
        let (advanced, sent) = try_join(commit.finish(), send).await?;
        (upload, next) = (advanced, sent?);
    }
    Ok(upload)
}

async fn commit(node: SharedNode, mut upload: ExtentUpload, extent: SentExtent) -> ApiResult<ExtentUpload> {
    let blob = BlobWriter { node: &node }.store(extent.blob).await?;
    upload.add(blob, extent.tail).await?;
    Ok(upload)
}

/// A commit in progress. Reading the next extent can reveal that the client has disconnected, and the HTTP server then
/// drops the request. If `outlives_request` is set, the commit continues in a task of its own.
struct ExtentCommit {
    /// `None` once it has finished.
    future: Option<BoxFuture<'static, ApiResult<ExtentUpload>>>,
    outlives_request: bool,
}

impl ExtentCommit {
    async fn finish(mut self) -> ApiResult<ExtentUpload> {
        let result = self.future.as_mut().expect("a commit finishes only once").await;
        self.future = None;
        result
    }
}

impl Drop for ExtentCommit {
    fn drop(&mut self) {
        if let Some(future) = self.future.take()
            && self.outlives_request
            && !std::thread::panicking()
            && tokio::runtime::Handle::try_current().is_ok()
        {
            task::spawn(async move {
                if let Err(error) = future.await {
                    tracing::debug!(?error, "cannot commit the last extent of an interrupted request");
                }
            });
        }
    }
}
