//! Progress of long commands: a periodic line on standard error, printed only if it has changed. `--json` and `--quiet`
//! suppress it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;

use super::output::Output;
use super::table::human_size;
use ringmaster_backup::Seen;

/// This gives a few hundred lines per hour: few enough for a log, and enough for a user to see progress.
const PAUSE: Duration = Duration::from_secs(10);

pub(super) struct Progress {
    silent: bool,
    stage: Mutex<Option<Stage>>,
}

struct Stage {
    what: String,
    /// Total number of files, or 0 if unknown.
    files: u64,
    seen: Arc<Seen>,
}

impl Progress {
    pub(super) fn new(out: &Output) -> Arc<Self> {
        Arc::new(Self { silent: !out.shows_progress(), stage: Mutex::new(None) })
    }

    /// Starts a stage. The caller updates the returned counters.
    pub(super) fn begin(&self, what: impl Into<String>, files: u64) -> Arc<Seen> {
        let seen = Arc::<Seen>::default();
        let stage = Stage { what: what.into(), files, seen: seen.clone() };
        *self.stage.lock() = Some(stage);
        seen
    }

    /// Runs `work`, printing its progress periodically.
    pub(super) async fn beside<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        let mut said = String::new();
        loop {
            if let Ok(done) = tokio::time::timeout(PAUSE, &mut work).await {
                return done;
            }
            let now = self.sentence();
            if !self.silent && now != said {
                Output::note(&now);
                said = now;
            }
        }
    }

    fn sentence(&self) -> String {
        match &*self.stage.lock() {
            None => "waiting for the cluster".to_owned(),
            Some(Stage { what, files, seen }) => {
                let (done, bytes) = (seen.files.load(Ordering::Relaxed), seen.bytes.load(Ordering::Relaxed));
                match (files, done) {
                    (0, 0) => what.clone(),
                    (0, _) => format!("{what}: {done} files, {}", human_size(bytes)),
                    _ => format!("{what}: {done} of {files} files, {}", human_size(bytes)),
                }
            }
        }
    }
}
