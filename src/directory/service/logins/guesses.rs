//! Limits on password guessing.
//!
//! Failures are counted by account and by address. Beyond a budget each attempt has to wait, twice as long after every
//! further failure. A successful login never clears a count, because that would refill a guesser's budget.
//!
//! An address from which the account has logged in is *known*, and has its own count for that account. Guesses from
//! other addresses therefore cannot lock the user out there, and a guesser who shares the address is still limited.
//!
//! The counts are in this node's memory: a guesser gets the budget of each node, and a restart clears them.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::hash_queue::HashPriority;
use crate::error::{ApiError, ApiResult};
use ringmaster_config::LoginsSection;
use ringmaster_listener::AddressBlock;
use ringmaster_protocol::problem::Code;
use ringmaster_telemetry::{Counter, EncodeLabelSet, Family, Metrics};

/// The delay after the failure that exhausts the budget.
const FIRST_WAIT: Duration = Duration::from_secs(1);
/// How long an address stays known after a successful login.
const KNOWN_ADDRESS_TTL: Duration = Duration::from_secs(30 * 24 * 3600);
/// The most entries per map, a few megabytes in total. The oldest are evicted.
const MAX_ENTRIES: usize = 16_384;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ThrottleLabels {
    by: &'static str,
}

/// Throttles failed logins at this node.
#[derive(Debug)]
pub(crate) struct LoginThrottle {
    rules: LoginsSection,
    history: Mutex<LoginHistory>,
    failures: Counter,
    refused: Family<ThrottleLabels, Counter>,
}

#[derive(Debug, Default)]
struct LoginHistory {
    accounts: BoundedMap<String, FailureTally>,
    addresses: BoundedMap<AddressBlock, FailureTally>,
    /// The known addresses of each account.
    pairs: BoundedMap<(String, AddressBlock), ()>,
    /// The failures of an account at one of its known addresses.
    at_known: BoundedMap<(String, AddressBlock), FailureTally>,
}

/// Recent failures.
#[derive(Clone, Copy, Debug, Default)]
struct FailureTally {
    failures: u64,
    /// Attempts whose passwords are being checked.
    in_flight: u64,
    last_failure: Option<Instant>,
    blocked_until: Option<Instant>,
}

impl FailureTally {
    /// Forgets the failures if the last one is older than `max_wait`. Successful logins do not keep them alive.
    fn aged(self, max_wait: Duration, now: Instant) -> Self {
        let is_recent = self.last_failure.is_some_and(|last| now.duration_since(last) < max_wait);
        if is_recent { self } else { Self { in_flight: self.in_flight, ..Self::default() } }
    }

    /// How long an attempt has to wait.
    fn wait(&self, budget: u64, now: Instant) -> Option<Duration> {
        if let Some(blocked_until) = self.blocked_until.filter(|blocked_until| *blocked_until > now) {
            return Some(blocked_until - now);
        }
        // Concurrent attempts would otherwise all be checked before the first has failed.
        let left = budget.saturating_sub(self.failures).max(1);
        (self.in_flight >= left).then_some(FIRST_WAIT)
    }

    fn failed(&mut self, budget: u64, max_wait: Duration, now: Instant) {
        *self = self.aged(max_wait, now);
        self.failures += 1;
        self.last_failure = Some(now);
        if let Some(over) = self.failures.checked_sub(budget) {
            let doubled = FIRST_WAIT.saturating_mul(1 << over.min(20));
            self.blocked_until = Some(now + doubled.min(max_wait));
        }
    }
}

impl<K: Clone + Eq + Hash> BoundedMap<K, FailureTally> {
    fn current(&self, key: Option<&K>, max_wait: Duration, now: Instant) -> FailureTally {
        key.and_then(|key| self.get(key, Duration::MAX, now)).unwrap_or_default().aged(max_wait, now)
    }

    /// An empty tally is removed, so that attempts which are never checked cannot evict the failures of others.
    fn update(&mut self, key: Option<&K>, now: Instant, apply: impl FnOnce(&mut FailureTally)) {
        let Some(key) = key else { return };
        self.change(key, Duration::MAX, now, apply);
        if self.0.get(key).is_some_and(|(_, tally)| tally.failures == 0 && tally.in_flight == 0) {
            self.0.remove(key);
        }
    }
}

