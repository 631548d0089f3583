//! Adds information about the connection to each request.

use http::Request;

use super::admission::{AddressBlock, ConnectionLease};

impl ConnectionLease {
    /// Puts this lease (the handle to the connection's slot) and the client's address into the request's extensions. A
    /// connection from a trusted proxy then counts towards the connection limits of this request's client.
    pub(super) fn annotate<B>(&self, request: &mut Request<B>, was_idle: bool) {
        let origin = self.proxies().origin(self.from().ip(), request.headers());
        if self.is_from_proxy() {
            self.set_proxied_client(AddressBlock::of(origin.address), was_idle);
        }
        request.extensions_mut().insert(self.clone());
        request.extensions_mut().insert(origin);
    }
}
