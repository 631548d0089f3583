//! When a file server may be removed.

use crate::RejectionKind;
use crate::rows::{Server, ServerState};
use crate::rule_error::{RuleError, reject, require};

/// Refuses unless the server is down or draining, and has no recorded copies.
pub(crate) fn check_removable(server: &Server) -> Result<(), RuleError> {
    require(
        server.state != ServerState::Up,
        RejectionKind::InvalidRequest,
        "the file server is in use: drain it first, and remove it when it is empty",
    )?;
    let (id, copies) = (server.server_id, server.named());
    if copies > 0 {
        return Err(reject(
            RejectionKind::NotEmpty,
            format!("file server {id} still holds {copies} copies: wait until they have been moved"),
        ));
    }
    if !server.is_empty() {
        let detail = format!("the copies on file server {id} are being counted: try again in a moment");
        return Err(reject(RejectionKind::NotEmpty, detail));
    }
    Ok(())
}
