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
pub enum RequestClass {
    /// Calls of members, operators and monitoring, which are never shed.
    Cluster,
    /// Requests that read a few index rows, or open a file for download.
    Reads,
    /// Requests that commit a change to the index.
    Writes,
    /// Requests that store a file's bytes and then commit a change.
    Uploads,
    /// A response body, until its last byte is read. It holds memory here and at a file server, however slow the client
    /// is.
    Downloads,
    /// Requests that may read thousands of index rows.
    Listings,
    /// Requests that hash a password.
    Logins,
}

impl RequestClass {
    const LIMITED: [Self; 6] =
        [Self::Reads, Self::Writes, Self::Uploads, Self::Downloads, Self::Listings, Self::Logins];

    /// A user's requests in flight are limited to the free slots divided by this.
    const fn user_share_divisor(self) -> u64 {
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

    const fn max_in_flight(self, config: &ringmaster_config::SheddingSection) -> u64 {
        match self {
            Self::Cluster => u64::MAX,
            Self::Reads => config.reads,
            Self::Writes => config.writes,
            Self::Uploads => config.uploads,
            Self::Downloads => config.downloads,
            Self::Listings => config.listings,
            Self::Logins => config.logins,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestClassLabels {
    class: &'static str,
}

/// Counts and limits a node's requests in flight, by class.
pub struct LoadShedder {
    classes: Vec<(RequestClass, Arc<RequestClassLimit>)>,
    /// The number of uploads in progress, for each upload link that has any.
    link_uploads: Mutex<HashMap<AccessKey, u32>>,
}

/// The most concurrent uploads through one link at one node. It allows four visitors to upload two files each.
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

struct RequestClassLimit {
    class: RequestClass,
    max_in_flight: u64,
    counts: Mutex<InFlightCounts>,
    gauge: Gauge,
    shed: Counter,
}

#[derive(Default)]
struct InFlightCounts {
    total: u64,
    /// Requests in flight per user, where the user is known.
    users: HashMap<UserId, u64>,
}

/// Holds a request's slot until it is dropped.
pub struct InFlightRequest(Arc<RequestSlot>);

/// Assigns a request's slot to its user after authentication.
#[derive(Clone)]
pub struct RequestSlotClaim(Arc<RequestSlot>);

struct RequestSlot {
    limit: Arc<RequestClassLimit>,
    owner: Mutex<RequestSlotOwner>,
}

#[derive(Clone, Copy)]
enum RequestSlotOwner {
    Unknown,
    User(UserId),
    /// The user was at the per-user limit. A later assignment may succeed.
    Refused,
    /// The request has finished.
    Released,
}

impl RequestClassLimit {
    fn counts(&self) -> MutexGuard<'_, InFlightCounts> {
        self.counts.lock()
    }

    /// Counts a request for `user`, who may hold at most as many slots as remain free, or a fraction of that. One user
    /// thus gets at most half, and slots remain for others.
    fn add(&self, counts: &mut InFlightCounts, user: UserId, free: u64) -> Result<(), ApiError> {
        let own = counts.users.entry(user).or_default();
        if *own >= free.div_ceil(self.class.user_share_divisor()) {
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
        let mut counts = self.counts();
        if counts.total >= self.max_in_flight {
            self.shed.inc();
            let detail = format!(
                "this node has reached its limit on concurrent {}, and nothing was done: try again in a second, or use \
                 another node",
                self.class.name()
            );
            return Err(ApiError::new(Code::Overloaded, detail));
        }
        let free = self.max_in_flight - counts.total;
        let owner = match user {
            Some(user) => {
                self.add(&mut counts, user, free).inspect_err(|_| _ = self.shed.inc())?;
                RequestSlotOwner::User(user)
            }
            None => RequestSlotOwner::Unknown,
        };
        counts.total += 1;
        self.gauge.inc();
        Ok(InFlightRequest(Arc::new(RequestSlot { limit: Arc::clone(self), owner: Mutex::new(owner) })))
    }
}

impl RequestSlot {
    fn owner(&self) -> MutexGuard<'_, RequestSlotOwner> {
        self.owner.lock()
    }
}

impl RequestSlotClaim {
    /// Counts the request against `user`. Only the first successful call has an effect.
    ///
    /// # Errors
    /// When the user is at the per-user limit.
    pub(crate) fn assign_to(&self, user: UserId) -> Result<(), ApiError> {
        let mut owner = self.0.owner();
        let is_first = match *owner {
            RequestSlotOwner::Unknown => true,
            RequestSlotOwner::Refused => false,
            RequestSlotOwner::User(_) | RequestSlotOwner::Released => return Ok(()),
        };
        let limit = &self.0.limit;
        let mut counts = limit.counts();
        // The request's own slot is already in the total, but counts as free here.
        let free = (limit.max_in_flight + 1).saturating_sub(counts.total);
        let added = limit.add(&mut counts, user, free);
        if added.is_err() && is_first {
            limit.shed.inc();
        }
        *owner = if added.is_ok() { RequestSlotOwner::User(user) } else { RequestSlotOwner::Refused };
        added
    }
}

impl InFlightRequest {
    pub fn claim(&self) -> RequestSlotClaim {
        RequestSlotClaim(Arc::clone(&self.0))
    }
}

impl Drop for InFlightRequest {
    fn drop(&mut self) {
        let owner = std::mem::replace(&mut *self.0.owner(), RequestSlotOwner::Released);
        let mut counts = self.0.limit.counts();
        counts.total -= 1;
        if let RequestSlotOwner::User(user) = owner
            && let Some(own) = counts.users.get_mut(&user)
        {
            *own -= 1;
            // Remove users without requests, or the map would grow without bound.
            if *own == 0 {
                counts.users.remove(&user);
            }
        }
        self.0.limit.gauge.dec();
    }
}

impl LoadShedder {
    pub(crate) fn new(config: &ringmaster_config::SheddingSection, metrics: &Metrics) -> Self {
        let gauge: Family<RequestClassLabels, Gauge> =
            metrics.gauges("ringmaster_requests_in_hand", "Requests in flight, by class");
        let shed: Family<RequestClassLabels, Counter> = metrics.counters(
            "ringmaster_requests_shed_total",
            "Requests rejected because their class or their user had reached the limit on requests in flight",
        );
        let limit = |class: RequestClass| {
            let labels = RequestClassLabels { class: class.name() };
            let (gauge, shed) = (gauge.get_or_create(&labels).clone(), shed.get_or_create(&labels).clone());
            (
                class,
                Arc::new(RequestClassLimit {
                    class,
                    max_in_flight: class.max_in_flight(config),
                    counts: Mutex::default(),
                    gauge,
                    shed,
                }),
            )
        };
        Self { classes: RequestClass::LIMITED.into_iter().map(limit).collect(), link_uploads: Mutex::default() }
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
        class: RequestClass,
        user: impl Future<Output = Option<UserId>>,
    ) -> Result<Option<InFlightRequest>, ApiError> {
        let Some(limit) = self.limit(class) else { return Ok(None) };
        let is_lightly_loaded = limit.counts().total < limit.max_in_flight / 2;
        let user = if is_lightly_loaded { None } else { user.await };
        limit.begin(user).map(Some)
    }

    /// Like `begin`, when the user is already known.
    ///
    /// # Errors
    /// When the class or the user is at its limit.
    pub(crate) fn begin_for(&self, class: RequestClass, user: UserId) -> Result<Option<InFlightRequest>, ApiError> {
        self.limit(class).map(|limit| limit.begin(Some(user))).transpose()
    }

    fn limit(&self, class: RequestClass) -> Option<&Arc<RequestClassLimit>> {
        self.classes.iter().find(|(of, _)| *of == class).map(|(_, limit)| limit)
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    fn shedding(reads: u64) -> LoadShedder {
        let config =
            ringmaster_config::SheddingSection { reads, writes: 1, uploads: 1, downloads: 1, listings: 1, logins: 1 };
        LoadShedder::new(&config, &Metrics::new())
    }

    #[tokio::test]
    async fn classes_have_independent_limits() {
        let shedding = shedding(2);
        let begin = async |class| shedding.begin(class, ready(None)).await;
        let held = (begin(RequestClass::Reads).await, begin(RequestClass::Reads).await);
        assert!(held.0.is_ok() && held.1.is_ok());
        let refused = begin(RequestClass::Reads).await.err().expect("there are two");
        assert_eq!(refused.code, Code::Overloaded);
        assert!(begin(RequestClass::Writes).await.is_ok());
        for _ in 0..100 {
            assert!(begin(RequestClass::Cluster).await.is_ok());
        }
        drop(held);
        assert!(begin(RequestClass::Reads).await.is_ok());
    }

    #[tokio::test]
    async fn greedy_users_leave_slots_for_others() {
        let shedding = shedding(64);
        let mut held = Vec::new();
        // Each user in turn takes as many slots as possible, about half of the remainder.
        for (user, may) in [(1, 32), (2, 16), (3, 8), (4, 4), (5, 2)] {
            let mut own = 0;
            while let Ok(in_flight) = shedding.begin(RequestClass::Reads, ready(Some(UserId(user)))).await {
                let in_flight = in_flight.expect("reads are limited");
                // The limit is the same whether the user is identified before or after admission.
                if in_flight.claim().assign_to(UserId(user)).is_err() {
                    break;
                }
                held.push(in_flight);
                own += 1;
            }
            assert_eq!(own, may, "user {user}");
        }
        let claim = held[0].claim();
        held.clear();
        claim.assign_to(UserId(9)).expect("it was answered");
        assert!(shedding.classes.iter().all(|(_, limit)| limit.counts().total == 0 && limit.counts().users.is_empty()));
    }
}
