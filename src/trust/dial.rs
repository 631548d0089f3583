//! Opens a connection to a member, for callers that run HTTP/1.1 on it themselves.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderValue, Uri};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use rustls_pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tower::ServiceExt;

use super::credentials::MemberCredentials;
use super::identity::{ExpectedPeer, MemberIdentity};
use super::read_ahead::ReadAheadStream;
use super::reason::causes;

/// The timeout for DNS, TCP and TLS together. If a file server's machine is off, a file read waits this long before it
/// tries the copy on another server.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// When a second connection attempt starts beside the first. Linux repeats a lost SYN only after one second, which is
/// too late for [`CONNECT_TIMEOUT`]. A quarter of that leaves time for the TLS handshake.
const SECOND_ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// The idle time before the first TCP keepalive probe, and between probes. This and the next two are reqwest's
/// defaults.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
const KEEPALIVE_PROBES: u32 = 3;
/// How long data or probes may stay unacknowledged before the kernel closes the connection.
#[cfg(target_os = "linux")]
const USER_TIMEOUT: Duration = Duration::from_secs(30);

/// The most bytes that a connection between members encrypts for one system call. With rustls's default of 64 KiB, a
/// download takes a tenth more CPU time. Only a connection whose peer has stopped reading holds this much.
pub const MEMBER_SEND_BUFFER: usize = 256 * 1024;

/// A mutually authenticated connection.
pub(crate) type MemberStream = TokioIo<TlsStream<ReadAheadStream<TcpStream>>>;

/// Connects to the member at `https://host:port`. Also returns the `Host` header for requests.
///
/// # Errors
/// When the connection fails or times out, or the peer is not the member `to`.
pub async fn dial(
    credentials: &MemberCredentials,
    to: MemberIdentity,
    address: &str,
) -> Result<(MemberStream, HeaderValue), String> {
    let connect = async {
        let uri: Uri = address.parse()?;
        let host = HeaderValue::from_str(uri.authority().ok_or("the address has no host")?.as_str())?;
        let tls = TlsConnector::from(Arc::new(credentials.client(ExpectedPeer::Member(to))?));
        let stream = connect_tcp(uri).await?;
        // The server name is neither sent nor checked; the certificate must name the member.
        let mut stream = tls.connect(ServerName::from(stream.peer_addr()?.ip()), ReadAheadStream::new(stream)).await?;
        stream.get_mut().1.set_buffer_limit(Some(MEMBER_SEND_BUFFER));
        Ok::<_, Box<dyn Error + Send + Sync>>((TokioIo::new(stream), host))
    };
    let connected = timeout(CONNECT_TIMEOUT, connect).await;
    connected.map_err(|_| "the connection timed out")?.map_err(|error| causes(&*error))
}

/// Opens a TCP connection. A second attempt starts after a short delay, in case the first packet was lost. If the first
/// attempt is refused, the error is returned at once.
async fn connect_tcp(uri: Uri) -> Result<TcpStream, Box<dyn Error + Send + Sync>> {
    let mut connector = HttpConnector::new();
    connector.enforce_http(false);
    connector.set_nodelay(true);
    // The timeout is divided among the addresses that the host name resolves to.
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    connector.set_keepalive(Some(KEEPALIVE_INTERVAL));
    connector.set_keepalive_interval(Some(KEEPALIVE_INTERVAL));
    connector.set_keepalive_retries(Some(KEEPALIVE_PROBES));
    #[cfg(target_os = "linux")]
    connector.set_tcp_user_timeout(Some(USER_TIMEOUT));
    let first = connector.clone().oneshot(uri.clone());
    let second = async {
        sleep(SECOND_ATTEMPT_DELAY).await;
        connector.oneshot(uri).await
    };
    let stream = tokio::select! {
        biased;
        Ok(stream) = second => stream,
        result = first => result?,
    };
    Ok(stream.into_inner())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::net::TcpSocket;

    use super::*;

    #[tokio::test]
    async fn connects_with_keepalive_although_the_first_syn_is_lost() -> Result<(), Box<dyn Error + Send + Sync>> {
        // With a backlog of 0, Linux queues one connection and drops every further SYN.
        let socket = TcpSocket::new_v4()?;
        socket.bind("127.0.0.1:0".parse()?)?;
        let listener = socket.listen(0)?;
        let address = listener.local_addr()?;
        let _queued = TcpStream::connect(address).await?;
        let mut connecting = Box::pin(connect_tcp(format!("https://{address}").parse()?));
        assert!((&mut connecting).now_or_never().is_none());
        let _accepted = listener.accept().await?;

        let stream = connecting.await?;
        assert!(TcpSocket::from_std_stream(stream.into_std()?).keepalive()?);
        Ok(())
    }
}
