use crate::error::CliError;
use crate::session::Session;
use crate::table::{Table, counted, human_seconds, human_size, or_dash};
use ringmaster_protocol::api::{FileAtRisk, Replication, SweepName, SweepState, ToDelete};
use ringmaster_protocol::cluster_health::MEASURING;

const SEE_LOST: &str = "see `ringmaster lost list`";

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Show running and pending repairs, moves and deletions
    #[command(visible_alias = "show")]
    Status,
}

pub(super) async fn run(command: Command, session: &Session) -> Result<(), CliError> {
    match command {
        Command::Status => {
            let replication = session.directory()?.replication().await?;
            session.out.answer(&replication, describe);
        }
    }
    Ok(())
}

fn describe(replication: &Replication) -> String {
    let mut table = Table::new(&[]);
    let mut line = |name: &str, value: String| table.row(vec![format!("{name}:"), value]);
    let (unreadable, under_replicated) = short_files(replication);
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
        let place = sweep.through.as_ref().map_or_else(String::new, |at| format!(", up to {at}"));
        line(name, format!("{state}{place}"));
    }
    line("copies to delete", replication.garbage.to_string());
    for listed in &replication.to_delete {
        line(&format!("on file server {}", listed.server_id), waiting(listed));
    }
    if let Some(why) = &replication.held_up {
        line(hindrance_label(why), why.clone());
    }
    table.render() + &at_risk(&replication.at_risk)
}

fn hindrance_label(why: &str) -> &'static str {
    if why == MEASURING { "not known yet" } else { "blocked" }
}

/// Returns the numbers of unreadable and under-replicated files. Until they are measured, the number of pending copies
/// is used for the latter.
fn short_files(replication: &Replication) -> (u64, u64) {
    match replication.by_copies.split_first().map(|(unreadable, others)| (*unreadable, others.iter().sum())) {
        None | Some((0, 0)) => (0, replication.pending),
        Some(measured) => measured,
    }
}

fn by_copies(counts: &[u64]) -> String {
    let some = counts.iter().enumerate().filter(|(_, files)| **files > 0);
    let parts: Vec<String> = some.map(|(copies, files)| format!("{copies} left: {files}")).collect();
    if parts.is_empty() { "-".to_owned() } else { parts.join(", ") }
}

/// Describes a server's pending deletions and when they are due.
fn waiting(listed: &ToDelete) -> String {
    let ToDelete { copies, bytes, first_at, last_at, held_until, .. } = listed;
    let size = bytes.map_or_else(String::new, |bytes| format!(" (about {})", human_size(bytes)));
    let when = match held_until {
        Some(until) => format!("retained for a backup until {until} at the latest"),
        None if first_at == last_at => format!("due at {first_at}"),
        None => format!("due between {first_at} and {last_at}"),
    };
    format!("{copies} copies pending deletion{size}, {when}")
}

/// Summarizes the repair progress and the pending deletions.
pub(super) fn summary(replication: &Replication) -> String {
    let mut text = lacking(replication);
    if let Some(until) = &replication.backup_until {
        text += &format!(
            "a backup is running: deleted data is retained until it finishes, or until {until} at the \
             latest\n"
        );
    }
    for listed in &replication.to_delete {
        text += &format!("file server {}: {}\n", listed.server_id, waiting(listed));
    }
    text
}

/// Describes the pending repairs and moves in one line, plus the reason if they are blocked.
fn lacking(replication: &Replication) -> String {
    let Replication { pending, to_move, in_flight, bytes_per_second, .. } = replication;
    let held_up =
        replication.held_up.as_ref().map_or_else(String::new, |why| format!("{}: {why}\n", hindrance_label(why)));
    if *pending == 0 && *to_move == 0 {
        return if held_up.is_empty() { "all files are fully replicated\n".to_owned() } else { held_up };
    }
    let mut parts = Vec::new();
    let (unreadable, under_replicated) = short_files(replication);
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
    parts.join(", ") + "\n" + &held_up
}

/// Renders the table of the files most at risk of loss.
pub(super) fn at_risk(files: &[FileAtRisk]) -> String {
    if files.is_empty() {
        return String::new();
    }
    let mut table = Table::with_titles(&[true, true], &["FILE", "COPIES", "PATH"]);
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
    fn one_line_says_how_far_it_is() {
        assert_eq!(summary(&Replication::default()), "all files are fully replicated\n");
        let busy = Replication {
            pending: 3,
            in_flight: 2,
            bytes_per_second: 2048,
            seconds_left: Some(150),
            oldest_age_ms: Some(9_000),
            ..Replication::default()
        };
        assert_eq!(
            summary(&busy),
            "3 files are under-replicated, 2 in flight at 2.0 KiB/s, about 2 min 30 s left, oldest pending \
             for 9 s\n"
        );
    }

    #[test]
    fn a_file_that_may_not_be_read_has_no_path() {
        let file = FileAtRisk { file_id: 7, copies: 0, owner: None, path: None };
        let named = FileAtRisk { file_id: 8, copies: 1, owner: Some("ann".into()), path: Some("/a".into()) };
        let text = at_risk(&[file, named]);
        assert!(text.ends_with("FILE  COPIES  PATH\n   7       0  -\n   8       1  ann:/a\n"), "{text}");
    }
}
