use std::collections::BTreeSet;
use std::time::Duration;

use super::replication::{at_risk, summary};
use crate::error::CliError;
use crate::output::Output;
use crate::session::{CliSession, parse_duration};
use crate::table::{TextTable, counted, human_size, or_dash};
use ringmaster_protocol::admin::{DrainRequest, RestartRequest, RingPlan, RingStatus, ScrubResponse};
use ringmaster_protocol::api::{ReplicationResponse, RingInfo, ServerInfo, ServerStateName};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum RingCommand {
    /// Show the file servers, the ring order and under-replicated files
    #[command(visible_aliases = ["show", "list", "ls"])]
    Status,
    /// Move all data off a file server, so that it can be shut down
    ///
    /// The server stops accepting new files, and its copies move to the other servers. `ring status` shows when it is
    /// empty. The drain waits while a file would be left with fewer than `copies` copies, or on fewer than `min_copies`
    /// machines, and warns about any other protection that it gives up.
    Drain {
        /// File server ID, as shown by `ring status`
        server: u64,
        /// Stop draining and return the server to service
        #[arg(long)]
        cancel: bool,
    },
    /// Announce maintenance on a file server, which postpones repairs
    ///
    /// Meanwhile its files are read from their other copies. Its own copies are used again when it returns. Without an
    /// announcement, repair starts after one minute, or after ten minutes for files with more than one copy left. A
    /// server that is stopped with SIGTERM announces ten minutes by itself.
    Restart {
        /// File server ID, as shown by `ring status`
        server: u64,
        /// How long to postpone repairs
        #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_duration)]
        within: Duration,
        /// End the maintenance; if the server is down, repair starts now
        #[arg(long, conflicts_with = "within")]
        cancel: bool,
    },
    /// Remove a file server that is drained, or is down and has no copies left
    #[command(visible_aliases = ["rm", "delete"])]
    Remove {
        /// File server ID, as shown by `ring status`
        server: u64,
    },
    /// Rebalance files across the file servers, placing each backup copy on its primary's successor
    Rebalance {
        /// Stop a running rebalance
        #[arg(long)]
        stop: bool,
    },
    /// Simulate the loss of file servers, without changing anything
    Plan {
        /// File server IDs, such as 2,5
        #[arg(long, value_name = "SERVERS", required = true, value_delimiter = ',')]
        without: Vec<u64>,
    },
    /// Verify the checksums of all data on one or all file servers
    Scrub {
        /// File server ID; by default all servers
        server: Option<u64>,
    },
}

pub(super) async fn run(command: RingCommand, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    match command {
        RingCommand::Status => {
            let ring = directory.ring_status().await?;
            if session.out.json {
                session.out.result(&ring, |_| String::new());
            } else {
                let replication = directory.replication().await?;
                session
                    .out
                    .result(&ring, |status| overview(&status.ring, &replication) + &disks(status) + &machines(status));
            }
        }
        RingCommand::Drain { server, cancel } => {
            let before = directory.ring_status().await.map(|status| status.warnings).unwrap_or_default();
            let drained = directory.drain(&DrainRequest { server_id: server, cancel }).await;
            session.out.success(&drained.map_err(|error| server_error(server, error))?, describe_server);
            // The drain has started, so a failure to describe it is no failure of the command.
            if !cancel
                && !session.out.json
                && let Ok(status) = directory.ring_status().await
            {
                let consequences = status.warnings.iter().filter(|warning| !before.contains(warning));
                consequences.for_each(|warning| Output::note(format!("warning: {warning}")));
            }
        }
        RingCommand::Restart { server, within, cancel } => {
            let within_ms = if cancel { 0 } else { u64::try_from(within.as_millis()).unwrap_or(u64::MAX) };
            let announced = directory.restart(&RestartRequest { server_id: server, within_ms }).await;
            session.out.success(&announced.map_err(|error| server_error(server, error))?, describe_server);
        }
        RingCommand::Remove { server } => {
            // The default hint for this error code is about directories.
            directory.remove_server(server).await.map_err(|error| server_error(server, error).without_hints())?;
        }
        RingCommand::Plan { without } => session.out.result(&directory.ring_plan(&without).await?, describe_plan),
        RingCommand::Rebalance { stop } => {
            directory.rebalance(stop).await?;
            if !stop && session.out.shows_progress() {
                Output::note("rebalance started: `ringmaster replication status` shows its progress");
            }
            // The rebalance has started, so a failure to describe it is no failure of the command.
            if !stop && let Ok(status) = directory.ring_status().await {
                rebalance_limits(&status.ring).into_iter().for_each(Output::note);
            }
        }
        RingCommand::Scrub { server } => {
            let scrubbing = directory.scrub(server).await?;
            session.out.success(&scrubbing, describe_scrub);
            if !session.out.json {
                for failure in &scrubbing.failed {
                    Output::note(format!("file server {}: {}", failure.server_id, failure.reason));
                }
            }
            if !scrubbing.failed.is_empty() {
                let failed = scrubbing.failed.len();
                return Err(CliError::unavailable(format!("{failed} of the file servers could not be reached"))
                    .hint("check them with `ringmaster ring status`, then try again"));
            }
        }
    }
    Ok(())
}