/// A map that evicts the least recently changed entries.
#[derive(Debug)]
pub(super) struct BoundedMap<K, V>(HashMap<K, (Instant, V)>);

impl<K, V> Default for BoundedMap<K, V> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<K: Clone + Eq + Hash, V: Copy + Default> BoundedMap<K, V> {
    /// The value, if it was changed less than `within` ago.
    pub(super) fn get(&self, key: &K, within: Duration, now: Instant) -> Option<V> {
        self.0.get(key).filter(|(touched, _)| now.duration_since(*touched) < within).map(|(_, value)| *value)
    }

    pub(super) fn change(&mut self, key: &K, within: Duration, now: Instant, apply: impl FnOnce(&mut V)) {
        let mut value = self.get(key, within, now).unwrap_or_default();
        apply(&mut value);
        self.0.insert(key.clone(), (now, value));
        if self.0.len() > MAX_ENTRIES {
            // Evict a quarter at once, to amortize the scan.
            let mut times: Vec<Instant> = self.0.values().map(|(touched, _)| *touched).collect();
            let (_, oldest, _) = times.select_nth_unstable(MAX_ENTRIES / 4);
            let oldest = *oldest;
            self.0.retain(|_, (touched, _)| *touched > oldest);
        }
    }
}

/// One attempt, from before its password is checked until the result.
#[derive(Debug)]
pub(crate) struct LoginAttempt<'a> {
    throttle: &'a LoginThrottle,
    /// `None` if the attempt names no account.
    account: Option<String>,
    address: Option<AddressBlock>,
    /// The account and the address, if the address is known for the account.
    pair: Option<(String, AddressBlock)>,
}

impl LoginThrottle {
    pub(crate) fn new(rules: LoginsSection, metrics: &Metrics) -> Self {
        Self {
            rules,
            history: Mutex::default(),
            failures: metrics.counter("ringmaster_login_failures_total", "Logins with a wrong username or password"),
            refused: metrics.counters(
                "ringmaster_logins_refused_total",
                "Logins refused without a password check, after too many failures for the account or the address",
            ),
        }
    }

    fn history(&self) -> MutexGuard<'_, LoginHistory> {
        self.history.lock()
    }

    /// # Errors
    /// When the account or the address is throttled. The result does not reveal whether the account exists.
    pub(crate) fn begin(
        &self,
        account: &str,
        address: Option<AddressBlock>,
        now: Instant,
    ) -> ApiResult<LoginAttempt<'_>> {
        self.begin_attempt(Some(account.to_owned()), address, now)
    }

    /// Begins an attempt that names no account, and so counts only against the address.
    ///
    /// # Errors
    /// When the address has to wait.
    pub(crate) fn begin_anonymous(&self, address: Option<AddressBlock>, now: Instant) -> ApiResult<LoginAttempt<'_>> {
        self.begin_attempt(None, address, now)
    }

    /// Makes `address` a known address of `account`.
    pub(crate) fn trust(&self, account: &str, address: Option<AddressBlock>, now: Instant) {
        if let Some(address) = address {
            self.history().pairs.change(&(account.to_owned(), address), KNOWN_ADDRESS_TTL, now, |()| {});
        }
    }

    fn begin_attempt(
        &self,
        account: Option<String>,
        address: Option<AddressBlock>,
        now: Instant,
    ) -> ApiResult<LoginAttempt<'_>> {
        let (rules, max_wait) = (&self.rules, self.rules.longest_wait);
        let mut history = self.history();
        let pair =
            account.clone().zip(address).filter(|pair| history.pairs.get(pair, KNOWN_ADDRESS_TTL, now).is_some());
        let account_tally = match &pair {
            Some(pair) => history.at_known.current(Some(pair), max_wait, now),
            None => history.accounts.current(account.as_ref(), max_wait, now),
        };
        // At a known address, failed logins to other accounts do not throttle this account until one of its own logins
        // has failed there.
        let is_exempt = pair.is_some() && account_tally.failures == 0;
        let address_tally = history.addresses.current(address.as_ref().filter(|_| !is_exempt), max_wait, now);
        for (by, tally, budget) in
            [("account", account_tally, rules.account_failures), ("address", address_tally, rules.address_failures)]
        {
            if let Some(wait) = tally.wait(budget, now) {
                self.refused.get_or_create(&ThrottleLabels { by }).inc();
                let detail = "too many logins have failed: wait a while, then try again";
                return Err(ApiError::new(Code::TooManyRequests, detail).retry_after(wait));
            }
        }
        let attempt = LoginAttempt { throttle: self, account, address, pair };
        attempt.update(&mut history, now, |tally, _| tally.in_flight += 1);
        drop(history);
        Ok(attempt)
    }
}

