//! Changes of the policy, and the check that no acknowledged change is lost.

use fastrand::Rng;
use futures_util::future::join_all;
use tokio::time::sleep;

use super::SimOperator;
use crate::scenario::one_of;
use crate::world::{self, millis};
use ringmaster_protocol::admin::{FullPolicy, FullPolicyChange};

/// The simulated clusters are too small for more.
const MAX_COPIES: u64 = 4;

impl SimOperator<'_> {
    pub(super) async fn change_copies(&self, random: &mut Rng) -> Option<()> {
        let _guard = self.changing_copies.try_lock().ok()?;
        let mut change = FullPolicyChange::default();
        if random.u32(..5) == 0 {
            // More than the servers can hold, which blocks drains until it is lowered again.
            change.base.copies = Some(self.cluster.servers().len().min(MAX_COPIES as usize) as u32 + 1);
            self.apply(vec![change.clone()], random).await;
            self.wait(millis(random, 0..=4000)).await;
        }
        let copies = {
            let mut plan = self.ring.lock();
            let copies = random.u64(1..=plan.servers.clamp(1, MAX_COPIES)) as u32;
            plan.copies = plan.copies.max(copies);
            copies
        };
        self.faults.before_copies_are_dropped(random);
        change.base.copies = Some(copies);
        change.min_copies = random.bool().then(|| random.u32(1..=copies));
        self.apply(vec![change], random).await;
        self.ring.lock().copies = copies;
        Some(())
    }

    /// Goes down to one copy while some have damage that nobody has noticed.
    pub(super) async fn lower_copies(&self, random: &mut Rng) -> Option<()> {
        let _guard = self.changing_copies.try_lock().ok()?;
        self.faults.rot_now(random)?;
        let mut change = FullPolicyChange::default();
        change.base.copies = Some(1);
        self.apply(vec![change], random).await;
        self.ring.lock().copies = 1;
        Some(())
    }

    /// Changes different values at the same time. None of them alters what clients can observe.
    pub(super) async fn change_policy(&self, random: &mut Rng) -> Option<()> {
        let _guard = self.changing_policy.try_lock().ok()?;
        let timers = &self.cluster.scenario.timers;
        let mut changes = vec![FullPolicyChange::default(); 4];
        changes[0].base.garbage_linger_ms = Some(timers.linger.as_millis() as u64 + random.u64(0..200));
        changes[1].garbage_quarantine_ms = Some(random.u64(1..=timers.quarantine.as_millis() as u64 + 1));
        changes[2].base.versions_ms = Some(random.u64(10..40) * 24 * 3_600_000);
        changes[3].base.rebalance_percent = Some(one_of(random, [0, 5, 20, 50]));
        random.shuffle(&mut changes);
        changes.truncate(random.usize(2..=4));
        self.apply(changes, random).await;
        Some(())
    }

    async fn apply(&self, changes: Vec<FullPolicyChange>, random: &mut Rng) {
        let requests = changes.iter().cloned().map(|change| {
            let delay = millis(random, 0..=2);
            async move {
                sleep(delay).await;
                note!("operator", "sets the policy: {}", serde_json::to_string(&change).unwrap_or_default());
                self.retry_until_ok(move |client| {
                    let change = change.clone();
                    async move { client.set_full_policy(&change).await }
                })
                .await
            }
        });
        join_all(requests.collect::<Vec<_>>()).await;
        let policy = self.retry_until_ok(|client| async move { client.full_policy().await }).await;
        let excuses = &self.cluster.waivers;
        if let Some(lost) = changes.iter().find(|change| !has_effect(change, &policy))
            && excuses.rewinds().is_empty()
            && excuses.divergence().is_none()
        {
            let lost = serde_json::to_string(lost).unwrap_or_default();
            world::fail("policy change lost", format_args!("{lost} was acknowledged, but the policy is {policy:?}"));
        }
    }
}

fn has_effect(change: &FullPolicyChange, policy: &FullPolicy) -> bool {
    let (change, policy) = (serde_json::json!(change), serde_json::json!(policy));
    change.as_object().is_some_and(|values| values.iter().all(|(name, value)| policy[name] == *value))
}
