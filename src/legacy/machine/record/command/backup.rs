use crate::machine::record::scalar::*;
use crate::machine::{Command, Fault, HoldId};

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct HoldWire {
    #[prost(bytes = "vec", tag = "1")]
    hold_id: Vec<u8>,
    #[prost(uint64, tag = "2")]
    ttl_ms: u64,
    #[prost(bool, tag = "3")]
    renew: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ReleaseWire {
    #[prost(bytes = "vec", tag = "1")]
    hold_id: Vec<u8>,
}

pub(super) fn read_hold(wire: &HoldWire) -> Result<Command, Fault> {
    let hold_id = HoldId(read_wide(&wire.hold_id, "hold id")?);
    Ok(Command::Hold { hold_id, ttl_ms: wire.ttl_ms, renew: wire.renew })
}

pub(super) fn read_release(wire: &ReleaseWire) -> Result<Command, Fault> {
    Ok(Command::Release { hold_id: HoldId(read_wide(&wire.hold_id, "hold id")?) })
}
