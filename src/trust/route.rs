//! How a caller selects one of several file servers that share a port.
//!
//! The server has to choose a certificate before any request is sent, so the caller offers a route name in its TLS
//! ClientHello, as an ALPN protocol. No server ever selects that protocol, and one with a single data directory ignores
//! it.

use ringmaster_platform::hashing;
use ringmaster_types::ServerUuid;

const PREFIX: &str = "ringmaster/";

/// The route name of a file server. It is a digest, because the ClientHello is not encrypted. It proves nothing: the
/// caller still verifies the certificate.
pub fn route_name(uuid: ServerUuid) -> Vec<u8> {
    let digest = hashing::sha256(uuid.0.to_be_bytes());
    format!("{PREFIX}{}", hex::encode(&digest.0[..8])).into_bytes()
}

/// Whether an ALPN protocol is a route name.
pub fn is_route_name(protocol: &[u8]) -> bool {
    protocol.starts_with(PREFIX.as_bytes())
}
