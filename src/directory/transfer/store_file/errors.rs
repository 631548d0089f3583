//! Why bytes were not stored, for the client.

use crate::error::ApiError;
use crate::transfer::upload::UploadError;
use ringmaster_client::blobs::BlobError;
use ringmaster_protocol::problem::Code;

pub(super) fn servers_changed() -> ApiError {
    ApiError::new(
        Code::NoFileServer,
        "the file servers kept changing during the request, and nothing was stored: send it again",
    )
}

pub(crate) fn too_large(max_bytes: u64) -> ApiError {
    ApiError::new(
        Code::TooLarge,
        format!(
            "the file is larger than this cluster takes ({max_bytes} bytes): split it, or have limits.max_file_bytes raised"
        ),
    )
}

/// A body that did not say how long it is was longer than there is room for.
pub(crate) fn over_quota(room: u64) -> ApiError {
    ApiError::new(
        Code::QuotaExceeded,
        format!(
            "the quota of this tree's owner has room for {room} bytes more, and nothing was stored: delete something for \
             good (old versions and the trash count), or ask the admin for more"
        ),
    )
}

pub(crate) fn upload_error(error: UploadError, max_bytes: u64) -> ApiError {
    match error {
        UploadError::ClientBroke(cause) => ApiError::invalid(
            "the body broke off or has another length than announced, and nothing was stored: send it again",
        )
        .because(cause),
        UploadError::Stopping => ApiError::no_leader().because("this node is stopping"),
        UploadError::TooLarge => too_large(max_bytes),
        UploadError::ChecksumMismatch => ApiError::new(
            Code::ChecksumMismatch,
            "the bytes that came do not have the digest that was announced, and nothing was stored: send them again",
        ),
        UploadError::Full => ApiError::new(Code::StorageFull, "the file servers have no room for the file: free some"),
        UploadError::NoServerLeft(causes) => {
            let detail = if causes.iter().any(|cause| matches!(cause, BlobError::Unwritable { .. })) {
                "the disk of a file server that was to take the file takes no writes, and nothing was stored: send it again, and have the server looked at (`ringmaster ring status` says why)"
            } else {
                "every file server that was to take the file went away, and nothing was stored: send it again"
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
    fn a_node_that_ends_in_the_middle_of_a_body_does_not_blame_its_sender() {
        let ended = tokio::runtime::Runtime::new().expect("a runtime").handle().clone();
        let body = stream::iter([Ok::<_, String>(Bytes::from(vec![0; 1 << 20]))]);
        let error = ended.block_on(hash_only(body, u64::MAX)).expect_err("no thread hashes it");
        assert_eq!(upload_error(error, u64::MAX).code.status(), 503);
    }
}
