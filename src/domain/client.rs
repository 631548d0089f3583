//! The connection and headers of a request outside S3, for the conditions of bucket policies.
//!
//! A node cannot tell in advance which buckets a command touches. Every proposal therefore carries the address and the
//! TLS state, which take about 10 bytes. Headers are long and may be private, so they are withheld at first. If `apply`
//! meets a policy that tests a withheld header, it refuses the command, and the node proposes it again with that
//! header.

use core::net::IpAddr;
use std::cell::Cell;

use super::WallTime;
use super::iam::ConditionContext;
use super::record::declare::{numbered, record};
use super::response::{Rejection, RejectionKind};

/// One byte more than a policy condition examines, so that a value which is truncated here is still recognised as too
/// long.
const MAX_HEADER_BYTES: usize = 4097;
/// A condition on a repeated header cannot be evaluated. Two occurrences show that it is repeated, so no more are kept.
const MAX_REPEATS: usize = 2;

numbered! {
    /// The headers that a policy can test outside S3.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum PolicyHeader as "header in a policy" {
        Referer = 1,
        UserAgent = 2,
    }
}

impl PolicyHeader {
    pub const ALL: [Self; 2] = [Self::Referer, Self::UserAgent];

    /// The name in HTTP.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Referer => "referer",
            Self::UserAgent => "user-agent",
        }
    }

    const fn condition_key(self) -> &'static str {
        match self {
            Self::Referer => "aws:referer",
            Self::UserAgent => "aws:useragent",
        }
    }

    /// Nodes of other releases recognise this rejection by its text, which therefore never changes.
    fn request(self) -> Rejection {
        let detail = format!("the bucket's policy tests the header {}: send the request again", self.name());
        Rejection { kind: RejectionKind::StaleState, detail }
    }

    /// The header that a rejection asks for.
    pub fn requested_by(rejection: &Rejection) -> Option<Self> {
        Self::ALL.into_iter().find(|header| *rejection == header.request())
    }
}

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    struct SentHeader as "header of a request" {
        header: PolicyHeader = 1,
        /// `None` if it is withheld.
        value: Option<String> = 2,
    }
}

record! {
    /// The address, TLS state and headers of a request's client.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ClientInfo as "client of a request" {
        /// 4 or 16 bytes; empty if it is unknown.
        address: Vec<u8> = 1,
        is_secure: bool = 2,
        headers: Vec<SentHeader> = 3,
    }
}

impl ClientInfo {
    pub fn new(address: Option<IpAddr>, is_secure: bool) -> Self {
        let address = match address.map(|address| address.to_canonical()) {
            Some(IpAddr::V4(address)) => address.octets().to_vec(),
            Some(IpAddr::V6(address)) => address.octets().to_vec(),
            None => Vec::new(),
        };
        Self { address, is_secure, headers: Vec::new() }
    }

    pub fn add_header(&mut self, header: PolicyHeader, value: &[u8]) {
        if self.headers.iter().filter(|sent| sent.header == header).count() < MAX_REPEATS {
            let value = String::from_utf8_lossy(&value[..value.len().min(MAX_HEADER_BYTES)]).into_owned();
            self.headers.push(SentHeader { header, value: Some(value) });
        }
    }

    /// The form for the log, in which only the values of `disclosed` headers remain.
    #[must_use]
    pub fn disclosing(&self, disclosed: &[PolicyHeader]) -> Self {
        let logged = |SentHeader { header, value }: &SentHeader| SentHeader {
            header: *header,
            value: value.as_ref().filter(|_| disclosed.contains(header)).cloned(),
        };
        Self {
            address: self.address.clone(),
            is_secure: self.is_secure,
            headers: self.headers.iter().map(logged).collect(),
        }
    }

    fn address(&self) -> Option<IpAddr> {
        let bytes = self.address.as_slice();
        <[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
    }
}

/// A client during one command or query.
#[derive(Debug)]
pub struct ClientRequest<'a> {
    client: &'a ClientInfo,
    pub(crate) now: WallTime,
    missing: Cell<Option<PolicyHeader>>,
}

impl<'a> ClientRequest<'a> {
    pub const fn new(client: &'a ClientInfo, now: WallTime) -> Self {
        Self { client, now, missing: Cell::new(None) }
    }

    /// The condition keys for a policy. `is_tested` says whether the policy has a condition on a key.
    pub(crate) fn context(&self, is_tested: impl Fn(&str) -> bool) -> ConditionContext {
        let mut context = ConditionContext::default();
        // An unknown address becomes an empty value, which does not parse. A `Deny` with a condition on the address
        // then applies.
        context.add("aws:SourceIp", &self.client.address().map(|address| address.to_string()).unwrap_or_default());
        context.add("aws:SecureTransport", if self.client.is_secure { "true" } else { "false" });
        for sent in self.client.headers.iter().filter(|sent| is_tested(sent.header.condition_key())) {
            match &sent.value {
                Some(value) => context.add(sent.header.condition_key(), value),
                None => self.missing.set(Some(sent.header)),
            }
        }
        context
    }

    /// The rejection that replaces a command's result if a policy was evaluated without a header that it tests.
    pub(crate) fn missing_header(&self) -> Option<Rejection> {
        self.missing.get().map(PolicyHeader::request)
    }
}

/// How conditions on the connection, the headers and the time are decided.
#[derive(Clone, Copy, Debug)]
pub enum RequestOrigin<'a> {
    Client(&'a ClientRequest<'a>),
    /// The client is unknown. The conditions count as met, so a `Deny` applies.
    Unknown,
    /// The user in question is not making a request, like the holder of a lock. A `Deny` with such a condition does not
    /// apply.
    Absent,
}
