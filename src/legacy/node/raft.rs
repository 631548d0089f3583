//! Raft's stored records as release 279eb89 wrote them. Later releases read the same encoding.

use prost::Message;
use ringmaster_domain::Fault;

use crate::convert::with_tls;

/// Column families of the log.
pub(super) const ENTRIES: &str = "entries";
pub(super) const MARKS: &str = "marks";
/// Keys of `MARKS`.
pub(super) const VOTE: &[u8] = b"vote";
pub(super) const PURGED: &[u8] = b"purged";
pub(super) const COMMITTED: &[u8] = b"committed";
/// Keys of the state's `Meta` table.
pub(super) const APPLIED: &[u8] = b"raft.applied";
pub(super) const USED: &[u8] = b"raft.used";

const VERSION: u8 = 1;

/// Encodes a record for storage: a version byte, the CRC-32C of the key and the record, and then the record.
pub(super) fn seal(key: &[u8], record: &impl Message) -> Vec<u8> {
    let body = record.encode_to_vec();
    [&header(key, &body)[..], &body].concat()
}

pub(super) fn open<M: Message + Default>(key: &[u8], bytes: &[u8]) -> Result<M, Fault> {
    let body = bytes.split_first_chunk::<5>().filter(|(found, body)| **found == header(key, body));
    let record = body.and_then(|(_, body)| M::decode(body).ok());
    record.ok_or_else(|| Fault(format!("the Raft record \"{}\" is damaged", key.escape_ascii())))
}

fn header(key: &[u8], body: &[u8]) -> [u8; 5] {
    let [a, b, c, d] = crc32c::crc32c_append(crc32c::crc32c(key), body).to_be_bytes();
    [VERSION, a, b, c, d]
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct LogId {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    leader: u64,
    #[prost(uint64, tag = "3")]
    pub(super) index: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Entry {
    #[prost(message, required, tag = "1")]
    pub(super) id: LogId,
    #[prost(oneof = "Payload", tags = "2, 3, 4")]
    pub(super) payload: Option<Payload>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum Payload {
    #[prost(bool, tag = "2")]
    Blank(bool),
    #[prost(bytes = "vec", tag = "3")]
    Command(Vec<u8>),
    #[prost(message, tag = "4")]
    Membership(Membership),
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Membership {
    /// The sets of voters, still encoded.
    #[prost(bytes = "vec", repeated, tag = "1")]
    configs: Vec<Vec<u8>>,
    #[prost(message, repeated, tag = "2")]
    nodes: Vec<Node>,
}

#[derive(Clone, PartialEq, Message)]
struct Node {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(string, tag = "2")]
    url: String,
    #[prost(string, tag = "3")]
    peer: String,
}

impl Membership {
    pub(super) fn use_tls(&mut self) {
        for node in &mut self.nodes {
            node.peer = with_tls(&node.peer);
        }
    }
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Applied {
    #[prost(message, optional, tag = "1")]
    pub(super) last: Option<LogId>,
    #[prost(message, optional, tag = "2")]
    membership_id: Option<LogId>,
    #[prost(message, optional, tag = "3")]
    pub(super) membership: Option<Membership>,
}
