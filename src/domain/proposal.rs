//! The format of log entries: commands with their idempotency keys, credentials and timestamps.
//!
//! An entry batches the proposals that the leader had received when it wrote it. They are applied in order, and each
//! has its own result.
//!
//! An entry is prefixed with the cluster's schema, outside the strictly decoded message, so that a node which does not
//! know that schema stops before it stores an unreadable entry. The leader copies a follower's proposal into the entry
//! verbatim, so re-encoding cannot lose a field.

use super::command::{Command, Delete, Patch, PatchDraft};
use super::record::declare::record;
use super::record::wire::{push_varint, take_varint};
use super::record::{self, Record, RecordField, RecordWriter, Schema, WireType, bad};
use super::terms::Operation;
use super::{AccessKey, ClientInfo, ClusterTime, Fault, Permit, Sha256, WallTime};

/// The approximate maximum of rows that one entry changes. The whole cluster waits while it is applied.
pub const MAX_ROWS: usize = 1000;
/// A generous estimate of the rows that a user's command changes: the entry, its name, counters above it, the
/// idempotency record and its expiry.
const BASE_ROWS: usize = 8;
/// The estimate grows by one row per this many bytes of the proposal.
const BYTES_PER_ROW: usize = 32;
/// The rows of one path through the tree of a heavily patched file.
const ROWS_OF_RANGE: usize = 60;

record! {
    /// One entry of the log: proposals in their order, and the two times that the leader stamped them with.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct LogEntry as "log entry" {
        pub at: ClusterTime = 1,
        pub wall: WallTime = 2,
        pub proposals: Vec<Proposal> = 3,
    }
}

/// One proposal of an entry, with the times of the entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StampedProposal {
    pub at: ClusterTime,
    pub wall: WallTime,
    pub proposal: Proposal,
}

record! {
    /// A command and, for a user's request, the idempotency key under which it takes effect at most once.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Proposal as "proposal" {
        pub operation: Option<Operation> = 1,
        /// The access key of the request, whose scope limits the command. `None` for a logged-in user or a node.
        pub key: Option<AccessKey> = 2,
        /// SHA-256 of the user's login token. The command is refused if that session has ended. `None` for a program or
        /// a node.
        pub session: Option<Sha256> = 3,
        /// The actions that an S3 request performs on its bucket. The command is rejected unless they are still
        /// allowed. A proposal with a permit and without a key is anonymous.
        pub permit: Option<Box<Permit>> = 4 since Schema::SECOND,
        /// The client of a request outside S3, for the conditions of bucket policies.
        pub client: Option<Box<ClientInfo>> = 5 since Schema::THIRD,
        pub command: Command = choice,
    }
}

impl From<StampedProposal> for LogEntry {
    /// An entry with this proposal alone.
    fn from(StampedProposal { at, wall, proposal }: StampedProposal) -> Self {
        Self { at, wall, proposals: vec![proposal] }
    }
}

impl LogEntry {
    /// The proposals as they are applied, one after the other.
    pub fn into_stamped(self) -> impl Iterator<Item = StampedProposal> {
        let Self { at, wall, proposals } = self;
        proposals.into_iter().map(move |proposal| StampedProposal { at, wall, proposal })
    }

    /// The bytes of a log entry of a cluster with this schema.
    pub fn encode(&self, schema: Schema) -> Vec<u8> {
        let mut out = RecordWriter::new(frame(schema));
        record::RecordMessage::write_fields(self, &mut out);
        out.finish().0
    }

    /// # Errors
    /// When the bytes are malformed, or use a schema that this release does not know. The node must then stop.
    pub fn decode(bytes: &[u8]) -> Result<Self, Fault> {
        record::read(unframed(bytes)?).map(|(entry, _)| entry)
    }
}

impl Proposal {
    /// A node's own command, without an operation.
    pub const fn new(command: Command) -> Self {
        Self { operation: None, key: None, session: None, permit: None, client: None, command }
    }

    /// Encodes the proposal for a cluster with this schema.
    ///
    /// # Errors
    /// When the proposal needs a later schema. The message says what to do.
    pub fn encode_for(&self, schema: Schema) -> Result<Vec<u8>, Fault> {
        let mut out = RecordWriter::new(Self::envelope());
        record::RecordMessage::write_fields(self, &mut out);
        let (bytes, needs) = out.finish();
        check_schema(schema, needs)?;
        Ok(bytes)
    }

