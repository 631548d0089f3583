//! Load shedding: rejects excess requests early, so that admitted ones stay fast.
//!
//! Requests are classified by cost, and each class has its own limit on requests in flight. An excess request gets 503
//! and `Retry-After` before its body is read; in a queue it would time out and delay others. Calls of members and
//! operators are never shed, and no user can take all slots of a class.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::error::ApiError;
use ringmaster_domain::{AccessKey, UserId};
use ringmaster_protocol::problem::Code;
use ringmaster_telemetry::{Counter, EncodeLabelSet, Family, Gauge, Metrics};

/// The kind of work that a request causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Calls of members, operators and monitoring, which are never shed.
    Cluster,
    /// A few rows, or the beginning of a file.
    Reads,
    /// A commit.
    Writes,
    /// A file's bytes, and a commit.
    Uploads,
    /// A response body, until its last byte is read. It holds memory here and at a file server, however slow the client
    /// is.
    Downloads,
    /// Thousands of rows.
    Listings,
    /// A password hash.
    Logins,
}

impl Class {
    const LIMITED: [Self; 6] =
        [Self::Reads, Self::Writes, Self::Uploads, Self::Downloads, Self::Listings, Self::Logins];

    /// A user's requests in flight are limited to the free slots divided by this.
    const fn left_to_others(self) -> u64 {
        // Each download holds about a mebibyte here while its client is not reading.
        if matches!(self, Self::Downloads) { 3 } else { 1 }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Reads => "reads",
            Self::Writes => "writes",
            Self::Uploads => "uploads",
            Self::Downloads => "downloads",
            Self::Listings => "listings",
            Self::Logins => "logins",
        }
    }

    const fn most(self, rules: &ringmaster_config::Shedding) -> u64 {
        match self {
            Self::Cluster => u64::MAX,
            Self::Reads => rules.reads,
            Self::Writes => rules.writes,
            Self::Uploads => rules.uploads,
            Self::Downloads => rules.downloads,
            Self::Listings => rules.listings,
            Self::Logins => rules.logins,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Of {
    class: &'static str,
}

/// Counts and limits a node's requests in flight, by class.
pub struct Shedding {
    classes: Vec<(Class, Arc<Limit>)>,
    /// The number of uploads in progress, for each upload link that has any.
    link_uploads: Mutex<HashMap<AccessKey, u32>>,
}

/// Uploads in progress through one link at one node: two for each of four visitors' pages.
const MAX_LINK_UPLOADS: u32 = 8;

/// One upload in progress through a link.
pub(crate) struct LinkUploadSlot<'a> {
    counts: &'a Mutex<HashMap<AccessKey, u32>>,
    link: AccessKey,
}

impl Drop for LinkUploadSlot<'_> {
    fn drop(&mut self) {
        let mut counts = self.counts.lock();
        if let Some(count) = counts.remove(&self.link).filter(|count| *count > 1) {
            counts.insert(self.link, count - 1);
        }
    }
}

struct Limit {
    class: Class,
    most: u64,
    now: Mutex<Now>,
    shown: Gauge,
    shed: Counter,
}

#[derive(Default)]
struct Now {
    all: u64,
    /// Requests in flight per user, where the user is known.
    users: HashMap<UserId, u64>,
}

/// Holds a request's slot until it is dropped.
pub struct InFlightRequest(Arc<Place>);

/// Assigns a request's slot to its user after authentication.
#[derive(Clone)]
pub struct Claim(Arc<Place>);

struct Place {
    limit: Arc<Limit>,
    whose: Mutex<Whose>,
}

#[derive(Clone, Copy)]
enum Whose {
    Unknown,
    User(UserId),
    /// The user was at the per-user limit. A later assignment may succeed.
    Refused,
    /// The request has finished.
    Nobody,
}

