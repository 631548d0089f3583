//! Heartbeats, which report the disk's usage and health to every directory node.
//!
//! No heartbeats are sent while the disk is unresponsive, so that the unusable server looks dead.

use std::sync::Arc;

use tokio::time::Instant;

use super::{DiskMeasurement, FileServerMembership, MembershipEvent, lock_identity};
use crate::calls::DirectoryCallError;
use crate::store::{BlobStoreError, HANG_TIMEOUT};
use crate::transfer::blocking;
use ringmaster_protocol::registration::{HeartbeatRequest, HeartbeatResponse, IDLE_LOAD};

impl FileServerMembership {
    /// Measures the disk on a blocking thread, so that a hung disk stops only the heartbeats.
    pub(super) fn measure(&mut self) {
        if let Some(since) = self.measuring {
            if since.elapsed() >= HANG_TIMEOUT && self.hangs(true) {
                tracing::error!("the disk does not respond, so heartbeats are suspended: check the disk");
            }
            return;
        }
        if self.own().is_none() {
            return;
        }
        self.measuring = Some(Instant::now());
        let (store, identity) = (Arc::clone(&self.store), Arc::clone(&self.identity));
        let measure = move || {
            let (usage, needs_verification) = (store.usage()?, lock_identity(&identity).unverified_writes().is_some());
            Ok::<_, BlobStoreError>(DiskMeasurement { usage, damaged: store.damaged(), needs_verification })
        };
        self.pending.push(Box::pin(async move {
            let measured = blocking(measure).await;
            MembershipEvent::Measured(measured.ok().and_then(Result::ok))
        }));
    }

    /// Records whether the disk hangs. Returns whether that changed.
    fn hangs(&self, hangs: bool) -> bool {
        self.view.send_if_modified(|view| std::mem::replace(&mut view.hangs, hangs) != hangs)
    }

    pub(super) fn measured(&mut self, measured: Option<DiskMeasurement>) {
        self.measuring = None;
        // A disk that cannot be measured is marked as hung, so that `/healthz` fails too. Otherwise the directory's
        // probes would succeed, the server would count as up, and its copies would not be repaired.
        if self.hangs(measured.is_none()) && measured.is_some() {
            tracing::info!("the disk responds again");
        }
        let Some(DiskMeasurement { usage, damaged, needs_verification }) = measured else {
            if std::mem::replace(&mut self.measurable, false) {
                tracing::error!("cannot read the disk's free space, so heartbeats are suspended: check the disk");
            }
            return;
        };
        self.measurable = true;
        self.view.send_if_modified(|view| {
            std::mem::replace(&mut view.needs_verification, needs_verification) != needs_verification
        });
        let Some((_, server_id, epoch)) = self.own() else { return };
        let load = self.metrics.load.percent();
        let request = Arc::new(HeartbeatRequest {
            uuid: self.register_request.uuid,
            server_id,
            epoch,
            capacity: usage.capacity,
            free: usage.free,
            used: usage.used,
            blobs: usage.blobs,
            errors: damaged,
            doubts: needs_verification,
            scrub: self.metrics.requested_scrub(),
            refusal: self.store.refusal().map(|why| why.as_ref().to_owned()),
            authorities: self.calls.trusted_cas(),
            stops: self.is_stopping,
            is_idle: load <= IDLE_LOAD,
            servers_revision: self.servers_revision,
        });
        self.register_request.capacity = usage.capacity;
        for node in self.nodes.iter_mut().filter(|node| !node.waiting) {
            node.waiting = true;
            let (calls, url, request) = (self.calls.clone(), node.url.clone(), Arc::clone(&request));
            self.pending.push(Box::pin(async move {
                let response = calls.heartbeat(&url, &request, load).await;
                MembershipEvent::Heartbeat { url, last: request.stops, response }
            }));
        }
    }

    /// Adds the node that has just probed this server to the heartbeat targets, if it is new. A node probes when it
    /// receives no heartbeats. If all known nodes have been replaced, this server would otherwise pass the probes
    /// forever without delivering a heartbeat or an inventory.
    pub(super) fn on_probed(&mut self) {
        let known = self.nodes.iter().map(|node| node.url.clone());
        let urls: Vec<String> = std::iter::once(self.prober.borrow().clone()).chain(known).collect();
        if !urls[1..].iter().any(|url| url == urls[0].trim_end_matches('/')) {
            self.learn_nodes(&urls);
        }
    }

    pub(super) fn on_heartbeat_result(&mut self, url: &str, response: Result<HeartbeatResponse, DirectoryCallError>) {
        let Some(node) = self.nodes.iter_mut().find(|node| node.url == url) else { return };
        node.waiting = false;
        let was_reachable = node.reachable.replace(response.is_ok());
        match response {
            Err(error) => {
                self.metrics.heartbeats_failed.inc();
                if was_reachable != Some(false) {
                    tracing::warn!(node = url, %error, "a directory node does not accept heartbeats");
                }
            }
            Ok(response) => {
                if was_reachable == Some(false) {
                    tracing::info!(node = url, "the directory node accepts heartbeats again");
                }
                self.apply_heartbeat_response(url, response);
            }
        }
    }
}
