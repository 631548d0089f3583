//! Reads the bodies of `/join` and `/register`. A file server exits if these return 400, so network faults need another
//! status.

use std::time::Duration;

use axum::body::Body;
use futures_util::StreamExt;

use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_protocol::problem::Code;

/// Shorter than the deadline of the whole request.
const DEADLINE: Duration = Duration::from_secs(8);

/// # Errors
/// 400 for a body of more than `max_bytes`. 503 for an interrupted or late body, which is a network fault.
pub(super) async fn read(body: Body, max_bytes: usize) -> ApiResult<Vec<u8>> {
    let incomplete = || ApiError::new(Code::Overloaded, "the body did not arrive completely: send it again");
    let reading = async {
        let (mut chunks, mut bytes) = (body.into_data_stream(), Vec::new());
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|error| incomplete().because(error))?;
            if bytes.len() + chunk.len() > max_bytes {
                return Err(ApiError::invalid(format!("send at most {max_bytes} bytes")));
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes)
    };
    tokio::time::timeout(DEADLINE, reading).await.unwrap_or_else(|_| Err(incomplete()))
}

#[cfg(test)]
mod tests {
    use futures_util::stream;

    use super::*;

    #[tokio::test]
    async fn an_interrupted_body_is_not_a_permanent_refusal() {
        let interrupted = Body::from_stream(stream::iter([Ok("{"), Err(std::io::Error::other("reset"))]));
        assert_eq!(read(interrupted, 10).await.map_err(|error| error.code), Err(Code::Overloaded));
        assert_eq!(read(Body::from("{}"), 1).await.map_err(|error| error.code), Err(Code::InvalidRequest));
        assert_eq!(read(Body::from("{}"), 2).await.map_err(|error| error.code), Ok(b"{}".to_vec()));
    }
}
