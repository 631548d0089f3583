//! One new connection to a member, for those who speak HTTP/1.1 on it themselves.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderValue, Uri};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use rustls_pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tower::ServiceExt;

use super::credentials::Credentials;
use super::identity::{Expected, Identity};
use super::read_ahead::ReadAhead;
use super::reason::causes;

/// Members are on one network: who has not answered a SYN and its first repetition is not there.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The most bytes that a connection between members encrypts for one system call. With rustls's default of 64 KiB, a download
/// takes a tenth more CPU time. Only a connection whose peer has stopped reading holds this much.
pub const MEMBER_SEND_BUFFER: usize = 256 * 1024;

/// A connection on which both sides have proven who they are.
pub(crate) type Stream = TokioIo<TlsStream<ReadAhead<TcpStream>>>;

/// Connects to the member at `https://host:port`. With what its requests say as `Host`.
///
/// # Errors
/// One sentence, when nobody answers in time, or somebody else.
pub async fn dial(credentials: &Credentials, to: Identity, address: &str) -> Result<(Stream, HeaderValue), String> {
    let connect = async {
        let uri: Uri = address.parse()?;
        let host = HeaderValue::from_str(uri.authority().ok_or("the address has no host")?.as_str())?;
        let tls = TlsConnector::from(Arc::new(credentials.client(Expected::Member(to))?));
        let mut connector = HttpConnector::new();
        connector.enforce_http(false);
        connector.set_nodelay(true);
        // It is shared among the addresses of a name.
        connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let stream = connector.oneshot(uri).await?.into_inner();
        // The name is neither sent nor looked at: the certificate has to be that of the member.
        let mut stream = tls.connect(ServerName::from(stream.peer_addr()?.ip()), ReadAhead::new(stream)).await?;
        stream.get_mut().1.set_buffer_limit(Some(MEMBER_SEND_BUFFER));
        Ok::<_, Box<dyn Error + Send + Sync>>((TokioIo::new(stream), host))
    };
    let connected = timeout(CONNECT_TIMEOUT, connect).await;
    connected.map_err(|_| "the connection timed out")?.map_err(|error| causes(&*error))
}
