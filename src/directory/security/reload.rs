//! What a running node reads again when it is told to, as by SIGHUP.

use std::fmt;
use std::sync::Arc;

use super::secrets::Secrets;
use super::users_certificate;
use ringmaster_platform::task;

/// Has a node read its cluster secret and its certificate for users again. It looks at both by itself, each second.
#[derive(Clone)]
pub struct Reload {
    pub(crate) secrets: Arc<Secrets>,
    pub(crate) certificate: Option<users_certificate::Reload>,
}

impl fmt::Debug for Reload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reload").finish_non_exhaustive()
    }
}

impl Reload {
    /// Waits until they are read. What came of it stands in the log.
    pub async fn now(&self) {
        let secrets = self.secrets.clone();
        // It fails where the node is ending.
        let _ = task::spawn_blocking(move || secrets.read_again()).await;
        if let Some(certificate) = &self.certificate {
            certificate.now().await;
        }
    }
}
