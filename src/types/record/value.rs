//! The field encodings of basic types. Types declared by the macros of `declare` need nothing here.

use super::bad;
use super::wire::{FieldPayload, FieldReader, RecordWriter, WireType};
use crate::Fault;

/// A value that is encoded in one field.
pub trait RecordValue: Sized {
    const WIRE: WireType;

    /// Encodes the value, without the field's key.
    fn put(&self, out: &mut RecordWriter);

    /// # Errors
    /// If the payload is not a valid value of this type.
    fn take(payload: FieldPayload<'_>) -> Result<Self, Fault>;

    /// The default for an absent field; `None` if the field is required.
    fn implied() -> Option<Self> {
        None
    }

    /// Whether the value is the default, which is omitted from the encoding.
    fn is_implied(&self) -> bool {
        false
    }
}

/// A declared field: a plain, optional or repeated value.
pub trait RecordField: Sized {
    fn write(&self, tag: u32, out: &mut RecordWriter);

    /// # Errors
    /// If a required field is absent, or its value is invalid.
    fn read(tag: u32, fields: &mut FieldReader<'_>) -> Result<Self, Fault>;

    /// Whether the field is omitted from the encoding.
    fn is_absent(&self) -> bool;
}

impl<V: RecordValue> RecordField for V {
    fn write(&self, tag: u32, out: &mut RecordWriter) {
        if !self.is_absent() {
            write_present(self, tag, out);
        }
    }

    fn read(tag: u32, fields: &mut FieldReader<'_>) -> Result<Self, Fault> {
        match fields.take(tag)? {
            Some(payload) => {
                let value = V::take(payload)?;
                if value.is_implied() { Err(bad("field (its default value must be omitted)")) } else { Ok(value) }
            }
            None => V::implied().ok_or_else(|| fields.missing(tag)),
        }
    }

    fn is_absent(&self) -> bool {
        self.is_implied()
    }
}

impl<V: RecordValue> RecordField for Option<V> {
    fn write(&self, tag: u32, out: &mut RecordWriter) {
        if let Some(value) = self {
            write_present(value, tag, out);
        }
    }

    fn read(tag: u32, fields: &mut FieldReader<'_>) -> Result<Self, Fault> {
        fields.take(tag)?.map(V::take).transpose()
    }

    fn is_absent(&self) -> bool {
        self.is_none()
    }
}

impl<V: RecordValue> RecordField for Vec<V> {
    /// Numbers are packed into one field; other values get one field each.
    fn write(&self, tag: u32, out: &mut RecordWriter) {
        match V::WIRE {
            WireType::Varint if self.is_empty() => {}
            WireType::Varint => {
                out.key(tag, WireType::Bytes);
                out.nested(|out| self.iter().for_each(|value| value.put(out)));
            }
            WireType::Bytes => self.iter().for_each(|value| write_present(value, tag, out)),
        }
    }

    fn read(tag: u32, fields: &mut FieldReader<'_>) -> Result<Self, Fault> {
        let mut values = Self::new();
        match V::WIRE {
            WireType::Varint => {
                if let Some(payload) = fields.take(tag)? {
                    values = payload.packed()?.into_iter().map(V::take).collect::<Result<_, _>>()?;
                    if values.is_empty() {
                        return Err(bad("list"));
                    }
                }
            }
            WireType::Bytes => {
                while let Some(payload) = fields.take(tag)? {
                    values.push(V::take(payload)?);
                }
            }
        }
        Ok(values)
    }

    fn is_absent(&self) -> bool {
        self.is_empty()
    }
}

/// Writes a field even if it holds the default value.
pub fn write_present<V: RecordValue>(value: &V, tag: u32, out: &mut RecordWriter) {
    out.key(tag, V::WIRE);
    value.put(out);
}

impl RecordValue for u64 {
    const WIRE: WireType = WireType::Varint;

    fn put(&self, out: &mut RecordWriter) {
        out.varint(*self);
    }

    fn take(payload: FieldPayload<'_>) -> Result<Self, Fault> {
        payload.number()
    }

    fn implied() -> Option<Self> {
        Some(0)
    }

    fn is_implied(&self) -> bool {
        *self == 0
    }
}

impl RecordValue for u32 {
    const WIRE: WireType = WireType::Varint;

    fn put(&self, out: &mut RecordWriter) {
        out.varint(u64::from(*self));
    }

    fn take(payload: FieldPayload<'_>) -> Result<Self, Fault> {
        payload.number()?.try_into().map_err(|_| bad("number"))
    }

    fn implied() -> Option<Self> {
        Some(0)
    }

    fn is_implied(&self) -> bool {
        *self == 0
    }
}

impl RecordValue for bool {
    const WIRE: WireType = WireType::Varint;

    fn put(&self, out: &mut RecordWriter) {
        out.varint(u64::from(*self));
    }

    fn take(payload: FieldPayload<'_>) -> Result<Self, Fault> {
        match payload.number()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(bad("boolean")),
        }
    }

    fn implied() -> Option<Self> {
        Some(false)
    }

    fn is_implied(&self) -> bool {
        !*self
    }
}

impl RecordValue for String {
    const WIRE: WireType = WireType::Bytes;

    fn put(&self, out: &mut RecordWriter) {
        out.bytes(self.as_bytes());
    }

    fn take(payload: FieldPayload<'_>) -> Result<Self, Fault> {
        Self::from_utf8(payload.bytes()?.to_vec()).map_err(|_| bad("text"))
    }

    fn implied() -> Option<Self> {
        Some(Self::new())
    }

    fn is_implied(&self) -> bool {
        self.is_empty()
    }
}

impl RecordValue for Vec<u8> {
    const WIRE: WireType = WireType::Bytes;

    fn put(&self, out: &mut RecordWriter) {
        out.bytes(self);
    }

    fn take(payload: FieldPayload<'_>) -> Result<Self, Fault> {
        Ok(payload.bytes()?.to_vec())
    }

    fn implied() -> Option<Self> {
        Some(Self::new())
    }

    fn is_implied(&self) -> bool {
        self.is_empty()
    }
}

impl<V: RecordValue> RecordValue for Box<V> {
    const WIRE: WireType = V::WIRE;

    fn put(&self, out: &mut RecordWriter) {
        V::put(self, out);
    }

    fn take(payload: FieldPayload<'_>) -> Result<Self, Fault> {
        V::take(payload).map(Self::new)
    }

    fn implied() -> Option<Self> {
        V::implied().map(Self::new)
    }

    fn is_implied(&self) -> bool {
        V::is_implied(self)
    }
}