impl LoginAttempt<'_> {
    pub(crate) const fn priority(&self) -> HashPriority {
        if self.pair.is_some() { HashPriority::Known } else { HashPriority::Unknown }
    }

    /// Records whether the password was right.
    pub(crate) fn finish(self, is_correct: bool, now: Instant) {
        if !is_correct {
            self.throttle.failures.inc();
            let max_wait = self.throttle.rules.longest_wait;
            self.update(&mut self.throttle.history(), now, |tally, budget| tally.failed(budget, max_wait, now));
        } else if let Some(account) = &self.account {
            self.throttle.trust(account, self.address, now);
        }
    }

    /// Records the result of a retry under an idempotency key. The response reveals whether the retry has the same
    /// password as the original request, so a mismatch counts as a failed guess.
    pub(crate) fn finish_retry<T>(self, result: &ApiResult<T>, now: Instant) {
        if result.as_ref().is_err_and(|error| error.code == Code::IdempotencyKeyReused) {
            self.finish(false, now);
        }
    }

    /// Calls `apply` with each tally that this attempt counts in, and with its budget.
    fn update(&self, history: &mut LoginHistory, now: Instant, apply: impl Fn(&mut FailureTally, u64)) {
        let rules = &self.throttle.rules;
        history.accounts.update(self.account.as_ref(), now, |tally| apply(tally, rules.account_failures));
        history.at_known.update(self.pair.as_ref(), now, |tally| apply(tally, rules.account_failures));
        history.addresses.update(self.address.as_ref(), now, |tally| apply(tally, rules.address_failures));
    }
}

