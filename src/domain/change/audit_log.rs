//! Appends rows to the audit log, and drops the oldest ones. [`crate::audit`] decides which commands are recorded.

use sha2::Digest as _;

use super::StateChange;
use crate::record::Record as _;
use crate::rows::AuditRow;
use crate::terms::Operation;
use crate::{Fault, Schema, Sha256, UserId, Version, rules, tables};

/// Maximum rows dropped per appended row. It exceeds one, so that an oversized log shrinks.
const MAX_DROPPED_ROWS: usize = 4;
const MAX_FROM_BYTES: usize = 64;

/// Who did what to which object.
pub(crate) struct AuditEvent {
    pub(crate) actor: UserId,
    pub(crate) action: &'static str,
    pub(crate) target: String,
    pub(crate) detail: String,
}

/// Records that a lifecycle rule has deleted the object at `path` in the tree of `owner`, or one version of it.
pub(crate) fn note_lifecycle(
    change: &mut StateChange<'_>,
    owner: UserId,
    path: &str,
    version: Option<Version>,
    rule: &str,
) -> Result<(), Fault> {
    if tables::schema(change.store)? < Some(Schema::THIRD) {
        return Ok(());
    }
    let owner = tables::user(change.store, owner)?.map(|user| user.username).unwrap_or_default();
    let version = version.map(|version| format!("version {version} ")).unwrap_or_default();
    let (on, detail) = (format!("{owner}:{path}"), format!("{version}lifecycle rule {rule}"));
    write(change, None, AuditEvent { actor: UserId(0), action: "delete", target: on, detail })
}

pub(crate) fn write(
    change: &mut StateChange<'_>,
    operation: Option<&Operation>,
    event: AuditEvent,
) -> Result<(), Fault> {
    let mut state = tables::audit_state(change.store)?;
    let from = operation.map(|operation| operation.from.as_str()).filter(|from| from.len() <= MAX_FROM_BYTES);
    let row = AuditRow {
        at: change.now,
        wall: change.wall,
        actor: rules::author(change.store, event.actor),
        what: event.action.to_owned(),
        on: event.target,
        detail: event.detail,
        from: from.unwrap_or_default().to_owned(),
        before: state.head,
        key: change.store.scope().filter(|scope| scope.requester().is_some()).map(|scope| scope.key),
    };
    let bytes = tables::put_audit(change.store, state.next, &row)?;
    state.head = hash(&bytes);
    state.bytes = state.bytes.saturating_add(bytes.len() as u64);
    state.next = state.next.saturating_add(1);
    for _ in 0..MAX_DROPPED_ROWS {
        let Some(oldest) = tables::audit_bytes(change.store, state.first)? else { break };
        let over = state.bytes > change.policy.kept_audit_bytes();
        let old = AuditRow::from_bytes(&oldest)?.at.plus_ms(change.policy.kept_audit_ms()) < change.now;
        if !over && !old {
            break;
        }
        tables::delete_audit(change.store, state.first)?;
        state.bytes = state.bytes.saturating_sub(oldest.len() as u64);
        state.first = state.first.saturating_add(1);
    }
    tables::put_audit_state(change.store, &state)
}

/// The hash of an encoded row, which the next row stores.
pub fn hash(row: &[u8]) -> Sha256 {
    Sha256(sha2::Sha256::digest(row).into())
}
