use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;

use super::secret::SecretArgs;
use crate::error::{CliError, CliExitCode};
use crate::output::Output;
use crate::session::CliSession;
use ringmaster_domain::SecretId;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api::SecretRotationInfo;
use ringmaster_protocol::key_ring::KeyRing;
use ringmaster_protocol::secret::ClusterSecret;

const POLL_INTERVAL: Duration = Duration::from_millis(300);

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
pub(crate) struct KeyRotateArgs {
    /// The secret is compromised: create a new one locally and stop trusting the old one
    #[arg(long)]
    stolen: bool,
    #[command(flatten)]
    secret: SecretArgs,
}

#[derive(Serialize)]
struct ReplacedSecretReport {
    file: PathBuf,
    /// The id of the new secret.
    secret: String,
}

pub(super) async fn run(args: KeyRotateArgs, session: &CliSession) -> Result<(), CliError> {
    let file = args.secret.file()?;
    match (args.stolen, file) {
        (true, Some(file)) => replace_stolen(file, session),
        (true, None) => Err(CliError::usage("--stolen needs the --config or --secret-file of this directory node")),
        (false, Some(_)) => Err(CliError::usage("--config and --secret-file apply only to --stolen")
            .hint("for a normal rotation, log in as an admin and omit them")),
        (false, None) => rotate_and_wait(session).await,
    }
}

fn replace_stolen(file: PathBuf, session: &CliSession) -> Result<(), CliError> {
    let fresh = ClusterSecret::from_bytes(SharedClock::system().random());
    let ring = KeyRing::read(&file)?.after_theft(fresh)?;
    ring.write(&file).map_err(|error| CliError::local(format!("cannot write {}", file.display()), &error))?;
    let secret = ring.ids().iter().map(SecretId::to_string).collect();
    session.out.success(&ReplacedSecretReport { file, secret }, |done| {
        format!(
            "{} has a new secret. Copy this file to all other directory nodes now, manually and not through \
             the cluster. The cluster is unavailable until a majority of them has it.\n",
            done.file.display()
        )
    });
    Ok(())
}

async fn rotate_and_wait(session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let with_hint = |error| {
        let error = CliError::from(error);
        if error.exit == CliExitCode::Unavailable {
            error.hint(
                "the rotation may still be running: check `ringmaster cluster status`, then run this command \
                 again",
            )
        } else {
            error
        }
    };
    let mut change = directory.change_secret().await.map_err(with_hint)?;
    let mut reported = Vec::new();
    while change.under_way {
        tokio::time::sleep(POLL_INTERVAL).await;
        let current = directory.secret_change().await.map_err(with_hint)?;
        // Print the conditions that the rotation waits for only once two consecutive polls have returned them.
        if current.waits_for == change.waits_for && current.waits_for != reported && !session.out.json {
            reported.clone_from(&current.waits_for);
            reported.iter().for_each(|condition| Output::note(format_args!("waiting for {condition}")));
        }
        change = current;
    }
    session.out.success(&change, |_: &SecretRotationInfo| {
        "the cluster secret was rotated; the previous one is no longer valid\n".to_owned()
    });
    Ok(())
}
