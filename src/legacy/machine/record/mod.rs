//! The binary encoding of rows and log entries.

mod command;
mod rows;
mod scalar;

pub(crate) use command::decode_entry;
pub(crate) use rows::{Mark, Nothing, Number, RingOrder};

use prost::Message;

use super::Fault;
const ENVELOPE: u8 = 1;
pub(crate) trait Record: Sized {
    type Wire: Message + Default;
    const NAME: &'static str;

    fn to_wire(&self) -> Self::Wire;
    fn from_wire(wire: Self::Wire) -> Result<Self, Fault>;

    fn to_bytes(&self) -> Vec<u8> {
        let wire = self.to_wire();
        let mut bytes = Vec::with_capacity(1 + wire.encoded_len());
        bytes.push(ENVELOPE);
        wire.encode(&mut bytes).expect("a vector grows as needed");
        bytes
    }

    fn from_bytes(bytes: &[u8]) -> Result<Self, Fault> {
        let name = Self::NAME;
        match bytes.split_first() {
            Some((&ENVELOPE, fields)) => {
                let wire =
                    Self::Wire::decode(fields).map_err(|e| Fault(format!("the stored {name} is damaged: {e}")))?;
                Self::from_wire(wire)
            }
            Some((version, _)) => Err(Fault(format!(
                "a stored {name} has envelope version {version}, but this release reads version {ENVELOPE}: use a \
                 newer release"
            ))),
            None => Err(Fault(format!("a stored {name} is empty"))),
        }
    }
}
