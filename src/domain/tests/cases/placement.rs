//! The choice of servers for a new file.

use std::collections::{BTreeMap, BTreeSet};

use ringmaster_domain::ServerId;
use ringmaster_domain::placement::{InFlightPlacements, PlacementCandidate, choose};

fn server(id: u64, primaries: u64, backups: u64, bytes: u64) -> PlacementCandidate {
    let zone = String::new();
    PlacementCandidate {
        server_id: ServerId(id),
        up: true,
        full: false,
        primaries,
        backups,
        bytes,
        capacity: 0,
        weight: 1,
        zone,
        machine: format!("machine-{id}"),
    }
}

#[test]
fn copies_are_spread_by_zone_then_by_machine_then_by_disk() {
    let locations = [("a", "m"), ("a", "m"), ("a", "n"), ("b", "o"), ("b", "o")];
    let located = |(id, (zone, machine)): (u64, (&str, &str))| PlacementCandidate {
        zone: zone.to_owned(),
        machine: machine.to_owned(),
        ..server(id, 10 + id, 0, 0)
    };
    let servers: Vec<_> = (1..).zip(locations).map(located).collect();
    assert_eq!(place(&servers, &[1, 2, 3], 2), Some(ids(&[1, 3])));
    assert_eq!(place(&servers, &[1, 2, 3, 4, 5], 4), Some(ids(&[1, 4, 3, 2])));
    assert_eq!(place(&servers, &[1, 2], 2), Some(ids(&[1, 2])), "two disks are better than one copy");
}

#[test]
fn copies_are_in_as_many_zones_as_there_are() {
    let zones = ["a", "a", "a", "b", "b", "c"];
    let servers: Vec<_> = (1..=6)
        .map(|id| PlacementCandidate { zone: zones[id as usize - 1].to_owned(), ..server(id, 10 + id, 0, 0) })
        .collect();
    let order = [1, 2, 3, 4, 5, 6];
    assert_eq!(place(&servers, &order, 2), Some(ids(&[1, 4])));
    assert_eq!(place(&servers, &order, 3), Some(ids(&[1, 4, 6])));
    assert_eq!(place(&servers, &order, 4), Some(ids(&[1, 4, 6, 2])), "then the next in the ring");
    assert_eq!(place(&servers[..3], &order[..3], 2), Some(ids(&[1, 2])), "one zone is better than one copy");
}

fn ids(ids: &[u64]) -> Vec<ServerId> {
    ids.iter().copied().map(ServerId).collect()
}

fn place(servers: &[PlacementCandidate], order: &[u64], copies: u32) -> Option<Vec<ServerId>> {
    choose(&in_ring(servers, order), copies, &BTreeMap::new(), &BTreeSet::new(), 0, None)
}

fn in_ring(servers: &[PlacementCandidate], order: &[u64]) -> Vec<PlacementCandidate> {
    let find = |id: &u64| servers.iter().find(|server| server.server_id.0 == *id).cloned();
    order.iter().filter_map(find).collect()
}

#[test]
fn server_with_fewest_primaries_wins_and_ties_break_in_order() {
    let order = [3, 1, 2];
    let servers = [server(1, 5, 0, 0), server(2, 4, 9, 9), server(3, 5, 0, 0)];
    assert_eq!(place(&servers, &order, 2), Some(ids(&[2, 3])), "fewest primaries");
    let servers = [server(1, 4, 9, 0), server(2, 4, 8, 9), server(3, 4, 9, 0)];
    assert_eq!(place(&servers, &order, 2), Some(ids(&[2, 3])), "then fewest copies");
    let servers = [server(1, 4, 8, 5), server(2, 4, 8, 9), server(3, 4, 8, 5)];
    assert_eq!(place(&servers, &order, 3), Some(ids(&[1, 2, 3])), "then fewest bytes, then the lowest id");
}

