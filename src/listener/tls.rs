//! The handshake of a connection, between its acceptance and its first request.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::admission::Lease;
use super::rejection::Refusal;
use ringmaster_platform::host;
use ringmaster_trust::{Credentials, MEMBER_SEND_BUFFER, Proven};

/// How long a client that sent plain HTTP has to read the error response.
const FAREWELL: Duration = Duration::from_secs(1);

/// Returns the current TLS configuration. It is called for each handshake, so that certificates can be replaced without
/// interruption.
pub type Handshake = Arc<dyn Fn() -> Arc<ServerConfig> + Send + Sync>;

/// The TLS configuration of a port.
#[derive(Clone)]
pub struct Tls(pub(super) Kind);

#[derive(Clone)]
pub(super) enum Kind {
    Real(Handshake),
    Simulated { credentials: Credentials, allows_strangers: bool },
}

impl Tls {
    /// For a port that members call. With `allows_anonymous`, a caller may also connect without a certificate.
    ///
    /// # Errors
    /// When the cryptography cannot be set up.
    pub fn members(credentials: &Credentials, allows_strangers: bool) -> anyhow::Result<Self> {
        if host::is_simulated() {
            return Ok(Self(Kind::Simulated { credentials: credentials.clone(), allows_strangers }));
        }
        Ok(Self(Kind::Real(credentials.meeting(allows_strangers)?)))
    }

    /// For a port that users call. A simulated port ignores it.
    pub fn users(handshake: Handshake) -> Self {
        Self(Kind::Real(handshake))
    }
}

/// Returns the stream unless the client sends plain HTTP or nothing. Plain HTTP gets an error response, because a
/// failed handshake would explain nothing. TLS never starts with a letter.
pub(super) async fn unless_plain(mut stream: TcpStream, lease: &Lease) -> Option<TcpStream> {
    let mut first = [0];
    let came = tokio::time::timeout(lease.limits().head, stream.peek(&mut first)).await;
    match came.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
        Ok(1..) if !first[0].is_ascii_uppercase() => return Some(stream),
        Ok(1..) => {
            // The response fits into the kernel's buffer, so the write need not wait.
            let _ = stream.try_write(Refusal::Plain.page(lease).as_ref());
            let _ = tokio::time::timeout(FAREWELL, drain(&mut stream)).await;
        }
        _ => {}
    }
    lease.gives_up("handshake");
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

/// Performs the TLS handshake within the header timeout. The caller runs it under the connection's lease, so a slow
/// handshake can be evicted.
pub(super) async fn accept<T>(stream: T, lease: &Lease, handshake: &Handshake) -> Option<(TlsStream<T>, Option<Proven>)>
where
    T: AsyncRead + AsyncWrite + Unpin,
{
    let accepting = TlsAcceptor::from(handshake()).accept(stream);
    let accepted = tokio::time::timeout(lease.limits().head, accepting).await;
    match accepted.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
        Ok(mut stream) => {
            let chain = stream.get_ref().1.peer_certificates();
            let proven = chain.and_then(|chain| chain.first()).and_then(Proven::by);
            if proven.is_some() {
                stream.get_mut().1.set_buffer_limit(Some(MEMBER_SEND_BUFFER));
            }
            Some((stream, proven))
        }
        Err(error) => {
            lease.gives_up("handshake");
            tracing::debug!(listener = lease.listener(), from = %lease.from(), %error, "TLS handshake failed");
            None
        }
    }
}
