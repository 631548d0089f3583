//! The process-wide cryptography provider for TLS.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};

/// Returns the provider for all TLS connections. The first call installs it as the process default, for libraries that
/// are not given a provider.
pub fn provider() -> Arc<CryptoProvider> {
    // An error means that this provider is already installed; no other code installs one.
    let _ = ring::default_provider().install_default();
    CryptoProvider::get_default().map_or_else(|| Arc::new(ring::default_provider()), Arc::clone)
}

/// Returns an HTTP client builder that uses HTTP/1.1, so that each transfer has its own connection. By default it
/// trusts no certificate, uses no proxy and follows no redirect.
pub fn http() -> reqwest::ClientBuilder {
    provider();
    reqwest::Client::builder().http1_only().tls_certs_only([]).no_proxy().redirect(reqwest::redirect::Policy::none())
}
