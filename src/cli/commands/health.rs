use crate::error::CliError;
use crate::session::Session;
use ringmaster_protocol::cluster_health::{ClusterHealth, HealthLevel};

pub(super) const STALE: &str = "this node has no leader or lags behind, so its view may be out of date";

pub(super) async fn run(session: &Session) -> Result<(), CliError> {
    session.out.answer(&session.directory()?.health().await?, describe);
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
    health.actions.iter().fold(text, |text, action| format!("{text}to do: {action}\n"))
}
