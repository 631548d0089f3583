//! Joins this machine to an existing cluster. It authenticates with the cluster secret, so no admin login is needed.

use std::io::{ErrorKind::InvalidData, Write as _};
use std::time::{Duration, Instant};

use url::{Host, Url};

use super::address::ServeAddress;
use super::folder::{ServeFolder, remove_marker};
use crate::commands::cluster::describe_progress;
use crate::error::CliError;
use crate::output::Output;
use crate::session::CliSession;
use ringmaster_client::{ClientError, ClientErrorKind, ClientTimeouts, DirectoryClient};
use ringmaster_config::DirectoryConfig;
use ringmaster_protocol::admin::{AddMemberRequest, MembersResponse};
use ringmaster_protocol::key_ring::KeyRing;
use ringmaster_protocol::problem::Code;
use ringmaster_trust::UsersCa;

const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// How long failures are retried as transient, because a node may have only just started to listen.
const RETRY_PERIOD: Duration = Duration::from_secs(10);
/// Timeout for probing a port that may be the wrong one.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the cluster's nodes and an unused node id. `seed_url` is the client URL or the peer URL of any node.
///
/// The nodes' addresses go into the new configuration, so one of them must work from here. A node that has just moved
/// lists its old address for a moment.
pub(super) async fn discover_members(
    session: &CliSession,
    seed_url: &Url,
    ring: &KeyRing,
) -> Result<MembersResponse, CliError> {
    let started = Instant::now();
    loop {
        let found = list_members(session, seed_url, ring).await?;
        let peers: Vec<Url> = found.members.iter().filter_map(|member| member.peer.parse().ok()).collect();
        let listed = peers.iter().map(Url::authority).collect::<Vec<_>>().join(", ");
        let client = session.operator(peers, ring)?;
        if let Ok(Ok(found)) = tokio::time::timeout(PROBE_TIMEOUT, client.members()).await {
            return Ok(found);
        }
        if started.elapsed() > RETRY_PERIOD {
            return Err(CliError::unavailable(format!("cannot join: the cluster's nodes do not respond at {listed}"))
                .hint(
                    "start them with an --at address that this machine can reach, and open their ports in the firewall",
                ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn list_members(session: &CliSession, seed_url: &Url, ring: &KeyRing) -> Result<MembersResponse, CliError> {
    let with_scheme = |scheme: &str| {
        let mut url = seed_url.clone();
        // Changing the scheme would also change a default port.
        let _ = url.set_scheme(scheme).and_then(|()| url.set_port(seed_url.port_or_known_default()));
        url
    };
    let unreachable = |error: ClientError| {
        CliError::from(error)
            .without_hints()
            .about("cannot join")
            .hint("check that `ringmaster serve --at ADDRESS` is running there, and that no firewall blocks its ports")
    };
    match session.operator(vec![with_scheme("https")], ring)?.members().await {
        Err(error) if is_untrusted(&error) => {}
        result => return result.map_err(unreachable),
    }
    // Either the secret is wrong, or this is the client port, which reveals the peer URL to a holder of the secret.
    let write_error = |error| CliError::local("cannot write a temporary file", &error);
    let mut own_ca = tempfile::NamedTempFile::new().map_err(write_error)?;
    own_ca.write_all(UsersCa::new(ring.first())?.certificate().as_bytes()).map_err(write_error)?;
    let ca_file = session.given_ca_file()?.unwrap_or_else(|| own_ca.path().to_owned());
    let peer_url = async |scheme: &str, retry_for: Duration| {
        let limits = ClientTimeouts { retry_for, ..session.limits() };
        DirectoryClient::with_authority(vec![with_scheme(scheme)], None, limits, Some(&ca_file))?
            .member_url(ring.first())
            .await
    };
    let peer = match peer_url("https", session.limits().retry_for).await {
        Ok(peer) => peer,
        Err(_) => peer_url("http", PROBE_TIMEOUT).await.ok().flatten(),
    };
    if let Some(peer) = peer {
        return session.operator(vec![peer], ring)?.members().await.map_err(unreachable);
    }
    Err(CliError::refused(format!("cannot join {}: it does not accept this cluster secret", seed_url.authority()))
        .hint("pass --secret-file a copy of cluster.secret from that machine's folder")
        .hint("if the secret is right, pass --join the URL that the start message of that machine shows"))
}

fn is_untrusted(error: &ClientError) -> bool {
    matches!(error.kind(), ClientErrorKind::Local(InvalidData))
}

/// # Errors
/// When this machine would listen on loopback while the cluster is on a network.
pub(super) fn check_is_reachable(address: &ServeAddress, cluster: &MembersResponse) -> Result<(), CliError> {
    let is_remote = |member: &AddMemberRequest| match member.peer.parse::<Url>().as_ref().map(Url::host) {
        Ok(Some(Host::Ipv4(ip))) => !ip.is_loopback(),
        Ok(Some(Host::Ipv6(ip))) => !ip.is_loopback(),
        Ok(Some(Host::Domain(name))) => name != "localhost",
        _ => false,
    };
    if address.is_loopback() && cluster.members.iter().any(is_remote) {
        return Err(CliError::usage(format!("the cluster's machines cannot reach this one at {}", address.ip))
            .hint("add --at with the address of this machine; `ip address` lists them"));
    }
    Ok(())
}

/// Adds this node to the cluster unless it has already joined, and prints the next steps.
pub(super) async fn join(
    session: &CliSession,
    folder: &ServeFolder,
    config: &DirectoryConfig,
    ring: &KeyRing,
) -> Result<(), CliError> {
    if !folder.joining().exists() {
        return Ok(());
    }
    let members = config.cluster.members.iter().map(|member| member.peer.as_str().parse());
    let members = members.collect::<Result<Vec<Url>, _>>().map_err(|error| CliError::usage(error.to_string()))?;
    let others = session.operator(members, ring)?;
    let this = AddMemberRequest {
        node_id: config.node.id,
        url: config.node.advertise().as_str().to_owned(),
        peer: config.node.peer_advertise().as_str().to_owned(),
    };
    let (mut last_message, mut refused_since) = (String::new(), None);
    loop {
        match others.take_in(&this).await {
            Ok(progress) if progress.done => break,
            Ok(progress) => {
                let message = describe_progress(&progress);
                if message != last_message {
                    Output::note(&message);
                    last_message = message;
                }
            }
            Err(error) if error.code() == Some(Code::InvalidRequest) => {
                if refused_since.get_or_insert_with(Instant::now).elapsed() > RETRY_PERIOD {
                    return Err(CliError::from(error)
                        .about("this machine has not joined")
                        .hint(format!("the other machines must be able to reach {}: check the firewall", this.peer))
                        .hint("then stop this process and run the same command again"));
                }
            }
            // Another machine is joining, or there is no leader.
            Err(error) => tracing::debug!(%error, "this node has not joined yet"),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    remove_marker(&folder.joining())?;
    let count = others.members().await?.members.len();
    Output::note(&match count {
        2 => "This machine has joined. The cluster still depends on the first machine: add a third one, and then any one \
              may fail."
            .to_owned(),
        _ => format!(
            "This machine has joined. The cluster has {count} directory nodes; `ringmaster status` shows which failures \
             it survives."
        ),
    });
    Ok(())
}
