use std::str::FromStr;
use std::time::Duration;

use humantime_serde::re::humantime;

use crate::error::CliError;
use crate::session::CliSession;
use crate::table::TextTable;
use ringmaster_config::parse_size;
use ringmaster_protocol::accounts::SignupModeName;
use ringmaster_protocol::admin::{FullPolicy, FullPolicyChange};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum PolicyCommand {
    /// Show the cluster-wide settings
    #[command(visible_aliases = ["get", "list", "ls"])]
    Show,
    /// Change cluster-wide settings on all nodes (admins)
    ///
    /// `policy show` describes the settings: copies, min_copies, garbage_linger, garbage_grace, garbage_quarantine,
    /// operation_ttl, session_ttl, receipt_ttl, rebalance_percent, versions_keep, versions, trash, quota_bytes,
    /// quota_files, extent_bytes, part_min_bytes, signup_mode (open, invite, closed), audit, audit_bytes and
    /// audit_files (true, false).
    ///
    /// Write durations as 15m, 1h or 7days, or append _ms to the name and give milliseconds. Write sizes as 1.5GB,
    /// 10GiB, 10G or a number of bytes.
    Set {
        /// Settings to change, such as copies=3
        #[arg(required = true, value_name = "NAME=VALUE")]
        values: Vec<PolicyAssignment>,
    },
}

pub(super) async fn run(command: PolicyCommand, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let policy = match command {
        PolicyCommand::Show => directory.full_policy().await?,
        PolicyCommand::Set { values } => {
            let mut change = FullPolicyChange::default();
            values.iter().for_each(|setting| setting.apply_to(&mut change));
            directory.set_full_policy(&change).await?
        }
    };
    session.out.result(&policy, describe);
    Ok(())
}

/// One parsed `NAME=VALUE` argument of `policy set`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PolicyAssignment {
    Copies(u32),
    MinCopies(u32),
    GarbageLinger(u64),
    GarbageGrace(u64),
    GarbageQuarantine(u64),
    OperationTtl(u64),
    SessionTtl(u64),
    ReceiptTtl(u64),
    RebalancePercent(u32),
    VersionsKeep(u32),
    Versions(u64),
    Trash(u64),
    QuotaBytes(u64),
    QuotaFiles(u64),
    ExtentBytes(u64),
    PartMinBytes(u64),
    Signup(SignupModeName),
    Audit(u64),
    AuditBytes(u64),
    AuditFiles(bool),
}

impl FromStr for PolicyAssignment {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE, for example copies=3")?;
        let number = || value.parse::<u32>().map_err(|_| format!("{value:?} is not a number"));
        let number_u64 = || value.parse::<u64>().map_err(|_| format!("{value:?} is not a number"));
        // Try a plain number first, because it may have a leading `+`, which `parse_size` rejects.
        let size = || number_u64().or_else(|_| parse_size(value));
        let time = || match name.strip_suffix("_ms") {
            Some(_) => value.parse::<u64>().map_err(|_| format!("{value:?} is not a number of milliseconds")),
            None => parse_time(value),
        };
        match name {
            "copies" => return number().map(Self::Copies),
            "min_copies" => return number().map(Self::MinCopies),
            "rebalance_percent" => return number().map(Self::RebalancePercent),
            "versions_keep" => return number().map(Self::VersionsKeep),
            "quota_bytes" => return size().map(Self::QuotaBytes),
            "quota_files" => return number_u64().map(Self::QuotaFiles),
            "audit_bytes" => return size().map(Self::AuditBytes),
            "audit_files" => {
                let enabled = value.parse().map_err(|_| format!("{value:?} is not true or false"));
                return enabled.map(Self::AuditFiles);
            }
            "extent_bytes" => return size().map(Self::ExtentBytes),
            "part_min_bytes" => return size().map(Self::PartMinBytes),
            "signup_mode" => {
                let mode = serde_json::from_value(value.into());
                return mode.map(Self::Signup).map_err(|_| format!("{value:?} is not open, invite or closed"));
            }
            _ => {}
        }
        match name.strip_suffix("_ms").unwrap_or(name) {
            "garbage_linger" => time().map(Self::GarbageLinger),
            "garbage_grace" => time().map(Self::GarbageGrace),
            "garbage_quarantine" => time().map(Self::GarbageQuarantine),
            "operation_ttl" => time().map(Self::OperationTtl),
            "session_ttl" => time().map(Self::SessionTtl),
            "receipt_ttl" => time().map(Self::ReceiptTtl),
            "versions" => time().map(Self::Versions),
            "trash" => time().map(Self::Trash),
            "audit" => time().map(Self::Audit),
            _ => Err(format!("unknown setting {name:?}: see `ringmaster policy show`")),
        }
    }
}

