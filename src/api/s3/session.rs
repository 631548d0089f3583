//! The door as one caller has opened it.

use std::sync::Arc;

use s3s::{S3Error, S3Response, S3Result};

use super::context::RequestContext;
use super::error::{About, of};
use ringmaster_directory::error::ApiError;
use ringmaster_directory::metrics::requests::ANSWERED_WITHIN;
use ringmaster_directory::service::caller::Caller;

/// The door as one caller has opened it, for one request.
#[derive(Clone)]
pub(super) struct S3Session {
    pub(super) caller: Caller,
    pub(super) settings: Arc<ringmaster_config::S3>,
    pub(super) course: RequestContext,
}

impl S3Session {
    /// Has the log know of what is refused.
    fn tell<T>(&self, answer: S3Result<T>) -> S3Result<S3Response<T>> {
        answer.map(S3Response::new).map_err(|error| self.course.note(error))
    }

    /// For what moves bytes, and takes as long as they do.
    pub(super) async fn long<T>(&self, answer: impl Future<Output = S3Result<T>> + Send) -> S3Result<S3Response<T>> {
        self.tell(answer.await)
    }

    /// For all else. The waits of one request, each bounded by itself, must not add up to more than a client waits.
    pub(super) async fn soon<T>(&self, answer: impl Future<Output = S3Result<T>> + Send) -> S3Result<S3Response<T>> {
        let late = |_| -> S3Error { of(ApiError::unknown().because("the request took too long"), About::Object) };
        self.tell(tokio::time::timeout(ANSWERED_WITHIN, answer).await.map_err(late).and_then(|answer| answer))
    }
}
