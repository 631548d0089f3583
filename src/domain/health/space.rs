//! How much more data fits into a cluster.

use std::collections::BTreeMap;

use crate::redundancy::Margin;
use crate::rows::Server;

/// The bytes of files that still fit with the `target` margin, if they are placed ideally. `free` has the servers that
/// accept files, each with the bytes that it may still take.
pub fn usable_free_bytes(free: &[(&Server, u64)], target: Margin) -> u64 {
    let by_domain = |name: fn(&Server) -> &str| {
        let mut sums: BTreeMap<&str, u64> = BTreeMap::new();
        for (server, bytes) in free {
            let sum = sums.entry(name(server)).or_default();
            *sum = sum.saturating_add(*bytes);
        }
        sums.into_values().collect()
    };
    fitting(free.iter().map(|(_, bytes)| *bytes).collect(), target.disks)
        .min(fitting(by_domain(Server::machine), target.machines))
        .min(fitting(by_domain(|server| &server.zone), target.zones))
}

/// The bytes that fit if each is stored in `copies` different domains. The largest domains take only one copy each, so
/// the remaining copies must fit into the others.
fn fitting(mut free: Vec<u64>, copies: usize) -> u64 {
    free.sort_unstable_by(|one, other| other.cmp(one));
    let without = |largest: usize| free.iter().skip(largest).copied().fold(0, u64::saturating_add);
    (0..copies).map(|largest| without(largest) / (copies - largest) as u64).min().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterTime, ServerId, ServerUuid};

    #[test]
    fn only_space_that_other_machines_can_match_is_usable() {
        let usable = |copies: usize, machines: usize, disks: &[(&str, u64)]| {
            let server = |(machine, _): &(&str, u64)| Server {
                named_machine: (*machine).to_owned(),
                ..Server::new(ServerId(1), ServerUuid(1), ClusterTime(0))
            };
            let servers: Vec<Server> = disks.iter().map(server).collect();
            let free: Vec<_> = servers.iter().zip(disks.iter().map(|(_, free)| *free)).collect();
            usable_free_bytes(&free, Margin { disks: copies, machines, zones: 1 })
        };
        assert_eq!(usable(1, 1, &[("a", 100), ("b", 10)]), 110);
        assert_eq!(usable(2, 2, &[("a", 100), ("b", 100), ("c", 100)]), 150);
        assert_eq!(usable(2, 2, &[("a", 1000), ("b", 10), ("c", 20)]), 30);
        assert_eq!(usable(2, 2, &[("a", 100), ("a", 100), ("b", 50)]), 50);
        assert_eq!(usable(3, 2, &[("a", 100), ("a", 100), ("b", 500)]), 100);
        assert_eq!(usable(2, 2, &[("a", 100), ("a", 100)]), 0);
    }
}
