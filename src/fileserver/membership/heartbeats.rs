//! Heartbeats, which report the disk's usage and health to every directory node.
//!
//! No heartbeats are sent while the disk is unresponsive, so that the unusable server looks dead.

use std::sync::Arc;

use tokio::time::Instant;

use super::{Event, Measured, Membership, held};
use crate::calls::CallError;
use crate::store::{HANGS, StoreError};
use crate::transfer::blocking;
use ringmaster_protocol::registration::{HeartbeatAnswer, HeartbeatRequest, IDLE_LOAD};

impl Membership {
    /// Measures the disk on a blocking thread, so that a hung disk stops only the heartbeats.
    pub(super) fn measure(&mut self) {
        if let Some(since) = self.measuring {
            if since.elapsed() >= HANGS && self.hangs(true) {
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
            let (usage, doubts) = (store.usage()?, held(&identity).doubt().is_some());
            Ok::<_, StoreError>(Measured { usage, damaged: store.damaged(), doubts })
        };
        self.pending.push(Box::pin(async move {
            let measured = blocking(measure).await;
            Event::Measured(measured.ok().and_then(Result::ok))
        }));
    }

    /// Records whether the disk hangs. Returns whether that changed.
    fn hangs(&self, hangs: bool) -> bool {
        self.view.send_if_modified(|view| std::mem::replace(&mut view.hangs, hangs) != hangs)
    }

    pub(super) fn measured(&mut self, measured: Option<Measured>) {
        self.measuring = None;
        // A disk that cannot be measured fails the probes as well. Otherwise they would keep it up, and nothing would be repaired.
        if self.hangs(measured.is_none()) && measured.is_some() {
            tracing::info!("the disk responds again");
        }
        let Some(Measured { usage, damaged, doubts }) = measured else {
            if std::mem::replace(&mut self.measurable, false) {
                tracing::error!("cannot read the disk's free space, so heartbeats are suspended: check the disk");
            }
            return;
        };
        self.measurable = true;
        self.view.send_if_modified(|view| std::mem::replace(&mut view.doubts, doubts) != doubts);
        let Some((_, server_id, epoch)) = self.own() else { return };
        let load = self.metrics.load.percent();
        let request = Arc::new(HeartbeatRequest {
            uuid: self.about.uuid,
            server_id,
            epoch,
            capacity: usage.capacity,
            free: usage.free,
            used: usage.used,
            blobs: usage.blobs,
            errors: damaged,
            doubts,
            scrub: self.metrics.asked_scrub(),
            refusal: self.store.refusal().map(|why| why.as_ref().to_owned()),
            authorities: self.calls.authorities(),
            stops: self.stops,
            is_idle: load <= IDLE_LOAD,
            servers_revision: self.servers_revision,
        });
        self.about.capacity = usage.capacity;
        for node in self.nodes.iter_mut().filter(|node| !node.waiting) {
            node.waiting = true;
            let (calls, url, request) = (self.calls.clone(), node.url.clone(), Arc::clone(&request));
            self.pending.push(Box::pin(async move {
                let answer = calls.heartbeat(&url, &request, load).await;
                Event::Beat { url, last: request.stops, answer }
            }));
        }
    }

    /// A node probes when it misses heartbeats. If it is unknown here, all known nodes may have been replaced, and this server
    /// would pass the probes forever without sending a heartbeat or an inventory.
    pub(super) fn probed(&mut self) {
        let known = self.nodes.iter().map(|node| node.url.clone());
        let urls: Vec<String> = std::iter::once(self.prober.borrow().clone()).chain(known).collect();
        if !urls[1..].iter().any(|url| url == urls[0].trim_end_matches('/')) {
            self.learn_nodes(&urls);
        }
    }

    pub(super) fn beaten(&mut self, url: &str, answer: Result<HeartbeatAnswer, CallError>) {
        let Some(node) = self.nodes.iter_mut().find(|node| node.url == url) else { return };
        node.waiting = false;
        let was = node.reachable.replace(answer.is_ok());
        match answer {
            Err(error) => {
                self.metrics.heartbeats_failed.inc();
                if was != Some(false) {
                    tracing::warn!(node = url, %error, "a directory node does not accept heartbeats");
                }
            }
            Ok(answer) => {
                if was == Some(false) {
                    tracing::info!(node = url, "the directory node accepts heartbeats again");
                }
                self.told(url, answer);
            }
        }
    }
}
