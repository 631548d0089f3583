//! Limits on password guessing.
//!
//! Failures are counted by account and by address. Beyond a budget each attempt has to wait, twice as long after every
//! further failure. A successful login never clears a count, because that would refill a guesser's budget.
//!
//! An address from which the account has logged in is *known*, and has its own count for that account. Guesses from other
//! addresses therefore cannot lock the user out there, and a guesser who shares the address is still limited.
//!
//! The counts are in this node's memory: a guesser gets the budget of each node, and a restart clears them.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::turns::Standing;
use crate::error::{ApiError, ApiResult};
use ringmaster_config::Logins;
use ringmaster_listener::Block;
use ringmaster_protocol::problem::Code;
use ringmaster_telemetry::{Counter, EncodeLabelSet, Family, Metrics};

/// The delay after the failure that exhausts the budget.
const FIRST_WAIT: Duration = Duration::from_secs(1);
/// How long an address stays known after a successful login.
const KNOWN_FOR: Duration = Duration::from_secs(30 * 24 * 3600);
/// The most entries per map, a few megabytes in total. The oldest are evicted.
const REMEMBERED: usize = 16_384;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct By {
    by: &'static str,
}

/// Throttles failed logins at this node.
#[derive(Debug)]
pub(crate) struct Guesses {
    rules: Logins,
    known: Mutex<Known>,
    failures: Counter,
    refused: Family<By, Counter>,
}

#[derive(Debug, Default)]
struct Known {
    accounts: Bounded<String, Tally>,
    addresses: Bounded<Block, Tally>,
    /// The known addresses of each account.
    pairs: Bounded<(String, Block), ()>,
    /// The failures of an account at one of its known addresses.
    at_known: Bounded<(String, Block), Tally>,
}

/// Recent failures.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    failures: u64,
    /// Attempts whose passwords are being checked.
    in_flight: u64,
    last_failure: Option<Instant>,
    until: Option<Instant>,
}

impl Tally {
    /// Forgets the failures if the last one is older than `max_wait`. Successful logins do not keep them alive.
    fn aged(self, longest: Duration, now: Instant) -> Self {
        let is_recent = self.last_failure.is_some_and(|last| now.duration_since(last) < longest);
        if is_recent { self } else { Self { in_flight: self.in_flight, ..Self::default() } }
    }

    /// How long an attempt has to wait.
    fn wait(&self, free: u64, now: Instant) -> Option<Duration> {
        if let Some(until) = self.until.filter(|until| *until > now) {
            return Some(until - now);
        }
        // Concurrent attempts would otherwise all be checked before the first has failed.
        let left = free.saturating_sub(self.failures).max(1);
        (self.in_flight >= left).then_some(FIRST_WAIT)
    }

    fn failed(&mut self, free: u64, longest: Duration, now: Instant) {
        *self = self.aged(longest, now);
        self.failures += 1;
        self.last_failure = Some(now);
        if let Some(over) = self.failures.checked_sub(free) {
            let doubled = FIRST_WAIT.saturating_mul(1 << over.min(20));
            self.until = Some(now + doubled.min(longest));
        }
    }
}

impl<K: Clone + Eq + Hash> Bounded<K, Tally> {
    fn current(&self, key: Option<&K>, longest: Duration, now: Instant) -> Tally {
        key.and_then(|key| self.get(key, Duration::MAX, now)).unwrap_or_default().aged(longest, now)
    }

    /// An empty tally is removed, so that attempts which are never checked cannot evict the failures of others.
    fn update(&mut self, key: Option<&K>, now: Instant, how: impl FnOnce(&mut Tally)) {
        let Some(key) = key else { return };
        self.change(key, Duration::MAX, now, how);
        if self.0.get(key).is_some_and(|(_, tally)| tally.failures == 0 && tally.in_flight == 0) {
            self.0.remove(key);
        }
    }
}

/// A map that evicts the least recently changed entries.
#[derive(Debug)]
pub(super) struct Bounded<K, V>(HashMap<K, (Instant, V)>);

impl<K, V> Default for Bounded<K, V> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<K: Clone + Eq + Hash, V: Copy + Default> Bounded<K, V> {
    /// The value, if it was changed less than `within` ago.
    pub(super) fn get(&self, key: &K, within: Duration, now: Instant) -> Option<V> {
        self.0.get(key).filter(|(touched, _)| now.duration_since(*touched) < within).map(|(_, value)| *value)
    }

    pub(super) fn change(&mut self, key: &K, within: Duration, now: Instant, how: impl FnOnce(&mut V)) {
        let mut value = self.get(key, within, now).unwrap_or_default();
        how(&mut value);
        self.0.insert(key.clone(), (now, value));
        if self.0.len() > REMEMBERED {
            // Evict a quarter at once, to amortize the scan.
            let mut times: Vec<Instant> = self.0.values().map(|(touched, _)| *touched).collect();
            let (_, oldest, _) = times.select_nth_unstable(REMEMBERED / 4);
            let oldest = *oldest;
            self.0.retain(|_, (touched, _)| *touched > oldest);
        }
    }
}

