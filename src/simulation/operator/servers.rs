//! Adding, draining, removing and restarting file servers, as "File servers" in `docs/operate/operations.md` describes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use tokio::time::sleep;

use super::{POLL, SimOperator};
use crate::checks;
use crate::cluster::{SimFileServer, SimMember};
use crate::scenario::{Scenario, WEEK};
use crate::world::{self, millis};
use ringmaster_protocol::admin::{DrainRequest, JoinTokenRequest, RestartRequest};
use ringmaster_protocol::api::{ServerInfo, ServerStateName};
use ringmaster_protocol::problem::Code;
use ringmaster_types::ServerId;

/// File servers that a run may gain, apart from replacements for lost ones.
const MAX_ADDED_SERVERS: u32 = 3;
/// How long a server that holds the last copies of an unreadable blob is waited for. It cannot be emptied.
const BLOCKED_LIMIT: Duration = Duration::from_secs(10);

/// The ring that the administrator is working towards, so that concurrent tasks never leave fewer file servers than
/// `copies`.
pub(super) struct IntendedRing {
    /// A lower bound for the machines that stay, including the replacements for lost ones.
    pub servers: u64,
    /// The highest value that `copies` may have now.
    pub copies: u32,
    draining: BTreeSet<ServerId>,
    spare_machines: u32,
}

impl IntendedRing {
    pub(super) const fn new(scenario: &Scenario) -> Self {
        Self {
            servers: scenario.servers,
            copies: scenario.storage.copies,
            draining: BTreeSet::new(),
            spare_machines: MAX_ADDED_SERVERS,
        }
    }
}

