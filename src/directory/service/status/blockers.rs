//! Explains why an accepted drain or policy change is blocked, for its response and for status reports.

use crate::node::DirectoryNode;
use ringmaster_domain::ServerId;
use ringmaster_domain::plan;
use ringmaster_domain::query::RingSnapshot;
use ringmaster_domain::rows::{Server, ServerState};

const MIB: u64 = 1024 * 1024;

impl DirectoryNode {
    /// Why the copies of a down or draining server cannot be recreated elsewhere now, with advice.
    pub(crate) fn drain_blocker(&self, ring: &RingSnapshot, server: &Server) -> Option<String> {
        let in_grace_period = self.handle().cluster_time() < self.settings.grace_periods.short_until(server);
        let is_absent = server.state == ServerState::Down && !in_grace_period;
        let needs_moving = server.leaving || is_absent;
        if !needs_moving || server.named() == 0 {
            return None;
        }
        self.replication_blocker(ring, Some(server.server_id)).or_else(|| too_few_machines(ring, server)).or_else(
            || {
                let others = self.accepting(ring, Some(server.server_id));
                let free = others
                    .iter()
                    .map(|other| self.servers.last_heartbeat(other.server_id).map(|heartbeat| heartbeat.free));
                // A server without a recent heartbeat may have enough space, so report nothing.
                let free = free.sum::<Option<u64>>()?;
                (free < server.bytes).then(|| {
                let (free, bytes) = (free / MIB, server.bytes.div_ceil(MIB));
                format!(
                    "the other file servers have free space for only {free} MiB of {bytes} MiB: free some space, or \
                     add a file server"
                )
            })
            },
        )
    }

    /// Why files cannot have the number of copies that the policy requires, with advice. The server `without` is not
    /// counted.
    pub(crate) fn replication_blocker(&self, ring: &RingSnapshot, without: Option<ServerId>) -> Option<String> {
        let (accepting, copies) = (self.accepting(ring, without).len(), ring.copies);
        if accepting >= usize::try_from(copies).unwrap_or(usize::MAX) {
            return None;
        }
        let others = ring.servers.iter().filter(|server| Some(server.server_id) != without);
        let mut reasons = plan::ineligibility_reasons(others, &self.servers.write_errors());
        if reasons.is_empty() {
            reasons.push("there are no others".to_owned());
        }
        let subject = if without.is_some() { "other file servers accept files" } else { "file servers accept files" };
        Some(format!(
            "{accepting} {subject}, but the policy requires {copies} copies ({}): free some space, bring file servers back, \
             or add one",
            reasons.join(", ")
        ))
    }

    fn accepting<'a>(&self, ring: &'a RingSnapshot, without: Option<ServerId>) -> Vec<&'a Server> {
        let accepting = |server: &&Server| {
            let id = server.server_id;
            server.is_eligible()
                && Some(id) != without
                && ring.order.contains(&id)
                && self.servers.write_error(id).is_none()
        };
        ring.servers.iter().filter(accepting).collect()
    }
}

/// If `min_copies` prevents the copies from moving off a draining server, returns a message with the reason and the
/// remedy.
fn too_few_machines(ring: &RingSnapshot, server: &Server) -> Option<String> {
    (server.state == ServerState::Draining && !ring.redundancy().can_write_at_minimum()).then(|| {
        format!(
            "min_copies is {}, and fewer machines accept files: add a disk or a machine first, or accept the risk with \
             `ringmaster policy set min_copies={}`",
            ring.required_machines,
            ring.machines(Server::is_eligible).max(1)
        )
    })
}

/// A warning if the running drains leave files on fewer machines or zones than they could have before.
pub(super) fn drain_protection_warning(ring: &RingSnapshot) -> Option<String> {
    let model = ring.redundancy();
    let (before, after) = model.margins_around_drain();
    let is_blocked = after.disks < model.target().disks || !model.can_write_at_minimum();
    let losses: Vec<String> = [("machine", before.machines, after.machines), ("zone", before.zones, after.zones)]
        .into_iter()
        .filter(|(_, before, after)| !is_blocked && after < before)
        .map(|(domain, before, after)| match after {
            1 => format!("all copies of a file can be lost with one {domain}"),
            _ => format!("files are spread over {after} {domain}s instead of {before}"),
        })
        .collect();
    (!losses.is_empty()).then(|| {
        format!(
            "the drain gives up protection: afterwards {}. To keep it, add a replacement or cancel the drain",
            losses.join(", and ")
        )
    })
}
