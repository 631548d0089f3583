use std::time::Duration;

use crate::error::CliError;
use crate::remote::Remote;
use crate::session::{Session, parse_duration};
use crate::table::Table;
use ringmaster_domain::WallTime;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api::{FileName, time};
use ringmaster_protocol::keys::{KeyInfo, Keys, MakeKey};
use ringmaster_protocol::sharing::SharePermission;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Make one, and print both of its halves: nobody sees the secret one again
    ///
    /// It opens every door: S3 with both halves, and HTTP with the first as username and the second as password. It never
    /// shares, never empties the trash, and does nothing to your account.
    Make {
        /// What it is for, as `ls` shows it
        name: String,
        /// The file or directory that it is bound to; without one it reaches all that you do
        #[arg(value_name = "REMOTE")]
        bound_to: Option<Remote>,
        /// It changes nothing
        #[arg(long)]
        read_only: bool,
        /// For how long it holds; without this until it is revoked
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        ttl: Option<Duration>,
    },
    /// List those that hold
    Ls,
    /// End one: from then on nothing is done by it
    Revoke {
        /// As `ls` shows it
        access_key: String,
    },
}

pub(super) async fn run(command: Command, session: &Session) -> Result<(), CliError> {
    let node = session.directory()?;
    match command {
        Command::Make { name, bound_to, read_only, ttl } => {
            let FileName { file_id, path, owner } = bound_to.map(|entry| entry.name()).unwrap_or_default();
            let permission = if read_only { SharePermission::Read } else { SharePermission::Write };
            let expires_at = ttl.map(end_of);
            let made = node
                .make_key(&MakeKey {
                    name,
                    file_id,
                    path,
                    owner,
                    permission,
                    expires_at,
                    password: None,
                    downloads: None,
                })
                .await?;
            session
                .out
                .answer(&made, |made| format!("access key: {}\nsecret key: {}\n", made.access_key, made.secret_key));
        }
        Command::Ls => session.out.answer(&node.keys().await?, describe),
        Command::Revoke { access_key } => {
            node.revoke_key(&access_key).await?;
            session.out.answer(&serde_json::json!({}), |_| String::new());
        }
    }
    Ok(())
}

/// When a key ends that is made now, as the interface has times.
pub(super) fn end_of(ttl: Duration) -> String {
    let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
    time(WallTime(SharedClock::system().wall_ms().saturating_add(ttl_ms)))
}

fn may(key: &KeyInfo) -> String {
    let mut may = if key.permission == SharePermission::Write { "write" } else { "read" }.to_owned();
    if key.password {
        may.push_str(", with a password");
    }
    if let Some(most) = key.downloads {
        may.push_str(&format!(", {} of {most} times", key.downloaded));
    }
    may
}

fn describe(keys: &Keys) -> String {
    let mut table = Table::with_titles(&[], &["ACCESS KEY", "NAME", "MAY", "IN", "USED", "UNTIL"]);
    for key in &keys.keys {
        let place = match (&key.path, key.file_id) {
            (Some(path), _) => key.owner.as_ref().map_or_else(|| path.clone(), |owner| format!("{owner}:{path}")),
            (None, Some(_)) => "(out of reach)".to_owned(),
            (None, None) => "everywhere".to_owned(),
        };
        table.row(vec![
            key.access_key.clone(),
            key.name.clone(),
            may(key),
            place,
            key.seen_at.as_ref().map_or("never", |seen| seen.split('T').next().unwrap_or(seen)).to_owned(),
            key.expires_at.clone().unwrap_or_default(),
        ]);
    }
    table.render()
}