/// Describes the conditions that limit or delay a rebalance, and their remedies.
fn rebalance_limits(ring: &RingInfo) -> Vec<String> {
    let limit = |server: &ServerInfo| {
        let (id, holds_copies) = (server.server_id, server.primaries > 0 || server.backups > 0);
        match server.state {
            ServerStateName::Down | ServerStateName::Draining if holds_copies || server.stale > 0 => Some(format!(
                "file server {id} is {}: the rebalance waits until its copies are back or have been replaced",
                state(server)
            )),
            ServerStateName::Down | ServerStateName::Draining => None,
            _ if server.stale > 0 => {
                Some(format!("the rebalance waits until file server {id} has verified its copies"))
            }
            _ if server.cannot_write.is_some() => {
                Some(format!("file server {id} cannot write, so it receives no files: check its disk"))
            }
            _ if server.full => Some(format!(
                "file server {id} is full: it receives no files, and gives up only those above its share. To move more, \
                 run `ringmaster ring drain {id}`"
            )),
            ServerStateName::Suspect => Some(format!("file server {id} does not respond, so it is left out")),
            ServerStateName::Up => None,
        }
    };
    let sole_copies = (ring.copies == 1).then(|| {
        "each file has one copy, so the loss of any server that holds files loses some: consider `ringmaster policy set \
         copies=2`"
            .to_owned()
    });
    ring.servers.iter().filter_map(limit).chain(sole_copies).collect()
}

fn describe_plan(plan: &RingPlan) -> String {
    let mut text = match plan.unreadable {
        0 => "all files would remain readable\n".to_owned(),
        parts => format!("{} in {parts} extents would be unreadable\n", human_size(plan.unreadable_bytes)),
    };
    for file in &plan.files {
        if let (Some(owner), Some(path)) = (&file.owner, &file.path) {
            text += &format!("  {owner}:{path}\n");
        }
    }
    let free_space =
        plan.room.map(|free_space| format!(", which have {} free", human_size(free_space))).unwrap_or_default();
    text + &format!(
        "{} in {} copies would be rebuilt on the other servers{free_space}\n",
        human_size(plan.bytes),
        plan.copies
    )
}

fn server_error(server: u64, error: ringmaster_client::ClientError) -> CliError {
    CliError::from(error).about(format!("file server {server}"))
}

fn describe_scrub(scrubbing: &ScrubResponse) -> String {
    match scrubbing.started.as_slice() {
        [] => "no file server is up\n".to_owned(),
        started => {
            let names: Vec<String> = started.iter().map(ToString::to_string).collect();
            format!("scrub started on file servers {}\n", names.join(", "))
        }
    }
}

fn describe_server(server: &ServerInfo) -> String {
    let rest = notes(server);
    let rest = if rest.is_empty() { rest } else { format!(": {rest}") };
    format!("file server {} is {}{rest}\n", server.server_id, state(server))
}

/// Renders the file servers, the repair progress and the files at risk.
pub(super) fn overview(ring: &RingInfo, replication: &ReplicationResponse) -> String {
    describe(ring) + "\n" + &summary(replication) + &at_risk(&replication.at_risk)
}

