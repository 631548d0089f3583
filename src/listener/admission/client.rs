//! The groups of clients that connection limits apply to.

use std::net::IpAddr;

use ringmaster_types::UserId;

/// The kind of client that a connection belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientKind {
    Unauthenticated,
    User(UserId),
    /// A directory node or a file server.
    Member,
}

impl ClientKind {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Unauthenticated => "stranger",
            Self::User(_) => "user",
            Self::Member => "member",
        }
    }
}

/// The reason why an authenticated client gets no connection slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionLimitError {
    /// The limit per user is reached.
    User,
    /// The limit for all users together is reached.
    Users,
}

/// The addresses that share one limit on unauthenticated connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AddressBlock {
    V4(u32),
    /// The first 64 bits of an IPv6 address (its /64 prefix).
    V6(u64),
}

impl AddressBlock {
    pub fn of(address: IpAddr) -> Self {
        match address.to_canonical() {
            IpAddr::V4(address) => Self::V4(address.to_bits()),
            IpAddr::V6(address) => Self::V6((address.to_bits() >> 64) as u64),
        }
    }
}
