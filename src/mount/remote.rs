//! Calls to the cluster: retries through an outage, and the errno of each failure.

use std::time::Duration;

use fuser::Errno;
use parking_lot::Mutex;
use ringmaster_client::{ClientError, ClientErrorKind, DirectoryClient};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::problem::Code;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::Result;

const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// How long status 429 is retried. It is short, because 429 means either a temporary rate limit or a permanent limit on
/// a count.
const THROTTLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Upper limit for the outage timeout. The cluster keeps idempotency records for 24 hours, so a later retry could take
/// effect twice.
const MAX_TIMEOUT: Duration = Duration::from_secs(23 * 3600);
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct RetryingClient {
    pub directory: DirectoryClient,
    pub clock: SharedClock,
    /// Cancelling this token fails all calls with `EIO`.
    pub closed: CancellationToken,
    timeout: Duration,
    warned: Mutex<Option<(Errno, Instant)>>,
}

impl RetryingClient {
    pub(crate) fn new(directory: DirectoryClient, timeout: Duration) -> Self {
        Self {
            directory,
            clock: SharedClock::system(),
            closed: CancellationToken::new(),
            timeout: timeout.min(MAX_TIMEOUT),
            warned: Mutex::default(),
        }
    }

    /// Repeats one request under one idempotency key until the outage timeout. After `EIO` its outcome is unknown.
    pub(crate) async fn call<T, F>(&self, request: impl Fn(DirectoryClient) -> F) -> Result<T>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let (key, started) = (format!("{:032x}", self.clock.random_u128()), Instant::now());
        loop {
            let attempt = Box::pin(request(self.directory.clone().with_key(&key)));
            let error = match self.closed.run_until_cancelled(attempt).await.ok_or(Errno::EIO)? {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            let errno = errno_of(&error);
            self.log(errno, &error);
            let timeout = match error.kind() {
                _ if errno == Errno::EBUSY => THROTTLE_TIMEOUT,
                ClientErrorKind::Unavailable | ClientErrorKind::OutcomeUnknown { .. } if errno == Errno::EIO => {
                    self.timeout
                }
                ClientErrorKind::Refused(problem) if matches!(problem.status, 502..=504) => self.timeout,
                _ => return Err(errno),
            };
            // `DirectoryClient` retries internally, and gives up shortly before its own deadline. Without this margin,
            // the time that is left would start another full round of retries.
            if started.elapsed() + (timeout / 4).min(Duration::from_secs(2)) >= timeout {
                return Err(errno);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Logs the reason where the errno does not convey it.
    fn log(&self, errno: Errno, error: &ClientError) {
        let mut warned = self.warned.lock();
        if [Errno::ENOENT, Errno::EEXIST, Errno::ENOTEMPTY, Errno::EAGAIN, Errno::ESTALE].contains(&errno)
            || warned.is_some_and(|(last, at)| last == errno && at.elapsed() < WARNING_INTERVAL)
        {
            tracing::debug!(%error, "a request failed");
        } else {
            *warned = Some((errno, Instant::now()));
            tracing::warn!(%error, "a request failed");
        }
    }
}

fn errno_of(error: &ClientError) -> Errno {
    match error.code() {
        Some(Code::InvalidRequest) => Errno::EINVAL,
        // Invalid characters are rejected before a name is sent, so the path must have been too long.
        Some(Code::InvalidPath) => Errno::ENAMETOOLONG,
        Some(Code::Unauthenticated | Code::Forbidden) => Errno::EACCES,
        Some(Code::NotFound) => Errno::ENOENT,
        Some(Code::AlreadyExists) => Errno::EEXIST,
        Some(Code::NotEmpty) => Errno::ENOTEMPTY,
        Some(Code::VersionConflict) => Errno::ESTALE,
        Some(Code::TooLarge) => Errno::EFBIG,
        Some(Code::Locked) => Errno::EAGAIN,
        Some(Code::TooManyRequests | Code::ChangeUnderWay) => Errno::EBUSY,
        Some(Code::NotImplemented) => Errno::EOPNOTSUPP,
        Some(Code::StorageFull | Code::DirectoryFull) => Errno::ENOSPC,
        Some(Code::QuotaExceeded) => Errno::EDQUOT,
        _ => Errno::EIO,
    }
}

/// Maps `ENOENT` to `ESTALE`, for requests that name an entry by its id. On `ESTALE` the kernel resolves the path
/// again, if the system call has one.
pub(crate) fn stale_if_missing(errno: Errno) -> Errno {
    if errno == Errno::ENOENT { Errno::ESTALE } else { errno }
}

pub(crate) fn by_id(file_id: u64) -> FileSelector {
    FileSelector { file_id: Some(file_id), ..FileSelector::default() }
}
