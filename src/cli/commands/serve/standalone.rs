//! `serve`: a directory node and a file server in one process, with nothing to configure. By itself it is a complete
//! cluster for one machine; others may join it.

use std::convert::Infallible;
use std::time::Duration;

use tokio::signal::unix::SignalKind;

use super::address::{ServeAddress, check_ports};
use super::certificate::SelfIssuedCertificate;
use super::first_start::FirstStartSetup;
use super::folder::{ServeEndpoint, ServeFolder, ServeSetupMode};
use super::mounts::{self, MarkedDataDir};
use super::{
    disk_option, disks, joining, listen_for, prepare, restoring, serve, server_error, start_directory, welcome,
};
use crate::commands::server_args::{DEFAULT_PORT, ServeArgs};
use crate::error::CliError;
use crate::output::Output;
use crate::session::CliSession;
use crate::systemd;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::key_ring::KeyRing;

/// How long the file server of a first start waits for its directory node. A third of systemd's default start timeout.
const FIRST_START_WAIT: Duration = Duration::from_secs(30);

pub(crate) async fn run(args: ServeArgs, session: &CliSession) -> Result<(), CliError> {
    let folder = ServeFolder::new(&args.folder)?;
    let backup = restoring::pending(&args, &folder)?;
    // Read before the folder is created, so that a mistake leaves nothing behind.
    let is_new = if folder.is_set_up() { folder.unclaimed().exists() } else { args.join.is_none() };
    let first_start =
        if is_new && backup.is_none() { FirstStartSetup::from_environment()? } else { FirstStartSetup::default() };
    if folder.is_set_up() {
        update(&folder, &args).await?;
    } else {
        set_up(&folder, &args, session).await?;
    }
    disk_option::save(&folder, &args)?;
    let (config, file_server) = folder.read()?;
    prepare(&config.log, &config.test)?;
    let has_disks = !file_server.server.data_dirs.is_empty();
    let files_path = if has_disks { folder.files() } else { file_server.server.data_dir.clone() };
    let index = MarkedDataDir::for_directory(&folder.directory(), &config.node.data_dir);
    let files = MarkedDataDir::for_file_server(&folder.file_server(), &files_path);
    let is_joining = folder.joining().exists();
    let is_first_start = folder.unclaimed().exists() || is_joining;
    mounts::mark_earlier_use(&index, &files, !is_first_start);
    index.check()?;
    // Each of several disks is checked when it is opened.
    if !has_disks {
        files.check()?;
    }
    let ring = KeyRing::read(&config.cluster.secret_file)?;
    let secret = ring.first();
    let certificate = SelfIssuedCertificate::from_config(folder.path(), &config);
    let issued_by = certificate.as_ref().map(SelfIssuedCertificate::issue).transpose()?;
    // Handle SIGHUP only if it can be a request to reload. Otherwise it means that the terminal was closed, and should
    // end the process.
    let reloads = config.tls().is_some() || has_disks || systemd::is_listening();
    let hang_up = reloads.then(|| listen_for(SignalKind::hangup())).transpose()?;
    if let Some(backup) = backup {
        match restoring::run(&backup, &args, &folder, (config, file_server), session).await? {}
    }
    let (running, node) = start_directory(config.clone()).await.map_err(|error| server_error(&error))?;
    // Block open signups for now if the server is new on a network, because its client port opens before the policy is
    // changed to require invitations.
    node.pause_open_signups(welcome::is_newly_exposed(&folder, &config));
    node.set_being_set_up(is_new);
    index.mark();
    let mut forming = Box::pin(async {
        joining::join(session, &folder, &config, &ring).await?;
        if is_first_start {
            welcome::wait_for_logins(&node).await;
        }
        welcome::restrict_signups(&folder, &config, &node).await?;
        node.pause_open_signups(false);
        welcome::wait_for_address(&config, &node).await;
        Ok::<(), CliError>(())
    });
    // Delay the file server until the cluster has formed and has recorded this node's new address. It would otherwise
    // log failed requests.
    let waits = is_first_start || welcome::has_moved(&config, &node);
    let formed = if waits { tokio::time::timeout(FIRST_START_WAIT, &mut forming).await.ok() } else { None };
    let file_server_url = file_server.server.advertise();
    let welcoming = async {
        let formed = match formed {
            Some(formed) => formed,
            None => forming.await,
        };
        let printed = async {
            formed?;
            if is_joining {
                welcome::wait_for_file_server(&node, file_server_url.as_str()).await;
            }
            welcome::print(&folder, (&config, &node), secret, certificate.as_ref(), &first_start, &session.out).await
        };
        if let Err(error) = printed.await {
            Output::note(&error);
        }
        node.set_being_set_up(false);
        if let (Some(certificate), Some(secret_id)) = (&certificate, issued_by) {
            certificate.renew(secret_id).await;
        }
        std::future::pending::<Infallible>().await
    };
    let started = disks::start_in(&folder, file_server, &config.cluster.secret_file, &node).await;
    if started.is_ok() && !has_disks {
        files.mark();
    }
    tokio::select! {
        biased;
        result = serve(started.map(|server| running.combine(server)), hang_up) => result,
        never = welcoming => match never {},
    }
}

/// Applies the options to an existing folder.
async fn update(folder: &ServeFolder, args: &ServeArgs) -> Result<(), CliError> {
    let listen = folder.read()?.0.node.listen;
    if let Some(requested) = args.port.filter(|requested| *requested != listen.port()) {
        return Err(CliError::usage(format!("{} is configured for port {}", folder.path().display(), listen.port()))
            .hint(format!("omit --port {requested}, or change the ports in the two .toml files there")));
    }
    let Some(host) = &args.at else { return Ok(()) };
    let configured = ServeAddress { ip: listen.ip(), name: None };
    // `resolve` rejects a wildcard address such as `0.0.0.0`. Accept it anyway if the user has already put it in the
    // configuration.
    let address = if host.to_string() == configured.host() { configured } else { ServeAddress::resolve(host).await? };
    folder.move_to(&address, args.insecure)
}

/// Creates the folder, for a new cluster or for one more machine of an existing one. Everything is checked first, so
/// that a mistaken command leaves nothing behind.
async fn set_up(folder: &ServeFolder, args: &ServeArgs, session: &CliSession) -> Result<(), CliError> {
    folder.check_is_empty()?;
    disk_option::check_new(folder, args)?;
    let address = match &args.at {
        Some(host) => ServeAddress::resolve(host).await?,
        None => ServeAddress::LOOPBACK,
    };
    let endpoint = ServeEndpoint { address, port: args.port.unwrap_or(DEFAULT_PORT), insecure: args.insecure };
    // The environment may override the addresses. Then `ServeFolder::set_up` checks them, once the configuration is
    // complete.
    if !ringmaster_config::environment().iter().any(|(name, _)| name.ends_with("LISTEN")) {
        check_ports(endpoint.sockets(), "--port")?;
    }
    let (Some(at), Some(file)) = (&args.join, &args.secret_file) else {
        let clock = SharedClock::system();
        let secret = format!("{:032x}{:032x}\n", clock.random_u128(), clock.random_u128());
        return folder.set_up(&endpoint, &secret, ServeSetupMode::NewCluster);
    };
    let found = joining::discover_members(session, at, &KeyRing::read(file)?).await?;
    joining::check_is_reachable(&endpoint.address, &found)?;
    let text = ringmaster_platform::local::read_secret(file)
        .map_err(|error| CliError::local(format!("cannot read {}", file.display()), &error))?;
    folder.set_up(&endpoint, &text, ServeSetupMode::Joining { id: found.free_id, members: found.members })
}
