//! The protobuf wire format, with a canonical encoder and a strict decoder.
//!
//! Protobuf allows many encodings of one message: reordered or repeated fields, padded varints, explicit defaults and
//! unknown fields. Here each message has exactly one, and any other is a fault. Equal values thus have equal bytes, and
//! an older release never misreads a newer one's data. General libraries decode leniently, which is wrong between
//! replicas, so only their primitives are used.

use std::cell::Cell;

use prost::encoding;

use super::{Schema, bad};
use crate::Fault;

/// A protobuf wire type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WireType {
    Varint = 0,
    /// A length-delimited value.
    Bytes = 2,
}

/// Encodes a message, and tracks the schema that it requires.
#[derive(Debug)]
pub struct RecordWriter {
    bytes: Vec<u8>,
    needs: Schema,
}

impl RecordWriter {
    /// Creates a writer that appends to `bytes`.
    pub fn new(bytes: Vec<u8>) -> Self {
        Self { bytes, needs: Schema::FIRST }
    }

    /// Returns the bytes, and the highest schema that any command or field in them requires.
    pub fn finish(self) -> (Vec<u8>, Schema) {
        (self.bytes, self.needs)
    }

    pub fn needs(&mut self, schema: Schema) {
        self.needs = self.needs.max(schema);
    }

    pub fn varint(&mut self, value: u64) {
        push_varint(&mut self.bytes, value);
    }

    pub fn key(&mut self, tag: u32, wire: WireType) {
        self.varint(u64::from(tag) << 3 | wire as u64);
    }

    /// Writes `bytes` with a length prefix.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.varint(bytes.len() as u64);
        self.bytes.extend_from_slice(bytes);
    }

    /// Writes the output of `write` with a length prefix. One byte is reserved for the prefix, because most messages
    /// are under 128 bytes; a longer message is shifted.
    pub fn nested(&mut self, write: impl FnOnce(&mut Self)) {
        let at = self.bytes.len();
        self.bytes.push(0);
        write(self);
        self.fill_in_length(at);
    }

    /// Replaces the placeholder byte at `at` with the number of bytes that follow it.
    fn fill_in_length(&mut self, at: usize) {
        let length = self.bytes.len() - at - 1;
        match u8::try_from(length) {
            Ok(length) if length < 0x80 => self.bytes[at] = length,
            _ => {
                let mut varint = Vec::with_capacity(5);
                push_varint(&mut varint, length as u64);
                self.bytes.splice(at..=at, varint);
            }
        }
    }
}

/// Consumes a varint from the start of `bytes`.
///
/// # Errors
/// If the varint is truncated or not minimally encoded.
#[inline]
pub fn take_varint(bytes: &mut &[u8]) -> Result<u64, Fault> {
    // Nearly all tags and lengths fit in one byte.
    if let [value @ ..0x80, rest @ ..] = *bytes {
        *bytes = rest;
        return Ok(u64::from(*value));
    }
    take_long_varint(bytes)
}

fn take_long_varint(bytes: &mut &[u8]) -> Result<u64, Fault> {
    let before = bytes.len();
    let value = encoding::decode_varint(bytes).map_err(|_| bad("number"))?;
    if before - bytes.len() == encoding::encoded_len_varint(value) { Ok(value) } else { Err(bad("number")) }
}

/// Appends a number.
pub fn push_varint(bytes: &mut Vec<u8>, value: u64) {
    match u8::try_from(value) {
        Ok(byte @ ..0x80) => bytes.push(byte),
        _ => encoding::encode_varint(value, bytes),
    }
}

/// The undecoded value of a field.
#[derive(Clone, Copy, Debug)]
pub struct FieldPayload<'a> {
    kind: WirePayloadKind<'a>,
    needs: &'a Cell<Schema>,
}

#[derive(Clone, Copy, Debug)]
enum WirePayloadKind<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

impl<'a> FieldPayload<'a> {
    pub fn needs(&self, schema: Schema) {
        self.needs.set(self.needs.get().max(schema));
    }

