//! Tracks the directory nodes, the leader and recent failures, and selects the node for each attempt.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use url::{Host, Url};

use super::error::ClientError;
use super::known_cluster::{KnownCluster, KnownMember};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api::ClusterResponse;
use ringmaster_types::PublicKey;

/// How long a failed node is skipped while others are available. An estimate: one and a half elections.
const FAILURE_COOLDOWN: Duration = Duration::from_secs(1);
/// How many times the cooldown may double for a node that stays unresponsive. It grows because each attempt on such a
/// node wastes most of a second, and a leader that only this client cannot reach would otherwise be tried again and
/// again.
const MAX_DOUBLINGS: u32 = 4;
/// Maximum number of tracked nodes, however many a cluster advertises.
const MAX_NODES: usize = 32;
/// Maximum number of other nodes to probe.
const MAX_OTHERS: usize = 4;

/// The nodes of one cluster, shared by all calls to it. The lock is held for a few instructions, never over an await.
#[derive(Debug)]
pub(super) struct NodeSelector {
    clock: SharedClock,
    /// Whether nodes that the cluster advertises are used in addition to the caller's URLs.
    discovers_nodes: bool,
    /// The caller supplied only `https://` URLs, so secrets are never sent over plain HTTP, whatever a node advertises.
    requires_tls: bool,
    state: Mutex<NodeSelectorState>,
}

#[derive(Debug, Default)]
struct NodeSelectorState {
    /// The caller's URLs come first.
    nodes: Vec<TrackedNode>,
    /// How many URLs the caller supplied.
    supplied: usize,
    /// Index of the node for calls that need no leader.
    current: usize,
    leader: Option<usize>,
    cluster: Option<KnownCluster>,
    /// Members that were added to `cluster` and have not yet been asked to prove their membership.
    new_members: Vec<Url>,
    public_url: Option<Url>,
    /// A node has responded to `GET /cluster`.
    has_learned: bool,
    /// A call has succeeded.
    has_responded: bool,
}

/// Whether a node may receive the user's token. A node that the cluster advertises must first prove its membership by
/// signing a challenge with the cluster's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NodeTrust {
    /// The caller supplied the URL and trusts it.
    Configured,
    Proven,
    Unproven,
}

#[derive(Debug)]
struct TrackedNode {
    url: Url,
    trust: NodeTrust,
    node_id: Option<u64>,
    failed_at: Option<Duration>,
    /// Consecutive attempts without a response.
    missed_responses: u32,
    /// The node presented an untrusted certificate.
    is_distrusted: bool,
}

/// A node chosen for one attempt.
#[derive(Clone, Debug)]
pub(super) struct SelectedNode {
    index: usize,
    pub(super) url: Url,
    /// The node is the last known leader.
    pub(super) is_leader: bool,
    /// The node must prove its membership before it receives a request.
    pub(super) needs_proof: bool,
}

impl NodeSelector {
    /// # Errors
    /// Unless there are 1 to 32 URLs of the form `http://host:port` or `https://host:port`.
    pub(super) fn new(urls: Vec<Url>, discovers_nodes: bool, clock: SharedClock) -> Result<Self, ClientError> {
        let mut nodes: Vec<TrackedNode> = Vec::new();
        for url in urls {
            let url = base(&url).ok_or_else(|| {
                ClientError::usage(format!(
                    "{url} is not a valid directory node URL: write it as http://host:port or https://host:port"
                ))
            })?;
            if nodes.iter().all(|node| node.url != url) {
                nodes.push(TrackedNode::new(url, NodeTrust::Configured));
            }
        }
        if nodes.is_empty() || nodes.len() > MAX_NODES {
            return Err(ClientError::usage("specify 1 to 32 directory node URLs"));
        }
        // Clients start at a random node to spread the read load.
        let current = usize::from(clock.random::<1>()[0]) % nodes.len();
        let requires_tls = nodes.iter().all(|node| node.url.scheme() == "https");
        let state = NodeSelectorState { supplied: nodes.len(), nodes, current, ..NodeSelectorState::default() };
        Ok(Self { clock, discovers_nodes, requires_tls, state: Mutex::new(state) })
    }

