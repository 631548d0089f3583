//! Tests of complete nodes with real sockets and disks, and a state machine of registers.

mod commits;
mod crashes;
mod failover;
mod forming;
mod free_space;
mod membership;
mod messages;
mod pipelining;
mod reads;
mod replicas;
mod rollback;
mod slots;
mod snapshots;
mod sockets;

use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::machine::tests::Registers;
use super::{
    ClusterMember, ConsensusHandle, ConsensusOptions, ConsensusStatus, ConsensusTuning, LogRetention, PeerService,
    ProposeError, ReadError,
};
use ringmaster_domain::terms::Policy;
use ringmaster_domain::{Fault, NodeId, ReadStore, Table};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_trust::{CertificateAuthority, MemberCredentials, MemberIdentity};

/// Far longer than any step takes, even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Responds with the caller's id, followed by the request.
struct Echo;

impl PeerService for Echo {
    fn serve(&self, from: NodeId, request: Bytes) -> BoxFuture<'static, Result<Bytes, String>> {
        async move {
            if request.is_empty() {
                Err("an empty request".into())
            } else {
                Ok([from.to_string().as_bytes(), &request].concat().into())
            }
        }
        .boxed()
    }
}

/// Nodes 1, 2, … in directories of their own. Dropping the cluster stops them.
struct Cluster {
    dir: tempfile::TempDir,
    members: Vec<ClusterMember>,
    /// The number of nodes that form the cluster. The others wait to be added.
    initial_members: u64,
    listeners: Vec<Option<TcpListener>>,
    nodes: Vec<Option<ConsensusHandle>>,
    tuning: ConsensusTuning,
}

/// Credentials for a node of the cluster whose secret is the byte `secret`, repeated.
fn credentials(secret: u8, node: u64) -> MemberCredentials {
    let authority = CertificateAuthority::new(&ClusterSecret::from_bytes([secret; 32])).unwrap();
    MemberCredentials::issued(&authority, MemberIdentity::Directory(NodeId(node)), &SharedClock::system()).unwrap()
}

impl Cluster {
    /// Binds the ports of `count` nodes without starting them.
    fn of(count: u64, tuning: ConsensusTuning) -> Self {
        Self::with_spares(count, 0, tuning)
    }

    fn with_spares(initial_members: u64, spares: u64, tuning: ConsensusTuning) -> Self {
        let count = initial_members + spares;
        let listeners: Vec<TcpListener> = (0..count).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
        let members = listeners
            .iter()
            .zip(1..)
            .map(|(listener, id)| ClusterMember {
                id: NodeId(id),
                url: format!("http://user.invalid/{id}"),
                peer: format!("https://{}", listener.local_addr().unwrap()),
            })
            .collect();
        let nodes = (0..count).map(|_| None).collect();
        let listeners = listeners.into_iter().map(Some).collect();
        Self { dir: tempfile::tempdir().unwrap(), members, initial_members, listeners, nodes, tuning }
    }

    async fn started(count: u64, tuning: ConsensusTuning) -> Self {
        let mut cluster = Self::of(count, tuning);
        for id in 1..=count {
            cluster.start(id).await;
        }
        cluster.leader().await;
        cluster
    }

    fn data_dir(&self, id: u64) -> PathBuf {
        self.dir.path().join(format!("node-{id}"))
    }

    async fn options(&mut self, id: u64) -> ConsensusOptions {
        let address = self.members[id as usize - 1].peer.trim_start_matches("https://").to_owned();
        let peer_listener = match self.listeners[id as usize - 1].take() {
            Some(listener) => listener,
            None => until(|| TcpListener::bind(&address).ok()).await,
        };
        let member = &self.members[id as usize - 1];
        ConsensusOptions {
            node_id: member.id,
            data_dir: self.data_dir(id),
            peer_listener,
            url: member.url.clone(),
            peer_url: member.peer.clone(),
            cluster_name: "test".into(),
            members: self.members[..self.initial_members as usize].to_vec(),
            join: id > self.initial_members,
            credentials: credentials(7, id),
            others: None,
            policy: Policy::default(),
            clock: SharedClock::system(),
            tuning: self.tuning.clone(),
        }
    }

    async fn try_start(&mut self, options: ConsensusOptions) -> anyhow::Result<ConsensusHandle> {
        super::handle::start(options.into_setup()?, Arc::new(Echo), Arc::new(Registers)).await
    }

    /// Starts or restarts a node. Retries while the previous instance still holds the data directory.
    async fn start(&mut self, id: u64) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let options = self.options(id).await;
            match self.try_start(options).await {
                Ok(handle) => {
                    self.nodes[id as usize - 1] = Some(handle);
                    return;
                }
                Err(error) if Instant::now() < deadline && error.to_string().contains("in use by") => {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                Err(error) => panic!("node {id}: {error:#}"),
            }
        }
    }

    /// Ends a node as a crash would: nothing is handed over, nothing is flushed.
    fn kill(&mut self, id: u64) {
        self.nodes[id as usize - 1] = None;
    }

    /// Removes the state of a stopped node. This is the extreme case of a power failure that loses all unsynced writes.
    async fn lose_state(&mut self, id: u64) {
        let data = self.data_dir(id);
        // A killed node releases its files a moment later.
        until(|| super::formation::NodeDataDir::acquire(&data).ok()).await;
        std::fs::remove_dir_all(data.join("state")).unwrap();
    }

    fn node(&self, id: u64) -> &ConsensusHandle {
        self.nodes[id as usize - 1].as_ref().expect("it runs")
    }

    fn running(&self) -> impl Iterator<Item = &ConsensusHandle> {
        self.nodes.iter().flatten()
    }

    /// Waits until all running nodes agree on a running leader whose leadership has begun, and returns its id.
    async fn leader(&self) -> u64 {
        until(|| {
            let mut leaders: Vec<Option<NodeId>> = self.running().map(|node| node.status().leader).collect();
            leaders.dedup();
            let [Some(leader)] = leaders.as_slice() else { return None };
            let handle = self.nodes[leader.0 as usize - 1].as_ref()?;
            handle.metrics().is_leader.then_some(leader.0)
        })
        .await
    }

    async fn follower(&self) -> u64 {
        let leader = self.leader().await;
        self.running().map(|node| node.status().node_id.0).find(|id| *id != leader).unwrap()
    }
}

async fn until<T>(mut condition: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(value) = condition() {
            return value;
        }
        assert!(Instant::now() < deadline, "it did not come about in time");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn until_status(node: &ConsensusHandle, condition: impl Fn(&ConsensusStatus) -> bool) -> ConsensusStatus {
    until(|| Some(node.status()).filter(&condition)).await
}

/// Sets a register, which is idempotent.
async fn set(node: &ConsensusHandle, key: &str, value: &str) -> Result<u64, ProposeError> {
    let response = node.propose_bytes(format!("{key}={value}").into(), true).await?;
    Ok(u64::from_be_bytes(response.as_ref().try_into().unwrap()))
}

fn read_register(store: &dyn ReadStore, key: &str) -> Result<Option<String>, Fault> {
    Ok(store.get(Table::Entries, key.as_bytes())?.map(|value| String::from_utf8(value).unwrap()))
}

/// Reads a register, and retries while the node has no leader or lags.
async fn get(node: &ConsensusHandle, key: &str) -> Option<String> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let key = key.to_owned();
        match node.read(move |store| read_register(store, &key)).await {
            Err(ReadError::NoLeader(_) | ReadError::Lagging(_)) if Instant::now() < deadline => {}
            value => return value.unwrap(),
        }
    }
}
