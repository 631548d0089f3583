use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;

use super::secret::SecretArgs;
use crate::error::{CliError, Exit};
use crate::output::Output;
use crate::session::Session;
use ringmaster_domain::SecretId;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api::SecretChange;
use ringmaster_protocol::key_ring::KeyRing;
use ringmaster_protocol::secret::ClusterSecret;

const PAUSE: Duration = Duration::from_millis(300);

/// Rotate the cluster secret (not access keys) while the cluster runs
///
/// Each directory node writes the new secret to its `cluster.secret_file`, and each file server gets a new
/// certificate. Users are not affected. The rotation continues if this command is interrupted; run it again to follow
/// the progress.
///
/// If a directory node was stolen or compromised, run this with --stolen on another one. The new secret is then
/// written only to this machine's file, which you must copy to the other directory nodes. All sessions, access keys,
/// links and invitations are revoked, and file servers need new join tokens. See docs/operate/operations.md.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The secret is compromised: create a new one locally and stop trusting the old one
    #[arg(long)]
    stolen: bool,
    #[command(flatten)]
    secret: SecretArgs,
}

#[derive(Serialize)]
struct Stolen {
    file: PathBuf,
    /// The id of the new secret.
    secret: String,
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let file = args.secret.file()?;
    match (args.stolen, file) {
        (true, Some(file)) => after_theft(file, session),
        (true, None) => Err(CliError::usage("--stolen needs the --config or --secret-file of this directory node")),
        (false, Some(_)) => Err(CliError::usage("--config and --secret-file apply only to --stolen")
            .hint("for a normal rotation, log in as an admin and omit them")),
        (false, None) => follow(session).await,
    }
}

fn after_theft(file: PathBuf, session: &Session) -> Result<(), CliError> {
    let fresh = ClusterSecret::from_bytes(SharedClock::system().random());
    let ring = KeyRing::read(&file)?.after_theft(fresh)?;
    ring.write(&file).map_err(|error| CliError::local(format!("cannot write {}", file.display()), &error))?;
    let secret = ring.ids().iter().map(SecretId::to_string).collect();
    session.out.done(&Stolen { file, secret }, |done| {
        format!(
            "{} has a new secret. Copy this file to all other directory nodes now, manually and not through \
             the cluster. The cluster is unavailable until a majority of them has it.\n",
            done.file.display()
        )
    });
    Ok(())
}

async fn follow(session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    let unsure = |error| {
        let error = CliError::from(error);
        if error.exit == Exit::Unavailable {
            error.hint(
                "the rotation may still be running: check `ringmaster cluster status`, then run this command \
                 again",
            )
        } else {
            error
        }
    };
    let mut change = directory.change_secret().await.map_err(unsure)?;
    let mut said = Vec::new();
    while change.under_way {
        tokio::time::sleep(PAUSE).await;
        let now = directory.secret_change().await.map_err(unsure)?;
        // Report only waits that last for two polls.
        if now.waits_for == change.waits_for && now.waits_for != said && !session.out.json {
            said.clone_from(&now.waits_for);
            said.iter().for_each(|what| Output::note(format_args!("waiting for {what}")));
        }
        change = now;
    }
    session.out.done(&change, |_: &SecretChange| {
        "the cluster secret was rotated; the previous one is no longer valid\n".to_owned()
    });
    Ok(())
}