    /// Whether more than one node is known.
    pub(super) fn has_multiple(&self) -> bool {
        self.lock().nodes.len() > 1
    }

    /// Whether another node has no recent failure.
    pub(super) fn has_other_healthy(&self, excluded: &SelectedNode) -> bool {
        let now = self.clock.monotonic();
        let state = self.lock();
        state.nodes.iter().enumerate().any(|(index, node)| index != excluded.index && !node.failed_recently(now))
    }

    /// Whether any node has no recent failure.
    pub(super) fn has_healthy(&self) -> bool {
        let now = self.clock.monotonic();
        self.lock().nodes.iter().any(|node| !node.failed_recently(now))
    }

    /// Up to `MAX_OTHERS` other nodes, in selection order.
    pub(super) fn others(&self, excluded: &Url) -> Vec<Url> {
        let state = self.lock();
        let count = state.nodes.len();
        let from_current = (0..count).map(|step| &state.nodes[(state.current + step) % count].url);
        let others = from_current.filter(|url| url.origin() != excluded.origin());
        others.take(MAX_OTHERS).cloned().collect()
    }

    /// Directs calls that need no leader to this node.
    pub(super) fn switch_to(&self, url: &Url) {
        let mut state = self.lock();
        if let Some(index) = state.nodes.iter().position(|node| node.url == *url) {
            state.current = index;
            (state.nodes[index].failed_at, state.nodes[index].missed_responses) = (None, 0);
        }
    }

    /// Directs the next call to another node, because this node knows no leader.
    pub(super) fn advance_past(&self, node: &SelectedNode) {
        let mut state = self.lock();
        if state.current == node.index {
            state.current = (node.index + 1) % state.nodes.len();
        }
    }

    /// Selects the leader if it is preferred and known, otherwise a node without a recent failure.
    pub(super) fn choose(&self, prefer_leader: bool) -> SelectedNode {
        let now = self.clock.monotonic();
        let state = self.lock();
        let usable = |index: usize| state.nodes.get(index).is_some_and(|node| !node.failed_recently(now));
        let leader = state.leader.filter(|index| usable(*index));
        let index = match leader {
            Some(leader) if prefer_leader => leader,
            _ => {
                let count = state.nodes.len();
                let mut from_current = (0..count).map(|step| (state.current + step) % count);
                // If all nodes failed recently, select the one with the oldest failure.
                let longest_ago = || (0..count).min_by_key(|index| state.nodes[*index].failed_at).unwrap_or(0);
                from_current.find(|index| usable(*index)).unwrap_or_else(longest_ago)
            }
        };
        state.nodes[index].chosen(index, leader == Some(index))
    }

    pub(super) fn leader_known(&self) -> bool {
        let now = self.clock.monotonic();
        let state = self.lock();
        state.leader.and_then(|index| state.nodes.get(index)).is_some_and(|node| !node.failed_recently(now))
    }

    /// Records a failed attempt, so that the next call goes to another node. `silent` means that the node did not
    /// respond at all.
    pub(super) fn failed(&self, node: &SelectedNode, silent: bool) {
        let now = self.clock.monotonic();
        let mut state = self.lock();
        if let Some(failed) = state.nodes.get_mut(node.index) {
            failed.missed_responses = if silent { failed.missed_responses.saturating_add(1) } else { 0 };
            failed.failed_at = Some(now);
            // Another host may take over the address of a node that is gone.
            if silent && failed.trust == NodeTrust::Proven {
                failed.trust = NodeTrust::Unproven;
            }
        }
        if state.leader == Some(node.index) {
            state.leader = None;
        }
        if state.current == node.index {
            state.current = (node.index + 1) % state.nodes.len();
        }
    }

