//! Streams the extents and contents of an index to asynchronous consumers.

use std::sync::Arc;

use tokio::sync::mpsc;

use super::index::BackupIndex;
use ringmaster_domain::rows::Extent;
use ringmaster_domain::{BlobId, ContentId, Sha256, Table, restored};
use ringmaster_platform::task;

/// An extent of an index, with its content's id.
#[derive(Clone, Debug)]
pub struct BackupExtent {
    pub content_id: ContentId,
    pub extent: Extent,
}

/// A content of an index, with its blobs.
#[derive(Clone, Debug)]
pub struct BackupContent {
    pub content_id: ContentId,
    /// The encoded row.
    pub row: Vec<u8>,
    pub size: u64,
    /// `None` for a multipart upload.
    pub sha256: Option<Sha256>,
    /// The blobs in offset order.
    pub blobs: Vec<BlobId>,
}

/// Reads the extents on a blocking thread, buffering at most `read_ahead`. The last item may be an error. Reading stops
/// when the receiver is dropped.
pub fn extents(index: Arc<BackupIndex>, read_ahead: usize) -> mpsc::Receiver<anyhow::Result<BackupExtent>> {
    walk(read_ahead, move |send| index.each_extent(|content_id, extent| send(BackupExtent { content_id, extent })))
}

/// Streams the contents, as `extents` does for the extents.
pub fn contents(index: Arc<BackupIndex>, read_ahead: usize) -> mpsc::Receiver<anyhow::Result<BackupContent>> {
    walk(read_ahead, move |send| {
        index.each(Table::Contents, |key, value| match restored::blobs(&*index, key, value)? {
            Some((content_id, blobs)) => {
                let (size, sha256) = restored::content(value)?;
                send(BackupContent { content_id, row: value.to_vec(), size, sha256, blobs })
            }
            None => Ok(()),
        })
    })
}

fn walk<T: Send + 'static>(
    read_ahead: usize,
    walk: impl FnOnce(&dyn Fn(T) -> anyhow::Result<()>) -> anyhow::Result<()> + Send + 'static,
) -> mpsc::Receiver<anyhow::Result<T>> {
    let (sender, receiver) = mpsc::channel(read_ahead);
    task::spawn_blocking(move || {
        let send = |found| sender.blocking_send(Ok(found)).map_err(|_| anyhow::anyhow!("the reader has stopped"));
        if let Err(error) = walk(&send) {
            // The receiver may be gone.
            let _ = sender.blocking_send(Err(error));
        }
    });
    receiver
}
