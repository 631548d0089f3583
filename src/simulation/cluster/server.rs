//! A file server: its configuration and its `main`. The file servers on the drives of one machine share both.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use parking_lot::Mutex;

use super::DATA_DIR;
use super::program::{ProgramInstance, ServerProgram};
use crate::machine::SimMachine;
use crate::scenario::Scenario;
use crate::world;
use ringmaster_fileserver::simulation::{self as fileserver, FileServerSettings};
use ringmaster_fileserver::{FileServer, MultiDiskServer, ScrubOptions};
use ringmaster_listener::ListenerLimits;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::join::SignedJoinToken;
use ringmaster_types::ServerId;

const PORT: u16 = 3051;
/// The interval at which a process with several file servers polls their status.
const POLL: Duration = Duration::from_millis(50);

/// The id under which each machine or drive was last admitted.
type AdmittedServerIds = Arc<Mutex<BTreeMap<IpAddr, ServerId>>>;

pub(crate) struct SimFileServer {
    /// Its drive, or its machine if that has only one disk.
    pub machine: Arc<SimMachine>,
    program: Arc<ServerProgram<FileServerHandle>>,
    /// Read at each start.
    pub config: Arc<Mutex<SimFileServerConfig>>,
    ids: AdmittedServerIds,
    started_with: Arc<Mutex<Vec<String>>>,
}

pub(crate) enum FileServerHandle {
    One(Arc<FileServer>),
    Several(Arc<MultiDiskServer>),
}

#[derive(Clone)]
pub(crate) struct SimFileServerConfig {
    /// The peer URLs of directory nodes.
    pub directory: Vec<String>,
    pub join_token: Option<SignedJoinToken>,
    pub pack_below: u64,
    pub scrub: ScrubOptions,
    zone: String,
}

impl SimFileServerConfig {
    pub(super) fn new(
        scenario: &Scenario,
        address: IpAddr,
        directory: Vec<String>,
        join_token: SignedJoinToken,
    ) -> Self {
        let scrub = ScrubOptions { interval: scenario.timers.scrub, max_rate: 64 << 20 };
        let zone = scenario.zone_of(address).map(|zone| format!("zone-{zone}")).unwrap_or_default();
        Self { directory, join_token: Some(join_token), pack_below: scenario.storage.pack_below, scrub, zone }
    }
}

impl Deref for SimFileServer {
    type Target = ServerProgram<FileServerHandle>;

    fn deref(&self) -> &Self::Target {
        &self.program
    }
}

impl SimFileServer {
    /// Creates one file server for each disk.
    pub(super) fn on(machine: Arc<SimMachine>, config: SimFileServerConfig, disks: u8) -> Vec<Arc<Self>> {
        let holders: Vec<_> = match disks {
            1 => vec![Arc::clone(&machine)],
            _ => (0..disks).map(|_| machine.add_drive()).collect(),
        };
        let (program, config) = (Arc::new(ServerProgram::new(machine)), Arc::new(Mutex::new(config)));
        let (ids, started_with) = (AdmittedServerIds::default(), Arc::default());
        let server = |machine| Self {
            machine,
            program: Arc::clone(&program),
            config: Arc::clone(&config),
            ids: Arc::clone(&ids),
            started_with: Arc::clone(&started_with),
        };
        holders.into_iter().map(server).map(Arc::new).collect()
    }

    /// The machine that its process runs on.
    pub(crate) fn chassis(&self) -> &Arc<SimMachine> {
        &self.program.machine
    }

    /// The id under which it was last admitted, also while it is down.
    pub(crate) fn id(&self) -> Option<ServerId> {
        self.ids.lock().get(&self.machine.address).copied()
    }

    /// The `cluster.directory` of its latest start.
    pub(crate) fn started_with(&self) -> Vec<String> {
        self.started_with.lock().clone()
    }

    /// The bytes and the number of copies, according to the server's own counters.
    pub(crate) fn totals(&self) -> Option<(u64, u64)> {
        self.inspect(|running| match running {
            FileServerHandle::One(server) => fileserver::totals(server),
            FileServerHandle::Several(disks) => {
                server_on(disks, &self.machine).and_then(|server| fileserver::totals(&server))
            }
        })?
    }

    /// Starts the process of its machine.
    pub(crate) fn start(&self) {
        let SimFileServerConfig { directory, join_token, pack_below, scrub, zone } = self.config.lock().clone();
        self.started_with.lock().clone_from(&directory);
        let (address, drives, ids) = (self.chassis().address, self.chassis().drives(), Arc::clone(&self.ids));
        if drives.len() > 1 {
            world::count(world::CounterGroup::Scenario, "file server started with several disks");
        }
        self.launch(|instance| async move {
            let settings = FileServerSettings {
                port: PORT,
                data_dir: DATA_DIR.into(),
                advertise: format!("https://{}", SocketAddr::new(address, PORT)),
                zone,
                machine: String::new(),
                directory,
                join_token,
                clock: SharedClock::system(),
                capacity: None,
                pack_below,
                scrub,
                limits: ListenerLimits::default(),
            };
            match drives.is_empty() {
                true => run_one(settings, address, &instance, &ids).await,
                false => run_several(settings, &drives, &instance, &ids).await,
            }
        });
    }
}

async fn run_one(
    settings: FileServerSettings,
    address: IpAddr,
    instance: &ProgramInstance<FileServerHandle>,
    ids: &AdmittedServerIds,
) -> anyhow::Result<()> {
    let server = Arc::new(fileserver::start(settings).await?);
    *instance.server.lock() = Some(FileServerHandle::One(Arc::clone(&server)));
    let serving = async {
        let (admitted, _) = server.admitted().await?;
        ids.lock().insert(address, admitted);
        server.stopped().await
    };
    tokio::select! {
        result = serving => result,
        () = instance.terminate.cancelled() => server.shutdown().await,
    }
}

async fn run_several(
    settings: FileServerSettings,
    drives: &[Arc<SimMachine>],
    instance: &ProgramInstance<FileServerHandle>,
    ids: &AdmittedServerIds,
) -> anyhow::Result<()> {
    let data_dirs = drives.iter().map(|drive| drive.mounted(DATA_DIR)).collect();
    let disks = Arc::new(fileserver::start_disks(settings, data_dirs).await?);
    *instance.server.lock() = Some(FileServerHandle::Several(Arc::clone(&disks)));
    let mut servers: Vec<Option<Arc<FileServer>>> = vec![None; drives.len()];
    while instance.terminate.run_until_cancelled(tokio::time::sleep(POLL)).await.is_some() {
        for (drive, server) in drives.iter().zip(&mut servers) {
            // The process reopens a disk whose server has stopped, so no supervisor would notice.
            if let Some(outcome) = server.as_ref().and_then(|server| server.stopped().now_or_never())
                && !drive.has_had_fault()
            {
                world::fail("file server exits without a cause", format_args!("{}: {outcome:?}", drive.name));
            }
            *server = server_on(&disks, drive).or(server.take());
            let admitted = server.as_ref().and_then(|server| server.epoch().and(server.server_id()));
            ids.lock().extend(admitted.map(|id| (drive.address, id)));
        }
    }
    disks.shutdown().await
}

fn server_on(disks: &MultiDiskServer, drive: &SimMachine) -> Option<Arc<FileServer>> {
    let data_dir = drive.mounted(DATA_DIR);
    disks.servers().into_iter().find_map(|(dir, server)| (dir == data_dir).then_some(server))
}
