//! Checksums for `--checksum`. The cluster has none for a file that was uploaded in parts, or patched a short time ago.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::AsyncWrite;

use crate::error::CliError;
use crate::remote::RemoteArg;
use ringmaster_client::{DirectoryClient, ReadOptions};
use ringmaster_platform::hashing::Sha256Hasher;
use ringmaster_protocol::api::EntryInfo;

/// The SHA-256 of a stored file. Reads the whole file if the cluster has none.
pub(super) async fn remote_sha256(directory: &DirectoryClient, stat: &EntryInfo) -> Result<String, CliError> {
    if let Some(known) = &stat.sha256 {
        return Ok(known.clone());
    }
    let mut sink = HashingSink(Sha256Hasher::new());
    directory.read(&RemoteArg::Id(stat.file_id).name(), &ReadOptions::default(), &mut sink).await?;
    Ok(sink.0.finish().to_string())
}

struct HashingSink(Sha256Hasher);

impl AsyncWrite for HashingSink {
    fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.0.update(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
