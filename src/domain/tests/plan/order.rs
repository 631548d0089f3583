//! The order in which a round plans repairs.

use std::collections::BTreeSet;

use proptest::prelude::*;
use ringmaster_domain::plan::{LeaderObservations, MaintenanceTask, PendingExtent, RoundPosition, plan};
use ringmaster_domain::rows::Extent;
use ringmaster_domain::terms::{NewContent, Receipt};
use ringmaster_domain::{
    BlobId, ClusterTime, Command, CopyId, ExtentAt, Incarnation, ServerId, ServerUuid, Sha256, command,
};

use crate::plan::sim::{ADA, Sim, policy};

const SERVERS: u64 = 6;

/// A cluster with one file for each (first server, size). Each file has `copies` copies on consecutive servers.
fn filled(copies: u64, files: &[(u64, u64)]) -> Sim {
    let mut sim = Sim::new();
    for number in 3..SERVERS {
        let (uuid, url) = (ServerUuid(number.into()), format!("http://machine{number}"));
        let next = Some(Incarnation(sim.fresh()));
        let register =
            command::RegisterServer { uuid, url, zone: String::new(), capacity: 0, last: None, next, doubts: false };
        sim.propose(register.into()).expect("a new server");
    }
    sim.propose(command::SetPolicy(policy(copies as u32)).into()).expect("it is within bounds");
    for (first, size) in files {
        let blob_id = BlobId(sim.fresh());
        let receipts = (0..copies).map(|step| {
            let server_id = ServerId((first + step) % SERVERS + 1);
            let epoch = sim.servers()[&server_id].epoch;
            Receipt { server_id, epoch, copy_id: CopyId(blob_id.0), received_at: ClusterTime(sim.now) }
        });
        let (size, sha256, receipts) = (*size, Sha256([1; 32]), receipts.collect());
        let content = NewContent { blob_id, size, sha256, content_type: String::new(), receipts, attributes: None };
        let at = sim.new_path();
        sim.propose(Command::Write(command::Write::new(ADA, at, content))).expect("there is room");
    }
    sim
}

/// The repairs that a complete round plans, grouped by window.
fn round(sim: &Sim, capacity: usize) -> Vec<Vec<PendingExtent>> {
    let (mut position, mut windows) = (RoundPosition::default(), Vec::new());
    for _ in 0..1_000 {
        let observed = LeaderObservations {
            now: ClusterTime(sim.now),
            round: position.clone(),
            room: capacity,
            ..LeaderObservations::default()
        };
        let planned = plan(&sim.store, &observed).expect("no fault in memory");
        let pending = |task| if let MaintenanceTask::Mend(pending) = task { Some(pending) } else { None };
        windows.push(planned.tasks.into_iter().filter_map(pending).collect());
        position = planned.round;
        if !planned.more {
            return windows;
        }
    }
    panic!("the round finds no end");
}

/// The extents with a copy on one of the first two servers.
fn on_first_two(sim: &Sim) -> BTreeSet<ExtentAt> {
    let named = |extent: &Extent| extent.replicas.iter().any(|replica| replica.server_id <= ServerId(2));
    sim.extents().iter().filter(|(_, extent)| named(extent)).map(|(at, _)| *at).collect()
}

proptest! {
    #![proptest_config(crate::plan::config())]

    /// Two of six servers are down. Files with one copy left precede all files with two, each window is sorted by size,
    /// and no file is skipped.
    #[test]
    fn the_fewest_copies_come_first_and_then_the_smallest(
        files in proptest::collection::vec((0..SERVERS, 1..1_000_u64), 1..60),
        capacity in 1..40_usize,
    ) {
        let mut sim = filled(3, &files);
        for server_id in [ServerId(1), ServerId(2)] {
            let (epoch, incarnation) = (sim.servers()[&server_id].epoch, None);
            sim.propose(command::ServerDown { server_id, epoch, incarnation }.into()).expect("it serves");
        }
        sim.now += 1_000;
        let windows = round(&sim, capacity);
        for window in &windows {
            prop_assert!(window.is_sorted_by_key(|pending| (pending.counted, pending.size)), "{window:?}");
        }
        let mut met = BTreeSet::new();
        let first: Vec<&PendingExtent> = windows.iter().flatten().filter(|pending| met.insert(pending.at)).collect();
        prop_assert!(first.is_sorted_by_key(|pending| pending.counted), "{first:?}");
        prop_assert_eq!(met, on_first_two(&sim));
    }

    /// A server fails while another is draining. Files with one copy left do not wait for the drain's moves.
    #[test]
    fn drain_does_not_block_repairs(
        files in proptest::collection::vec((0..SERVERS, 1..1_000_u64), 1..60),
        capacity in 1..40_usize,
    ) {
        let mut sim = filled(2, &files);
        sim.propose(command::Drain { server_id: ServerId(1) }.into()).expect("it serves");
        let (server_id, incarnation) = (ServerId(2), None);
        let epoch = sim.servers()[&server_id].epoch;
        sim.propose(command::ServerDown { server_id, epoch, incarnation }.into()).expect("it serves");
        sim.now += 1_000;
        let mut met = BTreeSet::new();
        let windows = round(&sim, capacity);
        let first: Vec<&PendingExtent> = windows.iter().flatten().filter(|pending| met.insert(pending.at)).collect();
        prop_assert!(first.is_sorted_by_key(|pending| pending.counted), "{first:?}");
        prop_assert_eq!(met, on_first_two(&sim));
    }
}