/// Renders a table of the disks, grouped by machine, if any file server process has several disks. The disks of one
/// process share a URL, so the main table does not distinguish them.
fn disks(status: &RingStatus) -> String {
    let servers = &status.ring.servers;
    if servers.iter().map(|server| &server.url).collect::<BTreeSet<_>>().len() == servers.len() {
        return String::new();
    }
    let mut table =
        TextTable::with_titles(&[false, false, false, true, true], &["MACHINE", "DISK", "STATE", "USED", "CAPACITY"]);
    for machine in &status.machines {
        let own = || servers.iter().filter(|server| machine.servers.contains(&server.server_id));
        let sum = |field: fn(&ServerInfo) -> u64| human_size(own().map(field).fold(0, u64::saturating_add));
        let up = own().filter(|server| server.state == ServerStateName::Up).count();
        let summary = format!("{up} of {} up", own().count());
        table.row(vec![
            machine.name.clone(),
            String::new(),
            summary,
            sum(|disk| disk.bytes),
            sum(|disk| disk.capacity),
        ]);
        for server in own() {
            table.row(vec![
                format!("  server {}", server.server_id),
                or_dash(status.paths.get(&server.server_id.to_string())),
                state(server).to_owned(),
                human_size(server.bytes),
                human_size(server.capacity),
            ]);
        }
    }
    format!("\n{}\n", table.render())
}

/// The machines with their file servers, and the warnings about them. A node of an earlier release reports none.
fn machines(status: &RingStatus) -> String {
    let mut text = String::new();
    if !status.machines.is_empty() {
        let listed = status.machines.iter().map(|machine| {
            let servers: Vec<String> = machine.servers.iter().map(ToString::to_string).collect();
            format!("{} ({})", machine.name, servers.join(", "))
        });
        text = format!("machines: {}; min_copies is {}\n", listed.collect::<Vec<_>>().join(", "), status.min_copies);
    }
    for warning in &status.warnings {
        text += &format!("warning: {warning}\n");
    }
    text
}

pub(super) fn state(server: &ServerInfo) -> &'static str {
    match server.state {
        ServerStateName::Up => "up",
        ServerStateName::Suspect => "suspect",
        ServerStateName::Down => "down",
        ServerStateName::Draining => "draining",
    }
}

/// Describes a server's unusual conditions, for the NOTES column.
fn notes(server: &ServerInfo) -> String {
    let mut notes = Vec::new();
    if let Some(since) = &server.down_since {
        notes.push(format!("down since {since}"));
    }
    if let Some(left) = server.awaited_ms {
        notes.push(format!("repair starts in {} s unless it returns", left.div_ceil(1000)));
    }
    if server.drained {
        notes.push("empty: safe to stop".to_owned());
    } else if server.moving > 0 && server.state == ServerStateName::Down {
        notes.push(format!("{} to rebuild", counted(server.moving, "copy", "copies")));
    } else if server.moving > 0 {
        notes.push(format!("{} copies to move", server.moving));
    }
    if let Some(reason) = &server.held_up {
        notes.push(format!("blocked: {reason}"));
    }
    if let Some(checking) = &server.checking {
        let damaged = if checking.damaged > 0 { format!(", {} damaged", checking.damaged) } else { String::new() };
        notes.push(format!("scrubbing: {} of {} copies{damaged}", checking.copies, checking.of));
    }
    if server.stale > 0 && server.state != ServerStateName::Down {
        notes.push(format!("{} copies to verify", server.stale));
    }
    if let Some(reason) = &server.cannot_write {
        notes.push(format!("accepts no new files: disk not writable ({reason})"));
    } else if server.full && server.state != ServerStateName::Down {
        notes.push("accepts no new files: disk full".to_owned());
    }
    if server.leaving && server.state == ServerStateName::Down {
        notes.push("was draining".to_owned());
    }
    notes.join(", ")
}