/// One attempt, from before its password is checked until the result.
#[derive(Debug)]
pub(crate) struct Try<'a> {
    guesses: &'a Guesses,
    /// `None` if the attempt names no account.
    account: Option<String>,
    address: Option<Block>,
    /// The account and the address, if the address is known for the account.
    pair: Option<(String, Block)>,
}

impl Guesses {
    pub(crate) fn new(rules: Logins, metrics: &Metrics) -> Self {
        Self {
            rules,
            known: Mutex::default(),
            failures: metrics.counter("ringmaster_login_failures_total", "Logins with a wrong username or password"),
            refused: metrics.counters(
                "ringmaster_logins_refused_total",
                "Logins refused without a password check, after too many failures for the account or the address",
            ),
        }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock()
    }

    /// # Errors
    /// When the account or the address is throttled. The result does not reveal whether the account exists.
    pub(crate) fn begin(&self, account: &str, address: Option<Block>, now: Instant) -> ApiResult<Try<'_>> {
        self.begin_by(Some(account.to_owned()), address, now)
    }

    /// Begins an attempt that names no account, and so counts only against the address.
    ///
    /// # Errors
    /// When the address has to wait.
    pub(crate) fn begin_unnamed(&self, address: Option<Block>, now: Instant) -> ApiResult<Try<'_>> {
        self.begin_by(None, address, now)
    }

    /// Makes `address` a known address of `account`.
    pub(crate) fn trust(&self, account: &str, address: Option<Block>, now: Instant) {
        if let Some(address) = address {
            self.known().pairs.change(&(account.to_owned(), address), KNOWN_FOR, now, |()| {});
        }
    }

    fn begin_by(&self, account: Option<String>, address: Option<Block>, now: Instant) -> ApiResult<Try<'_>> {
        let (rules, longest) = (&self.rules, self.rules.longest_wait);
        let mut known = self.known();
        let pair = account.clone().zip(address).filter(|pair| known.pairs.get(pair, KNOWN_FOR, now).is_some());
        let of_account = match &pair {
            Some(pair) => known.at_known.current(Some(pair), longest, now),
            None => known.accounts.current(account.as_ref(), longest, now),
        };
        // Other failures at a known address do not throttle a user until the account itself has failed there.
        let is_exempt = pair.is_some() && of_account.failures == 0;
        let of_address = known.addresses.current(address.as_ref().filter(|_| !is_exempt), longest, now);
        for (by, tally, free) in
            [("account", of_account, rules.account_failures), ("address", of_address, rules.address_failures)]
        {
            if let Some(wait) = tally.wait(free, now) {
                self.refused.get_or_create(&By { by }).inc();
                let detail = "too many logins have failed: wait a while, then try again";
                return Err(ApiError::new(Code::TooManyRequests, detail).after(wait));
            }
        }
        let attempt = Try { guesses: self, account, address, pair };
        attempt.update(&mut known, now, |tally, _| tally.in_flight += 1);
        drop(known);
        Ok(attempt)
    }
}

impl Try<'_> {
    pub(crate) const fn whose(&self) -> Standing {
        if self.pair.is_some() { Standing::Known } else { Standing::Stranger }
    }

    /// Records whether the password was right.
    pub(crate) fn ends(self, right: bool, now: Instant) {
        if !right {
            self.guesses.failures.inc();
            let longest = self.guesses.rules.longest_wait;
            self.update(&mut self.guesses.known(), now, |tally, free| tally.failed(free, longest, now));
        } else if let Some(account) = &self.account {
            self.guesses.trust(account, self.address, now);
        }
    }

    /// Records the result of a retry under an idempotency key. The original request contained a password, so the response
    /// reveals whether the retry has the same one.
    pub(crate) fn ends_as_retry<T>(self, result: &ApiResult<T>, now: Instant) {
        if result.as_ref().is_err_and(|error| error.code == Code::IdempotencyKeyReused) {
            self.ends(false, now);
        }
    }

    /// Calls `apply` with each tally that this attempt counts in, and with its budget.
    fn update(&self, known: &mut Known, now: Instant, how: impl Fn(&mut Tally, u64)) {
        let rules = &self.guesses.rules;
        known.accounts.update(self.account.as_ref(), now, |tally| how(tally, rules.account_failures));
        known.at_known.update(self.pair.as_ref(), now, |tally| how(tally, rules.account_failures));
        known.addresses.update(self.address.as_ref(), now, |tally| how(tally, rules.address_failures));
    }
}

