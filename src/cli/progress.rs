//! Progress of long commands: a periodic line on standard error, printed only if it has changed. `--json` and `--quiet`
//! suppress it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;

use super::output::Output;
use super::table::human_size;
use ringmaster_backup::BackupScanProgress;

/// This gives a few hundred lines per hour: few enough for a log, and enough for a user to see progress.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct ProgressReporter {
    silent: bool,
    stage: Mutex<Option<ProgressStage>>,
}

struct ProgressStage {
    label: String,
    /// Total number of files, or 0 if unknown.
    files: u64,
    counters: Arc<BackupScanProgress>,
}

impl ProgressReporter {
    pub(super) fn new(out: &Output) -> Arc<Self> {
        Arc::new(Self { silent: !out.shows_progress(), stage: Mutex::new(None) })
    }

    /// Starts a stage. The caller updates the returned counters.
    pub(super) fn begin(&self, label: impl Into<String>, files: u64) -> Arc<BackupScanProgress> {
        let counters = Arc::<BackupScanProgress>::default();
        let stage = ProgressStage { label: label.into(), files, counters: counters.clone() };
        *self.stage.lock() = Some(stage);
        counters
    }

    /// Runs `work`, printing its progress periodically.
    pub(super) async fn report_during<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        let mut last_message = String::new();
        loop {
            if let Ok(done) = tokio::time::timeout(REPORT_INTERVAL, &mut work).await {
                return done;
            }
            let message = self.describe();
            if !self.silent && message != last_message {
                Output::note(&message);
                last_message = message;
            }
        }
    }

    fn describe(&self) -> String {
        match &*self.stage.lock() {
            None => "waiting for the cluster".to_owned(),
            Some(ProgressStage { label, files, counters }) => {
                let (done, bytes) = (counters.files.load(Ordering::Relaxed), counters.bytes.load(Ordering::Relaxed));
                match (files, done) {
                    (0, 0) => label.clone(),
                    (0, _) => format!("{label}: {done} files, {}", human_size(bytes)),
                    _ => format!("{label}: {done} of {files} files, {}", human_size(bytes)),
                }
            }
        }
    }
}