#[test]
fn ineligible_servers_are_skipped_as_primary_and_backup() {
    let order = [1, 2, 3, 4];
    let mut servers = [server(1, 0, 0, 0), server(2, 1, 0, 0), server(3, 2, 0, 0), server(4, 3, 0, 0)];
    servers[1].up = false;
    servers[2].full = true;
    assert_eq!(place(&servers, &order, 2), Some(ids(&[1, 4])));
    let excluded = BTreeSet::from([ServerId(1)]);
    assert_eq!(choose(&in_ring(&servers, &order), 2, &BTreeMap::new(), &excluded, 0, None), Some(ids(&[4])));
    servers[3].capacity = 10;
    servers[3].bytes = 6;
    let room = |size| choose(&in_ring(&servers, &order), 2, &BTreeMap::new(), &excluded, size, None);
    assert_eq!(room(4), Some(ids(&[4])));
    assert_eq!(room(5), None);
    assert_eq!(place(&[], &[], 2), None);
}

#[test]
fn placement_is_proportional_to_weight() {
    let mut servers = [PlacementCandidate { weight: 3, ..server(1, 0, 0, 0) }, server(2, 0, 0, 0), server(3, 0, 0, 0)];
    for _ in 0..100 {
        let chosen = place(&servers, &[1, 2, 3], 1).expect("all can take it");
        servers[chosen[0].0 as usize - 1].primaries += 1;
    }
    assert_eq!(servers.map(|server| server.primaries), [60, 20, 20]);
}

#[test]
fn a_small_server_gets_no_more_than_its_share_of_the_backups() {
    let copies_after = |weights: [u64; 4]| {
        let mut servers: Vec<_> =
            (1..).zip(weights).map(|(id, weight)| PlacementCandidate { weight, ..server(id, 0, 0, 0) }).collect();
        for _ in 0..1000 {
            let chosen = place(&servers, &[1, 2, 3, 4], 2).expect("all can take it");
            servers[chosen[0].0 as usize - 1].primaries += 1;
            servers[chosen[1].0 as usize - 1].backups += 1;
        }
        servers.iter().map(|server| server.primaries + server.backups).collect::<Vec<_>>()
    };
    assert_eq!(copies_after([251_000, 24, 251_000, 251_000])[1], 1);
    let tenth = copies_after([300, 100, 300, 300])[1];
    assert!((180..=225).contains(&tenth), "{tenth} of 2000");
    // The largest server cannot hold both copies, and the next largest takes the others.
    assert!(copies_after([100_000, 10, 10_000, 10])[1] <= 2);
}

/// Sixteen writers at once, each of whom commits long after it chose: the counts still differ by at most 2 %.
#[test]
fn concurrent_writers_spread_evenly() {
    const FILES: u64 = 1000;
    const WRITERS: usize = 16;
    let mut servers: Vec<_> = (1..=4).map(|id| server(id, 0, 0, 0)).collect();
    let mut in_flight = BTreeMap::<ServerId, InFlightPlacements>::new();
    let mut pending = Vec::new();
    for number in 0..FILES {
        let chosen = choose(&servers, 2, &in_flight, &BTreeSet::new(), number, None).expect("all can take it");
        for (position, id) in chosen.iter().enumerate() {
            let flight = in_flight.entry(*id).or_default();
            flight.primaries += u64::from(position == 0);
            flight.copies += 1;
            flight.bytes += number;
        }
        pending.push((chosen, number));
        if pending.len() == WRITERS {
            // Writes commit in a different order than they began.
            let at = usize::try_from(number).expect("small") * 7 % WRITERS;
            let (done, size) = pending.swap_remove(at);
            for (position, id) in done.iter().enumerate() {
                let server = servers.iter_mut().find(|server| server.server_id == *id).expect("it is known");
                server.primaries += u64::from(position == 0);
                server.backups += u64::from(position != 0);
                server.bytes += size;
                let flight = in_flight.get_mut(id).expect("it flew");
                flight.primaries -= u64::from(position == 0);
                flight.copies -= 1;
                flight.bytes -= size;
            }
        }
    }
    for server in &mut servers {
        let flight = in_flight.get(&server.server_id).copied().unwrap_or_default();
        server.primaries += flight.primaries;
        server.backups += flight.copies - flight.primaries;
    }
    for count in [|server: &PlacementCandidate| server.primaries, |server: &PlacementCandidate| server.backups] {
        let (least, most) = (servers.iter().map(count).min(), servers.iter().map(count).max());
        assert!(most.zip(least).is_some_and(|(most, least)| (most - least) * 50 <= most), "{servers:?}");
    }
}