pub(super) fn parse_time(text: &str) -> Result<u64, String> {
    let time = crate::duration::parse(text)?;
    u64::try_from(time.as_millis()).map_err(|_| "the duration is too long".to_owned())
}

impl PolicyAssignment {
    fn apply_to(self, full: &mut FullPolicyChange) {
        let change = &mut full.base;
        match self {
            Self::MinCopies(value) => full.min_copies = Some(value),
            Self::GarbageQuarantine(ms) => full.garbage_quarantine_ms = Some(ms),
            Self::Copies(value) => change.copies = Some(value),
            Self::GarbageLinger(ms) => change.garbage_linger_ms = Some(ms),
            Self::GarbageGrace(ms) => change.garbage_grace_ms = Some(ms),
            Self::OperationTtl(ms) => change.operation_ttl_ms = Some(ms),
            Self::SessionTtl(ms) => change.session_ttl_ms = Some(ms),
            Self::ReceiptTtl(ms) => change.receipt_ttl_ms = Some(ms),
            Self::RebalancePercent(value) => change.rebalance_percent = Some(value),
            Self::VersionsKeep(value) => change.versions_keep = Some(value),
            Self::Versions(ms) => change.versions_ms = Some(ms),
            Self::Trash(ms) => change.trash_ms = Some(ms),
            Self::QuotaBytes(value) => change.quota_bytes = Some(value),
            Self::QuotaFiles(value) => change.quota_files = Some(value),
            Self::ExtentBytes(value) => change.extent_bytes = Some(value),
            Self::PartMinBytes(value) => change.part_min_bytes = Some(value),
            Self::Signup(mode) => change.signup_mode = Some(mode),
            Self::Audit(ms) => change.audit_ms = Some(ms),
            Self::AuditBytes(value) => change.audit_bytes = Some(value),
            Self::AuditFiles(value) => change.audit_files = Some(value),
        }
    }
}

/// Formats a duration as the CLI accepts it. Whole days stay days: humantime would print 90 days as
/// 2months29days2h52m48s.
pub(super) fn format_time(ms: u64) -> String {
    const DAY_MS: u64 = 24 * 60 * 60 * 1000;
    if ms > DAY_MS && ms.is_multiple_of(DAY_MS) {
        return format!("{}days", ms / DAY_MS);
    }
    humantime::format_duration(Duration::from_millis(ms)).to_string().replace(' ', "")
}

