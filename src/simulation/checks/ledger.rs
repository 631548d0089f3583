//! The status of every copy that a file server has stored, according to its events and to the faults.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ringmaster_domain::{BlobId, CopyId};

/// A copy on a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HostedCopy {
    pub blob: BlobId,
    pub host: IpAddr,
    pub copy: CopyId,
}

impl fmt::Display for HostedCopy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "copy {} of blob {} on {}", self.copy, self.blob, self.host)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CopyCondition {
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

impl CopyCondition {
    /// Whether the disk must have an intact copy of the blob.
    pub(super) const fn is_promised(self) -> bool {
        matches!(self, Self::Intact | Self::BeingReplaced)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct CopyStatus {
    pub condition: CopyCondition,
    /// Whether a committed record has ever referenced the copy.
    pub was_named: bool,
}

#[derive(Default)]
pub(super) struct CopyLedger(BTreeMap<HostedCopy, CopyStatus>);

impl CopyLedger {
    pub(super) fn get(&self, copy: HostedCopy) -> Option<CopyStatus> {
        self.0.get(&copy).copied()
    }

    pub(super) fn condition(&self, copy: HostedCopy) -> Option<CopyCondition> {
        self.get(copy).map(|status| status.condition)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (HostedCopy, CopyStatus)> {
        self.0.iter().map(|(copy, status)| (*copy, *status))
    }

    pub(super) fn of_blob(&self, blob: BlobId) -> impl Iterator<Item = (HostedCopy, CopyStatus)> {
        let first = HostedCopy { blob, host: Ipv4Addr::UNSPECIFIED.into(), copy: CopyId(0) };
        let end = HostedCopy { host: Ipv6Addr::UNSPECIFIED.into(), ..first };
        self.0.range(first..end).map(|(copy, status)| (*copy, *status))
    }

    /// The copy of a blob that a machine must have. There is at most one.
    pub(super) fn promised(&self, blob: BlobId, host: IpAddr) -> Option<HostedCopy> {
        self.of_blob(blob)
            .find(|(copy, status)| copy.host == host && status.condition.is_promised())
            .map(|(copy, _)| copy)
    }

    /// All copies that a machine must have.
    pub(super) fn promised_on(&self, host: IpAddr) -> Vec<HostedCopy> {
        let promised = self.all().filter(|(copy, status)| copy.host == host && status.condition.is_promised());
        promised.map(|(copy, _)| copy).collect()
    }

    /// A server has one place for a blob, so a copy that is stored or erased displaces any other.
    pub(super) fn set(&mut self, copy: HostedCopy, condition: CopyCondition) {
        if matches!(condition, CopyCondition::Intact | CopyCondition::Erased)
            && let Some(other) = self.promised(copy.blob, copy.host).filter(|other| *other != copy)
        {
            self.set(other, CopyCondition::Missing);
        }
        self.0.entry(copy).or_insert(CopyStatus { condition, was_named: false }).condition = condition;
    }

    /// The copy must be in the ledger.
    pub(super) fn set_named(&mut self, copy: HostedCopy) {
        self.0.entry(copy).and_modify(|status| status.was_named = true);
    }
}
