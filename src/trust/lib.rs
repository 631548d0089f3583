//! Certificates and TLS between machines: the cryptography, who signs which certificate, and which peer a connection
//! must reach. Other crates only name the peer that they expect; this crate knows nothing about user accounts.
//!
//! Start with [`CertificateAuthority`], which is derived from the cluster secret that only directory nodes hold. It
//! signs certificates that bind a key to a [`MemberIdentity`]. [`MemberCredentials`] hold a member's certificate and
//! the CA's public key. [`MemberClients`] and [`ConnectionPool`] make outgoing connections with them.

mod ca;
mod credentials;
mod crypto;
mod dial;
mod external;
mod http_client;
mod identity;
mod members;
pub mod pem;
mod pool;
mod read_ahead;
mod reason;
mod route;
pub mod simulated;
mod users;
mod users_ca;

pub use self::ca::{CertificateAuthority, LIFETIME_MS};
pub use self::credentials::{MemberCredentials, MemberTlsConfigSource};
pub use self::crypto::{http, provider};
pub use self::dial::{MEMBER_SEND_BUFFER, dial};
pub use self::external::describe_external_error;
pub use self::http_client::{HttpClient, HttpRequest, HttpSendError};
pub use self::identity::{AuthenticatedPeer, ExpectedPeer, MemberIdentity};
pub use self::members::MemberClients;
pub use self::pool::{ConnectionPool, PostError, PostRequest};
pub use self::read_ahead::ReadAheadStream;
pub use self::reason::causes;
pub use self::reason::describe_http_error;
pub use self::route::{is_route_name, route_name};
pub use self::users::{
    CertificateFaults, CertificateKeyPair, certificate_expiry_ms, describe_tls_error, user_client_builder,
};
pub use self::users_ca::{IssuedCertificate, USERS_LIFETIME_MS, UsersCa};

#[cfg(test)]
mod tests;
