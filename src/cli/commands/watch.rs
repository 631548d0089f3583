use std::io::{IsTerminal, Write, stdout};
use std::time::Duration;

use serde::Serialize;

use super::replication::summary;
use super::ring::{overview, state};
use crate::error::{CliError, CliExitCode};
use crate::session::CliSession;
use ringmaster_client::DirectoryClient;
use ringmaster_domain::WallTime;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api::{self, ReplicationResponse, RingInfo};

const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// Switches to the alternate screen, hides the cursor and turns off line wrapping.
const ENTER_SCREEN: &str = "\x1b[?1049h\x1b[?25l\x1b[?7l";
const LEAVE_SCREEN: &str = "\x1b[?7h\x1b[?25h\x1b[?1049l";
/// A redraw moves the cursor home, clears the rest of each line, and finally clears everything below.
const HOME: &str = "\x1b[H";
const CLEAR_LINE: &str = "\x1b[K\n";
const CLEAR_BELOW: &str = "\x1b[J";

/// Show the file servers and repairs live, until Ctrl-C
///
/// On a terminal, the display is refreshed every second. Otherwise, one line is printed for each change.
#[derive(Debug, clap::Args)]
pub(crate) struct WatchArgs {}

#[derive(Serialize)]
struct WatchSnapshot {
    ring: RingInfo,
    replication: ReplicationResponse,
}

pub(super) async fn run(_: WatchArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    session.set_handles_interrupts(true);
    let mut interrupted = std::pin::pin!(tokio::signal::ctrl_c());
    let screen = (!session.out.json && stdout().is_terminal()).then(AlternateScreen::open);
    let mut previous = String::new();
    loop {
        let snapshot = tokio::select! {
            snapshot = poll(&directory) => snapshot,
            _ = &mut interrupted => return Ok(()),
        };
        // Keep running while the cluster is unavailable: the user may be watching an election or a node failure.
        let snapshot = match snapshot {
            Err(error) if error.exit != CliExitCode::Unavailable => return Err(error),
            snapshot => snapshot,
        };
        if let Some(screen) = &screen {
            screen.draw(
                &snapshot
                    .map_or_else(|error| error.to_string(), |snapshot| overview(&snapshot.ring, &snapshot.replication)),
            );
        } else {
            let current = match &snapshot {
                Ok(snapshot) if session.out.json => serde_json::to_string(snapshot).unwrap_or_default(),
                Err(error) if session.out.json => serde_json::json!({ "error": error.to_string() }).to_string(),
                Ok(snapshot) => line(snapshot),
                Err(error) => error.to_string().replace('\n', "; "),
            };
            if current != previous {
                let time = api::format_time(WallTime(SharedClock::system().wall_ms()));
                if session.out.json {
                    session.out.line(&current)
                } else {
                    session.out.line(format_args!("{time}  {current}"))
                }
                previous = current;
            }
        }
        if session.out.is_closed() {
            return Ok(());
        }
        tokio::select! {
            () = tokio::time::sleep(REFRESH_INTERVAL) => {}
            _ = &mut interrupted => return Ok(()),
        }
    }
}

async fn poll(directory: &DirectoryClient) -> Result<WatchSnapshot, CliError> {
    Ok(WatchSnapshot { ring: directory.ring().await?, replication: directory.replication().await? })
}

fn line(snapshot: &WatchSnapshot) -> String {
    let servers = snapshot.ring.servers.iter().map(|server| format!("{} {}", server.server_id, state(server)));
    let servers = servers.collect::<Vec<_>>().join(", ");
    format!("{servers}: {}", summary(&snapshot.replication).trim_end().replace('\n', "; "))
}

/// Restores the terminal when dropped.
struct AlternateScreen;

impl AlternateScreen {
    fn open() -> Self {
        write(ENTER_SCREEN);
        Self
    }

    fn draw(&self, text: &str) {
        let lines: String = text.lines().map(|line| format!("{line}{CLEAR_LINE}")).collect();
        write(&format!("{HOME}{lines}{CLEAR_BELOW}"));
    }
}

impl Drop for AlternateScreen {
    fn drop(&mut self) {
        write(LEAVE_SCREEN);
    }
}

fn write(text: &str) {
    let mut stdout = stdout().lock();
    // Ignore errors: the terminal may have been closed.
    let _ = stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush());
}