    pub(super) fn record_success(&self, node: &SelectedNode) {
        let mut state = self.lock();
        state.has_responded = true;
        if let Some(node) = state.nodes.get_mut(node.index) {
            (node.failed_at, node.missed_responses, node.is_distrusted) = (None, 0, false);
        }
    }

    /// Clears the cached leader after a redirect.
    pub(super) fn forget_leader(&self) {
        self.lock().leader = None;
    }

    /// Records what a trusted or proven node reports about its cluster. Without a `key` no member can be verified, so
    /// none is added.
    pub(super) fn learn(
        &self,
        from: &SelectedNode,
        cluster: &ClusterResponse,
        key: Option<PublicKey>,
        public_url: Option<Url>,
    ) {
        let advertised: Vec<(u64, Url)> = (cluster.nodes.iter().take(MAX_NODES))
            .filter_map(|info| Some((info.node_id, base(&Url::parse(&info.url).ok()?)?)))
            .collect();
        let mut state = self.lock();
        (state.has_learned, state.public_url) = (true, public_url);
        if let Some(node) = state.nodes.get_mut(from.index) {
            node.node_id = Some(cluster.node_id);
            (node.failed_at, node.missed_responses) = (None, 0);
        }
        if let Some(key) = key {
            let mut known = KnownCluster { id: cluster.cluster_id.clone(), key, members: Vec::new() };
            let before = state.cluster.take().filter(|before| before.is_same(&known));
            for (_, url) in &advertised {
                let member = before.iter().flat_map(|before| &before.members).find(|member| member.url == *url);
                if member.is_none() && state.new_members.len() < MAX_NODES {
                    state.new_members.push(url.clone());
                }
                known.members.push(member.cloned().unwrap_or(KnownMember { url: url.clone(), verified: false }));
            }
            self.adopt(&mut state, known);
        }
        for (node_id, url) in &advertised {
            if let Some(node) = state.nodes.iter_mut().find(|node| node.url == *url) {
                node.node_id = Some(*node_id);
            }
        }
        // The first match: a URL that the caller supplied is preferred to the one that the node advertises.
        state.leader =
            cluster.leader_id.and_then(|leader| state.nodes.iter().position(|node| node.node_id == Some(leader)));
    }

    /// Restores cluster information that was saved earlier. The caller's URLs must then prove their membership too,
    /// except for those in `trusted`.
    pub(super) fn restore(&self, cluster: KnownCluster, trusted: &[Url]) {
        let mut state = self.lock();
        for node in state.nodes.iter_mut().filter(|node| !trusted.contains(&node.url)) {
            node.trust = NodeTrust::Unproven;
        }
        self.adopt(&mut state, cluster);
    }

    /// Adds the members that this client may call.
    ///
    /// If none of the caller's URLs is one that a member advertises, the client is behind a proxy or a forwarded port.
    /// On its network, a member's host name may resolve to an unrelated host, which could pass the membership check by
    /// relaying the challenge through the same proxy. Members that advertise a host name are therefore not used in that
    /// case.
    fn adopt(&self, state: &mut NodeSelectorState, cluster: KnownCluster) {
        let is_direct = cluster.members().any(|url| state.nodes[..state.supplied].iter().any(|node| node.url == *url));
        for url in cluster.members().filter_map(base) {
            let is_usable = self.may_call(&url) && (is_direct || !matches!(url.host(), Some(Host::Domain(_))));
            let is_new = state.nodes.iter().all(|node| node.url != url);
            if self.discovers_nodes && is_usable && is_new && state.nodes.len() < MAX_NODES {
                state.nodes.push(TrackedNode::new(url, NodeTrust::Unproven));
            }
        }
        state.cluster = Some(cluster);
    }