/// Formats the settings in the form that `policy set` accepts.
fn describe(full: &FullPolicy) -> String {
    let (policy, time) = (&full.base, format_time);
    let mut table = TextTable::new(&[]);
    let mut line = |name: &str, value: String, description: &str| {
        table.row(vec![format!("{name}={value}"), description.to_owned()])
    };
    line("copies", policy.copies.to_string(), "number of copies of each file");
    line("min_copies", full.min_copies.to_string(), "machines that must store a copy before a write is acknowledged");
    line("garbage_linger", time(policy.garbage_linger_ms), "delay before a released copy is deleted from disk");
    line("garbage_grace", time(policy.garbage_grace_ms), "minimum age of unreferenced data before it is collected");
    line("garbage_quarantine", time(full.garbage_quarantine_ms), "how long unreferenced data stays in quarantine");
    line("operation_ttl", time(policy.operation_ttl_ms), "how long an Idempotency-Key is remembered");
    line("session_ttl", time(policy.session_ttl_ms), "session lifetime");
    line("receipt_ttl", time(policy.receipt_ttl_ms), "lifetime of a file server's upload receipt");
    let percent = policy.rebalance_percent.to_string();
    line("rebalance_percent", percent, "deviation from the mean that starts a rebalance; 0 for never");
    line("versions_keep", policy.versions_keep.to_string(), "older versions kept per file; 0 for none");
    line("versions", time(policy.versions_ms), "how long older versions are kept");
    line("trash", time(policy.trash_ms), "how long deleted files stay in the trash");
    line("quota_bytes", policy.quota_bytes.to_string(), "default storage quota per user; 0 for none");
    line("quota_files", policy.quota_files.to_string(), "default file limit per user; 0 for none");
    line("extent_bytes", policy.extent_bytes.to_string(), "larger files are split into extents");
    line("part_min_bytes", policy.part_min_bytes.to_string(), "minimum size of all but the last part of an upload");
    let mode = match policy.signup_mode {
        SignupModeName::Open => ("open", "anyone can sign up"),
        SignupModeName::Invite => ("invite", "signing up requires an invitation"),
        SignupModeName::Closed => ("closed", "only admins create accounts"),
    };
    line("signup_mode", mode.0.to_owned(), mode.1);
    line("audit", time(policy.audit_ms), "how long audit log entries are kept");
    line("audit_bytes", policy.audit_bytes.to_string(), "maximum size of the audit log");
    line("audit_files", policy.audit_files.to_string(), "whether the audit log records every file change");
    let blocked = policy.held_up.as_ref().map_or_else(String::new, |reason| format!("blocked: {reason}\n"));
    table.render() + &blocked
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_protocol::admin::{PolicyChange, PolicyResponse};

    #[test]
    fn show_output_round_trips_through_set() {
        let policy = PolicyResponse {
            held_up: None,
            copies: 3,
            garbage_linger_ms: 0,
            garbage_grace_ms: 90_500,
            operation_ttl_ms: 86_400_000,
            session_ttl_ms: 40 * 86_400_000,
            receipt_ttl_ms: 600_000,
            rebalance_percent: 20,
            versions_keep: 5,
            versions_ms: 30 * 86_400_000,
            trash_ms: 7 * 86_400_000,
            quota_bytes: 1 << 40,
            quota_files: 0,
            extent_bytes: 0,
            part_min_bytes: 1,
            signup_mode: SignupModeName::Invite,
            audit_ms: 86_400_000,
            audit_bytes: 1,
            audit_files: true,
        };
        let mut change = FullPolicyChange::default();
        for line in describe(&FullPolicy::new(policy, 2, 3_600_000)).lines() {
            let setting = line.split_whitespace().next().expect("a value");
            setting
                .parse::<PolicyAssignment>()
                .unwrap_or_else(|error| panic!("{setting}: {error}"))
                .apply_to(&mut change);
        }
        let again = PolicyChange {
            copies: Some(3),
            garbage_linger_ms: Some(0),
            garbage_grace_ms: Some(90_500),
            operation_ttl_ms: Some(86_400_000),
            session_ttl_ms: Some(40 * 86_400_000),
            receipt_ttl_ms: Some(600_000),
            rebalance_percent: Some(20),
            versions_keep: Some(5),
            versions_ms: Some(30 * 86_400_000),
            trash_ms: Some(7 * 86_400_000),
            quota_bytes: Some(1 << 40),
            quota_files: Some(0),
            extent_bytes: Some(0),
            part_min_bytes: Some(1),
            signup_mode: Some(SignupModeName::Invite),
            audit_ms: Some(86_400_000),
            audit_bytes: Some(1),
            audit_files: Some(true),
        };
        assert_eq!((change.base, change.min_copies, change.garbage_quarantine_ms), (again, Some(2), Some(3_600_000)));
    }

    #[test]
    fn parses_settings_with_units() {
        assert_eq!("garbage_grace=1h".parse(), Ok(PolicyAssignment::GarbageGrace(3_600_000)));
        assert_eq!("garbage_grace_ms=250".parse(), Ok(PolicyAssignment::GarbageGrace(250)));
        assert_eq!("trash=2 Days".parse(), Ok(PolicyAssignment::Trash(172_800_000)));
        assert_eq!("quota_bytes=1.5GB".parse(), Ok(PolicyAssignment::QuotaBytes(1_500_000_000)));
        assert_eq!("extent_bytes=64M".parse(), Ok(PolicyAssignment::ExtentBytes(64 << 20)));
        for wrong in ["copies", "copies=many", "garbage_grace=250", "garbage_grace_ms=1h", "copy=3", "copies=-1"] {
            assert!(wrong.parse::<PolicyAssignment>().is_err(), "{wrong}");
        }
    }
}
