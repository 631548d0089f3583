//! Calls of backup and restore.

use std::io::{self, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};

use super::directory::DirectoryClient;
use super::error::ClientError;
use super::request::{DirectoryRequest, UploadBody};
use super::retry::{AttemptFailure, CallAttempts};
use super::source::UploadSource;
use ringmaster_platform::hashing::Sha256Hasher;
use ringmaster_platform::task::BlockingTask;
use ringmaster_platform::{fs, task};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::{admin, restore};
use ringmaster_types::{BlobId, ContentId, Sha256};

impl DirectoryClient {
    /// Suspends garbage collection for a limited time, or renews such a hold.
    ///
    /// # Errors
    /// Refused with `not_found` if the hold to renew has ended.
    pub async fn hold(&self, hold: &admin::HoldRequest) -> Result<(), ClientError> {
        self.post_no_content("/admin/backup/hold", hold).await
    }

    /// # Errors
    /// When the request fails or is refused.
    pub async fn release(&self, hold_id: &str) -> Result<(), ClientError> {
        self.post_no_content("/admin/backup/release", &admin::ReleaseHoldRequest { hold_id: hold_id.to_owned() }).await
    }

    /// Writes the cluster's index to a file, durably.
    ///
    /// # Errors
    /// When the call fails. The file is then incomplete.
    pub async fn backup_index(&self, to: &Path) -> Result<u64, ClientError> {
        let mut attempts = self.transport.attempts(&self.clock, None);
        loop {
            // Each attempt streams a different snapshot, so it cannot resume the previous one.
            let started_at = tokio::time::Instant::now();
            let mut sink = BackupFileSink::create(to).await?;
            match self.fetch_into(&DirectoryRequest::get("/admin/backup/index"), &attempts, &mut sink).await {
                Ok(()) => return Ok(sink.finish().await?.0),
                Err(failure) => {
                    // A write that is still running must not reach the next attempt's file.
                    sink.wait().await?;
                    attempts.extend(started_at.elapsed());
                    attempts.wait_to_retry(failure).await?;
                }
            }
        }
    }

    /// Writes a blob to a file durably, and returns its size and digest for the caller to verify. An interrupted stream
    /// is resumed. A response that no copy is available is retried only with `retry_unavailable`.
    ///
    /// # Errors
    /// As [`Self::backup_index`].
    pub async fn backup_blob(
        &self,
        blob: BlobId,
        size: u64,
        to: &Path,
        retry_unavailable: bool,
    ) -> Result<(u64, Sha256), ClientError> {
        let mut attempts = self.transport.attempts(&self.clock, None);
        let mut sink = BackupFileSink::create(to).await?;
        loop {
            let before = sink.size;
            let request = DirectoryRequest::get("/admin/backup/blob").query("blob_id", blob).query("size", size);
            match self.fetch_into(&request.query("offset", before), &attempts, &mut sink).await {
                Ok(()) => return sink.finish().await,
                Err(failure) => {
                    if sink.size > before {
                        attempts.progressed();
                    }
                    match failure {
                        AttemptFailure::Unavailable { cause, code: code @ Some(Code::NoReplicaAvailable), .. }
                            if !retry_unavailable =>
                        {
                            return Err(ClientError::unavailable_with_code(code, cause));
                        }
                        failure => attempts.wait_to_retry(failure).await?,
                    }
                }
            }
        }
    }

    /// # Errors
    /// When the request fails or is refused.
    pub async fn restore_status(&self) -> Result<restore::RestoreStatusResponse, ClientError> {
        self.call_json(&DirectoryRequest::get("/restore")).await
    }

    /// # Errors
    /// Refused if the cluster is in use, as are all restore steps.
    pub async fn restore_rows(&self, rows: &restore::RestoreRowsRequest) -> Result<(), ClientError> {
        self.post_no_content("/restore/rows", rows).await
    }

    /// The subset of `content_ids` that has not been restored yet.
    ///
    /// # Errors
    /// When the request fails or is refused.
    pub async fn restore_missing(&self, content_ids: Vec<String>) -> Result<Vec<String>, ClientError> {
        let request =
            DirectoryRequest::change("/restore/missing", self.next_key(), &restore::ContentIdList { content_ids })?;
        Ok(self.call_json::<restore::ContentIdList>(&request).await?.content_ids)
    }