    /// The node at `url` has proven its membership.
    pub(super) fn mark_proven(&self, url: &Url) {
        let mut state = self.lock();
        for node in state.nodes.iter_mut().filter(|node| node.url == *url && node.trust == NodeTrust::Unproven) {
            node.trust = NodeTrust::Proven;
        }
        let Some(KnownCluster { members, .. }) = &mut state.cluster else { return };
        match members.iter_mut().find(|member| member.url == *url) {
            Some(member) => member.verified = true,
            None => members.push(KnownMember { url: url.clone(), verified: true }),
        }
    }

    pub(super) fn cluster(&self) -> Option<KnownCluster> {
        self.lock().cluster.clone()
    }

    /// The members that were added since the last call and that this client may call.
    pub(super) fn take_new_members(&self) -> Vec<Url> {
        let mut state = self.lock();
        let mut urls = std::mem::take(&mut state.new_members);
        urls.retain(|url| state.nodes.iter().any(|node| node.url == *url));
        urls
    }

    pub(super) fn has_learned(&self) -> bool {
        self.lock().has_learned
    }

    pub(super) fn has_responded(&self) -> bool {
        self.lock().has_responded
    }

    pub(super) fn public_url(&self) -> Option<Url> {
        self.lock().public_url.clone()
    }

    /// The first node that may receive the token and whose last attempt did not fail, or else the first node.
    pub(super) fn first_working(&self) -> Url {
        let state = self.lock();
        let working = state.nodes.iter().find(|node| node.failed_at.is_none() && node.trust != NodeTrust::Unproven);
        working.unwrap_or(&state.nodes[0]).url.clone()
    }

    /// Whether the scheme of a URL that a node supplied is acceptable.
    pub(super) fn may_call(&self, url: &Url) -> bool {
        url.scheme() == "https" || (url.scheme() == "http" && !self.requires_tls)
    }

    /// Records that a node presented an untrusted certificate. Returns whether all nodes have done so.
    pub(super) fn distrust(&self, url: &Url) -> bool {
        let mut state = self.lock();
        for node in state.nodes.iter_mut().filter(|node| node.url.origin() == url.origin()) {
            node.is_distrusted = true;
        }
        state.nodes.iter().all(|node| node.is_distrusted)
    }

    /// The node that `url` points to, if it is a known one.
    pub(super) fn find_by_url(&self, url: &Url) -> Option<SelectedNode> {
        let (base, state) = (base_of_any_path(url)?, self.lock());
        let index = state.nodes.iter().position(|node| node.url == base)?;
        Some(state.nodes[index].chosen(index, false))
    }

    fn lock(&self) -> MutexGuard<'_, NodeSelectorState> {
        self.state.lock()
    }
}

impl TrackedNode {
    const fn new(url: Url, trust: NodeTrust) -> Self {
        Self { url, trust, node_id: None, failed_at: None, missed_responses: 0, is_distrusted: false }
    }

    fn chosen(&self, index: usize, is_leader: bool) -> SelectedNode {
        SelectedNode { index, url: self.url.clone(), is_leader, needs_proof: self.trust == NodeTrust::Unproven }
    }

    fn failed_recently(&self, now: Duration) -> bool {
        let cooldown = FAILURE_COOLDOWN * (1 << self.missed_responses.saturating_sub(1).min(MAX_DOUBLINGS));
        self.failed_at.is_some_and(|at| now.saturating_sub(at) < cooldown)
    }
}

/// Normalizes a node URL. `None` if anything but `/` follows the port.
fn base(url: &Url) -> Option<Url> {
    let plain = matches!(url.path(), "" | "/") && url.query().is_none() && url.fragment().is_none();
    plain.then(|| base_of_any_path(url)).flatten()
}

fn base_of_any_path(url: &Url) -> Option<Url> {
    if !matches!(url.scheme(), "http" | "https")
        || !url.has_host()
        || !url.username().is_empty()
        || url.password().is_some()
    {
        return None;
    }
    let mut base = url.clone();
    base.set_path("/");
    base.set_query(None);
    base.set_fragment(None);
    Some(base)
}
