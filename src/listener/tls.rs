//! The handshake of a connection, between its acceptance and its first request.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::admission::ConnectionLease;
use super::rejection::HeaderRejection;
use ringmaster_platform::host;
use ringmaster_trust::{AuthenticatedPeer, MEMBER_SEND_BUFFER, MemberCredentials};

/// How long a client that sent plain HTTP has to read the error response.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the current TLS configuration. It is called for each handshake, so that certificates can be replaced without
/// interruption.
pub type TlsConfigSource = Arc<dyn Fn() -> Arc<ServerConfig> + Send + Sync>;

/// The TLS configuration of a port.
#[derive(Clone)]
pub struct ListenerTls(pub(super) ListenerTlsKind);

#[derive(Clone)]
pub(super) enum ListenerTlsKind {
    Real(TlsConfigSource),
    Simulated { credentials: MemberCredentials, allows_anonymous: bool },
}

impl ListenerTls {
    /// For a port that members call. With `allows_anonymous`, a caller may also connect without a certificate.
    ///
    /// # Errors
    /// When the cryptography cannot be set up.
    pub fn members(credentials: &MemberCredentials, allows_anonymous: bool) -> anyhow::Result<Self> {
        if host::is_simulated() {
            return Ok(Self(ListenerTlsKind::Simulated { credentials: credentials.clone(), allows_anonymous }));
        }
        Ok(Self(ListenerTlsKind::Real(credentials.meeting(allows_anonymous)?)))
    }

    /// For a port that users call. A simulated port ignores it.
    pub fn users(config: TlsConfigSource) -> Self {
        Self(ListenerTlsKind::Real(config))
    }
}

/// Returns the stream unless the client sends plain HTTP or nothing. Plain HTTP gets an error response, because a
/// failed handshake would explain nothing. TLS never starts with a letter.
pub(super) async fn reject_plain_http(mut stream: TcpStream, lease: &ConnectionLease) -> Option<TcpStream> {
    let mut first = [0];
    let peeked = tokio::time::timeout(lease.limits().head, stream.peek(&mut first)).await;
    match peeked.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
        Ok(1..) if !first[0].is_ascii_uppercase() => return Some(stream),
        Ok(1..) => {
            // The response fits into the kernel's buffer, so the write need not wait.
            let _ = stream.try_write(HeaderRejection::PlainHttp.response(lease).as_ref());
            let _ = tokio::time::timeout(DRAIN_TIMEOUT, drain(&mut stream)).await;
        }
        _ => {}
    }
    lease.count_closed("handshake");
    None
}

/// Discards the remaining input. Closing a socket with unread bytes can make the client lose the response.
async fn drain(stream: &mut TcpStream) {
    let mut rest = [0; 4096];
    let _ = stream.shutdown().await;
    while let Ok(1..) = stream.read(&mut rest).await {}
}

/// Whether ALPN has negotiated HTTP/2.
pub(super) fn is_http2<T>(stream: &TlsStream<T>) -> bool {
    stream.get_ref().1.alpn_protocol() == Some(b"h2")
}

/// Performs the TLS handshake within the header timeout. The connection already holds a slot of the connection limiter,
/// so it can be evicted if the handshake is slow.
pub(super) async fn accept<T>(
    stream: T,
    lease: &ConnectionLease,
    config: &TlsConfigSource,
) -> Option<(TlsStream<T>, Option<AuthenticatedPeer>)>
where
    T: AsyncRead + AsyncWrite + Unpin,
{
    let accepting = TlsAcceptor::from(config()).accept(stream);
    let accepted = tokio::time::timeout(lease.limits().head, accepting).await;
    match accepted.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
        Ok(mut stream) => {
            let chain = stream.get_ref().1.peer_certificates();
            let peer = chain.and_then(|chain| chain.first()).and_then(AuthenticatedPeer::by);
            if peer.is_some() {
                stream.get_mut().1.set_buffer_limit(Some(MEMBER_SEND_BUFFER));
            }
            Some((stream, peer))
        }
        Err(error) => {
            lease.count_closed("handshake");
            tracing::debug!(listener = lease.listener(), from = %lease.from(), %error, "TLS handshake failed");
            None
        }
    }
}