impl Limit {
    fn now(&self) -> MutexGuard<'_, Now> {
        self.now.lock()
    }

    /// Counts a request for `user`, who may hold at most as many slots as remain free, or a fraction of that. One user
    /// thus gets at most half, and slots remain for others.
    fn add(&self, now: &mut Now, user: UserId, free: u64) -> Result<(), ApiError> {
        let own = now.users.entry(user).or_default();
        if *own >= free.div_ceil(self.class.left_to_others()) {
            let detail = format!(
                "you have reached this node's per-user limit on concurrent {}, and nothing was done: try again in a \
                 second, or use another node",
                self.class.name()
            );
            return Err(ApiError::new(Code::Overloaded, detail));
        }
        *own += 1;
        Ok(())
    }

    fn begin(self: &Arc<Self>, user: Option<UserId>) -> Result<InFlightRequest, ApiError> {
        let mut now = self.now();
        if now.all >= self.most {
            self.shed.inc();
            let detail = format!(
                "this node has reached its limit on concurrent {}, and nothing was done: try again in a second, or use \
                 another node",
                self.class.name()
            );
            return Err(ApiError::new(Code::Overloaded, detail));
        }
        let free = self.most - now.all;
        let whose = match user {
            Some(user) => {
                self.add(&mut now, user, free).inspect_err(|_| _ = self.shed.inc())?;
                Whose::User(user)
            }
            None => Whose::Unknown,
        };
        now.all += 1;
        self.shown.inc();
        Ok(InFlightRequest(Arc::new(Place { limit: Arc::clone(self), whose: Mutex::new(whose) })))
    }
}

impl Place {
    fn whose(&self) -> MutexGuard<'_, Whose> {
        self.whose.lock()
    }
}

impl Claim {
    /// Counts the request against `user`. Only the first successful call has an effect.
    ///
    /// # Errors
    /// When the user is at the per-user limit.
    pub(crate) fn is_of(&self, user: UserId) -> Result<(), ApiError> {
        let mut whose = self.0.whose();
        let is_first = match *whose {
            Whose::Unknown => true,
            Whose::Refused => false,
            Whose::User(_) | Whose::Nobody => return Ok(()),
        };
        let limit = &self.0.limit;
        let mut now = limit.now();
        // The request's own slot is already in the total, but counts as free here.
        let free = (limit.most + 1).saturating_sub(now.all);
        let added = limit.add(&mut now, user, free);
        if added.is_err() && is_first {
            limit.shed.inc();
        }
        *whose = if added.is_ok() { Whose::User(user) } else { Whose::Refused };
        added
    }
}

impl InFlightRequest {
    pub fn claim(&self) -> Claim {
        Claim(Arc::clone(&self.0))
    }
}

impl Drop for InFlightRequest {
    fn drop(&mut self) {
        let whose = std::mem::replace(&mut *self.0.whose(), Whose::Nobody);
        let mut now = self.0.limit.now();
        now.all -= 1;
        if let Whose::User(user) = whose
            && let Some(own) = now.users.get_mut(&user)
        {
            *own -= 1;
            // A map of all users who ever called would only grow.
            if *own == 0 {
                now.users.remove(&user);
            }
        }
        self.0.limit.shown.dec();
    }
}

impl Shedding {
    pub(crate) fn new(rules: &ringmaster_config::Shedding, metrics: &Metrics) -> Self {
        let shown: Family<Of, Gauge> = metrics.gauges("ringmaster_requests_in_hand", "Requests in flight, by class");
        let shed: Family<Of, Counter> = metrics.counters(
            "ringmaster_requests_shed_total",
            "Requests rejected because their class or their user had reached the limit on requests in flight",
        );
        let limit = |class: Class| {
            let of = Of { class: class.name() };
            let (shown, shed) = (shown.get_or_create(&of).clone(), shed.get_or_create(&of).clone());
            (class, Arc::new(Limit { class, most: class.most(rules), now: Mutex::default(), shown, shed }))
        };
        Self { classes: Class::LIMITED.into_iter().map(limit).collect(), link_uploads: Mutex::default() }
    }

