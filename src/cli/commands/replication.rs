use crate::error::CliError;
use crate::session::CliSession;
use crate::table::{TextTable, counted, human_seconds, human_size, or_dash};
use ringmaster_protocol::api::{FileAtRisk, PendingDeletionInfo, ReplicationResponse, SweepName, SweepState};
use ringmaster_protocol::cluster_health::MEASURING;

const SEE_LOST: &str = "see `ringmaster lost list`";

#[derive(Debug, clap::Subcommand)]
pub(crate) enum ReplicationCommand {
    /// Show running and pending repairs, moves and deletions
    #[command(visible_alias = "show")]
    Status,
}

pub(super) async fn run(command: ReplicationCommand, session: &CliSession) -> Result<(), CliError> {
    match command {
        ReplicationCommand::Status => {
            let replication = session.directory()?.replication().await?;
            session.out.result(&replication, describe);
        }
    }
    Ok(())
}

fn describe(replication: &ReplicationResponse) -> String {
    let mut table = TextTable::new(&[]);
    let mut line = |name: &str, value: String| table.row(vec![format!("{name}:"), value]);
    let (unreadable, under_replicated) = degraded_counts(replication);
    line("under-replicated files", under_replicated.to_string());
    if unreadable > 0 {
        line("unreadable files", format!("{unreadable} ({SEE_LOST})"));
    }
    line("by remaining copies", by_copies(&replication.by_copies));
    line("servers down", replication.servers_down.to_string());
    line("copies to verify", replication.to_verify.to_string());
    line("copies to move", replication.to_move.to_string());
    line("copies in flight", replication.in_flight.to_string());
    line("rate", format!("{}/s", human_size(replication.bytes_per_second)));
    line("time left", or_dash(replication.seconds_left.map(human_seconds)));
    line("oldest pending repair", or_dash(replication.oldest_age_ms.map(|ms| human_seconds(ms / 1000))));
    line("last repair pass", or_dash(replication.last_run_at.as_ref()));
    for sweep in &replication.sweeps {
        let name = match sweep.kind {
            SweepName::Copies => "change of the copy count",
            SweepName::Balance => "rebalance",
        };
        let state = match sweep.state {
            SweepState::Running => "running",
            SweepState::Resting => "paused",
        };
        let position = sweep.through.as_ref().map_or_else(String::new, |at| format!(", up to {at}"));
        line(name, format!("{state}{position}"));
    }
    line("copies to delete", replication.garbage.to_string());
    for backlog in &replication.to_delete {
        line(&format!("on file server {}", backlog.server_id), describe_deletions(backlog));
    }
    if let Some(reason) = &replication.held_up {
        line(blocked_label(reason), reason.clone());
    }
    table.render() + &at_risk(&replication.at_risk)
}

fn blocked_label(reason: &str) -> &'static str {
    if reason == MEASURING { "not known yet" } else { "blocked" }
}

/// Returns the numbers of unreadable and under-replicated files. Until they are measured, the number of pending copies
/// is used for the latter.
fn degraded_counts(replication: &ReplicationResponse) -> (u64, u64) {
    match replication.by_copies.split_first().map(|(unreadable, others)| (*unreadable, others.iter().sum())) {
        None | Some((0, 0)) => (0, replication.pending),
        Some(measured) => measured,
    }
}

fn by_copies(counts: &[u64]) -> String {
    let nonzero = counts.iter().enumerate().filter(|(_, files)| **files > 0);
    let parts: Vec<String> = nonzero.map(|(copies, files)| format!("{copies} left: {files}")).collect();
    if parts.is_empty() { "-".to_owned() } else { parts.join(", ") }
}

/// Describes a server's pending deletions and when they are due.
fn describe_deletions(backlog: &PendingDeletionInfo) -> String {
    let PendingDeletionInfo { copies, bytes, first_at, last_at, held_until, .. } = backlog;
    let size = bytes.map_or_else(String::new, |bytes| format!(" (about {})", human_size(bytes)));
    let when = match held_until {
        Some(until) => format!("retained for a backup until {until} at the latest"),
        None if first_at == last_at => format!("due at {first_at}"),
        None => format!("due between {first_at} and {last_at}"),
    };
    format!("{copies} copies pending deletion{size}, {when}")
}

