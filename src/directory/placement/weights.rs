//! Whether file servers get equal numbers of files, or numbers in proportion to their usable space.

use std::collections::BTreeMap;

use ringmaster_domain::ServerId;
use ringmaster_domain::placement::BalanceMetric;
use ringmaster_domain::rows::Server;

/// The metric by which file servers are balanced. Placement and rebalancing must use the same one, or they would undo
/// each other's work.
///
/// The disks of one machine often differ in size, so placement follows space as soon as any process has several disks.
/// They are recognised by their shared URL. `servers` must be sorted by id.
pub(crate) fn balance_by(configured: BalanceMetric, servers: &[Server]) -> BalanceMetric {
    let mut latest: BTreeMap<&str, &Server> = BTreeMap::new();
    // A newer server that came up after this one went down may be its replacement at the same address.
    let is_replaced = |older: &Server, newer: &Server| !older.is_serving() && older.changed_at < newer.changed_at;
    let has_several_disks = servers
        .iter()
        .any(|server| latest.insert(&server.url, server).is_some_and(|older| !is_replaced(older, server)));
    if has_several_disks { BalanceMetric::Room } else { configured }
}

/// The bytes that each server stores plus its free space. `reported` gives the used and free bytes of a recent
/// heartbeat.
pub(crate) fn usable(servers: &[Server], reported: impl Fn(ServerId) -> Option<(u64, u64)>) -> BTreeMap<ServerId, u64> {
    let entry = |server: &Server| {
        let (used, free) = reported(server.server_id)?;
        // A server reports too little while it counts its copies after a start.
        Some((server.server_id, used.max(server.bytes).saturating_add(free)))
    };
    servers.iter().filter_map(entry).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::placement::placer::{PlacementSpec, Placer};
    use ringmaster_domain::query::RingSnapshot;
    use ringmaster_domain::rows::ServerState;
    use ringmaster_domain::{BlobId, ClusterTime, ServerUuid};
    use ringmaster_platform::clock::SharedClock;

    /// One process on each machine, with disks of these sizes in TiB.
    fn servers(machines: &[&[u64]]) -> Vec<Server> {
        let disks = machines.iter().zip(1..).flat_map(|(sizes, machine)| sizes.iter().map(move |size| (machine, size)));
        let server = |((machine, size), id): ((u8, &u64), u64)| Server {
            url: format!("https://machine-{machine}:3031"),
            capacity: size << 40,
            ..Server::new(ServerId(id), ServerUuid(id.into()), ClusterTime(0))
        };
        disks.zip(1..).map(server).collect()
    }

    #[test]
    fn the_configuration_decides_unless_a_process_has_several_disks() {
        assert_eq!(balance_by(BalanceMetric::Files, &servers(&[&[1], &[8]])), BalanceMetric::Files);
        let mut servers = servers(&[&[1, 8], &[8]]);
        assert_eq!(balance_by(BalanceMetric::Files, &servers), BalanceMetric::Room);
        (servers[0].state, servers[0].changed_at) = (ServerState::Down, ClusterTime(1));
        assert_eq!(balance_by(BalanceMetric::Files, &servers), BalanceMetric::Room, "one of the disks has failed");
        servers[1].changed_at = ClusterTime(2);
        assert_eq!(balance_by(BalanceMetric::Files, &servers), BalanceMetric::Files);
    }

    #[test]
    fn other_data_on_a_disk_reduces_its_share() {
        let mut servers = servers(&[&[8, 8, 8]]);
        servers[1].bytes = 1 << 40;
        // The first disk is empty, the second is still counting and mostly holds other data, and the third has not
        // reported.
        let usable = usable(&servers, |id| [Some((0, 8 << 40)), Some((0, 1 << 40)), None][id.0 as usize - 1]);
        let order = servers.iter().map(|server| server.server_id).collect();
        let mut ring = RingSnapshot { copies: 1, required_machines: 1, order, servers };
        let placer = Placer::new(SharedClock::system());
        for file in 0..900 {
            let wish = PlacementSpec { blob_id: BlobId(file), size_hint: 1 << 20, excluded: BTreeSet::new() };
            let targets =
                placer.reading().snapshot_with_space(&ring, BalanceMetric::Room, &usable).lease(&wish).unwrap();
            ring.servers[targets[0].0 as usize - 1].primaries += 1;
            placer.release(wish.blob_id);
        }
        assert_eq!(ring.servers.iter().map(|server| server.primaries).collect::<Vec<_>>(), [400, 100, 400]);
    }

    #[test]
    fn disks_of_very_different_sizes_fill_evenly_and_copies_are_on_different_machines() {
        const FILES: u64 = 4000;
        let layouts: [&[&[u64]]; 3] =
            [&[&[1, 4, 16], &[1, 4, 16], &[1, 4, 16]], &[&[1, 20], &[7, 7, 7]], &[&[2, 2, 2, 2], &[8], &[1, 7]]];
        for layout in layouts {
            let servers = servers(layout);
            let order = servers.iter().map(|server| server.server_id).collect();
            let mut ring = RingSnapshot { copies: 2, required_machines: 1, order, servers };
            let placer = Placer::new(SharedClock::system());
            for file in 0..FILES {
                let wish =
                    PlacementSpec { blob_id: BlobId(file.into()), size_hint: 1 << 20, excluded: BTreeSet::new() };
                let targets =
                    placer.reading().saw(&ring, balance_by(BalanceMetric::Files, &ring.servers)).lease(&wish).unwrap();
                let [primary, backup] = [0, 1].map(|at| usize::try_from(targets[at].0 - 1).unwrap());
                assert_ne!(ring.servers[primary].machine(), ring.servers[backup].machine());
                ring.servers[primary].primaries += 1;
                ring.servers[backup].backups += 1;
                placer.release(wish.blob_id);
            }
            let total: u64 = ring.servers.iter().map(|server| server.capacity >> 40).sum();
            let percent_of_share = |server: &Server| {
                (server.primaries + server.backups) * total * 100 / (2 * FILES * (server.capacity >> 40))
            };
            let shares: Vec<u64> = ring.servers.iter().map(percent_of_share).collect();
            assert!(shares.iter().all(|share| *share <= 125), "{layout:?}: {shares:?}");
        }
    }
}
