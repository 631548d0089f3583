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

/// Between two looks at how far it is.
const PAUSE: Duration = Duration::from_millis(300);

/// Give the cluster another secret, while it runs
///
/// Each directory node gets the new one into its `cluster.secret_file`, and each file server another certificate. Users notice
/// nothing. It goes on by itself where this command is broken off; run it again to see how far it is.
///
/// After a directory node was stolen use --stolen, on one of the others: the thief has the secret, so the new one is written into
/// the file of this machine alone, and you bring that file to the other directory nodes. All sessions, access keys, links and
/// invitations end, and file servers need new join tokens. The steps are in docs/operate/operations.md.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Somebody else has the secret: make another one here, and believe the old one no more
    #[arg(long)]
    stolen: bool,
    #[command(flatten)]
    secret: SecretArgs,
}

#[derive(Serialize)]
struct Stolen {
    file: PathBuf,
    /// What the new secret is called.
    secret: String,
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let file = args.secret.file()?;
    match (args.stolen, file) {
        (true, Some(file)) => after_theft(file, session),
        (true, None) => Err(CliError::usage("give --config or --secret-file: the file of this directory node")),
        (false, Some(_)) => Err(CliError::usage("--config and --secret-file are for --stolen")
            .hint("without it the directory nodes change their files themselves: log in as an admin")),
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
            "{} has a new secret. Bring this file to all other directory nodes now, by hand and not through the cluster: \
             until most have it, nobody is served\n",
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
            error.hint("the change may go on: look with ringmaster cluster status, and run this again")
        } else {
            error
        }
    };
    let mut change = directory.change_secret().await.map_err(unsure)?;
    let mut said = Vec::new();
    while change.under_way {
        tokio::time::sleep(PAUSE).await;
        let now = directory.secret_change().await.map_err(unsure)?;
        // What is over within a moment is nobody's business.
        if now.waits_for == change.waits_for && now.waits_for != said && !session.out.json {
            said.clone_from(&now.waits_for);
            said.iter().for_each(|what| Output::note(format_args!("waits for {what}")));
        }
        change = now;
    }
    session.out.done(&change, |_: &SecretChange| {
        "the cluster has another secret, and the one before opens nothing any more\n".to_owned()
    });
    Ok(())
}