impl Drop for LoginAttempt<'_> {
    fn drop(&mut self) {
        let leave = |tally: &mut FailureTally, _| tally.in_flight = tally.in_flight.saturating_sub(1);
        self.update(&mut self.throttle.history(), Instant::now(), leave);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn throttle() -> LoginThrottle {
        let longest_wait = Duration::from_secs(60);
        LoginThrottle::new(
            LoginsSection { account_failures: 3, address_failures: 6, longest_wait, address_signups: 20 },
            &Metrics::new(),
        )
    }

    fn address(last: u8) -> Option<AddressBlock> {
        Some(AddressBlock::of(std::net::IpAddr::from([10, 0, 0, last])))
    }

    fn wait(throttle: &LoginThrottle, account: &str, from: Option<AddressBlock>, now: Instant) -> Option<Duration> {
        let tried = throttle.begin(account, from, now);
        tried.err().map(|error| {
            assert_eq!(error.code, Code::TooManyRequests);
            error.retry_after.expect("it says for how long")
        })
    }

    fn fail(throttle: &LoginThrottle, account: &str, from: Option<AddressBlock>, now: Instant) {
        throttle.begin(account, from, now).expect("it may try").finish(false, now);
    }

    fn log_in(throttle: &LoginThrottle, account: &str, from: Option<AddressBlock>, now: Instant) {
        throttle.begin(account, from, now).expect("it may try").finish(true, now);
    }

    #[test]
    fn delays_grow_but_spare_known_addresses() {
        let (throttle, mut now) = (throttle(), Instant::now());
        throttle.begin("anna", address(1), now).expect("it may try").finish(true, now);
        for _ in 0..3 {
            fail(&throttle, "anna", address(2), now);
        }
        let mut last = Duration::ZERO;
        for _ in 0..3 {
            let waits = wait(&throttle, "anna", address(3), now).expect("whatever the address");
            assert!(waits > last);
            (last, now) = (waits, now + waits);
            fail(&throttle, "anna", address(3), now);
        }
        assert_eq!(wait(&throttle, "anna", address(1), now), None);
        assert_eq!(wait(&throttle, "berta", address(3), now), None);
        log_in(&throttle, "anna", address(1), now);
        assert!(wait(&throttle, "anna", address(4), now).is_some(), "her login refills nobody's budget");
    }

    #[test]
    fn a_guesser_at_a_known_address_is_limited_while_the_user_keeps_logging_in() {
        let (throttle, now) = (throttle(), Instant::now());
        log_in(&throttle, "anna", address(2), now);
        for _ in 0..3 {
            log_in(&throttle, "anna", address(1), now);
            fail(&throttle, "anna", address(1), now);
        }
        let waits = wait(&throttle, "anna", address(1), now).expect("the budget is used up");
        assert_eq!(wait(&throttle, "anna", address(2), now), None, "her other address has its own");
        log_in(&throttle, "anna", address(1), now + waits);
        fail(&throttle, "anna", address(1), now + waits);
        assert!(wait(&throttle, "anna", address(1), now + waits) > Some(waits));
    }

    #[test]
    fn an_address_over_its_budget_gets_one_guess_for_each_account_known_there() {
        let (throttle, now) = (throttle(), Instant::now());
        log_in(&throttle, "anna", address(1), now);
        for name in ["a", "b", "c", "d", "e", "f"] {
            fail(&throttle, name, address(1), now);
        }
        log_in(&throttle, "anna", address(1), now);
        fail(&throttle, "anna", address(1), now);
        assert!(wait(&throttle, "anna", address(1), now).is_some());
    }

    #[test]
    fn occasional_mistakes_between_regular_logins_do_not_add_up() {
        let (throttle, mut now) = (throttle(), Instant::now());
        for _ in 0..10 {
            fail(&throttle, "anna", address(1), now);
            for _ in 0..3 {
                log_in(&throttle, "anna", address(1), now);
                now += Duration::from_secs(30);
            }
        }
    }

    #[test]
    fn unchecked_attempts_do_not_evict_failures() {
        let (throttle, now) = (throttle(), Instant::now());
        for _ in 0..3 {
            fail(&throttle, "anna", address(2), now);
        }
        for name in 0..2 * MAX_ENTRIES {
            drop(throttle.begin(&name.to_string(), address(3), now).expect("it may try"));
        }
        assert!(wait(&throttle, "anna", address(4), now).is_some());
    }

    #[test]
    fn an_address_that_guesses_at_many_names_waits() {
        let (throttle, now) = (throttle(), Instant::now());
        for name in ["a", "b", "c", "d", "e", "f"] {
            fail(&throttle, name, address(2), now);
        }
        assert!(wait(&throttle, "anna", address(2), now).is_some());
        assert_eq!(wait(&throttle, "anna", address(1), now), None);
        let later = now + Duration::from_secs(61);
        assert_eq!(wait(&throttle, "anna", address(2), later), None, "it is forgotten");
    }

    #[test]
    fn concurrent_attempts_are_limited_to_the_budget() {
        let (throttle, now) = (throttle(), Instant::now());
        let tries: Vec<_> = (0..3).map(|_| throttle.begin("anna", address(2), now).expect("it may try")).collect();
        assert!(wait(&throttle, "anna", address(3), now).is_some());
        drop(tries);
        assert_eq!(wait(&throttle, "anna", address(3), now), None);
    }

    #[test]
    fn map_size_is_bounded() {
        let mut bounded = BoundedMap::<usize, ()>::default();
        let begun = Instant::now();
        for key in 0..3 * MAX_ENTRIES {
            bounded.change(&key, KNOWN_ADDRESS_TTL, begun + Duration::from_millis(key as u64), |()| {});
        }
        assert!(bounded.0.len() <= MAX_ENTRIES && bounded.0.contains_key(&(3 * MAX_ENTRIES - 1)));
    }
}
