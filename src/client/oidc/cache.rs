//! A cached value with rate-limited refreshes.

use std::time::Duration;

use tokio::sync::Mutex;

use super::IdentityProviderError;
use ringmaster_platform::clock::SharedClock;

/// The maximum age of a cached value, and the minimum interval between fetches, successful or not.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    pub(super) fresh: Duration,
    pub(super) between: Duration,
}

/// Caches one value. Concurrent callers wait for and share a single fetch.
pub(super) struct Kept<T>(Mutex<Last<T>>);

struct Last<T> {
    /// The time of the fetch, and the value.
    value: Option<(Duration, T)>,
    /// The time of the last fetch attempt, and its error, if any.
    tried: Option<(Duration, Option<IdentityProviderError>)>,
}

impl<T> Default for Kept<T> {
    fn default() -> Self {
        Self(Mutex::new(Last { value: None, tried: None }))
    }
}

impl<T: Clone> Kept<T> {
    /// Returns the cached value, refreshing it with `fetch` when due. Falls back to a stale value if the refresh fails.
    pub(super) async fn get(
        &self,
        pace: Pace,
        clock: &SharedClock,
        fetch: impl Future<Output = Result<T, IdentityProviderError>>,
    ) -> Result<T, IdentityProviderError> {
        let mut last = self.0.lock().await;
        let since = |then: Duration| clock.monotonic().saturating_sub(then);
        if let Some((at, value)) = &last.value
            && since(*at) < pace.fresh
        {
            return Ok(value.clone());
        }
        let waits = last.tried.as_ref().is_some_and(|(at, _)| since(*at) < pace.between);
        if !waits {
            let fetched = fetch.await;
            let now = clock.monotonic();
            last.tried = Some((now, fetched.as_ref().err().cloned()));
            match fetched {
                Ok(value) => last.value = Some((now, value)),
                Err(error) => tracing::warn!(%error, "cannot refresh the identity provider's metadata or keys"),
            }
        }
        match (&last.value, &last.tried) {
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
    async fn many_who_ask_have_it_fetched_once_and_a_failure_is_not_tried_at_once() {
        let (kept, clock, fetched) = (Kept::default(), SharedClock::system(), AtomicU32::new(0));
        let pace = Pace { fresh: Duration::from_secs(60), between: Duration::from_secs(60) };
        let fetch = |outcome: Result<u32, IdentityProviderError>| async {
            fetched.fetch_add(1, Ordering::Relaxed);
            outcome
        };
        let down = IdentityProviderError::Unreachable("down".to_owned());
        for _ in 0..3 {
            assert_eq!(kept.get(pace, &clock, fetch(Err(down.clone()))).await, Err(down.clone()));
        }
        assert_eq!(fetched.load(Ordering::Relaxed), 1);
        let again = Pace { between: Duration::ZERO, ..pace };
        let all = (0..10).map(|number| kept.get(again, &clock, fetch(Ok(number))));
        assert_eq!(futures_util::future::join_all(all).await, vec![Ok(0); 10]);
        assert_eq!(fetched.load(Ordering::Relaxed), 2);
        // A stale value is better than none.
        let old = Pace { fresh: Duration::ZERO, between: Duration::ZERO };
        assert_eq!(kept.get(old, &clock, fetch(Err(down))).await, Ok(0));
    }
}
