//! Adds information about the connection to each request.

use http::Request;

use super::admission::{AddressBlock, ConnectionLease};

impl ConnectionLease {
    /// Puts the lease and the origin into the request's extensions. A proxy's connection is attributed to the client of
    /// this request.
    pub(super) fn annotate<B>(&self, request: &mut Request<B>, was_idle: bool) {
        let origin = self.proxies().origin(self.from().ip(), request.headers());
        if self.is_from_proxy() {
            self.set_proxied_client(AddressBlock::of(origin.address), was_idle);
        }
        request.extensions_mut().insert(self.clone());
        request.extensions_mut().insert(origin);
    }
}
