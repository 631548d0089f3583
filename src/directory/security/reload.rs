//! Reloads a running node's secret and certificate files on demand, as on SIGHUP.

use std::fmt;
use std::sync::Arc;

use super::secrets::ClusterSecrets;
use super::users_certificate;
use ringmaster_platform::task;

/// Triggers a reload of the cluster secret and the user-facing certificate. The node also polls both every second.
#[derive(Clone)]
pub struct ReloadHandle {
    pub(crate) secrets: Arc<ClusterSecrets>,
    pub(crate) certificate: Option<users_certificate::CertificateReloadHandle>,
}

impl fmt::Debug for ReloadHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reload").finish_non_exhaustive()
    }
}

impl ReloadHandle {
    /// Reloads both and waits for completion. The results are logged.
    pub async fn now(&self) {
        let secrets = self.secrets.clone();
        // This fails only during shutdown.
        let _ = task::spawn_blocking(move || secrets.reload()).await;
        if let Some(certificate) = &self.certificate {
            certificate.now().await;
        }
    }
}
