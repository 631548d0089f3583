use std::io::{IsTerminal, Write, stdout};
use std::time::Duration;

use serde::Serialize;

use super::replication::summary;
use super::ring::{picture, state};
use crate::error::{CliError, Exit};
use crate::session::Session;
use ringmaster_client::Directory;
use ringmaster_domain::WallTime;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api::{self, Replication, Ring};

const PAUSE: Duration = Duration::from_secs(1);
/// Switches to the alternate screen, hides the cursor and turns off line wrapping.
const OPEN: &str = "\x1b[?1049h\x1b[?25l\x1b[?7l";
const CLOSE: &str = "\x1b[?7h\x1b[?25h\x1b[?1049l";
/// A redraw moves the cursor home, clears the rest of each line, and finally clears everything below.
const HOME: &str = "\x1b[H";
const CLEAR_LINE: &str = "\x1b[K\n";
const CLEAR_BELOW: &str = "\x1b[J";

/// Show the file servers and repairs live, until Ctrl-C
///
/// On a terminal, the display is refreshed every second. Otherwise, one line is printed for each change.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {}

#[derive(Serialize)]
struct Seen {
    ring: Ring,
    replication: Replication,
}

pub(super) async fn run(_: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    session.hear_interrupts(true);
    let mut interrupted = std::pin::pin!(tokio::signal::ctrl_c());
    let screen = (!session.out.json && stdout().is_terminal()).then(Screen::open);
    let mut before = String::new();
    loop {
        let seen = tokio::select! {
            seen = look(&directory) => seen,
            _ = &mut interrupted => return Ok(()),
        };
        // Keep running while the cluster is unavailable: the user may be watching an election or a node failure.
        let seen = match seen {
            Err(error) if error.exit != Exit::Unavailable => return Err(error),
            seen => seen,
        };
        if let Some(screen) = &screen {
            screen.draw(&seen.map_or_else(|error| error.to_string(), |seen| picture(&seen.ring, &seen.replication)));
        } else {
            let now = match &seen {
                Ok(seen) if session.out.json => serde_json::to_string(seen).unwrap_or_default(),
                Err(error) if session.out.json => serde_json::json!({ "error": error.to_string() }).to_string(),
                Ok(seen) => line(seen),
                Err(error) => error.to_string().replace('\n', "; "),
            };
            if now != before {
                let time = api::time(WallTime(SharedClock::system().wall_ms()));
                if session.out.json {
                    session.out.line(&now)
                } else {
                    session.out.line(format_args!("{time}  {now}"))
                }
                before = now;
            }
        }
        if session.out.is_closed() {
            return Ok(());
        }
        tokio::select! {
            () = tokio::time::sleep(PAUSE) => {}
            _ = &mut interrupted => return Ok(()),
        }
    }
}

async fn look(directory: &Directory) -> Result<Seen, CliError> {
    Ok(Seen { ring: directory.ring().await?, replication: directory.replication().await? })
}

fn line(seen: &Seen) -> String {
    let servers = seen.ring.servers.iter().map(|server| format!("{} {}", server.server_id, state(server)));
    let servers = servers.collect::<Vec<_>>().join(", ");
    format!("{servers}: {}", summary(&seen.replication).trim_end().replace('\n', "; "))
}

/// Restores the terminal when dropped.
struct Screen;

impl Screen {
    fn open() -> Self {
        write(OPEN);
        Self
    }

    fn draw(&self, picture: &str) {
        let lines: String = picture.lines().map(|line| format!("{line}{CLEAR_LINE}")).collect();
        write(&format!("{HOME}{lines}{CLEAR_BELOW}"));
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        write(CLOSE);
    }
}

fn write(text: &str) {
    let mut stdout = stdout().lock();
    // Ignore errors: the terminal may have been closed.
    let _ = stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush());
}
