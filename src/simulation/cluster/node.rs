//! A directory node: its configuration and its `main`.

use std::io::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use parking_lot::Mutex;

use super::DATA_DIR;
use super::program::ServerProgram;
use crate::machine::SimMachine;
use crate::scenario::Scenario;
use ringmaster_config::{BaseUrl, DirectoryConfig, InitialMember, MemberUrl};
use ringmaster_directory::DirectoryServer;
use ringmaster_platform::fs;

const USERS_PORT: u16 = 3041;
const S3_PORT: u16 = 3042;
const PEER_PORT: u16 = 3141;
/// `storage.reserve`.
pub(crate) const RESERVE_BYTES: u64 = 1 << 20;
const LIFECYCLE_DAY: Duration = Duration::from_millis(500);
const SECRET_FILE: &str = "/simulated/etc/cluster.secret";

pub(crate) struct SimNode {
    pub id: u64,
    program: ServerProgram<DirectoryServer>,
    /// Read at each start.
    pub config: Mutex<DirectoryConfig>,
    /// The text of the secret file, which is installed where it is missing.
    secret: String,
}

impl Deref for SimNode {
    type Target = ServerProgram<DirectoryServer>;

    fn deref(&self) -> &Self::Target {
        &self.program
    }
}

impl SimNode {
    pub(super) fn new(
        id: u64,
        machine: Arc<SimMachine>,
        scenario: &Scenario,
        others: Vec<InitialMember>,
        secret: String,
    ) -> Self {
        let mut config = config(id, machine.address, scenario);
        (config.cluster.members, config.cluster.join) = (others, true);
        Self { id, program: ServerProgram::new(machine), config: Mutex::new(config), secret }
    }

    /// For example `http://10.0.1.2:3041`.
    pub(crate) fn url(&self) -> String {
        self.member().url.as_str().to_owned()
    }

    pub(crate) fn s3_address(&self) -> SocketAddr {
        SocketAddr::new(self.machine.address, S3_PORT)
    }

    pub(crate) fn member(&self) -> InitialMember {
        let at = |port: u16| SocketAddr::new(self.machine.address, port);
        InitialMember { id: self.id, url: BaseUrl::of(at(USERS_PORT), false), peer: MemberUrl::of(at(PEER_PORT)) }
    }

    /// The index of the last entry that the node has applied, if it is up.
    pub(crate) fn applied_index(&self) -> Option<u64> {
        self.inspect(|directory| ringmaster_consensus::simulation::state(directory.handle()).applied_index())?
    }

    pub(crate) fn start(&self) {
        let (config, secret) = (self.config.lock().clone(), self.secret.clone());
        self.launch(|instance| async move {
            install(Path::new(SECRET_FILE), &secret).context("cannot install the secret")?;
            let directory = ringmaster_directory::simulation::start(config, ringmaster_api::ROUTERS).await?;
            let mut stopped = directory.stopped();
            *instance.server.lock() = Some(directory);
            let reason = tokio::select! {
                reason = stopped.wait_for(Option::is_some) => reason.ok().and_then(|reason| reason.clone()),
                () = instance.terminate.cancelled() => None,
            };
            if let Some(reason) = reason {
                return Err(anyhow!(reason));
            }
            let directory = instance.server.lock().take();
            directory.expect("it was stored above").shutdown().await;
            Ok(())
        });
    }
}

fn install(path: &Path, text: &str) -> std::io::Result<()> {
    if fs::exists(path) {
        return Ok(());
    }
    let (folder, temporary) = (path.parent().unwrap_or(path), path.with_extension("installing"));
    fs::make_folders(folder, 0o700)?;
    let mut file = fs::create_private(&temporary)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    fs::sync_folder(folder)
}

/// The configuration of a node that is its cluster's only member.
fn config(id: u64, address: IpAddr, scenario: &Scenario) -> DirectoryConfig {
    let (listen, peer) = (SocketAddr::new(address, USERS_PORT), SocketAddr::new(address, PEER_PORT));
    let required = [
        "insecure=true".to_owned(),
        format!("node.id={id}"),
        format!("node.data_dir={DATA_DIR}"),
        format!("node.listen={listen}"),
        format!("node.peer_listen={peer}"),
        format!("cluster.secret_file={SECRET_FILE}"),
        format!(r#"cluster.members=[{{id={id},url="http://{listen}",peer="https://{peer}"}}]"#),
    ];
    let mut config = DirectoryConfig::load(Path::new("/dev/null"), [], &required).expect("a valid configuration");
    let Scenario { storage, timers, .. } = scenario;
    config.s3.listen = Some(SocketAddr::new(address, S3_PORT));
    config.connections.max = Some(1024);
    config.replication.copies = storage.copies;
    config.replication.min_copies = storage.min_copies;
    config.replication.interval = timers.repair_interval;
    config.garbage.linger = timers.linger;
    config.garbage.grace = timers.grace;
    config.garbage.quarantine = timers.quarantine;
    config.garbage.inventory = timers.inventory;
    config.detection.heartbeat = timers.heartbeat;
    config.detection.dead_after = timers.dead_after;
    config.detection.lone_after = timers.lone_after;
    config.detection.out_after = timers.out_after;
    config.storage.file_cache = storage.file_cache_bytes;
    config.storage.reserve = Some(RESERVE_BYTES);
    config.test.lifecycle_day = LIFECYCLE_DAY;
    config.logins.address_signups = 10_000;
    config.raft.heartbeat = timers.raft_heartbeat;
    config.raft.election_min = timers.election_min;
    config.raft.election_max = timers.election_max;
    config.raft.snapshot_after = scenario.snapshot_after;
    config.raft.snapshot_piece = scenario.snapshot_piece_bytes;
    if scenario.purges_log {
        (config.raft.keep_log, config.raft.keep_log_for) = (0, Duration::ZERO);
    }
    config
}