impl SimOperator<'_> {
    pub(super) async fn grow_ring(&self) -> Option<()> {
        {
            let mut plan = self.ring.lock();
            plan.spare_machines = plan.spare_machines.checked_sub(1)?;
        }
        self.add_server().await;
        self.ring.lock().servers += 1;
        Some(())
    }

    async fn add_server(&self) {
        let request = || JoinTokenRequest { ttl_ms: Some(WEEK.as_millis() as u64), replace: None };
        let created = self.retry_until_ok(move |client| async move { client.join_token(&request()).await }).await;
        let server = self.cluster.new_server(created.token, 1);
        self.faults.supervisor.revive(&SimMember::from(&server));
        self.faults.focus_on(&SimMember::from(&server));
        while server.id().is_none() {
            sleep(POLL).await;
        }
    }

    /// Switches a server off as soon as it is reported as drained.
    pub(super) async fn remove_server(&self, random: &mut Rng) -> Option<()> {
        let has_spare = || {
            let plan = self.ring.lock();
            plan.servers > plan.copies.into()
        };
        if !has_spare() {
            self.grow_ring().await?;
        }
        let (server, id) = has_spare().then(|| self.choose_for_drain(random))??;
        self.ring.lock().servers -= 1;
        let began = world::now();
        while !self.cluster.is_retired(&server.machine) {
            if self.keep_draining(id).await?.drained && !self.cluster.is_retired(&server.machine) {
                checks::switching_off(&server.machine);
                let off = self.faults.supervisor.hold(&SimMember::from(&server));
                if random.bool() {
                    self.faults.supervisor.stop(&SimMember::from(&server)).await;
                }
                self.cluster.retire(&server.machine);
                // The machine may have other drives.
                drop(off);
                return self.forget_server(id).await;
            }
            if self.may_be_blocked(began) {
                self.cancel_drain(id).await;
                self.ring.lock().servers += 1;
                return None;
            }
            sleep(millis(random, 50..=400)).await;
        }
        None
    }

    pub(super) async fn drain_and_cancel(&self, random: &mut Rng) -> Option<()> {
        let (_, id) = self.choose_for_drain(random)?;
        self.drain(id, false).await?;
        self.wait(millis(random, 0..=4000)).await;
        self.cancel_drain(id).await;
        Some(())
    }

    /// Drains all disks of a machine for a while, even if too few machines remain. The drain then has to wait.
    pub(super) async fn drain_machine(&self, random: &mut Rng) -> Option<()> {
        let (first, id) = self.choose_for_drain(random)?;
        let others =
            self.cluster.servers().into_iter().filter(|other| other.chassis().address == first.chassis().address);
        let mut ids = vec![id];
        ids.extend(others.filter_map(|other| other.id()).filter(|id| self.ring.lock().draining.insert(*id)));
        for id in &ids {
            self.drain(*id, false).await;
        }
        self.wait(millis(random, 500..=4000)).await;
        for id in ids {
            self.cancel_drain(id).await;
        }
        Some(())
    }

    fn choose_for_drain(&self, random: &mut Rng) -> Option<(Arc<SimFileServer>, ServerId)> {
        let server = random.choice(self.cluster.servers())?;
        let id = server.id().filter(|id| self.ring.lock().draining.insert(*id))?;
        self.faults.focus_on(&SimMember::from(&server));
        self.faults.before_copies_are_dropped(random);
        Some((server, id))
    }

    /// The server as `ring status` shows it, once its drain has begun. `None` if it has been removed.
    async fn keep_draining(&self, id: ServerId) -> Option<ServerInfo> {
        let shown = self.list_servers().await.into_iter().find(|server| server.server_id == id.0)?;
        if shown.leaving { Some(shown) } else { self.drain(id, false).await }
    }

    async fn drain(&self, id: ServerId, cancel: bool) -> Option<ServerInfo> {
        note!("operator", "{} file server {id}", if cancel { "cancels the drain of" } else { "drains" });
        loop {
            let drain = move || DrainRequest { server_id: id.0, cancel };
            match self.call(move |client| async move { client.drain(&drain()).await }).await {
                Ok(server) => return Some(server),
                Err(error) if error.code() == Some(Code::NotFound) => return None,
                Err(_) => sleep(POLL).await,
            }
        }
    }

    async fn cancel_drain(&self, id: ServerId) {
        self.drain(id, true).await;
        self.ring.lock().draining.remove(&id);
    }

    /// Cancels the drains that a rewind of the index has brought back.
    pub(super) async fn cancel_drains(&self) {
        if self.cluster.scenario.rewinds() {
            for server in self.list_servers().await.iter().filter(|server| server.leaving) {
                self.cancel_drain(ServerId(server.server_id)).await;
            }
        }
    }

    pub(super) async fn replace_server(&self, lost: ServerId, random: &mut Rng) -> Option<()> {
        self.wait(millis(random, 0..=3000)).await;
        self.add_server().await;
        self.forget_server(lost).await
    }

    /// Runs `ring remove` until the copies of a stopped server have been rebuilt.
    async fn forget_server(&self, id: ServerId) -> Option<()> {
        let began = world::now();
        loop {
            match self.call(move |client| async move { client.remove_server(id.0).await }).await {
                Err(error) if error.code() != Some(Code::NotFound) => sleep(POLL * 3).await,
                _ => return Some(()),
            }
            if self.may_be_blocked(began) {
                return None;
            }
        }
    }

    fn may_be_blocked(&self, since: Duration) -> bool {
        self.stop.is_cancelled() && self.cluster.waivers.has_unreadable_blobs() && world::now() > since + BLOCKED_LIMIT
    }

    pub(super) async fn restart_server(&self, random: &mut Rng) -> Option<()> {
        let server = random.choice(self.cluster.servers())?;
        let (server_id, within_ms) = (server.id()?.0, random.u64(500..=5000));
        let announced =
            self.call(move |client| async move { client.restart(&RestartRequest { server_id, within_ms }).await });
        announced.await.ok()?;
        let _off = self.faults.supervisor.stop(&SimMember::from(&server)).await;
        self.wait(millis(random, 0..=4000)).await;
        Some(())
    }

    /// Restarts the file servers that missed the replacement of every node they knew, with the current
    /// `cluster.directory`.
    pub(super) async fn restart_stranded_servers(&self) {
        while self.faults.directory_permit().is_none() {
            sleep(POLL).await;
        }
        let nodes: Vec<_> = self.cluster.nodes().iter().map(|node| node.member().peer.as_str().to_owned()).collect();
        for server in self.cluster.servers() {
            if !server.started_with().iter().any(|known| nodes.contains(known)) {
                sleep(self.cluster.scenario.timers.dead_after * 2).await;
                let is_up = |shown: &ServerInfo| {
                    Some(ServerId(shown.server_id)) == server.id()
                        && matches!(shown.state, ServerStateName::Up | ServerStateName::Draining)
                };
                if !self.list_servers().await.iter().any(is_up) {
                    self.faults.supervisor.stop(&SimMember::from(&server)).await;
                }
            }
        }
    }

    pub(super) async fn rebalance(&self, random: &mut Rng) -> Option<()> {
        let stop = random.u32(..5) == 0;
        self.cluster.as_admin(move |client| async move { client.rebalance(stop).await }).await.ok()
    }

    pub(super) async fn scrub(&self) -> Option<()> {
        self.call(|client| async move { client.scrub(None).await }).await.ok().map(drop)
    }

    async fn list_servers(&self) -> Vec<ServerInfo> {
        self.retry_until_ok(|client| async move { client.ring().await }).await.servers
    }
}
