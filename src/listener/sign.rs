//! Adds information about the connection to each request.

use http::Request;

use super::admission::{Block, Lease};

impl Lease {
    /// Puts the lease and the origin into the request's extensions. A proxy's connection is attributed to the client of
    /// this request.
    pub(super) fn sign<B>(&self, request: &mut Request<B>, alone: bool) {
        let origin = self.proxies().origin(self.from().ip(), request.headers());
        if self.is_of_proxy() {
            self.carries(Block::of(origin.address), alone);
        }
        request.extensions_mut().insert(self.clone());
        request.extensions_mut().insert(origin);
    }
}
