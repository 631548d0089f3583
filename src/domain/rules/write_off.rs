//! Decides when an admin may write off an unreadable extent, which marks it as lost.

use crate::rows::{Extent, ServerState};
use crate::rule_error::{RuleError, reject};
use crate::{ClusterTime, ReadStore, RejectionKind, tables};

/// Refuses while a copy of an unreadable extent may soon count again: it is being verified, or its server is
/// restarting. A server that went down unannounced is assumed to be restarting for `grace_ms`.
pub(crate) fn check_write_off(
    store: &dyn ReadStore,
    extent: &Extent,
    now: ClusterTime,
    grace_ms: u64,
) -> Result<(), RuleError> {
    for replica in extent.replicas.iter().filter(|replica| !replica.damaged) {
        let id = replica.server_id;
        let Some(server) = tables::server(store, id)? else { continue };
        let awaited_until = server.awaited_until.unwrap_or(server.changed_at.plus_ms(grace_ms));
        let detail = if server.state != ServerState::Down {
            format!("file server {id} is up, and its copies are being verified: try again when that has finished")
        } else if now < awaited_until {
            format!(
                "file server {id} may only be restarting, and the cluster waits for it for another {} s: if it will not \
                 return, run `ringmaster ring restart {id} --cancel` first",
                (awaited_until.0 - now.0).div_ceil(1000)
            )
        } else {
            continue;
        };
        return Err(reject(RejectionKind::InvalidRequest, detail));
    }
    Ok(())
}
