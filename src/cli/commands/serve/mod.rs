//! Runs the servers (`directory`, `fileserver` and `serve`), from loading the configuration to shutdown.

mod address;
mod certificate;
mod disk_option;
mod disks;
mod first_start;
mod first_use;
mod folder;
mod joining;
mod mounts;
mod restoring;
pub(super) mod standalone;
mod welcome;

use std::net::SocketAddr;
use std::path::Path;

use anyhow::Context;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, select};
use tokio::net::{TcpListener, TcpSocket};
use tokio::signal::unix::{Signal, SignalKind, signal};

use self::first_use::DataDirUseMarkers;
use super::server_args::ConfigArgs;
use crate::error::CliError;
use crate::systemd;
use crate::{listening, wait_for};
use ringmaster_config::{ConfigError, DirectoryConfig, FileServerConfig, LogFormat, LogSection, TestSection};
use ringmaster_directory::node::SharedNode;
use ringmaster_domain::{ServerUuid, TokenId};
use ringmaster_listener::monitoring::MonitoringListener;
use ringmaster_listener::{ListenerLimits, descriptors};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::join::{AUTOMATIC_TOKEN_BITS, JoinToken, SignedJoinToken};
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_telemetry::{LogLineFormat, start_logging};
use ringmaster_trust::CertificateAuthority;
use ringmaster_types::injected_bug;

/// Lifetime of the join token that `serve` creates for its own file server.
const OWN_TOKEN_TTL_MS: u64 = 60 * 60 * 1000;

/// Handles to await, stop and reload a running server.
struct ServerProcessHandle {
    /// Resolves with the reason if the server stops on its own.
    stopped: BoxFuture<'static, anyhow::Error>,
    /// Stops the server after its in-flight requests have finished.
    stop: BoxFuture<'static, anyhow::Result<()>>,
    /// Reloads the cluster secret and the TLS certificate on SIGHUP. `None` for a file server.
    reload: Option<ringmaster_directory::ReloadHandle>,
    /// Applies `server.data_dirs` on SIGHUP, if the server was started with that key.
    reload_disks: Option<Box<dyn Fn() + Send + Sync>>,
}

impl ServerProcessHandle {
    /// Combines two servers. `self` is stopped first, because its in-flight requests may need `other`.
    fn combine(self, other: Self) -> Self {
        Self {
            stopped: select(self.stopped, other.stopped).map(|result| result.factor_first().0).boxed(),
            stop: Box::pin(async move {
                let result = self.stop.await;
                other.stop.await.and(result)
            }),
            reload: self.reload.or(other.reload),
            reload_disks: self.reload_disks.or(other.reload_disks),
        }
    }
}

pub(super) async fn directory(args: ConfigArgs) -> Result<(), CliError> {
    let config = DirectoryConfig::load(&args.config, ringmaster_config::environment(), &args.flags)
        .map_err(|error| config_error(&args.config, &error))?;
    prepare(&config.log, &config.test)?;
    mounts::MarkedDataDir::for_directory(&args.config, &config.node.data_dir).check()?;
    let first_use = DataDirUseMarkers::for_directory(&args.config, &config);
    first_use.check()?;
    // Handle SIGHUP before starting, so that an early reload does not terminate the node.
    let hang_up = listen_for(SignalKind::hangup())?;
    let started = start_directory(config).await.map(|(running, _)| running);
    serve(started.inspect(|_| first_use.mark()), Some(hang_up)).await
}

pub(super) async fn file_server(args: ConfigArgs) -> Result<(), CliError> {
    let config = FileServerConfig::load(&args.config, ringmaster_config::environment(), &args.flags)
        .map_err(|error| config_error(&args.config, &error))?;
    prepare(&config.log, &config.test)?;
    let hang_up = Some(listen_for(SignalKind::hangup())?);
    if !config.server.data_dirs.is_empty() {
        return serve(
            disks::start(&args.config, config, disks::DiskHostCommand::FileServer { flags: args.flags }).await,
            hang_up,
        )
        .await;
    }
    mounts::MarkedDataDir::for_file_server(&args.config, &config.server.data_dir).check()?;
    let join_token = config.cluster.join_token_file.as_deref().map(read_token).transpose();
    let join_token = join_token.map_err(|error| server_error(&error))?.flatten();
    let first_use = DataDirUseMarkers::for_file_server(&args.config, &config, join_token.as_ref());
    first_use.check()?;
    serve(start_file_server(config, join_token).await.inspect(|_| first_use.mark()), hang_up).await
}

