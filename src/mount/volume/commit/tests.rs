//! Commits against a scripted HTTP server, without FUSE.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use parking_lot::Mutex;
use ringmaster_client::DirectoryClient;
use ringmaster_protocol::fs::{BASE_HEADER, HandleResponse, MAX_PATCH_RANGES};
use ringmaster_protocol::problem::{Code, Problem};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::time::Instant;

use super::*;
use crate::cache::MountCache;
use crate::dirty::FileDataChange;
use crate::inodes::{DentryKey, ROOT};
use crate::open_file::{OpenInode, OwnerLocks};
use crate::remote::RetryingClient;

struct RecordedRequest {
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
}

struct ScriptedServer {
    inode: InodeInfo,
    /// The errors of the next requests to `/patch`. Later ones succeed.
    errors: VecDeque<Code>,
    requests: Vec<RecordedRequest>,
}

impl ScriptedServer {
    fn respond(&mut self, uri: Uri, headers: HeaderMap, body: Bytes) -> Response {
        self.requests.push(RecordedRequest { uri: uri.clone(), headers, body });
        let code = match uri.path() {
            "/patch" => match self.errors.pop_front() {
                Some(code) => code,
                None => {
                    self.inode.version += 1;
                    return Json(&self.inode).into_response();
                }
            },
            "/fs/inode" => return Json(&self.inode).into_response(),
            "/fs/draft/open" | "/fs/draft/patch" => return Json(HandleResponse { id: 9, size: 0 }).into_response(),
            "/fs/draft/close" => return StatusCode::NO_CONTENT.into_response(),
            _ => Code::NotFound,
        };
        let status = StatusCode::from_u16(code.status()).expect("a valid status");
        (status, [("content-type", "application/problem+json")], Json(Problem::new(code, "scripted", "1")))
            .into_response()
    }
}

/// A volume with one open file at version 5.
struct CommitFixture {
    volume: Volume,
    state: OpenInodeState,
    server: Arc<Mutex<ScriptedServer>>,
    folder: TempDir,
}

