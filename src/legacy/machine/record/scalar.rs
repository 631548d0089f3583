use crate::machine::rows::{RepairReason, ServerState, SweepKind};
use crate::machine::{Fault, FilePath, Permission, Sha256};

pub(super) fn bad(what: &str) -> Fault {
    Fault(format!("a record holds no valid {what}: it was written by a newer release, or is damaged"))
}

pub(super) fn need<T>(value: Option<T>, what: &str) -> Result<T, Fault> {
    value.ok_or_else(|| bad(what))
}

pub(super) fn wide(value: u128) -> Vec<u8> {
    value.to_be_bytes().to_vec()
}

pub(super) fn read_wide(bytes: &[u8], what: &str) -> Result<u128, Fault> {
    bytes.try_into().map(u128::from_be_bytes).map_err(|_| bad(what))
}

pub(super) fn digest(value: &Sha256) -> Vec<u8> {
    value.0.to_vec()
}

pub(super) fn read_digest(bytes: &[u8], what: &str) -> Result<Sha256, Fault> {
    bytes.try_into().map(Sha256).map_err(|_| bad(what))
}

pub(super) fn read_path(text: &str) -> Result<FilePath, Fault> {
    FilePath::parse(text).map_err(|_| bad("path"))
}

macro_rules! numbered {
    ($write:ident, $read:ident, $type:ident, $what:literal: $($variant:ident = $number:literal),* $(,)?) => {
        pub(super) const fn $write(value: $type) -> u32 {
            match value { $($type::$variant => $number),* }
        }

        pub(super) fn $read(number: u32) -> Result<$type, Fault> {
            match number { $($number => Ok($type::$variant),)* _ => Err(bad($what)) }
        }
    };
}

numbered!(permission, read_permission, Permission, "permission": Read = 1, Write = 2);
numbered!(server_state, read_server_state, ServerState, "server state": Up = 1, Down = 2, Draining = 3);
numbered!(sweep_kind, read_sweep_kind, SweepKind, "sweep": Copies = 1, Balance = 2);
numbered!(repair_reason, read_repair_reason, RepairReason, "repair reason": ShortWrite = 1, BadCopy = 2);