    /// Encodes the proposal for forwarding to the leader.
    pub fn encode(&self) -> Vec<u8> {
        self.to_bytes()
    }

    /// # Errors
    /// When the bytes are not a valid proposal.
    pub fn decode(bytes: &[u8]) -> Result<Self, Fault> {
        Self::from_bytes(bytes)
    }
}

/// The properties of a validated proposal that the leader needs for batching.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AdmittedProposal {
    /// The minimum schema in the frame of the proposal's log entry.
    pub schema: Schema,
    /// An estimated upper bound of the rows that the proposal changes.
    pub rows: usize,
    /// Whether the proposal is accepted while the disks are nearly full.
    pub frees_room: bool,
}

/// Validates an encoded proposal for a cluster with this schema.
///
/// # Errors
/// When the proposal is malformed or needs a later schema. It must not enter the log then.
pub fn admit(proposal: &[u8], schema: Schema) -> Result<AdmittedProposal, Fault> {
    let (Proposal { command, .. }, needs) = record::read::<Proposal>(Proposal::message_of(proposal)?)?;
    if !matches!(command, Command::RaiseSchema(_)) {
        check_schema(schema, needs)?;
    }
    let rows = match &command {
        Command::Patch(Patch { edit, .. }) | Command::PatchDraft(PatchDraft { edit, .. }) => {
            MAX_ROWS.min(ROWS_OF_RANGE * (edit.writes.len() + edit.holes.len()).max(1))
        }
        command if is_bulk_command(command) => MAX_ROWS,
        _ => BASE_ROWS + proposal.len() / BYTES_PER_ROW,
    };
    let allowed_when_full = command.is_taken_while_full()
        || matches!(&command, Command::DeleteObject(delete) if delete.never_adds_marker());
    Ok(AdmittedProposal { schema: schema.max(needs), rows, frees_room: allowed_when_full })
}

/// Whether a command can change as many rows as a whole entry may, regardless of its encoded size.
const fn is_bulk_command(command: &Command) -> bool {
    matches!(
        command,
        Command::AddPieces(_)
            | Command::ApplyLifecycle(_)
            | Command::Compact(_)
            | Command::EndLease(_)
            | Command::EmptyTrash(_)
            | Command::Expire(_)
            | Command::HandOver(_)
            | Command::Reap(_)
            | Command::Recount(_)
            | Command::Delete(Delete { recursive: true, .. })
    )
}

/// Builds a log entry from encoded proposals that have been admitted, for a cluster with this schema.
///
/// # Errors
/// When a proposal is malformed.
pub fn stamp<'a>(
    at: ClusterTime,
    wall: WallTime,
    proposals: impl Iterator<Item = &'a [u8]>,
    schema: Schema,
) -> Result<Vec<u8>, Fault> {
    let mut out = RecordWriter::new(frame(schema));
    at.write(1, &mut out);
    wall.write(2, &mut out);
    for proposal in proposals {
        out.key(3, WireType::Bytes);
        out.bytes(Proposal::message_of(proposal)?);
    }
    Ok(out.finish().0)
}

fn check_schema(schema: Schema, needs: Schema) -> Result<(), Fault> {
    if needs <= schema {
        return Ok(());
    }
    Err(Fault(format!(
        "this change requires schema {needs}, but the cluster uses schema {schema}: upgrade all directory nodes; the \
         schema is then raised automatically"
    )))
}

/// Checks by an entry's frame alone that this release can read it.
///
/// # Errors
/// When the frame is malformed or has an unknown schema.
pub fn check_frame(entry: &[u8]) -> Result<(), Fault> {
    unframed(entry).map(drop)
}

fn frame(schema: Schema) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    push_varint(&mut bytes, schema.0);
    bytes
}

fn unframed(mut entry: &[u8]) -> Result<&[u8], Fault> {
    let schema = Schema(take_varint(&mut entry)?);
    if schema < Schema::FIRST {
        return Err(bad("schema"));
    }
    if schema > Schema::NEWEST {
        return Err(schema.unknown("the log"));
    }
    Ok(entry)
}
