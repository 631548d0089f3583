//! A cached value with rate-limited refreshes.

use std::time::Duration;

use tokio::sync::Mutex;

use super::IdentityProviderError;
use ringmaster_platform::clock::SharedClock;

/// The maximum age of a cached value, and the minimum interval between fetches, successful or not.
#[derive(Clone, Copy, Debug)]
pub(super) struct RefreshPolicy {
    pub(super) max_age: Duration,
    pub(super) min_interval: Duration,
}

/// Caches one value. Concurrent callers wait for and share a single fetch.
pub(super) struct RefreshingCache<T>(Mutex<RefreshingCacheState<T>>);

struct RefreshingCacheState<T> {
    /// The time of the fetch, and the value.
    value: Option<(Duration, T)>,
    /// The time of the last fetch attempt, and its error, if any.
    last_attempt: Option<(Duration, Option<IdentityProviderError>)>,
}

impl<T> Default for RefreshingCache<T> {
    fn default() -> Self {
        Self(Mutex::new(RefreshingCacheState { value: None, last_attempt: None }))
    }
}

impl<T: Clone> RefreshingCache<T> {
    /// Returns the cached value, refreshing it with `fetch` when due. Falls back to a stale value if the refresh fails.
    pub(super) async fn get(
        &self,
        policy: RefreshPolicy,
        clock: &SharedClock,
        fetch: impl Future<Output = Result<T, IdentityProviderError>>,
    ) -> Result<T, IdentityProviderError> {
        let mut state = self.0.lock().await;
        let since = |then: Duration| clock.monotonic().saturating_sub(then);
        if let Some((at, value)) = &state.value
            && since(*at) < policy.max_age
        {
            return Ok(value.clone());
        }
        let is_throttled = state.last_attempt.as_ref().is_some_and(|(at, _)| since(*at) < policy.min_interval);
        if !is_throttled {
            let fetched = fetch.await;
            let now = clock.monotonic();
            state.last_attempt = Some((now, fetched.as_ref().err().cloned()));
            match fetched {
                Ok(value) => state.value = Some((now, value)),
                Err(error) => tracing::warn!(%error, "cannot refresh the identity provider's metadata or keys"),
            }
        }
        match (&state.value, &state.last_attempt) {
            (Some((_, value)), _) => Ok(value.clone()),
            (None, Some((_, Some(error)))) => Err(error.clone()),
            (None, _) => Err(IdentityProviderError::Unreachable("no request to it has completed yet".to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[tokio::test]
    async fn shares_one_fetch_and_throttles_retries() {
        let (cache, clock, fetched) = (RefreshingCache::default(), SharedClock::system(), AtomicU32::new(0));
        let policy = RefreshPolicy { max_age: Duration::from_secs(60), min_interval: Duration::from_secs(60) };
        let fetch = |outcome: Result<u32, IdentityProviderError>| async {
            fetched.fetch_add(1, Ordering::Relaxed);
            outcome
        };
        let down = IdentityProviderError::Unreachable("down".to_owned());
        for _ in 0..3 {
            assert_eq!(cache.get(policy, &clock, fetch(Err(down.clone()))).await, Err(down.clone()));
        }
        assert_eq!(fetched.load(Ordering::Relaxed), 1);
        let again = RefreshPolicy { min_interval: Duration::ZERO, ..policy };
        let all = (0..10).map(|number| cache.get(again, &clock, fetch(Ok(number))));
        assert_eq!(futures_util::future::join_all(all).await, vec![Ok(0); 10]);
        assert_eq!(fetched.load(Ordering::Relaxed), 2);
        // A stale value is better than none.
        let old = RefreshPolicy { max_age: Duration::ZERO, min_interval: Duration::ZERO };
        assert_eq!(cache.get(old, &clock, fetch(Err(down))).await, Ok(0));
    }
}