    /// Counts an upload through a link until the result is dropped.
    ///
    /// # Errors
    /// When the link has [`MAX_LINK_UPLOADS`] in progress at this node.
    pub(crate) fn begin_link_upload(&self, link: AccessKey) -> Result<LinkUploadSlot<'_>, ApiError> {
        let mut counts = self.link_uploads.lock();
        let count = counts.entry(link).or_default();
        if *count >= MAX_LINK_UPLOADS {
            let detail = format!("this link accepts {MAX_LINK_UPLOADS} uploads at a time: try again in a moment");
            return Err(ApiError::new(Code::TooManyRequests, detail));
        }
        *count += 1;
        Ok(LinkUploadSlot { counts: &self.link_uploads, link })
    }

    /// Acquires a slot; `None` for an unlimited class. If half of the slots are taken, `user` is awaited first, so that
    /// a flooding user holds no slots even during authentication.
    ///
    /// # Errors
    /// When the class or the user is at its limit.
    pub async fn begin(
        &self,
        class: Class,
        user: impl Future<Output = Option<UserId>>,
    ) -> Result<Option<InFlightRequest>, ApiError> {
        let Some(limit) = self.limit(class) else { return Ok(None) };
        let is_calm = limit.now().all < limit.most / 2;
        let user = if is_calm { None } else { user.await };
        limit.begin(user).map(Some)
    }

    /// Like `begin`, when the user is already known.
    ///
    /// # Errors
    /// When the class or the user is at its limit.
    pub(crate) fn begin_for(&self, class: Class, user: UserId) -> Result<Option<InFlightRequest>, ApiError> {
        self.limit(class).map(|limit| limit.begin(Some(user))).transpose()
    }

    fn limit(&self, class: Class) -> Option<&Arc<Limit>> {
        self.classes.iter().find(|(of, _)| *of == class).map(|(_, limit)| limit)
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    fn shedding(reads: u64) -> Shedding {
        let rules = ringmaster_config::Shedding { reads, writes: 1, uploads: 1, downloads: 1, listings: 1, logins: 1 };
        Shedding::new(&rules, &Metrics::new())
    }

    #[tokio::test]
    async fn a_class_takes_no_place_of_another() {
        let shedding = shedding(2);
        let begin = async |class| shedding.begin(class, ready(None)).await;
        let held = (begin(Class::Reads).await, begin(Class::Reads).await);
        assert!(held.0.is_ok() && held.1.is_ok());
        let refused = begin(Class::Reads).await.err().expect("there are two");
        assert_eq!(refused.code, Code::Overloaded);
        assert!(begin(Class::Writes).await.is_ok());
        for _ in 0..100 {
            assert!(begin(Class::Cluster).await.is_ok());
        }
        drop(held);
        assert!(begin(Class::Reads).await.is_ok());
    }

    #[tokio::test]
    async fn whoever_takes_all_that_he_may_leaves_places_to_others() {
        let shedding = shedding(64);
        let mut held = Vec::new();
        // Each user in turn takes as many slots as possible, about half of the remainder.
        for (user, may) in [(1, 32), (2, 16), (3, 8), (4, 4), (5, 2)] {
            let mut own = 0;
            while let Ok(in_hand) = shedding.begin(Class::Reads, ready(Some(UserId(user)))).await {
                let in_hand = in_hand.expect("reads are limited");
                // The limit is the same whether the user is identified before or after admission.
                if in_hand.claim().is_of(UserId(user)).is_err() {
                    break;
                }
                held.push(in_hand);
                own += 1;
            }
            assert_eq!(own, may, "user {user}");
        }
        let claim = held[0].claim();
        held.clear();
        claim.is_of(UserId(9)).expect("it was answered");
        assert!(shedding.classes.iter().all(|(_, limit)| limit.now().all == 0 && limit.now().users.is_empty()));
    }
}
