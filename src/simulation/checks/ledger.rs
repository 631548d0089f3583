//! The status of every copy that a file server has stored, according to its events and to the faults.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ringmaster_domain::{BlobId, CopyId};

/// A copy on a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CopyOn {
    pub blob: BlobId,
    pub host: IpAddr,
    pub copy: CopyId,
}

impl fmt::Display for CopyOn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "copy {} of blob {} on {}", self.copy, self.blob, self.host)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    /// Durable, and it must stay so.
    Intact,
    /// A new copy is taking its place. The disk must have one of the two.
    BeingReplaced,
    /// A fault has damaged it, which only reading it reveals.
    Corrupt,
    /// A fault has removed it, or a new copy has taken its place. An inventory reveals that.
    Missing,
    /// The file server has deleted it.
    Erased,
}

impl Condition {
    /// Whether the disk must have an intact copy of the blob.
    pub(super) const fn is_promised(self) -> bool {
        matches!(self, Self::Intact | Self::BeingReplaced)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Fate {
    pub condition: Condition,
    /// Whether a committed record has ever referenced the copy.
    pub was_named: bool,
}

#[derive(Default)]
pub(super) struct Ledger(BTreeMap<CopyOn, Fate>);

impl Ledger {
    pub(super) fn get(&self, copy: CopyOn) -> Option<Fate> {
        self.0.get(&copy).copied()
    }

    pub(super) fn condition(&self, copy: CopyOn) -> Option<Condition> {
        self.get(copy).map(|fate| fate.condition)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (CopyOn, Fate)> {
        self.0.iter().map(|(copy, fate)| (*copy, *fate))
    }

    pub(super) fn of_blob(&self, blob: BlobId) -> impl Iterator<Item = (CopyOn, Fate)> {
        let first = CopyOn { blob, host: Ipv4Addr::UNSPECIFIED.into(), copy: CopyId(0) };
        let end = CopyOn { host: Ipv6Addr::UNSPECIFIED.into(), ..first };
        self.0.range(first..end).map(|(copy, fate)| (*copy, *fate))
    }

    /// The copy of a blob that a machine must have. There is at most one.
    pub(super) fn promised(&self, blob: BlobId, host: IpAddr) -> Option<CopyOn> {
        self.of_blob(blob).find(|(copy, fate)| copy.host == host && fate.condition.is_promised()).map(|(copy, _)| copy)
    }

    /// All copies that a machine must have.
    pub(super) fn promised_on(&self, host: IpAddr) -> Vec<CopyOn> {
        let promised = self.all().filter(|(copy, fate)| copy.host == host && fate.condition.is_promised());
        promised.map(|(copy, _)| copy).collect()
    }

    /// A server has one place for a blob, so a copy that is stored or erased displaces any other.
    pub(super) fn set(&mut self, copy: CopyOn, condition: Condition) {
        if matches!(condition, Condition::Intact | Condition::Erased)
            && let Some(other) = self.promised(copy.blob, copy.host).filter(|other| *other != copy)
        {
            self.set(other, Condition::Missing);
        }
        self.0.entry(copy).or_insert(Fate { condition, was_named: false }).condition = condition;
    }

    /// The copy must be in the ledger.
    pub(super) fn set_named(&mut self, copy: CopyOn) {
        self.0.entry(copy).and_modify(|fate| fate.was_named = true);
    }
}
