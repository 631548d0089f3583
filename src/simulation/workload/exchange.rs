//! One attempt of a request at one node: bodies that trickle or are interrupted, and timeouts.

use std::io::{self, ErrorKind};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use http::{HeaderMap, StatusCode, header};
use http_body::Frame;
use http_body_util::{BodyExt, Full, StreamBody};
use tokio::time::{sleep, timeout};

use super::request::WorkloadRequest;
use ringmaster_platform::host;
use ringmaster_platform::network::HostNetworkBody;

/// How one attempt sends its body and receives the response's.
#[derive(Clone, Copy, Debug)]
pub(super) struct AttemptOptions {
    /// Without `Content-Length`.
    pub is_chunked: bool,
    pub pieces: usize,
    /// The pause before each piece that is sent, or after each of the first `pieces` that are received.
    pub pause: Duration,
    /// The number of bytes after which the request is interrupted.
    pub cut: Option<usize>,
    /// The timeout for the response's head, apart from the pauses, and for each piece of its body.
    pub timeout: Duration,
}

pub(super) struct WorkloadResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Vec<u8>,
    /// Why the body is incomplete, if it is.
    pub interruption: Option<ErrorKind>,
}

impl WorkloadResponse {
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    pub(super) fn number(&self, name: &str) -> Option<usize> {
        self.header(name)?.parse().ok()
    }

    pub(super) fn json<T: serde::de::DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_slice(&self.body).ok()
    }
}

/// Sends a request from the current process. `before_last_piece` is called when the last piece of an uploaded body is
/// about to leave.
///
/// # Errors
/// As [`ringmaster_platform::network::HostNetwork::send`], and `TimedOut`.
pub(super) async fn exchange(
    url: &str,
    login: Option<&str>,
    request: &WorkloadRequest,
    options: AttemptOptions,
    before_last_piece: impl Fn() + Send + 'static,
) -> io::Result<WorkloadResponse> {
    let uri = format!("{}{}", url.trim_end_matches('/'), request.uri);
    let mut head = http::Request::builder().method(request.method.clone()).uri(uri);
    for (name, value) in &request.headers {
        head = head.header(*name, value);
    }
    if let Some(login) = login {
        head = head.header(header::AUTHORIZATION, format!("Bearer {login}"));
    }
    if options.is_chunked {
        head = head.header(header::TRANSFER_ENCODING, "chunked");
    } else if request.is_upload || !request.body.is_empty() {
        head = head.header(header::CONTENT_LENGTH, request.body.len());
    }
    let body = match request.is_upload {
        true => in_pieces(request.body.clone(), options, before_last_piece),
        false => Full::new(request.body.clone()).map_err(|never| match never {}).boxed_unsync(),
    };
    let sent = host::current().expect("clients run in a process").network().send(head.body(body).expect("valid"));
    let head_timeout = options.timeout + options.pause * options.pieces as u32;
    let (head, mut stream) = timeout(head_timeout, sent).await??.into_parts();

    let mut pauses = if request.is_upload || options.pause.is_zero() { 0 } else { options.pieces };
    let mut body = Vec::new();
    let interruption = loop {
        if pauses > 0 {
            pauses -= 1;
            sleep(options.pause).await;
        }
        match timeout(options.timeout, stream.frame()).await {
            Ok(None) => break None,
            Ok(Some(Ok(frame))) => body.extend_from_slice(&frame.into_data().unwrap_or_default()),
            Ok(Some(Err(_))) => break Some(ErrorKind::ConnectionReset),
            Err(_) => break Some(ErrorKind::TimedOut),
        }
    };
    Ok(WorkloadResponse { status: head.status, headers: head.headers, body, interruption })
}

fn in_pieces(
    mut rest: Bytes,
    options: AttemptOptions,
    before_last_piece: impl Fn() + Send + 'static,
) -> HostNetworkBody {
    rest.truncate(options.cut.unwrap_or(usize::MAX));
    let size = rest.len().div_ceil(options.pieces);
    let pieces = stream::unfold(Some((rest, before_last_piece)), move |state| async move {
        let (mut rest, before_last_piece) = state?;
        if rest.is_empty() {
            return options.cut.map(|_| (Err(io::Error::from(ErrorKind::ConnectionAborted).into()), None));
        }
        if !options.pause.is_zero() {
            sleep(options.pause).await;
        }
        let piece = rest.split_to(size.min(rest.len()));
        if rest.is_empty() && options.cut.is_none() {
            before_last_piece();
        }
        Some((Ok(Frame::data(piece)), Some((rest, before_last_piece))))
    });
    StreamBody::new(futures_util::StreamExt::fuse(pieces)).boxed_unsync()
}