/// For `doctor`: fails if the node would refuse to start because its data directory has been used before and is empty
/// now.
pub(super) fn check_directory_data(path: &Path, config: &DirectoryConfig) -> Result<(), CliError> {
    mounts::MarkedDataDir::for_directory(path, &config.node.data_dir).check()?;
    DataDirUseMarkers::for_directory(path, config).check()
}

/// Like `check_directory_data`, for a file server. Also fails if its join token is unusable.
pub(super) fn check_file_server_data(path: &Path, config: &FileServerConfig) -> Result<(), CliError> {
    let join_token = config.cluster.join_token_file.as_deref().map(read_token).transpose()?.flatten();
    if !config.server.data_dirs.is_empty() {
        return disks::check(path, config);
    }
    mounts::MarkedDataDir::for_file_server(path, &config.server.data_dir).check()?;
    DataDirUseMarkers::for_file_server(path, config, join_token.as_ref()).check()
}

/// Process-wide setup that all servers share.
fn prepare(log: &LogSection, test: &TestSection) -> Result<(), CliError> {
    logging(log)?;
    inject_bug(test);
    descriptors::raise();
    abort_on_consensus_panic();
    Ok(())
}

async fn start_directory(config: DirectoryConfig) -> anyhow::Result<(ServerProcessHandle, SharedNode)> {
    let socket = reserve(config.node.listen, "node.listen")?;
    let s3 = config.s3.listen.map(|listen| reserve(listen, "s3.listen")).transpose()?;
    let peer_listener = bind(config.node.peer_listen, "node.peer_listen").await?.into_std()?;
    let monitoring = bind_metrics(config.metrics_listen(), config.metrics_token_file()).await?;
    let clock = SharedClock::system();
    let options = ringmaster_directory::DirectoryOptions {
        config,
        clock,
        socket,
        s3,
        peer_listener,
        monitoring,
        doors: ringmaster_api::ROUTERS,
    };
    let node = ringmaster_directory::start(options).await?;
    let (mut stopped, reload, state) = (node.stopped(), Some(node.reload()), node.node());
    let running = ServerProcessHandle {
        reload,
        reload_disks: None,
        stopped: Box::pin(async move {
            let message = stopped.wait_for(Option::is_some).await.ok().and_then(|message| message.clone());
            anyhow::anyhow!(message.unwrap_or_else(|| "the node stopped unexpectedly: see its log".to_owned()))
        }),
        stop: Box::pin(async move {
            node.shutdown().await;
            Ok(())
        }),
    };
    Ok((running, state))
}

async fn file_server_options(
    config: &FileServerConfig,
    join_token: Option<SignedJoinToken>,
) -> anyhow::Result<ringmaster_fileserver::FileServerOptions> {
    Ok(ringmaster_fileserver::FileServerOptions {
        listener: bind(config.server.listen, "server.listen").await?,
        data_dir: config.server.data_dir.clone(),
        advertise: config.server.advertise().as_str().to_owned(),
        zone: config.server.zone.clone(),
        machine: config.server.machine.clone(),
        directory: config.cluster.directory.iter().map(|url| url.as_str().to_owned()).collect(),
        join_token,
        clock: SharedClock::system(),
        capacity: config.server.capacity,
        pack_below: config.store.pack_below,
        limits: ListenerLimits::of_file_server(config),
        scrub: ringmaster_fileserver::ScrubOptions { interval: config.scrub.interval, max_rate: config.scrub.max_rate },
        monitoring: bind_metrics(config.metrics_listen(), config.metrics_token_file()).await?,
    })
}

async fn start_file_server(
    config: FileServerConfig,
    join_token: Option<SignedJoinToken>,
) -> anyhow::Result<ServerProcessHandle> {
    let options = file_server_options(&config, join_token).await?;
    let server = std::sync::Arc::new(ringmaster_fileserver::start(options).await?);
    let watched = server.clone();
    Ok(ServerProcessHandle {
        stopped: Box::pin(async move {
            let outcome = watched.stopped().await;
            outcome.err().unwrap_or_else(|| anyhow::anyhow!("the file server stopped unexpectedly: see its log"))
        }),
        stop: Box::pin(async move { server.shutdown().await }),
        reload: None,
        reload_disks: None,
    })
}

/// The token with which a file server of `serve` joins.
fn own_token(secret: &ClusterSecret, replaces: Option<ServerUuid>) -> anyhow::Result<SignedJoinToken> {
    let clock = SharedClock::system();
    let ends_ms = clock.wall_ms().saturating_add(OWN_TOKEN_TTL_MS);
    let authority = CertificateAuthority::new(secret)?.public();
    let id = TokenId(clock.random_u128() | AUTOMATIC_TOKEN_BITS);
    Ok(JoinToken { authority, id, ends_ms, replaces }.sign(secret))
}

