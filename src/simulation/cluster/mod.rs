//! The machines of a run and the servers on them, each on a machine of its own or on one of its drives.
//!
//! This module starts and stops programs. It does not decide when, and does not restart one that has exited.

mod member;
mod node;
mod program;
mod server;
mod waivers;

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use fastrand::Rng;
use parking_lot::Mutex;

pub(crate) use self::member::SimMember;
pub(crate) use self::node::{RESERVE_BYTES, SimNode};
pub(crate) use self::server::SimFileServer;
use self::server::SimFileServerConfig;
use self::waivers::GuaranteeWaivers;
use crate::machine::{SimMachine, SimProcess};
use crate::network::SimNetwork;
use crate::scenario::{Scenario, WEEK};
use ringmaster_client::{ClientError, DirectoryClient as Client};
use ringmaster_protocol::accounts::SignupRequest;
use ringmaster_protocol::admin::{JoinTokenRequest, PolicyChange};
use ringmaster_protocol::join::SignedJoinToken;
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_protocol::setup::SetupCode;

/// The data directory of every server, on its own simulated disk.
pub(crate) const DATA_DIR: &str = "/simulated/data";
pub(crate) const ADMIN: &str = "admin";
/// The password of every account.
pub(crate) const PASSWORD: &str = "violet-kayak-drizzle-82";

pub(crate) struct SimCluster {
    pub scenario: Scenario,
    pub network: SimNetwork,
    pub secret: ClusterSecret,
    pub waivers: GuaranteeWaivers,
    /// The administrator's process, on a machine that never fails.
    pub admin: Arc<SimProcess>,
    admin_token: Mutex<Option<String>>,
    machines: Mutex<MachineRegistry>,
}

struct MachineRegistry {
    random: Rng,
    /// Every machine that was ever created, which keeps it alive.
    all: Vec<Arc<SimMachine>>,
    nodes: Vec<Arc<SimNode>>,
    servers: Vec<Arc<SimFileServer>>,
    last_node: u8,
    last_server: u8,
}

impl MachineRegistry {
    fn add(&mut self, name: String, subnet: u8, number: u8, network: &SimNetwork) -> Arc<SimMachine> {
        let machine =
            SimMachine::new(name, IpAddr::V4(Ipv4Addr::new(10, 0, subnet, number)), network, self.random.fork());
        self.all.push(Arc::clone(&machine));
        machine
    }

    fn add_client(&mut self, name: String, network: &SimNetwork) -> Arc<SimProcess> {
        let number = u8::try_from(self.all.len() + 1).expect("a run has few machines");
        self.add(name, 3, number, network).launch()
    }
}

impl SimCluster {
    /// Starts the scenario's directory nodes on a network of their own, with no account and no file server.
    pub(crate) fn form(scenario: Scenario, mut random: Rng) -> Arc<Self> {
        let network = SimNetwork::new(random.fork());
        let secret = format!("{:032x}{:032x}", random.u128(..), random.u128(..));
        let (all, nodes, servers) = Default::default();
        let mut machines = MachineRegistry { random, all, nodes, servers, last_node: 0, last_server: 0 };
        let cluster = Arc::new(Self {
            secret: ClusterSecret::parse(&secret).expect("64 hex digits"),
            admin: machines.add_client(ADMIN.to_owned(), &network),
            waivers: GuaranteeWaivers::default(),
            admin_token: Mutex::default(),
            machines: Mutex::new(machines),
            network,
            scenario,
        });
        let nodes: Vec<_> = (0..cluster.scenario.nodes).map(|_| cluster.new_node()).collect();
        for node in &nodes {
            let config = &mut node.config.lock().cluster;
            (config.members, config.join) = (nodes.iter().map(|node| node.member()).collect(), false);
        }
        nodes.iter().for_each(|node| node.start());
        cluster
    }

    /// Creates the administrator's account, sets the scenario's policy, and waits until its file servers are admitted.
    pub(crate) async fn set_up(&self) -> anyhow::Result<()> {
        let is_ready = |node: &Arc<SimNode>| node.inspect(|node| node.handle().status().ready) == Some(true);
        wait_until("the nodes are ready", || self.nodes().iter().all(is_ready)).await?;
        let code = SetupCode::of(&self.secret).to_string();
        let signup =
            SignupRequest { username: ADMIN.into(), password: PASSWORD.into(), setup_code: Some(code), invite: None };
        self.as_admin(|client| async move { client.signup(&signup).await }).await.context("cannot sign up")?;
        self.log_in().await?;
        let policy = policy(&self.scenario);
        self.as_admin(|client| async move { client.set_policy(&policy).await })
            .await
            .context("cannot set the policy")?;
        for number in 0..self.scenario.servers {
            let max_disks = self.scenario.max_disks;
            let disks = if number == 0 { max_disks } else { self.machines.lock().random.u8(1..=max_disks) };
            self.new_server(self.join_token().await?, disks).start();
        }
        wait_until("the file servers are admitted", || self.servers().iter().all(|server| server.id().is_some())).await
    }

    /// Opens the session that [`Self::as_admin`] uses.
    pub(crate) async fn log_in(&self) -> Result<(), ClientError> {
        let login = self.as_admin(|client| async move { client.login(ADMIN, PASSWORD).await }).await?;
        *self.admin_token.lock() = Some(login.token);
        Ok(())
    }

    pub(crate) fn admin_token(&self) -> Option<String> {
        self.admin_token.lock().clone()
    }

