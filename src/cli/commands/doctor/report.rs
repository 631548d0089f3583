//! The results of the checks, and the thresholds that local and remote checks share.

use std::time::Duration;

use serde::Serialize;

use crate::error::CliError;
use crate::output::Output;
use crate::table::counted;

const DAY_MS: u64 = 24 * 3600 * 1000;
/// ACME clients and similar tools renew a certificate before it has this few days left.
const EXPIRY_WARNING_DAYS: u64 = 30;

/// The categories of checks, in output order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DoctorCheck {
    Config,
    Ports,
    Certificates,
    Disk,
    Sync,
    Clocks,
    Network,
    Data,
}

impl DoctorCheck {
    const fn name(self) -> &'static str {
        match self {
            Self::Config => "config",
            Self::Ports => "ports",
            Self::Certificates => "certificates",
            Self::Disk => "disk",
            Self::Sync => "sync",
            Self::Clocks => "clocks",
            Self::Network => "network",
            Self::Data => "data",
        }
    }
}

impl Serialize for DoctorCheck {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

/// The result of a check, ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum DoctorVerdict {
    Skipped,
    Ok,
    Warning,
    Failed,
}

#[derive(PartialEq, Eq, Serialize)]
struct DoctorFinding {
    check: DoctorCheck,
    status: DoctorVerdict,
    message: String,
    fix: Option<String>,
}

#[derive(Default)]
pub(super) struct DoctorReport(Vec<DoctorFinding>);

impl DoctorReport {
    pub(super) fn ok(&mut self, check: DoctorCheck, message: impl Into<String>) {
        self.add(DoctorFinding { check, status: DoctorVerdict::Ok, message: message.into(), fix: None });
    }

    pub(super) fn skipped(&mut self, check: DoctorCheck, message: impl Into<String>) {
        self.add(DoctorFinding { check, status: DoctorVerdict::Skipped, message: message.into(), fix: None });
    }

    pub(super) fn warning(&mut self, check: DoctorCheck, message: impl Into<String>, fix: impl Into<String>) {
        self.add(DoctorFinding {
            check,
            status: DoctorVerdict::Warning,
            message: message.into(),
            fix: Some(fix.into()),
        });
    }

    pub(super) fn failed(&mut self, check: DoctorCheck, message: impl Into<String>, fix: impl Into<String>) {
        self.add(DoctorFinding {
            check,
            status: DoctorVerdict::Failed,
            message: message.into(),
            fix: Some(fix.into()),
        });
    }

    /// A failure whose fix is the error's hints, or `fix` if it has none.
    pub(super) fn error(&mut self, check: DoctorCheck, error: &CliError, fix: &str) {
        let (message, hints) = parts(error);
        self.failed(check, message, if hints.is_empty() { fix.to_owned() } else { hints.join("; ") });
    }

    /// Adds a finding unless it is a duplicate, which is common with two servers on one machine.
    fn add(&mut self, finding: DoctorFinding) {
        if !self.0.contains(&finding) {
            self.0.push(finding);
        }
    }

    pub(super) fn append(&mut self, other: Self) {
        other.0.into_iter().for_each(|finding| self.add(finding));
    }

    pub(super) fn has(&self, check: DoctorCheck) -> bool {
        self.0.iter().any(|finding| finding.check == check)
    }

    pub(super) fn verdict(&self) -> DoctorVerdict {
        self.0.iter().map(|finding| finding.status).fold(DoctorVerdict::Ok, DoctorVerdict::max)
    }

    /// Checks a certificate's expiry. Both times are in milliseconds since the Unix epoch.
    pub(super) fn expiry(&mut self, subject: &str, expiry_ms: Option<u64>, now_ms: u64, fix: &str) {
        let check = DoctorCheck::Certificates;
        match expiry_ms.map(|expiry_ms| expiry_ms.checked_sub(now_ms).map(|left_ms| left_ms / DAY_MS)) {
            None => self.ok(check, format!("{subject} does not expire")),
            Some(None) => self.failed(check, format!("{subject} has expired"), fix),
            Some(Some(days)) => {
                let message = format!("{subject} expires in {}", counted(days, "day", "days"));
                if days < EXPIRY_WARNING_DAYS { self.warning(check, message, fix) } else { self.ok(check, message) }
            }
        }
    }

    /// Checks the median sync latency. A vote takes two consecutive syncs and must fit into the election timeout, so a
    /// node reports a slow disk above 40 % of that timeout. Above 20 %, no margin is left for load.
    pub(super) fn sync(&mut self, subject: &str, median: Duration, election_min: Duration) {
        let message = format!(
            "a sync {subject} takes {:.1} ms; raft.election_min is {} ms",
            median.as_secs_f64() * 1000.0,
            election_min.as_millis()
        );
        let seconds = median.saturating_mul(5).as_secs() + 1;
        let fix = format!(
            "use a faster disk, or set raft.election_min = \"{seconds}s\" and raft.election_max = \"{}s\" on every \
             directory node",
            2 * seconds
        );
        if median > election_min * 2 / 5 {
            self.failed(DoctorCheck::Sync, message, fix);
        } else if median > election_min / 5 {
            self.warning(DoctorCheck::Sync, message, fix);
        } else {
            self.ok(DoctorCheck::Sync, message);
        }
    }

    pub(super) fn print(mut self, out: &Output) {
        #[derive(Serialize)]
        struct DoctorOutput {
            status: DoctorVerdict,
            checks: Vec<DoctorFinding>,
        }
        self.0.sort_by_key(|finding| finding.check);
        out.result(&DoctorOutput { status: self.verdict(), checks: self.0 }, |printed| describe(&printed.checks));
    }
}

/// The message and the hints of an error.
pub(super) fn parts(error: &CliError) -> (String, Vec<String>) {
    let text = error.to_string();
    let mut parts = text.strip_prefix("error: ").unwrap_or(&text).split("\nhint: ").map(str::to_owned);
    (parts.next().unwrap_or_default(), parts.collect())
}

fn describe(findings: &[DoctorFinding]) -> String {
    let mut text = String::new();
    for DoctorFinding { check, status, message, fix } in findings {
        let status = match status {
            DoctorVerdict::Skipped => "skipped",
            DoctorVerdict::Ok => "ok",
            DoctorVerdict::Warning => "warning",
            DoctorVerdict::Failed => "FAILED",
        };
        text += &format!("{status:9}{:14}{message}\n", check.name());
        if let Some(fix) = fix {
            text += &format!("{:23}fix: {fix}\n", "");
        }
    }
    let count = |status: DoctorVerdict| findings.iter().filter(|finding| finding.status == status).count() as u64;
    let summary = match (count(DoctorVerdict::Failed), count(DoctorVerdict::Warning)) {
        (0, 0) => "No problems found".to_owned(),
        (failed, warned) => {
            format!("Found {} and {}", counted(failed, "failure", "failures"), counted(warned, "warning", "warnings"))
        }
    };
    format!("{text}\n{summary}.\n")
}
