//! The binary encoding of stored rows and log entries.
//!
//! Each type is declared once, with its tags, by a macro of `declare`, which generates its encoder and decoder. The
//! encoding is an envelope version byte followed by the protobuf wire format. Fields can thus be added without
//! rewriting stored data, and the version byte allows another encoding later. A tag is never reused. The golden
//! fixtures in `src/domain/tests/golden/records.txt` enforce this.
//!
//! Undecodable data is a `Fault`, never a default, because a node that guessed would diverge from the others. See
//! `wire` for the strictness rules, and `Schema` for how formats evolve.

pub mod declare;
mod schema;
mod value;
pub mod wire;

use std::cell::Cell;

pub use schema::Schema;
pub use value::{RecordField, RecordValue, write_present};
pub use wire::{FieldPayload, FieldReader, RecordWriter, WireType};

use crate::Fault;

/// The version of the envelope that this program writes, and the only one that it reads.
pub const ENVELOPE: u8 = 1;
/// Most records are smaller, and so are encoded without reallocation.
const INITIAL_CAPACITY: usize = 256;

pub fn bad(what: &str) -> Fault {
    Fault(format!("a record has an invalid {what}: it was written by a newer release, or is damaged"))
}

/// A type that consists of tagged fields. Declared by `record!` or `choice!`.
pub trait RecordMessage: Sized {
    /// The type's name in error messages.
    const NAME: &'static str;

    fn write_fields(&self, out: &mut RecordWriter);

    /// # Errors
    /// When a field is missing, unknown or out of bounds.
    fn read_fields(fields: &mut FieldReader<'_>) -> Result<Self, Fault>;
}

/// A type encoded as exactly one of several fields, like a protobuf `oneof`. Declared by `choice!`, and by the list of
/// all commands.
pub trait RecordEnum: Sized {
    /// The lowest tag of any variant.
    const FIRST: u32;

    fn write_choice(&self, out: &mut RecordWriter);

    /// # Errors
    /// If the next field is not one of the variants.
    fn read_choice(fields: &mut FieldReader<'_>) -> Result<Self, Fault>;
}

/// A message with its envelope, as it is stored.
pub trait Record: RecordMessage {
    /// Returns a buffer that starts with the envelope version.
    fn envelope() -> Vec<u8> {
        let mut bytes = Vec::with_capacity(INITIAL_CAPACITY);
        bytes.push(ENVELOPE);
        bytes
    }

    fn to_bytes(&self) -> Vec<u8> {
        let mut out = RecordWriter::new(Self::envelope());
        self.write_fields(&mut out);
        out.finish().0
    }

    /// # Errors
    /// If the bytes are not a valid record of this type.
    fn from_bytes(bytes: &[u8]) -> Result<Self, Fault> {
        read(Self::message_of(bytes)?).map(|(value, _)| value)
    }

    /// Strips the envelope, and returns the encoded message.
    ///
    /// # Errors
    /// If the bytes are empty or have another envelope version.
    fn message_of(bytes: &[u8]) -> Result<&[u8], Fault> {
        let name = Self::NAME;
        match bytes.split_first() {
            Some((&ENVELOPE, fields)) => Ok(fields),
            Some((version, _)) => Err(Fault(format!(
                "a stored {name} has envelope version {version}, but this release reads version {ENVELOPE}: run a \
                 newer release"
            ))),
            None => Err(Fault(format!("a stored {name} is empty"))),
        }
    }
}

impl<M: RecordMessage> Record for M {}

/// Decodes a message, and returns it with the schema that it requires.
pub fn read<M: RecordMessage>(bytes: &[u8]) -> Result<(M, Schema), Fault> {
    let needs = Cell::new(Schema::FIRST);
    let mut fields = FieldReader::new(bytes, M::NAME, &needs)?;
    let value = M::read_fields(&mut fields)?;
    fields.finish()?;
    Ok((value, needs.get()))
}

/// A command result is either a rejection, in field 1, or an outcome.
impl<O: RecordEnum, R: RecordValue> RecordMessage for Result<O, R> {
    const NAME: &'static str = "answer";

    fn write_fields(&self, out: &mut RecordWriter) {
        match self {
            Err(rejection) => write_present(rejection, 1, out),
            Ok(outcome) => outcome.write_choice(out),
        }
    }

    fn read_fields(fields: &mut FieldReader<'_>) -> Result<Self, Fault> {
        match fields.take(1)? {
            Some(payload) => Ok(Err(R::take(payload)?)),
            None => O::read_choice(fields).map(Ok),
        }
    }
}

impl<O: RecordEnum, R: RecordValue> RecordValue for Result<O, R> {
    const WIRE: WireType = WireType::Bytes;

    fn put(&self, out: &mut RecordWriter) {
        out.nested(|out| self.write_fields(out));
    }

    fn take(payload: FieldPayload<'_>) -> Result<Self, Fault> {
        payload.message(Self::NAME, Self::read_fields)
    }
}
