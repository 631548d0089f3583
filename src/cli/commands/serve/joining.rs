//! One more machine for a cluster that is there: by its cluster secret, so without an admin.

use std::time::{Duration, Instant};

use url::Url;

use super::folder::Folder;
use crate::commands::cluster::sentence;
use crate::commands::secret::strangers_hint;
use crate::error::CliError;
use crate::output::Output;
use crate::session::Session;
use ringmaster_config::DirectoryConfig;
use ringmaster_protocol::admin::{AddMember, Members};
use ringmaster_protocol::key_ring::KeyRing;
use ringmaster_protocol::problem::Code;

/// Between two looks at how far it is.
const PAUSE: Duration = Duration::from_millis(300);
/// For so long a refusal may be of the moment: this node has just begun to listen.
const REFUSED: Duration = Duration::from_secs(10);

/// The nodes that are there, and an id for this one.
pub(super) async fn ask(session: &Session, at: &Url, ring: &KeyRing) -> Result<Members, CliError> {
    session.operator(vec![at.clone()], ring)?.members().await.map_err(strangers_hint)
}

/// Has this node taken in, where it is not yet, and says what comes next.
pub(super) async fn join(
    session: &Session,
    folder: &Folder,
    config: &DirectoryConfig,
    ring: &KeyRing,
) -> Result<(), CliError> {
    if !folder.joining().exists() {
        return Ok(());
    }
    let members = config.cluster.members.iter().map(|member| member.peer.as_str().parse());
    let members = members.collect::<Result<Vec<Url>, _>>().map_err(|error| CliError::usage(error.to_string()))?;
    let others = session.operator(members, ring)?;
    let this = AddMember {
        node_id: config.node.id,
        url: config.node.advertise().as_str().to_owned(),
        peer: config.node.peer_advertise().as_str().to_owned(),
    };
    let (mut said, mut refused_since) = (String::new(), None);
    loop {
        match others.take_in(&this).await {
            Ok(progress) if progress.done => break,
            Ok(progress) => {
                let now = sentence(&progress);
                if now != said {
                    Output::note(&now);
                    said = now;
                }
            }
            Err(error) if error.code() == Some(Code::InvalidRequest) => {
                if refused_since.get_or_insert_with(Instant::now).elapsed() > REFUSED {
                    return Err(error.into());
                }
            }
            // Another machine is just being taken in, or nobody leads.
            Err(error) => tracing::debug!(%error, "this node is not taken in yet"),
        }
        tokio::time::sleep(PAUSE).await;
    }
    std::fs::remove_file(folder.joining())
        .map_err(|error| CliError::local(format!("cannot remove {}", folder.joining().display()), &error))?;
    let count = others.members().await?.members.len();
    Output::note(&match count {
        2 => "this machine has joined. The cluster still depends on the first machine: start a third one the same way, and \
              then any one may fail"
            .to_owned(),
        _ => format!("this machine has joined, as one of {count}. `ringmaster health` shows which failures the cluster survives"),
    });
    Ok(())
}
