//! Logs the setup code with which the operator of a new cluster creates the first account.

use std::time::Duration;

use crate::node::SharedNode;
use ringmaster_domain::query;
use ringmaster_protocol::setup::SetupCode;

const POLL: Duration = Duration::from_millis(100);

/// Waits until the cluster has formed, and shows the setup code while there is no account. It is a secret only until
/// then.
pub(crate) async fn log_if_needed(node: SharedNode) {
    while !node.handle().status().ready {
        if node.is_stopping() {
            return;
        }
        tokio::time::sleep(POLL).await;
    }
    let needs_setup =
        |store: &dyn ringmaster_domain::ReadStore| Ok(query::is_unused(store)? && query::restore(store)?.is_none());
    match node.handle().read_local(needs_setup).await {
        Ok(true) => {
            let code = SetupCode::of(node.secrets.current().ring.first());
            let hint =
                "no account exists yet: sign up with this setup code to become the first admin, or restore a backup";
            tracing::warn!(setup_code = %code, "{hint}");
        }
        Ok(false) => {}
        Err(error) => tracing::debug!(%error, "cannot determine whether an account exists"),
    }
}
