//! A file server: its configuration and its `main`.

use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::{Arc, Mutex};

use super::DATA_DIR;
use super::program::Program;
use crate::machine::{Machine, lock};
use crate::scenario::Scenario;
use ringmaster_fileserver::simulation::Settings;
use ringmaster_fileserver::{FileServer, Scrubbing};
use ringmaster_listener::Limits;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::join::SignedToken;
use ringmaster_types::ServerId;

const PORT: u16 = 3051;

pub(crate) struct Server {
    program: Program<Arc<FileServer>>,
    /// Read at each start.
    pub config: Mutex<ServerConfig>,
    id: Arc<Mutex<Option<ServerId>>>,
    started_with: Mutex<Vec<String>>,
}

#[derive(Clone)]
pub(crate) struct ServerConfig {
    /// The peer URLs of directory nodes.
    pub directory: Vec<String>,
    pub join_token: Option<SignedToken>,
    pub pack_below: u64,
    pub scrub: Scrubbing,
}

impl ServerConfig {
    pub(super) fn new(scenario: &Scenario, directory: Vec<String>, join_token: SignedToken) -> Self {
        let scrub = Scrubbing { interval: scenario.timers.scrub, max_rate: 64 << 20 };
        Self { directory, join_token: Some(join_token), pack_below: scenario.storage.pack_below, scrub }
    }
}

impl Deref for Server {
    type Target = Program<Arc<FileServer>>;

    fn deref(&self) -> &Self::Target {
        &self.program
    }
}

impl Server {
    pub(super) fn new(machine: Arc<Machine>, config: ServerConfig) -> Self {
        Self {
            program: Program::new(machine),
            config: Mutex::new(config),
            id: Arc::default(),
            started_with: Mutex::default(),
        }
    }

    /// The id under which it was last admitted, also while it is down.
    pub(crate) fn id(&self) -> Option<ServerId> {
        *lock(&self.id)
    }

    /// The `cluster.directory` of its latest start.
    pub(crate) fn started_with(&self) -> Vec<String> {
        lock(&self.started_with).clone()
    }

    pub(crate) fn start(&self) {
        let ServerConfig { directory, join_token, pack_below, scrub } = lock(&self.config).clone();
        lock(&self.started_with).clone_from(&directory);
        let (advertise, id) =
            (format!("https://{}", SocketAddr::new(self.machine.address, PORT)), Arc::clone(&self.id));
        self.launch(|instance| async move {
            let settings = Settings {
                port: PORT,
                data_dir: DATA_DIR.into(),
                advertise,
                zone: String::new(),
                machine: String::new(),
                directory,
                join_token,
                clock: SharedClock::system(),
                capacity: None,
                pack_below,
                scrub,
                limits: Limits::default(),
            };
            let server = Arc::new(ringmaster_fileserver::simulation::start(settings).await?);
            *lock(&instance.server) = Some(Arc::clone(&server));
            let serving = async {
                let (admitted, _) = server.admitted().await?;
                *lock(&id) = Some(admitted);
                server.stopped().await
            };
            tokio::select! {
                result = serving => result,
                () = instance.terminate.cancelled() => server.shutdown().await,
            }
        });
    }
}
