//! Checksums for `--checksum`. The cluster has none for a file that was uploaded in parts, or patched a short time ago.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::AsyncWrite;

use crate::error::CliError;
use crate::remote::Remote;
use ringmaster_client::{Directory, ReadOptions};
use ringmaster_platform::hashing::Hasher;
use ringmaster_protocol::api::Stat;

/// The SHA-256 of a stored file. Reads the whole file if the cluster has none.
pub(super) async fn of(directory: &Directory, stat: &Stat) -> Result<String, CliError> {
    if let Some(known) = &stat.sha256 {
        return Ok(known.clone());
    }
    let mut sink = Hashing(Hasher::new());
    directory.read(&Remote::Id(stat.file_id).name(), &ReadOptions::default(), &mut sink).await?;
    Ok(sink.0.finish().to_string())
}

struct Hashing(Hasher);

impl AsyncWrite for Hashing {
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