/// Returns `None` if the file is missing: a token may be deleted once the file server has joined.
fn read_token(file: &Path) -> anyhow::Result<Option<SignedJoinToken>> {
    let text = match ringmaster_platform::local::read_secret(file) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("cannot read the join token {}", file.display())),
    };
    text.parse().map(Some).with_context(|| format!("{} does not contain a join token", file.display()))
}

/// Binds a listener. Call it before anything on disk is modified.
async fn bind(address: SocketAddr, key: &str) -> anyhow::Result<TcpListener> {
    TcpListener::bind(address).await.map_err(|error| cannot_listen(address, key, &error))
}

async fn bind_metrics(listen: SocketAddr, token_file: Option<&Path>) -> anyhow::Result<MonitoringListener> {
    MonitoringListener::new(bind(listen, "metrics.listen").await?, token_file)
}

/// Binds a socket that starts listening later.
fn reserve(address: SocketAddr, key: &str) -> anyhow::Result<TcpSocket> {
    listening::reserve(address).map_err(|error| cannot_listen(address, key, &error))
}

fn cannot_listen(address: SocketAddr, key: &str, error: &std::io::Error) -> anyhow::Error {
    let (problem, fix) = listening::explain(address, key, error);
    anyhow::anyhow!("{problem}; {fix}")
}

/// Runs a server until SIGTERM or SIGINT, or until it stops on its own. If `hang_up` is given, SIGHUP triggers a
/// reload.
///
/// Readiness is reported to systemd as soon as a directory node listens. Serving needs a quorum, and a unit must not
/// fail because another machine is down. `/readyz` reports whether the node can serve.
async fn serve(started: anyhow::Result<ServerProcessHandle>, mut hang_up: Option<Signal>) -> Result<(), CliError> {
    let ServerProcessHandle { mut stopped, stop, reload, reload_disks } =
        started.map_err(|error| server_error(&error))?;
    let mut terminate = listen_for(SignalKind::terminate())?;
    let mut interrupt = listen_for(SignalKind::interrupt())?;
    systemd::notify("READY=1");
    loop {
        tokio::select! {
            reason = &mut stopped => return Err(server_error(&reason)),
            name = stop_signal(&mut terminate, &mut interrupt) => {
                tracing::info!(signal = name, "stopping");
                break;
            }
            () = wait_for(&mut hang_up) => {
                systemd::notify("RELOADING=1");
                if let Some(reload) = &reload {
                    reload.now().await;
                }
                match &reload_disks {
                    Some(reload_disks) => reload_disks(),
                    None if reload.is_none() => tracing::warn!("nothing to reload: a change of `server.data_dir` needs a restart"),
                    None => {}
                }
                systemd::notify("READY=1");
            }
        }
    }
    systemd::notify("STOPPING=1");
    tokio::select! {
        result = stop => result.map_err(|error| server_error(&error)),
        // A second signal skips the graceful shutdown.
        _ = stop_signal(&mut terminate, &mut interrupt) => {
            Err(CliError::refused("stopped at the second signal, without finishing the requests in flight"))
        }
    }
}

fn listen_for(kind: SignalKind) -> Result<Signal, CliError> {
    signal(kind).map_err(|error| CliError::local("cannot listen for signals", &error))
}

async fn stop_signal(terminate: &mut Signal, interrupt: &mut Signal) -> &'static str {
    tokio::select! {
        _ = terminate.recv() => "SIGTERM",
        _ = interrupt.recv() => "SIGINT",
    }
}

/// Aborts the process if a Raft thread panics, so that the other nodes take over. Otherwise the node would keep
/// responding without taking part in consensus. A panic in a request fails only that request.
fn abort_on_consensus_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        if std::thread::current().name().is_some_and(|name| name.starts_with("raft")) {
            std::process::abort();
        }
    }));
}

fn inject_bug(test: &TestSection) {
    if let Some(bug) = test.plant {
        tracing::error!(%bug, "`test.plant` has injected a bug into this process: it loses data; use it only in tests");
        injected_bug::set(bug);
    }
}

fn logging(log: &LogSection) -> Result<(), CliError> {
    let lines = match log.format {
        LogFormat::Text => LogLineFormat::Text,
        LogFormat::Json => LogLineFormat::Json,
    };
    start_logging(lines, &log.level).map_err(|error| CliError::usage(format!("{error:#}")))
}

fn config_error(path: &Path, error: &ConfigError) -> CliError {
    CliError::usage(format!("{} is invalid:\n  {}", path.display(), error.lines().join("\n  ")))
}

/// Includes the full chain of causes, because a server's fatal error is reported only here.
fn server_error(error: &anyhow::Error) -> CliError {
    CliError::refused(format!("{error:#}"))
}