impl Drop for Try<'_> {
    fn drop(&mut self) {
        let leave = |tally: &mut Tally, _| tally.in_flight = tally.in_flight.saturating_sub(1);
        self.update(&mut self.guesses.known(), Instant::now(), leave);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn guesses() -> Guesses {
        let longest_wait = Duration::from_secs(60);
        Guesses::new(
            Logins { account_failures: 3, address_failures: 6, longest_wait, address_signups: 20 },
            &Metrics::new(),
        )
    }

    fn address(last: u8) -> Option<Block> {
        Some(Block::of(std::net::IpAddr::from([10, 0, 0, last])))
    }

    fn wait(guesses: &Guesses, account: &str, from: Option<Block>, now: Instant) -> Option<Duration> {
        let tried = guesses.begin(account, from, now);
        tried.err().map(|error| {
            assert_eq!(error.code, Code::TooManyRequests);
            error.after.expect("it says for how long")
        })
    }

    fn fail(guesses: &Guesses, account: &str, from: Option<Block>, now: Instant) {
        guesses.begin(account, from, now).expect("it may try").ends(false, now);
    }

    fn log_in(guesses: &Guesses, account: &str, from: Option<Block>, now: Instant) {
        guesses.begin(account, from, now).expect("it may try").ends(true, now);
    }

    #[test]
    fn waits_grow_and_the_owner_is_never_refused_where_he_was_before() {
        let (guesses, mut now) = (guesses(), Instant::now());
        guesses.begin("anna", address(1), now).expect("it may try").ends(true, now);
        for _ in 0..3 {
            fail(&guesses, "anna", address(2), now);
        }
        let mut last = Duration::ZERO;
        for _ in 0..3 {
            let waits = wait(&guesses, "anna", address(3), now).expect("whatever the address");
            assert!(waits > last);
            (last, now) = (waits, now + waits);
            fail(&guesses, "anna", address(3), now);
        }
        assert_eq!(wait(&guesses, "anna", address(1), now), None);
        assert_eq!(wait(&guesses, "berta", address(3), now), None);
        log_in(&guesses, "anna", address(1), now);
        assert!(wait(&guesses, "anna", address(4), now).is_some(), "her login refills nobody's budget");
    }

    #[test]
    fn a_guesser_at_a_known_address_is_limited_while_the_user_keeps_logging_in() {
        let (guesses, now) = (guesses(), Instant::now());
        log_in(&guesses, "anna", address(2), now);
        for _ in 0..3 {
            log_in(&guesses, "anna", address(1), now);
            fail(&guesses, "anna", address(1), now);
        }
        let waits = wait(&guesses, "anna", address(1), now).expect("the budget is used up");
        assert_eq!(wait(&guesses, "anna", address(2), now), None, "her other address has its own");
        log_in(&guesses, "anna", address(1), now + waits);
        fail(&guesses, "anna", address(1), now + waits);
        assert!(wait(&guesses, "anna", address(1), now + waits) > Some(waits));
    }

    #[test]
    fn an_address_over_its_budget_gets_one_guess_for_each_account_known_there() {
        let (guesses, now) = (guesses(), Instant::now());
        log_in(&guesses, "anna", address(1), now);
        for name in ["a", "b", "c", "d", "e", "f"] {
            fail(&guesses, name, address(1), now);
        }
        log_in(&guesses, "anna", address(1), now);
        fail(&guesses, "anna", address(1), now);
        assert!(wait(&guesses, "anna", address(1), now).is_some());
    }

    #[test]
    fn occasional_mistakes_between_regular_logins_do_not_add_up() {
        let (guesses, mut now) = (guesses(), Instant::now());
        for _ in 0..10 {
            fail(&guesses, "anna", address(1), now);
            for _ in 0..3 {
                log_in(&guesses, "anna", address(1), now);
                now += Duration::from_secs(30);
            }
        }
    }

    #[test]
    fn unchecked_attempts_do_not_evict_failures() {
        let (guesses, now) = (guesses(), Instant::now());
        for _ in 0..3 {
            fail(&guesses, "anna", address(2), now);
        }
        for name in 0..2 * REMEMBERED {
            drop(guesses.begin(&name.to_string(), address(3), now).expect("it may try"));
        }
        assert!(wait(&guesses, "anna", address(4), now).is_some());
    }

    #[test]
    fn an_address_that_guesses_at_many_names_waits() {
        let (guesses, now) = (guesses(), Instant::now());
        for name in ["a", "b", "c", "d", "e", "f"] {
            fail(&guesses, name, address(2), now);
        }
        assert!(wait(&guesses, "anna", address(2), now).is_some());
        assert_eq!(wait(&guesses, "anna", address(1), now), None);
        let later = now + Duration::from_secs(61);
        assert_eq!(wait(&guesses, "anna", address(2), later), None, "it is forgotten");
    }

    #[test]
    fn no_more_are_looked_at_at_once_than_may_fail() {
        let (guesses, now) = (guesses(), Instant::now());
        let tries: Vec<_> = (0..3).map(|_| guesses.begin("anna", address(2), now).expect("it may try")).collect();
        assert!(wait(&guesses, "anna", address(3), now).is_some());
        drop(tries);
        assert_eq!(wait(&guesses, "anna", address(3), now), None);
    }

    #[test]
    fn what_is_remembered_is_bounded() {
        let mut bounded = Bounded::<usize, ()>::default();
        let begun = Instant::now();
        for key in 0..3 * REMEMBERED {
            bounded.change(&key, KNOWN_FOR, begun + Duration::from_millis(key as u64), |()| {});
        }
        assert!(bounded.0.len() <= REMEMBERED && bounded.0.contains_key(&(3 * REMEMBERED - 1)));
    }
}
