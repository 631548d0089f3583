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

use ringmaster_listener::Handshake;
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::task;
use ringmaster_telemetry::{Counter, Metrics};
use ringmaster_trust::Pair;

const LOOK: Duration = Duration::from_secs(1);
const DAY_MS: i64 = 24 * 3600 * 1000;

/// File metadata that reveals a change without reading the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Trace {
    inode: u64,
    size: u64,
    changed: (i64, i64),
}

/// A node's user-facing certificate. Dropping it stops watching the files.
pub(crate) struct UsersCertificate {
    kept: Arc<Kept>,
    reload: Reload,
    looking: JoinHandle<()>,
}

/// Triggers an immediate reload of the certificate files.
#[derive(Clone, Debug)]
pub(crate) struct Reload(mpsc::Sender<oneshot::Sender<()>>);

impl Reload {
    /// Reloads the files and waits for completion. The result is logged.
    pub(crate) async fn now(&self) {
        let (done, read) = oneshot::channel();
        // Sending fails if the node is stopping.
        if self.0.send(done).await.is_ok() {
            let _ = read.await;
        }
    }
}

struct Kept {
    certificate: PathBuf,
    key: PathBuf,
    clock: SharedClock,
    shown: RwLock<Pair>,
    /// Whether the last reload failed.
    refused: AtomicBool,
    exchanged: Counter,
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
        let traces = Kept::traces(&certificate, &key);
        let pair = Pair::read(&certificate, &key)?;
        let exchanged =
            metrics.counter("ringmaster_tls_certificate_reloads_total", "Reloads of the user-facing TLS certificate");
        let kept =
            Arc::new(Kept { certificate, key, clock, shown: RwLock::new(pair), refused: false.into(), exchanged });
        let days = Arc::clone(&kept);
        metrics.observe_gauge(
            "ringmaster_tls_certificate_days",
            "Full days until the user-facing TLS certificate expires; negative once it has expired",
            move || days.days_left().unwrap_or(i64::MAX),
        );
        let refused = Arc::clone(&kept);
        metrics.observe_gauge(
            "ringmaster_tls_certificate_refused",
            "1 while the TLS certificate files are unusable and the previous certificate is still served",
            move || i64::from(refused.refused.load(Ordering::Relaxed)),
        );
        if kept.days_left().is_some_and(|days| days < 0) {
            tracing::error!("the user-facing TLS certificate has expired, and clients reject it: renew it");
        }
        let (asks, asked) = mpsc::channel(1);
        let looking = task::spawn(look(Arc::clone(&kept), traces, asked));
        Ok(Self { kept, reload: Reload(asks), looking })
    }

    pub(crate) fn reload(&self) -> Reload {
        self.reload.clone()
    }

    /// Supplies the current certificate to each TLS handshake.
    pub(crate) fn handshake(&self) -> Handshake {
        let kept = Arc::clone(&self.kept);
        Arc::new(move || Arc::clone(&kept.shown().config))
    }
}

impl Drop for UsersCertificate {
    fn drop(&mut self) {
        self.looking.abort();
    }
}

async fn look(kept: Arc<Kept>, mut read: Option<[Trace; 2]>, mut asks: mpsc::Receiver<oneshot::Sender<()>>) {
    let mut before = read;
    loop {
        let asked = tokio::select! {
            Some(asked) = asks.recv() => Some(asked),
            () = tokio::time::sleep(LOOK) => None,
        };
        let now = Kept::traces(&kept.certificate, &kept.key);
        let settled = now == before && now != read;
        before = now;
        if asked.is_some() || settled {
            read = now;
            let reading = Arc::clone(&kept);
            // A disk may be slow.
            if task::spawn_blocking(move || reading.exchange()).await.is_err() {
                tracing::error!("the certificate reload task failed: this is a bug");
            }
        }
        if let Some(asked) = asked {
            // The requester may have stopped waiting.
            let _ = asked.send(());
        }
    }
}

impl Kept {
    /// `None` if either file is missing.
    fn traces(certificate: &PathBuf, key: &PathBuf) -> Option<[Trace; 2]> {
        let trace = |path: &PathBuf| {
            let found = std::fs::metadata(path).ok()?;
            Some(Trace { inode: found.ino(), size: found.size(), changed: (found.ctime(), found.ctime_nsec()) })
        };
        Some([trace(certificate)?, trace(key)?])
    }

    fn shown(&self) -> parking_lot::RwLockReadGuard<'_, Pair> {
        self.shown.read()
    }

    fn days_left(&self) -> Option<i64> {
        days(self.shown().ends_ms?, self.clock.agreed_ms())
    }

    fn exchange(&self) {
        match self.read() {
            Ok(pair) => {
                let days = pair.ends_ms.and_then(|ends| days(ends, self.clock.agreed_ms()));
                *self.shown.write() = pair;
                self.refused.store(false, Ordering::Relaxed);
                self.exchanged.inc();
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

    fn read(&self) -> anyhow::Result<Pair> {
        let pair = Pair::read(&self.certificate, &self.key)?;
        let runs_out = pair.ends_ms.unwrap_or(u64::MAX);
        if runs_out <= self.clock.agreed_ms() && self.shown().ends_ms.unwrap_or(u64::MAX) > runs_out {
            bail!("the certificate in {} has expired: replace it with a valid one", self.certificate.display());
        }
        Ok(pair)
    }
}

/// Rounded down, also below 0.
fn days(ends_ms: u64, now_ms: u64) -> Option<i64> {
    Some((i64::try_from(ends_ms).ok()? - i64::try_from(now_ms).ok()?).div_euclid(DAY_MS))
}
