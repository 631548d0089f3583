//! The model of leases and their advisory locks, byte by byte.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::ensure;
use fastrand::Rng;

use super::call::{MountCall, MountReply, accepted, expect_refusal};
use crate::scenario::one_of;
use crate::world;
use ringmaster_protocol::fs::{HandleResponse, LEASE_SECS, LockType, RangeLockInfo};
use ringmaster_protocol::problem::Code;

/// Few enough that locks often overlap.
const LOCKED_BYTES: u64 = 4;

#[derive(Default)]
pub(super) struct LeaseModel {
    /// When the last successful renewal of each open lease was first sent.
    renewed: BTreeMap<u64, Duration>,
    newest_ended: Option<u64>,
    /// By lease, file and byte.
    locks: BTreeMap<(u64, u64, u64), LockType>,
}

impl LeaseModel {
    /// An open lease or an ended one.
    pub(super) fn any(&self, random: &mut Rng) -> Option<u64> {
        random.choice(self.renewed.keys().copied().chain(self.newest_ended).collect::<Vec<_>>())
    }

    pub(super) fn choose(&self, random: &mut Rng, file_id: u64) -> MountCall {
        let Some(lease) = self.any(random).filter(|_| self.renewed.len() >= 2) else {
            return MountCall::RenewLease(None);
        };
        let start = random.u64(..LOCKED_BYTES);
        let end = random.u64(start + 1..=LOCKED_BYTES);
        let kind = one_of(random, [LockType::Shared, LockType::Exclusive, LockType::Exclusive, LockType::Unlock]);
        match random.u8(..8) {
            0 => MountCall::RenewLease(Some(lease)),
            1 => MountCall::EndLease(lease),
            _ => MountCall::Lock(RangeLockInfo { file_id, lease, holder: 1, flock: false, start, end, kind, pid: 1 }),
        }
    }

    fn may_have_expired(&self, lease: u64) -> bool {
        self.renewed.get(&lease).is_none_or(|sent| world::now() >= *sent + Duration::from_secs(LEASE_SECS))
    }

    fn forget(&mut self, lease: u64) {
        self.renewed.remove(&lease);
        self.locks.retain(|(holder, ..), _| *holder != lease);
        self.newest_ended = Some(lease);
    }

    /// Whether a request was refused because its lease had ended. It must be refused if the lease is known to have
    /// ended.
    pub(super) fn is_fenced(&mut self, lease: u64, reply: &MountReply) -> anyhow::Result<bool> {
        let is_fenced = matches!(reply, Err(Code::VersionConflict));
        if is_fenced {
            ensure!(self.may_have_expired(lease), "lease {lease} has ended early");
            self.forget(lease);
        } else {
            ensure!(self.renewed.contains_key(&lease), "lease {lease} is accepted after its end");
        }
        Ok(is_fenced)
    }

    pub(super) fn renew(&mut self, lease: Option<u64>, sent: Duration, reply: &MountReply) -> anyhow::Result<()> {
        if !lease.map_or(Ok(false), |lease| self.is_fenced(lease, reply))? {
            self.renewed.insert(accepted::<HandleResponse>(reply)?.id, sent);
        }
        Ok(())
    }

    pub(super) fn end(&mut self, lease: u64, reply: &MountReply) -> anyhow::Result<()> {
        if !self.is_fenced(lease, reply)? {
            expect_refusal(reply, None)?;
            self.forget(lease);
        }
        Ok(())
    }

    pub(super) fn lock(&mut self, lock: RangeLockInfo, reply: &MountReply) -> anyhow::Result<()> {
        use LockType::{Exclusive, Shared};
        if self.is_fenced(lock.lease, reply)? {
            return Ok(());
        }
        let conflicts = self.locks.iter().filter(|&(&(lease, file_id, byte), held)| {
            let overlaps = lease != lock.lease && file_id == lock.file_id && (lock.start..lock.end).contains(&byte);
            overlaps && matches!((held, lock.kind), (Exclusive, Shared) | (Shared | Exclusive, Exclusive))
        });
        let rivals: Vec<_> = conflicts.map(|((lease, ..), _)| *lease).collect();
        if reply.is_err() {
            return expect_refusal(reply, (!rivals.is_empty()).then_some(Code::Locked));
        }
        for rival in rivals {
            ensure!(self.may_have_expired(rival), "{lock:?} is granted although lease {rival} holds a part of it");
            self.forget(rival);
        }
        self.locks.extend((lock.start..lock.end).map(|byte| ((lock.lease, lock.file_id, byte), lock.kind)));
        Ok(())
    }
}
