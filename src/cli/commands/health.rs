use crate::error::CliError;
use crate::session::CliSession;
use crate::table::{counted, human_seconds, human_size};
use ringmaster_protocol::cluster_health::{ClusterHealth, DataHealth, HealthLevel};

pub(super) const STALE: &str = "this node has no leader or lags behind, so its view may be out of date";

pub(super) async fn run(session: &CliSession) -> Result<(), CliError> {
    session.out.result(&session.directory()?.health().await?, describe);
    Ok(())
}

pub(super) const fn level_name(level: HealthLevel) -> &'static str {
    match level {
        HealthLevel::Healthy => "healthy",
        HealthLevel::Degraded => "degraded",
        _ => "unavailable",
    }
}

pub(super) fn describe(health: &ClusterHealth) -> String {
    let mut text = format!("{}: {}\n", level_name(health.level), health.summary);
    if health.stale {
        text += &format!("stale: {STALE}\n");
    } else {
        text += &format!(
            "directory nodes that may fail now: {}\nfile server machines that may fail now: {}\n",
            health.tolerated_node_failures, health.tolerated_machine_failures
        );
    }
    for (label, value) in health.data.iter().flat_map(data_problems) {
        text += &format!("{}: {value}\n", label.to_lowercase());
    }
    health.actions.iter().fold(text, |text, action| format!("{text}to do: {action}\n"))
}

pub(super) fn amount(files: u64, bytes: u64) -> String {
    format!("{} ({})", counted(files, "file", "files"), human_size(bytes))
}

/// A label and a description for each kind of data that is not fully replicated.
pub(super) fn data_problems(data: &DataHealth) -> Vec<(&'static str, String)> {
    let mut problems = Vec::new();
    if data.unreadable_files > 0 {
        problems.push(("Unreadable", amount(data.unreadable_files, data.unreadable_bytes)));
    } else if data.measuring {
        problems.push(("Unreadable", "not known yet".to_owned()));
    }
    if data.endangered_files > 0 {
        let amount = amount(data.endangered_files, data.endangered_bytes);
        let time = data.repair_seconds_left.map_or_else(
            || "repair time unknown".to_owned(),
            |seconds| format!("repaired in about {}", human_seconds(seconds)),
        );
        problems.push(("Endangered", format!("{amount}, {} with one copy left; {time}", data.last_copy_files)));
    }
    if data.written_off_files > 0 {
        problems.push(("Written off", amount(data.written_off_files, data.written_off_bytes)));
    }
    problems
}
