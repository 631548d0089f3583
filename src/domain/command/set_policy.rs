use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::transparent;
use crate::rule_error::RuleError;
use crate::terms::Policy;
use crate::{Outcome, rules, tables};

/// Replaces the whole policy. On the wire it is the policy itself. Nodes propose it only while the cluster is at schema
/// 1; see `ChangePolicy`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetPolicy(pub Policy);

transparent!(SetPolicy, Policy);

impl CommandHandler for SetPolicy {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        replace_policy(change, &self.0)
    }
}

/// Validates and stores a policy, and starts the work that follows from it.
pub(super) fn replace_policy(change: &mut StateChange<'_>, policy: &Policy) -> Result<Outcome, RuleError> {
    rules::check_policy(policy)?;
    tables::put_policy(change.store, policy)?;
    if policy.copies != change.policy.copies {
        change.copies_changed()?;
    }
    if policy.required_machines() > change.policy.required_machines() {
        // Uploads that were checked against the lower value must be checked again before they finish.
        tables::note_loss(change.store)?;
    }
    Ok(Outcome::Done)
}

/// Raises `copies` to 2 once two machines accept files, and `min_copies` to 2 once three do. Each happens only once,
/// and only if the policy's corresponding `raises_` flag is set.
pub(super) fn grow_policy(change: &mut StateChange<'_>) -> Result<(), RuleError> {
    let mut policy = change.policy.clone();
    if !(policy.raises_copies || policy.raises_min_copies) {
        return Ok(());
    }
    let servers = tables::servers(change.store)?;
    let machines = crate::placement::machines(servers.iter().filter(|server| server.is_eligible())).len();
    if machines >= 2 && std::mem::take(&mut policy.raises_copies) {
        policy.copies = policy.copies.max(2);
    }
    if machines >= 3 && std::mem::take(&mut policy.raises_min_copies) {
        policy.min_copies = policy.min_copies.max(Some(2));
    }
    if policy != change.policy {
        replace_policy(change, &policy)?;
    }
    Ok(())
}
