//! How many connections a listener holds, and how long it waits for them.

use std::time::Duration;

use super::descriptors;
use ringmaster_config::{ConnectionsSection, FileServerConfig};

/// How far a body may lag behind the minimum rate, to allow for a slow start or a few lost packets.
const SLACK: Duration = Duration::from_secs(10);

/// A listener's connection limits and timeouts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerLimits {
    /// Maximum number of connections.
    pub total: usize,
    /// Maximum number of unauthenticated connections.
    pub strangers: usize,
    /// Maximum number of unauthenticated connections from one IPv4 address or one IPv6 /64, the usual allocation to a
    /// subscriber.
    pub per_address: usize,
    /// Maximum number of connections of one user.
    pub per_user: usize,
    /// Slots that users cannot take, so that cluster members can always connect.
    pub reserved: usize,
    /// Timeout for a request's headers, from their first byte or, for the first request, from the start of the
    /// connection.
    pub head: Duration,
    /// Timeout between two requests.
    pub idle: Duration,
    /// Minimum rate of an unauthenticated request body, in bytes per second of waiting.
    pub slowest: u64,
    /// How far a body may lag behind the minimum rate.
    pub slack: Duration,
    /// How long an unauthenticated client may leave a response unread.
    pub stall: Duration,
    /// How long an authenticated client may pause while sending a body or reading a response.
    pub pause: Duration,
}

/// A listener's role, which determines its share of the file descriptors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenerPurpose {
    /// The users' port of a directory node.
    Users,
    /// A directory node's port for other cluster members.
    Peers,
    /// The port of a file server.
    Blobs,
    /// The port for metrics and health probes.
    Monitoring,
}

impl ListenerLimits {
    /// Returns the limits for a file server.
    pub fn of_file_server(config: &FileServerConfig) -> Self {
        Self::new(ListenerPurpose::Blobs, &config.connections)
    }

    /// Divides these limits among `servers` servers, so that none can take the connections of the others.
    #[doc(hidden)]
    #[must_use]
    pub fn share(&self, servers: usize) -> Self {
        let Self { total, strangers, per_address, per_user, reserved, .. } =
            Self::from_total((self.total / servers.max(1)).max(64).min(self.total));
        Self { total, strangers, per_address, per_user, reserved, ..self.clone() }
    }

    pub(crate) fn for_monitoring() -> Self {
        Self::for_descriptors(ListenerPurpose::Monitoring, descriptors::allowed())
    }

    /// Returns the configured limits. Without a configured maximum, the file descriptor limit determines it.
    #[doc(hidden)]
    pub fn new(purpose: ListenerPurpose, configured: &ConnectionsSection) -> Self {
        let mut limits = Self::for_descriptors(purpose, descriptors::allowed());
        if let Some(max) = configured.max {
            limits = Self::from_total(usize::try_from(max).unwrap_or(usize::MAX));
        }
        Self {
            head: configured.head,
            idle: configured.idle,
            slowest: configured.slowest,
            stall: configured.stall,
            pause: configured.pause,
            ..limits
        }
    }

    /// Derives the limits from the number of file descriptors that the process may open. A directory node's databases
    /// get half of them. The users' port gets a quarter of the rest, because each user connection may need two more
    /// connections to file servers. The peer port gets half of the rest, because every file server connects to it. A
    /// file server's port gets a quarter of all descriptors, because it opens up to two files per connection.
    pub(crate) fn for_descriptors(purpose: ListenerPurpose, allowed: u64) -> Self {
        let (part, max) = match purpose {
            ListenerPurpose::Users => (allowed / 8, 16_384),
            ListenerPurpose::Peers => (allowed / 4, 4_096),
            ListenerPurpose::Blobs => (allowed / 4, 8_192),
            // Only a few clients connect, and rarely.
            ListenerPurpose::Monitoring => (allowed / 16, 128),
        };
        Self::from_total(usize::try_from(part.clamp(64, max)).unwrap_or(usize::MAX))
    }

    /// Derives the other limits from `total`. The shares are estimates, well above the needs of a legitimate client.
    fn from_total(total: usize) -> Self {
        Self {
            total,
            strangers: (total / 2).max(1),
            per_address: (total / 4).max(1),
            per_user: (total / 2).max(1),
            reserved: total / 4,
            head: Duration::from_secs(10),
            idle: Duration::from_secs(60),
            slowest: 1024,
            slack: SLACK,
            stall: Duration::from_secs(30),
            pause: Duration::from_secs(600),
        }
    }
}

impl Default for ListenerLimits {
    /// Returns the limits for a directory node's peer port.
    fn default() -> Self {
        Self::for_descriptors(ListenerPurpose::Peers, descriptors::allowed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_descriptor_limit_suffices_for_all_listeners() {
        let users = ListenerLimits::for_descriptors(ListenerPurpose::Users, 1024);
        let peers = ListenerLimits::for_descriptors(ListenerPurpose::Peers, 1024);
        assert_eq!((users.total, users.strangers, users.per_address), (128, 64, 32));
        let monitoring = ListenerLimits::for_descriptors(ListenerPurpose::Monitoring, 1024);
        // The databases get half. For each user connection, the node opens up to two of its own.
        assert!(512 + users.total + peers.total + monitoring.total < 1024, "{users:?} {peers:?} {monitoring:?}");
        let blobs = ListenerLimits::for_descriptors(ListenerPurpose::Blobs, 1024);
        assert!(3 * blobs.total + monitoring.total < 1024, "{blobs:?}");
    }
}
