//! The client-facing errors of failed writes.

use crate::error::ApiError;
use crate::transfer::upload::UploadError;
use ringmaster_client::blobs::BlobError;
use ringmaster_protocol::problem::Code;

pub(super) fn servers_changed() -> ApiError {
    ApiError::new(
        Code::NoFileServer,
        "the file servers kept changing during the request, and nothing was stored: try again",
    )
}

pub(crate) fn too_large(max_bytes: u64) -> ApiError {
    ApiError::new(
        Code::TooLarge,
        format!(
            "the file is larger than this cluster's limit of {max_bytes} bytes: split it, or ask an admin to raise \
             limits.max_file_bytes"
        ),
    )
}

/// A body of undeclared length exceeded the remaining quota.
pub(crate) fn over_quota(quota_left: u64) -> ApiError {
    ApiError::new(
        Code::QuotaExceeded,
        format!(
            "the owner's quota has only {quota_left} bytes left, and nothing was stored: delete files permanently (old \
             versions and the trash count), or ask an admin for a larger quota"
        ),
    )
}

pub(crate) fn upload_error(error: UploadError, max_bytes: u64) -> ApiError {
    match error {
        UploadError::ClientBroke(cause) => ApiError::incomplete_body(
            "the request body was interrupted or does not match its declared length, and nothing was stored: try again",
        )
        .because(cause),
        UploadError::Stopping => ApiError::no_leader().because("this node is stopping"),
        UploadError::TooLarge => too_large(max_bytes),
        UploadError::ChecksumMismatch => ApiError::new(
            Code::ChecksumMismatch,
            "the received data does not match the declared checksum, and nothing was stored: try again",
        ),
        UploadError::Full => ApiError::new(
            Code::StorageFull,
            "the file servers do not have enough free space for the file: free some space",
        ),
        UploadError::NoServerLeft(causes) => {
            let detail = if causes.iter().any(|cause| matches!(cause, BlobError::Unwritable { .. })) {
                "the disk of a file server chosen for the file does not accept writes, and nothing was stored: try \
                 again, and ask an admin to check the server (`ringmaster ring status` shows the reason)"
            } else {
                "every file server chosen for the file became unavailable, and nothing was stored: try again"
            };
            let causes: Vec<String> = causes.iter().map(ToString::to_string).collect();
            ApiError::new(Code::NoFileServer, detail).because(causes.join("; "))
        }
        UploadError::Disagree(cause) => ApiError::internal(cause),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures_util::stream;

    use super::*;
    use crate::transfer::retry::hash_only;

    #[test]
    fn shutdown_during_a_body_returns_503() {
        let ended = tokio::runtime::Runtime::new().expect("a runtime").handle().clone();
        let body = stream::iter([Ok::<_, String>(Bytes::from(vec![0; 1 << 20]))]);
        let error = ended.block_on(hash_only(body, u64::MAX)).expect_err("no thread hashes it");
        assert_eq!(upload_error(error, u64::MAX).code.status(), 503);
    }
}