/// Renders the servers in ring order. Servers outside the ring come last.
fn describe(ring: &RingInfo) -> String {
    let mut servers: Vec<_> = ring.servers.iter().collect();
    servers.sort_by_key(|server| {
        let position = ring.order.iter().position(|server_id| *server_id == server.server_id);
        (position.unwrap_or(usize::MAX), server.server_id)
    });
    let mut table = TextTable::with_titles(
        &[true, false, true, true, true, true, true, true],
        &["SERVER", "STATE", "EPOCH", "SUCCESSOR", "PRIMARIES", "BACKUPS", "USED", "CAPACITY", "ZONE", "URL", "NOTES"],
    );
    for server in servers {
        table.row(vec![
            server.server_id.to_string(),
            state(server).to_owned(),
            server.epoch.to_string(),
            or_dash(server.successor),
            server.primaries.to_string(),
            server.backups.to_string(),
            human_size(server.bytes),
            human_size(server.capacity),
            server.zone.clone(),
            server.url.clone(),
            notes(server),
        ]);
    }
    let order: Vec<String> = ring.order.iter().map(ToString::to_string).collect();
    let copies = counted(ring.copies.into(), "copy", "copies");
    format!("{copies} of each file; ring {}\n{}", order.join(" > "), table.render())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(state: ServerStateName, moving: u64) -> ServerInfo {
        ServerInfo {
            server_id: 3,
            url: "http://a".to_owned(),
            state,
            epoch: 1,
            successor: None,
            primaries: 0,
            backups: 0,
            bytes: 0,
            capacity: 0,
            zone: String::new(),
            down_since: None,
            awaited_ms: None,
            stale: 0,
            leaving: state == ServerStateName::Draining,
            drained: state == ServerStateName::Draining && moving == 0,
            moving,
            held_up: None,
            checking: None,
            full: false,
            cannot_write: None,
        }
    }

    #[test]
    fn disks_are_listed_under_their_machine() {
        let disk = |server_id, state| ServerInfo { server_id, capacity: 1 << 30, ..server(state, 0) };
        let ring = RingInfo {
            copies: 2,
            order: vec![1],
            servers: vec![disk(1, ServerStateName::Up), disk(2, ServerStateName::Down)],
        };
        let machine = ringmaster_protocol::admin::MachineInfo::new("nas".to_owned(), vec![1, 2]);
        let mut status = RingStatus::new(ring, 1, vec![machine], Vec::new());
        status.paths.insert("2".to_owned(), "/mnt/b".to_owned());
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        let lines: Vec<String> = disks(&status).lines().skip(2).take(3).map(words).collect();
        for (line, start) in
            lines.iter().zip(["nas 1 of 2 up 0 B 2", "server 1 - up 0 B 1", "server 2 /mnt/b down 0 B 1"])
        {
            assert!(line.starts_with(start), "{lines:?}");
        }
        status.ring.servers.pop();
        assert_eq!((lines.len(), disks(&status)), (3, String::new()));
    }

    #[test]
    fn a_rebalance_names_the_servers_that_limit_it() {
        let limits = |server| rebalance_limits(&RingInfo { copies: 2, order: vec![3], servers: vec![server] }).concat();
        assert_eq!(limits(server(ServerStateName::Up, 0)), "");
        assert!(limits(ServerInfo { full: true, ..server(ServerStateName::Up, 0) }).contains("ring drain 3"));
        assert!(
            limits(ServerInfo { backups: 1, ..server(ServerStateName::Down, 1) })
                .contains("is down: the rebalance waits")
        );
        assert_eq!(limits(server(ServerStateName::Down, 0)), "", "it holds nothing");
    }

    #[test]
    fn explains_why_a_server_rejects_files() {
        let full = ServerInfo { full: true, ..server(ServerStateName::Up, 0) };
        assert_eq!(notes(&full), "accepts no new files: disk full");
        let broken = ServerInfo { cannot_write: Some("Read-only file system".to_owned()), ..full };
        assert_eq!(notes(&broken), "accepts no new files: disk not writable (Read-only file system)");
    }

    #[test]
    fn shows_when_a_draining_server_is_safe_to_stop() {
        assert_eq!(
            describe_server(&server(ServerStateName::Draining, 5)),
            "file server 3 is draining: 5 copies to move\n"
        );
        assert_eq!(
            describe_server(&server(ServerStateName::Draining, 0)),
            "file server 3 is draining: empty: safe to stop\n"
        );
        assert_eq!(describe_server(&server(ServerStateName::Up, 0)), "file server 3 is up\n");
    }

    #[test]
    fn shows_downtime_and_copies_to_rebuild() {
        let down =
            ServerInfo { down_since: Some("2026-11-22T10:00:00.000Z".into()), ..server(ServerStateName::Down, 7) };
        assert_eq!(notes(&down), "down since 2026-11-22T10:00:00.000Z, 7 copies to rebuild");
        let back = ServerInfo { stale: 2, ..server(ServerStateName::Up, 0) };
        assert_eq!(notes(&back), "2 copies to verify");
    }
}