impl CommitFixture {
    async fn start(errors: &[Code]) -> Self {
        let inode = InodeInfo { file_id: 7, version: 5, origin: 1, ..InodeInfo::default() };
        let base = InodeAttributes::new(&inode, Instant::now());
        let server =
            Arc::new(Mutex::new(ScriptedServer { inode, errors: errors.to_vec().into(), requests: Vec::new() }));
        let shared = server.clone();
        let handler = move |uri: Uri, headers: HeaderMap, body: Bytes| {
            std::future::ready(shared.lock().respond(uri, headers, body))
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        tokio::spawn(axum::serve(listener, Router::new().fallback(handler)).into_future());

        let directory =
            DirectoryClient::new(vec![url.parse().expect("a URL")], Some("token".to_owned())).expect("a client");
        let folder = TempDir::new().expect("a temporary folder");
        let cache = MountCache::open(folder.path(), 1 << 30).expect("a cache");
        let root = InodeAttributes { file_id: 2, ..base };
        let volume = Volume::new(RetryingClient::new(directory, Duration::from_secs(60)), cache, &root);
        let ino = volume.inodes().reference(DentryKey::new(ROOT, "file"), base);
        Self { volume, state: OpenInode::new(ino, base, base.version).state.into_inner(), server, folder }
    }

    fn change(&mut self, change: FileDataChange<'_>) {
        self.state
            .dirty
            .get_or_insert_with(|| DirtyData::new(self.volume.cache.clone()))
            .apply(change)
            .expect("spooled");
    }

    /// Writes one range more than a patch can have.
    fn write_scattered(&mut self) {
        (0..=MAX_PATCH_RANGES as u64).for_each(|index| self.change(FileDataChange::Write(2 * index, b"x")));
    }

    async fn commit(&mut self) -> Result<()> {
        let result = self.volume.commit(&mut self.state).await;
        assert!(self.state.dirty.is_none(), "every outcome leaves the file without uncommitted changes");
        result
    }

    fn count(&self, path: &str) -> usize {
        self.server.lock().requests.iter().filter(|request| request.uri.path() == path).count()
    }

    fn patches<T>(&self, select: impl Fn(&RecordedRequest) -> T) -> Vec<T> {
        self.server.lock().requests.iter().filter(|request| request.uri.path() == "/patch").map(select).collect()
    }

    /// The data that failed commits have saved for the user.
    fn unsaved(&self) -> Vec<Vec<u8>> {
        let entries = std::fs::read_dir(self.folder.path().join("unsaved")).into_iter().flatten();
        entries
            .map(|entry| entry.expect("an entry").path())
            .filter(|path| path.extension().is_some_and(|extension| extension == "data"))
            .map(|path| std::fs::read(path).expect("the data"))
            .collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_outcome_is_retried_with_the_same_idempotency_key() {
    let mut file = CommitFixture::start(&[Code::OutcomeUnknown]).await;
    for data in [b"one", b"two"] {
        file.change(FileDataChange::Append(data));
        assert_eq!(file.commit().await, Ok(()));
    }
    assert_eq!(file.patches(|patch| patch.body.clone()), ["one", "one", "two"]);
    let keys = file.patches(|patch| patch.headers["idempotency-key"].clone());
    assert!(keys[0] == keys[1] && keys[1] != keys[2], "{keys:?}");
    assert_eq!((file.state.base.version, file.count("/fs/draft/open")), (7, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_commit_saves_its_data_and_is_not_sent_again() {
    for (code, errno) in [(Code::QuotaExceeded, Errno::EDQUOT), (Code::NotFound, Errno::ESTALE)] {
        let mut file = CommitFixture::start(&[code]).await;
        file.change(FileDataChange::Write(0, b"data"));
        assert_eq!(file.commit().await, Err(errno));
        assert_eq!((file.state.failures, file.state.last_failure), (1, errno));
        assert_eq!(file.unsaved(), [b"data"]);
        assert_eq!(file.commit().await, Ok(()));
        assert_eq!(file.count("/patch"), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_draft_that_loses_to_another_writer_is_closed_and_staged_again() {
    let mut file = CommitFixture::start(&[Code::VersionConflict]).await;
    file.write_scattered();
    assert_eq!(file.commit().await, Ok(()));
    let paths = ["/fs/draft/open", "/fs/draft/patch", "/fs/draft/close"];
    assert_eq!(paths.map(|path| file.count(path)), [2, 4, 1]);
    assert_eq!(file.patches(|patch| patch.body.len()), [0, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_conflicts_fall_back_to_patches_that_build_on_each_other() {
    let mut file = CommitFixture::start(&[Code::VersionConflict; DRAFT_ATTEMPTS]).await;
    file.write_scattered();
    assert_eq!(file.commit().await, Ok(()));
    assert_eq!(file.patches(|patch| patch.body.len())[DRAFT_ATTEMPTS..], [MAX_PATCH_RANGES, 1]);
    assert_eq!(file.patches(|patch| patch.headers[BASE_HEADER].clone())[DRAFT_ATTEMPTS..], ["5", "6"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rewrite_fails_instead_of_leaving_a_truncated_file() {
    let mut file = CommitFixture::start(&[Code::VersionConflict; REWRITE_ATTEMPTS]).await;
    file.change(FileDataChange::Truncate(0));
    file.write_scattered();
    assert_eq!(file.commit().await, Err(Errno::EIO));
    assert_eq!(file.patches(|patch| patch.body.len()), [0; REWRITE_ATTEMPTS]);
    assert_eq!(file.unsaved().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_sent_after_the_locks_are_lost() {
    let mut file = CommitFixture::start(&[]).await;
    file.state.holders.insert((1, false), OwnerLocks { lease: 3, ..OwnerLocks::default() });
    file.change(FileDataChange::Write(0, b"data"));
    assert_eq!(file.commit().await, Err(Errno::ESTALE));
    assert_eq!(file.count("/patch"), 0);
    assert_eq!(file.unsaved(), [b"data"]);
}
