//! Showing safe mode, and turning it on and off.

use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use ringmaster_domain::safe_mode::{self, MAX_DETAIL_BYTES, SafeModeReason};
use ringmaster_domain::{command, query};
use ringmaster_protocol::safe_mode::{SafeModeCause, SafeModeChange, SafeModeResponse};

const REASONS: [(SafeModeReason, &str); 6] = [
    (SafeModeReason::Operator, "operator"),
    (SafeModeReason::ReplicasDisagree, "replicas_disagree"),
    (SafeModeReason::Recovered, "recovered"),
    (SafeModeReason::IndexRestored, "index_restored"),
    (SafeModeReason::DirectoryBehind, "directory_behind"),
    (SafeModeReason::TooManyOrphans, "too_many_orphans"),
];

impl Caller {
    /// Whether safe mode is on, and the pending deletions.
    ///
    /// # Errors
    /// When the caller is not logged in.
    pub async fn safe_mode(&self) -> ApiResult<SafeModeResponse> {
        let read = self.read_many(|store, _| {
            Ok((safe_mode::causes(store)?, query::pending_deletions(store)?, query::policy(store)?))
        });
        let (causes, pending, policy) = read.await?;
        let mut status = SafeModeResponse::default();
        status.on = !causes.is_empty();
        for safe_mode::SafeModeTrigger { reason, detail } in causes {
            let mut cause = SafeModeCause::default();
            REASONS
                .iter()
                .find(|(known, _)| *known == reason)
                .map_or("", |(_, name)| name)
                .clone_into(&mut cause.reason);
            cause.detail = detail;
            status.causes.push(cause);
        }
        status.released_copies = pending.released;
        status.orphans = pending.orphans;
        status.orphan_bytes = pending.orphan_bytes;
        status.unconfirmed_orphans = pending.unconfirmed_orphans;
        status.quarantine_ms = policy.quarantine_ms();
        status.truncated = pending.truncated;
        Ok(status)
    }

    /// Turns safe mode on or off.
    ///
    /// # Errors
    /// When the caller is not an admin, the request contradicts itself, or safe mode has a cause that it does not
    /// accept.
    pub async fn set_safe_mode(&self, change: SafeModeChange) -> ApiResult<()> {
        match change {
            SafeModeChange { on: true, note, accept: None, .. } => {
                let detail =
                    note.filter(|note| !note.trim().is_empty()).unwrap_or_else(|| "an admin turned it on".to_owned());
                if detail.len() > MAX_DETAIL_BYTES {
                    return Err(ApiError::invalid(format!(
                        "the note is too long: use at most {MAX_DETAIL_BYTES} bytes"
                    )));
                }
                let reason = SafeModeReason::Operator;
                self.change_as_admin(|admin| command::SetSafeMode { reason, detail, admin: Some(admin) }.into())
                    .await?;
                tracing::warn!("an admin turned safe mode on");
            }
            SafeModeChange { on: false, note: None, accept, .. } => {
                let is_known = |name: &String| REASONS.iter().any(|(_, known)| known == name);
                if !accept.iter().flatten().all(is_known) {
                    return Err(ApiError::invalid(
                        "`accept` contains an unknown reason: use the reasons that the safe mode status lists",
                    ));
                }
                let is_accepted =
                    |name: &str| accept.as_ref().is_none_or(|names| names.iter().any(|seen| seen == name));
                let accepted =
                    REASONS.iter().filter(|(_, name)| is_accepted(name)).map(|(reason, _)| *reason).collect();
                self.change_as_admin(|admin| command::LeaveSafeMode { admin, accepted }.into()).await?;
                tracing::warn!("an admin turned safe mode off");
            }
            _ => {
                return Err(ApiError::invalid("`note` requires `\"on\": true`, and `accept` requires `\"on\": false`"));
            }
        }
        Ok(())
    }
}
