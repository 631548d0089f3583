use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::SweepKind;
use crate::rule_error::{RuleError, reject};
use crate::safe_mode::{self, SafeModeEvidence, SafeModeReason};
use crate::tables::{self, keys};
use crate::{Outcome, RejectionKind, Table, UserId, id_floor, rules};

record! {
    /// Turns safe mode off and accepts the evidence that caused it, so that only new evidence turns it on again.
    /// Whether or not safe mode is on, it also allows the erasure of orphans (unreferenced copies) that were kept until
    /// an admin confirms that the index is complete.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct LeaveSafeMode as "end of safe mode" {
        pub admin: UserId = 1,
        /// The reasons that the admin has seen. The command is rejected if safe mode is also on for another reason.
        pub accepted: Vec<SafeModeReason> = 2,
    }
}

impl CommandHandler for LeaveSafeMode {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::admin(change.store, self.admin)?;
        let causes = safe_mode::causes(change.store)?;
        if let Some(new) = causes.iter().find(|cause| !self.accepted.contains(&cause.reason)) {
            let detail = format!("safe mode stays on, because it has another cause: {}", new.detail);
            return Err(reject(RejectionKind::VersionConflict, detail));
        }
        if causes.is_empty() {
            if tables::schema(change.store)? >= Some(Schema::THIRD) {
                let evidence =
                    SafeModeEvidence { confirmed_at: Some(change.now), ..safe_mode::evidence(change.store)? };
                safe_mode::put_evidence(change.store, &evidence)?;
            }
            return Ok(Outcome::Done);
        }
        let SafeModeEvidence { mut era, highest_era_seen, .. } = safe_mode::evidence(change.store)?;
        if causes.iter().any(|cause| cause.reason.is_rewind()) {
            // The era is a counter that rises with each accepted rollback, and file servers store it. Raising it to at
            // least the id floor (the value from which new ids continue) lets the cluster learn that floor from them
            // after another rollback, even if the clock has been set back.
            era = era.max(highest_era_seen).saturating_add(1).max(id_floor::id_floor(change.store)?);
        }
        if causes.iter().any(|cause| cause.reason == SafeModeReason::ReplicasDisagree) {
            // A leader that had lost rows may have finished a sweep without seeing every file.
            change.begin_sweep(SweepKind::Copies)?;
        }
        safe_mode::put_evidence(
            change.store,
            &SafeModeEvidence { era, accepted_at: change.now, ..SafeModeEvidence::default() },
        )?;
        change.store.delete(Table::Meta, keys::meta::SAFE_MODE)?;
        Ok(Outcome::Done)
    }
}
