//! The user-facing TLS certificate, which is reloaded while the node runs.
//!
//! The files are polled every second, and reloaded once a change has been stable for a second, because a renewal writes
//! two files in sequence. [`CertificateReloadHandle`] reloads them at once. An unusable or expired pair is only
//! reported in the log and a metric. Existing connections are unaffected.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::bail;
use parking_lot::RwLock;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use ringmaster_listener::TlsConfigSource;
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::task;
use ringmaster_telemetry::{Counter, Metrics};
use ringmaster_trust::CertificateKeyPair;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const DAY_MS: i64 = 24 * 3600 * 1000;

/// File metadata that reveals a change without reading the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FileFingerprint {
    inode: u64,
    size: u64,
    changed: (i64, i64),
}

/// A node's user-facing certificate. Dropping it stops watching the files.
pub(crate) struct UsersCertificate {
    state: Arc<CertificateState>,
    reload: CertificateReloadHandle,
    watcher: JoinHandle<()>,
}

/// Triggers an immediate reload of the certificate files.
#[derive(Clone, Debug)]
pub(crate) struct CertificateReloadHandle(mpsc::Sender<oneshot::Sender<()>>);

impl CertificateReloadHandle {
    /// Reloads the files and waits for completion. The result is logged.
    pub(crate) async fn now(&self) {
        let (done, read) = oneshot::channel();
        // Sending fails if the node is stopping.
        if self.0.send(done).await.is_ok() {
            let _ = read.await;
        }
    }
}

struct CertificateState {
    certificate: PathBuf,
    key: PathBuf,
    clock: SharedClock,
    current: RwLock<CertificateKeyPair>,
    /// Whether the last reload failed.
    refused: AtomicBool,
    reloads: Counter,
}

impl UsersCertificate {
    /// # Errors
    /// When the files do not contain a usable certificate and key.
    pub(crate) fn start(
        certificate: PathBuf,
        key: PathBuf,
        clock: SharedClock,
        metrics: &Metrics,
    ) -> anyhow::Result<Self> {
        let fingerprints = CertificateState::fingerprints(&certificate, &key);
        let pair = CertificateKeyPair::read(&certificate, &key)?;
        let reloads =
            metrics.counter("ringmaster_tls_certificate_reloads_total", "Reloads of the user-facing TLS certificate");
        let state = Arc::new(CertificateState {
            certificate,
            key,
            clock,
            current: RwLock::new(pair),
            refused: false.into(),
            reloads,
        });
        let days = Arc::clone(&state);
        metrics.observe_gauge(
            "ringmaster_tls_certificate_days",
            "Full days until the user-facing TLS certificate expires; negative once it has expired",
            move || days.days_left().unwrap_or(i64::MAX),
        );
        let refused = Arc::clone(&state);
        metrics.observe_gauge(
            "ringmaster_tls_certificate_refused",
            "1 while the TLS certificate files are unusable and the previous certificate is still served",
            move || i64::from(refused.refused.load(Ordering::Relaxed)),
        );
        if state.days_left().is_some_and(|days| days < 0) {
            tracing::error!("the user-facing TLS certificate has expired, and clients reject it: renew it");
        }
        let (sender, receiver) = mpsc::channel(1);
        let watcher = task::spawn(watch_files(Arc::clone(&state), fingerprints, receiver));
        Ok(Self { state, reload: CertificateReloadHandle(sender), watcher })
    }

    pub(crate) fn reload(&self) -> CertificateReloadHandle {
        self.reload.clone()
    }

    /// Supplies the current certificate to each TLS handshake.
    pub(crate) fn handshake(&self) -> TlsConfigSource {
        let state = Arc::clone(&self.state);
        Arc::new(move || Arc::clone(&state.current().config))
    }
}

impl Drop for UsersCertificate {
    fn drop(&mut self) {
        self.watcher.abort();
    }
}

async fn watch_files(
    state: Arc<CertificateState>,
    mut read: Option<[FileFingerprint; 2]>,
    mut requests: mpsc::Receiver<oneshot::Sender<()>>,
) {
    let mut before = read;
    loop {
        let request = tokio::select! {
            Some(request) = requests.recv() => Some(request),
            () = tokio::time::sleep(POLL_INTERVAL) => None,
        };
        let now = CertificateState::fingerprints(&state.certificate, &state.key);
        let settled = now == before && now != read;
        before = now;
        if request.is_some() || settled {
            read = now;
            let reading = Arc::clone(&state);
            // Use a blocking thread, because reading the files may be slow.
            if task::spawn_blocking(move || reading.reload()).await.is_err() {
                tracing::error!("the certificate reload task failed: this is a bug");
            }
        }
        if let Some(request) = request {
            // The requester may have stopped waiting.
            let _ = request.send(());
        }
    }
}

impl CertificateState {
    /// `None` if either file is missing.
    fn fingerprints(certificate: &PathBuf, key: &PathBuf) -> Option<[FileFingerprint; 2]> {
        let fingerprint = |path: &PathBuf| {
            let found = std::fs::metadata(path).ok()?;
            Some(FileFingerprint {
                inode: found.ino(),
                size: found.size(),
                changed: (found.ctime(), found.ctime_nsec()),
            })
        };
        Some([fingerprint(certificate)?, fingerprint(key)?])
    }

    fn current(&self) -> parking_lot::RwLockReadGuard<'_, CertificateKeyPair> {
        self.current.read()
    }

    fn days_left(&self) -> Option<i64> {
        days(self.current().ends_ms?, self.clock.agreed_ms())
    }

    fn reload(&self) {
        match self.read() {
            Ok(pair) => {
                let days = pair.ends_ms.and_then(|ends| days(ends, self.clock.agreed_ms()));
                *self.current.write() = pair;
                self.refused.store(false, Ordering::Relaxed);
                self.reloads.inc();
                tracing::info!(days, "reloaded the user-facing TLS certificate");
            }
            Err(error) => {
                self.refused.store(true, Ordering::Relaxed);
                tracing::error!(
                    error = format!("{error:#}"),
                    "cannot use the new user-facing TLS certificate, so the previous one is still served: fix the \
                     certificate files"
                );
            }
        }
    }

    fn read(&self) -> anyhow::Result<CertificateKeyPair> {
        let pair = CertificateKeyPair::read(&self.certificate, &self.key)?;
        let expires_ms = pair.ends_ms.unwrap_or(u64::MAX);
        if expires_ms <= self.clock.agreed_ms() && self.current().ends_ms.unwrap_or(u64::MAX) > expires_ms {
            bail!("the certificate in {} has expired: replace it with a valid one", self.certificate.display());
        }
        Ok(pair)
    }
}

/// The whole days from `now_ms` until `ends_ms`, rounded towards negative infinity.
fn days(ends_ms: u64, now_ms: u64) -> Option<i64> {
    Some((i64::try_from(ends_ms).ok()? - i64::try_from(now_ms).ok()?).div_euclid(DAY_MS))
}