    /// Stores a content of a backup; `row` is its row of the index.
    ///
    /// # Errors
    /// Refused with `checksum_mismatch` if the bytes are not those of the row.
    pub async fn restore_content(
        &self,
        backup: &Sha256,
        content_id: ContentId,
        row: &[u8],
        source: UploadSource,
    ) -> Result<(), ClientError> {
        let request =
            DirectoryRequest::upload("/restore/content", self.next_key(), UploadBody { source, progress: None })?
                .query("backup", backup)
                .query("content_id", content_id)
                .query("row", BASE64_URL_SAFE_NO_PAD.encode(row));
        self.call(&request).await.map(drop)
    }

    /// # Errors
    /// Refused if something is still missing.
    pub async fn restore_done(&self, done: &restore::RestoreDoneRequest) -> Result<(), ClientError> {
        self.post_no_content("/restore/done", done).await
    }

    /// Makes one attempt, and appends the response body to `sink`.
    async fn fetch_into(
        &self,
        request: &DirectoryRequest,
        attempts: &CallAttempts<'_>,
        sink: &mut BackupFileSink<'_>,
    ) -> Result<(), AttemptFailure> {
        let node = self.node_for(request, attempts.remaining()).await;
        let limit = attempts.limit();
        let fetched = match self.transport.attempt(&node, request, limit, 0).await {
            Ok(response) => sink.append(&node.url, response, self.transport.limits.stall).await,
            Err(failure) => Err(failure),
        };
        self.transport.record_result(&node, fetched)
    }
}

/// Writes and hashes a download, across several attempts.
struct BackupFileSink<'a> {
    path: &'a Path,
    file: Arc<fs::File>,
    /// The write of the previous chunk, which runs while the next one arrives.
    writing: Option<BlockingTask<io::Result<()>>>,
    hash: Sha256Hasher,
    size: u64,
}

impl<'a> BackupFileSink<'a> {
    async fn create(path: &'a Path) -> Result<Self, ClientError> {
        // The file holds other users' data, so only its owner may read it.
        match fs::create_private(path) {
            Ok(file) => Ok(Self { path, file: Arc::new(file), writing: None, hash: Sha256Hasher::new(), size: 0 }),
            Err(error) => Err(cannot_write(path, &error)),
        }
    }

    async fn append(
        &mut self,
        node: &url::Url,
        mut response: reqwest::Response,
        stall: Duration,
    ) -> Result<(), AttemptFailure> {
        loop {
            match tokio::time::timeout(stall, response.chunk()).await {
                Ok(Ok(Some(chunk))) => {
                    self.hash.update(&chunk);
                    self.size += chunk.len() as u64;
                    self.start(move |mut file| file.write_all(&chunk)).await.map_err(AttemptFailure::Final)?;
                }
                Ok(Ok(None)) => return Ok(()),
                Ok(Err(_)) => {
                    return Err(AttemptFailure::Interrupted { cause: format!("{node}: the stream was interrupted") });
                }
                Err(_) => return Err(AttemptFailure::Interrupted { cause: format!("{node}: the stream stalled") }),
            }
        }
    }

    async fn finish(mut self) -> Result<(u64, Sha256), ClientError> {
        self.start(|file| file.sync_all()).await?;
        self.wait().await?;
        Ok((self.size, self.hash.finish()))
    }

    /// Starts `work` in the background once the previous write has succeeded.
    async fn start(
        &mut self,
        work: impl FnOnce(&fs::File) -> io::Result<()> + Send + 'static,
    ) -> Result<(), ClientError> {
        self.wait().await?;
        let file = Arc::clone(&self.file);
        self.writing = Some(task::spawn_blocking(move || work(&file)));
        Ok(())
    }

    async fn wait(&mut self) -> Result<(), ClientError> {
        let Some(writing) = self.writing.take() else { return Ok(()) };
        writing.await.unwrap_or_else(|error| Err(error.into())).map_err(|error| cannot_write(self.path, &error))
    }
}

fn cannot_write(path: &Path, error: &io::Error) -> ClientError {
    ClientError::local(format_args!("cannot write {}", path.display()), error)
}

/// A row as `/restore/rows` takes it.
pub fn restored_row(table: &str, key: &[u8], value: &[u8]) -> restore::EncodedRow {
    restore::EncodedRow {
        table: table.to_owned(),
        key: BASE64_STANDARD.encode(key),
        value: BASE64_STANDARD.encode(value),
    }
}