/// Summarizes the repair progress and the pending deletions.
pub(super) fn summary(replication: &ReplicationResponse) -> String {
    let mut text = describe_repairs(replication);
    if let Some(until) = &replication.backup_until {
        text += &format!(
            "a backup is running: deleted data is retained until it finishes, or until {until} at the \
             latest\n"
        );
    }
    for backlog in &replication.to_delete {
        text += &format!("file server {}: {}\n", backlog.server_id, describe_deletions(backlog));
    }
    text
}

/// Describes the pending repairs and moves in one line, plus the reason if they are blocked.
fn describe_repairs(replication: &ReplicationResponse) -> String {
    let ReplicationResponse { pending, to_move, in_flight, bytes_per_second, .. } = replication;
    let blocked = replication
        .held_up
        .as_ref()
        .map_or_else(String::new, |reason| format!("{}: {reason}\n", blocked_label(reason)));
    if *pending == 0 && *to_move == 0 {
        return if blocked.is_empty() { "all files are fully replicated\n".to_owned() } else { blocked };
    }
    let mut parts = Vec::new();
    let (unreadable, under_replicated) = degraded_counts(replication);
    if unreadable > 0 {
        parts.push(format!("{} ({SEE_LOST})", counted(unreadable, "file is unreadable", "files are unreadable")));
    }
    if under_replicated > 0 {
        parts.push(counted(under_replicated, "file is under-replicated", "files are under-replicated"));
    }
    if *to_move > 0 {
        parts.push(counted(*to_move, "copy to move", "copies to move"));
    }
    parts.push(format!("{in_flight} in flight at {}/s", human_size(*bytes_per_second)));
    if let Some(seconds) = replication.seconds_left {
        parts.push(format!("about {} left", human_seconds(seconds)));
    }
    if let Some(ms) = replication.oldest_age_ms {
        parts.push(format!("oldest pending for {}", human_seconds(ms / 1000)));
    }
    parts.join(", ") + "\n" + &blocked
}

/// Renders the table of the files most at risk of loss.
pub(super) fn at_risk(files: &[FileAtRisk]) -> String {
    if files.is_empty() {
        return String::new();
    }
    let mut table = TextTable::with_titles(&[true, true], &["FILE", "COPIES", "PATH"]);
    for file in files {
        let path = match (&file.owner, &file.path) {
            (Some(owner), Some(path)) => format!("{owner}:{path}"),
            _ => "-".to_owned(),
        };
        table.row(vec![file.file_id.to_string(), file.copies.to_string(), path]);
    }
    format!("\nfiles most at risk:\n{}", table.render())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summarizes_progress_in_one_line() {
        assert_eq!(summary(&ReplicationResponse::default()), "all files are fully replicated\n");
        let busy = ReplicationResponse {
            pending: 3,
            in_flight: 2,
            bytes_per_second: 2048,
            seconds_left: Some(150),
            oldest_age_ms: Some(9_000),
            ..ReplicationResponse::default()
        };
        assert_eq!(
            summary(&busy),
            "3 files are under-replicated, 2 in flight at 2.0 KiB/s, about 2 min 30 s left, oldest pending \
             for 9 s\n"
        );
    }

    #[test]
    fn omits_path_of_inaccessible_file() {
        let file = FileAtRisk { file_id: 7, copies: 0, owner: None, path: None };
        let named = FileAtRisk { file_id: 8, copies: 1, owner: Some("ann".into()), path: Some("/a".into()) };
        let text = at_risk(&[file, named]);
        assert!(text.ends_with("FILE  COPIES  PATH\n   7       0  -\n   8       1  ann:/a\n"), "{text}");
    }
}