    /// Makes calls as the administrator, with the production client and its retries.
    pub(crate) async fn as_admin<T, F>(&self, calls: impl FnOnce(Client) -> F + Send + 'static) -> T
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let urls = self.nodes().iter().map(|node| node.url().parse().expect("a URL")).collect();
        let token = self.admin_token();
        let calls = async move { calls(Client::new(urls, token).expect("valid URLs and token")).await };
        match self.admin.run(calls).await {
            Some(result) => result,
            // The calls have panicked, which fails the run.
            None => std::future::pending().await,
        }
    }

    pub(crate) async fn join_token(&self) -> Result<SignedJoinToken, ClientError> {
        let request = JoinTokenRequest { ttl_ms: Some(WEEK.as_millis() as u64), replace: None };
        Ok(self.as_admin(|client| async move { client.join_token(&request).await }).await?.token)
    }

    /// The nodes that have not been retired, whether they run or not.
    pub(crate) fn nodes(&self) -> Vec<Arc<SimNode>> {
        self.machines.lock().nodes.clone()
    }

    /// The file servers that have not been retired, whether they run or not.
    pub(crate) fn servers(&self) -> Vec<Arc<SimFileServer>> {
        self.machines.lock().servers.clone()
    }

    /// The nodes and file servers that have not been retired.
    pub(crate) fn members(&self) -> Vec<SimMember> {
        let machines = self.machines.lock();
        machines.nodes.iter().map(SimMember::from).chain(machines.servers.iter().map(SimMember::from)).collect()
    }

    /// Every machine, also those of clients and retired ones.
    pub(crate) fn machines(&self) -> Vec<Arc<SimMachine>> {
        self.machines.lock().all.clone()
    }

    pub(crate) fn is_retired(&self, machine: &SimMachine) -> bool {
        !self.members().iter().any(|member| member.is_on(machine))
    }

    /// Gives every file server the addresses of the current nodes, for its next start.
    pub(crate) fn update_configurations(&self) {
        let nodes = self.nodes();
        for server in self.servers() {
            server.config.lock().directory = nodes.iter().map(|node| node.member().peer.as_str().to_owned()).collect();
        }
    }

    /// The running node that considers itself the leader of the highest term.
    pub(crate) fn leader(&self) -> Option<Arc<SimNode>> {
        let term = |node: &SimNode| {
            let status = node.inspect(|directory| directory.handle().status())?;
            (status.leader?.0 == node.id).then_some(status.term)
        };
        let leaders = self.nodes().into_iter().filter_map(|node| Some((term(&node)?, node)));
        leaders.max_by_key(|(term, _)| *term).map(|(_, node)| node)
    }

    /// Creates a node with the next id, configured to join the others. It is not started.
    pub(crate) fn new_node(&self) -> Arc<SimNode> {
        let mut machines = self.machines.lock();
        machines.last_node += 1;
        let id = machines.last_node;
        let machine = machines.add(format!("node-{id}"), 1, id, &self.network);
        let others = machines.nodes.iter().map(|node| node.member()).collect();
        let node = Arc::new(SimNode::new(id.into(), machine, &self.scenario, others, self.secret.text()));
        machines.nodes.push(Arc::clone(&node));
        node
    }

    /// Creates a machine with a file server on each of its empty disks, and returns the first. It is not started.
    pub(crate) fn new_server(&self, join_token: SignedJoinToken, disks: u8) -> Arc<SimFileServer> {
        let mut machines = self.machines.lock();
        machines.last_server += 1;
        let number = machines.last_server;
        let machine = machines.add(format!("server-{number}"), 2, number, &self.network);
        let directory = machines.nodes.iter().map(|node| node.member().peer.as_str().to_owned()).collect();
        let config = SimFileServerConfig::new(&self.scenario, machine.address, directory, join_token);
        let servers = SimFileServer::on(machine, config, disks);
        machines.servers.extend(servers.iter().cloned());
        Arc::clone(&servers[0])
    }

    /// Starts a process for a user, on a machine of its own.
    pub(crate) fn new_client(&self, name: String) -> Arc<SimProcess> {
        self.machines.lock().add_client(name, &self.network)
    }

    /// Kills the process on a machine, and forgets its node or file server. A drive is ejected, and its machine runs on
    /// while it has another.
    pub(crate) fn retire(&self, machine: &SimMachine) {
        note!(machine.name, "is retired");
        machine.eject();
        machine.kill();
        machine.chassis().iter().filter(|chassis| chassis.drives().is_empty()).for_each(|chassis| chassis.kill());
        let mut machines = self.machines.lock();
        machines.nodes.retain(|node| node.machine.address != machine.address);
        machines.servers.retain(|server| server.machine.address != machine.address);
    }
}

fn policy(Scenario { storage, timers, .. }: &Scenario) -> PolicyChange {
    let ms = |duration: Duration| Some(duration.as_millis() as u64);
    PolicyChange {
        extent_bytes: Some(storage.extent_bytes),
        part_min_bytes: Some(storage.part_min_bytes),
        versions_keep: Some(storage.versions_keep),
        trash_ms: ms(if storage.has_trash { WEEK } else { Duration::ZERO }),
        receipt_ttl_ms: ms(timers.receipt_ttl),
        ..PolicyChange::default()
    }
}

/// Polls `is_done` for up to `limit`, and returns its last result.
pub(crate) async fn happens_within(limit: Duration, mut is_done: impl FnMut() -> bool) -> bool {
    let waiting = async {
        while !is_done() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(limit, waiting).await.is_ok()
}

/// Waits for a step of the setup, during which there are no faults.
async fn wait_until(what: &str, is_done: impl Fn() -> bool) -> anyhow::Result<()> {
    anyhow::ensure!(happens_within(Duration::from_secs(30), is_done).await, "timed out waiting until {what}");
    Ok(())
}