    pub fn number(&self) -> Result<u64, Fault> {
        match self.kind {
            WirePayloadKind::Number(number) => Ok(number),
            WirePayloadKind::Bytes(_) => Err(bad("number")),
        }
    }

    pub fn bytes(&self) -> Result<&'a [u8], Fault> {
        match self.kind {
            WirePayloadKind::Bytes(bytes) => Ok(bytes),
            WirePayloadKind::Number(_) => Err(bad("bytes")),
        }
    }

    /// Decodes the payload as a nested message.
    pub fn message<T>(
        &self,
        name: &'static str,
        read: impl FnOnce(&mut FieldReader<'a>) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let mut fields = FieldReader::new(self.bytes()?, name, self.needs)?;
        let value = read(&mut fields)?;
        fields.finish()?;
        Ok(value)
    }

    /// Decodes the payload as packed varints.
    pub fn packed(&self) -> Result<Vec<FieldPayload<'a>>, Fault> {
        let mut bytes = self.bytes()?;
        let mut numbers = Vec::new();
        while !bytes.is_empty() {
            numbers.push(FieldPayload { kind: WirePayloadKind::Number(take_varint(&mut bytes)?), needs: self.needs });
        }
        Ok(numbers)
    }
}

/// The fields of a message that is being read, in the order of their tags.
#[derive(Debug)]
pub struct FieldReader<'a> {
    rest: &'a [u8],
    next: Option<(u32, FieldPayload<'a>)>,
    name: &'static str,
    needs: &'a Cell<Schema>,
}

impl<'a> FieldReader<'a> {
    /// `needs` is raised to the highest schema that any decoded command or field requires.
    pub fn new(bytes: &'a [u8], name: &'static str, needs: &'a Cell<Schema>) -> Result<Self, Fault> {
        let mut fields = Self { rest: bytes, next: None, name, needs };
        fields.advance()?;
        Ok(fields)
    }

    pub fn needs(&self, schema: Schema) {
        self.needs.set(self.needs.get().max(schema));
    }

    /// The tag of the next field.
    pub fn peek(&self) -> Option<u32> {
        self.next.as_ref().map(|(tag, _)| *tag)
    }

    /// Consumes the next field if it has this tag. Callers request tags in ascending order, so a lower tag is an
    /// unknown field.
    pub fn take(&mut self, tag: u32) -> Result<Option<FieldPayload<'a>>, Fault> {
        match self.next {
            Some((next, payload)) if next == tag => {
                self.advance()?;
                Ok(Some(payload))
            }
            Some((next, _)) if next < tag => Err(self.unknown(next)),
            _ => Ok(None),
        }
    }

    pub fn finish(&self) -> Result<(), Fault> {
        self.peek().map_or(Ok(()), |tag| Err(self.unknown(tag)))
    }

    pub fn missing(&self, tag: u32) -> Fault {
        Fault(format!("a {} record lacks field {tag}: it is damaged", self.name))
    }

    /// The fault for an unexpected field.
    pub fn unknown(&self, tag: u32) -> Fault {
        Fault(format!(
            "a {} record has a field {tag} that this release does not know: run the release that wrote it, \
             or a newer one",
            self.name
        ))
    }

    fn advance(&mut self) -> Result<(), Fault> {
        self.next = None;
        if self.rest.is_empty() {
            return Ok(());
        }
        let key = take_varint(&mut self.rest)?;
        let tag = u32::try_from(key >> 3).map_err(|_| bad("tag"))?;
        let kind = match key & 7 {
            0 => WirePayloadKind::Number(take_varint(&mut self.rest)?),
            2 => {
                let length = take_varint(&mut self.rest)?;
                let length = usize::try_from(length).map_err(|_| bad("length"))?;
                let (bytes, rest) = self.rest.split_at_checked(length).ok_or_else(|| bad("length"))?;
                self.rest = rest;
                WirePayloadKind::Bytes(bytes)
            }
            _ => return Err(self.unknown(tag)),
        };
        self.next = Some((tag, FieldPayload { kind, needs: self.needs }));
        Ok(())
    }
}
