//! The change feed as users read it. Every read is linearizable and checks the credentials and the access again.

mod cursor;
mod notification_rules;

use std::time::Duration;

use tokio::time::Instant;

use crate::error::{ApiError, ApiResult};
use crate::metrics::requests::REQUEST_DEADLINE;
use crate::service::caller::{AuthenticatedUser, Caller};
use crate::service::shedding::RequestClass;
use cursor::{FeedCursorBinding, SealedFeedCursor};
use ringmaster_domain::query::{self, ChangePage, FeedPosition, FeedReadResult};
use ringmaster_domain::rows::FeedEvent;
use ringmaster_domain::terms::FileRef;
use ringmaster_domain::{ReadStore, command};

/// The pause before each read of a long poll, so that a stream of writes is reported in batches. It doubles while all
/// events are outside the watched entry.
const MIN_PAUSE: Duration = Duration::from_millis(20);
const MAX_PAUSE: Duration = Duration::from_millis(160);
/// How often a waiting poll checks its credentials and the quorum again. It may stay open this long after losing
/// either, but receives no changes meanwhile.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long a request skips events outside the watched entry before it returns an empty page with `more`.
const MAX_SKIP: Duration = Duration::from_secs(1);
/// A page of at most this many events does not queue behind listings.
const SMALL_PAGE: usize = 64;

#[derive(Debug)]
pub struct FeedPage {
    pub events: Vec<FeedEvent>,
    pub cursor: String,
    pub more: bool,
}

#[derive(Clone, Copy)]
enum FeedStart {
    Now,
    Sent(SealedFeedCursor),
    Verified(FeedPosition),
}

impl Caller {
    /// At most `limit` changes of an entry and below it. With a cursor, it waits up to `wait` for the first. `None` if
    /// the cursor has expired, or was not issued to this caller for this entry.
    ///
    /// The request must not already hold a slot of the load shedder, because this method acquires one for each read.
    ///
    /// # Errors
    /// When the cursor is malformed, the caller cannot list the entry, or too many requests are waiting.
    pub async fn changes(
        &self,
        file: FileRef,
        cursor: Option<&str>,
        wait: Duration,
        limit: usize,
    ) -> ApiResult<Option<FeedPage>> {
        let malformed = || ApiError::invalid("the cursor is malformed: send the `cursor` of the previous response");
        let mut start = cursor
            .map_or(Some(FeedStart::Now), |text| SealedFeedCursor::parse(text).map(FeedStart::Sent))
            .ok_or_else(malformed)?;
        let wait = cursor.map_or(Duration::ZERO, |_| wait);
        let (feeds, started_at) = (&self.node().feeds, Instant::now());
        let (deadline, mut pause, mut slot) = (started_at + wait, MIN_PAUSE, None);
        if !wait.is_zero() {
            tokio::time::sleep(pause.min(wait)).await;
        }
        loop {
            let read = tokio::time::timeout(REQUEST_DEADLINE, self.subscribed_page(&file, start, limit)).await;
            let read = read.map_err(|_| ApiError::timed_out())?;
            let Some((page, binding)) = read? else { return Ok(None) };
            let is_over = started_at.elapsed() >= if page.more { wait.max(MAX_SKIP) } else { wait };
            let mut responds = is_over || !page.events.is_empty() || feeds.stopping.is_cancelled();
            if !responds && !page.more {
                if slot.is_none() {
                    slot = Some(feeds.begin_poll(binding.user, binding.key)?);
                }
                let waiting = async {
                    tokio::time::sleep_until(deadline.min(Instant::now() + pause)).await;
                    feeds
                        .wait_for(page.tree, page.position.next, deadline.min(Instant::now() + RECHECK_INTERVAL))
                        .await;
                };
                responds = feeds.stopping.run_until_cancelled(waiting).await.is_none();
                pause = MAX_PAUSE.min(pause * 2);
            }
            if responds {
                let cursor = binding.seal(page.position, self.node().clock.random());
                return Ok(Some(FeedPage { events: page.events, cursor, more: page.more }));
            }
            start = FeedStart::Verified(page.position);
        }
    }

    /// Reads one page, and starts or renews the feed if necessary.
    async fn subscribed_page(
        &self,
        file: &FileRef,
        start: FeedStart,
        limit: usize,
    ) -> ApiResult<Option<(ChangePage, FeedCursorBinding)>> {
        let _slot =
            self.node().shedding.begin(RequestClass::Reads, async { self.authenticate_locally().await.ok() }).await?;
        let mut found = self.read_changes(file, start, limit.min(SMALL_PAGE)).await?;
        if found.0 == FeedReadResult::Unsubscribed {
            self.subscribe(file).await?;
            found = self.read_changes(file, start, 1).await?;
        } else if limit > SMALL_PAGE && matches!(&found.0, FeedReadResult::Page(page) if page.more) {
            found = self.read_changes(file, start, limit).await?;
        }
        match found {
            (FeedReadResult::Page(page), binding) => {
                if page.renew
                    && let Err(error) = self.subscribe(file).await
                {
                    tracing::debug!(error = error.detail, "cannot renew a change feed: the next read tries again");
                }
                Ok(Some((page, binding)))
            }
            (FeedReadResult::Expired, _) => Ok(None),
            (FeedReadResult::Unsubscribed, _) => Err(ApiError::no_leader().because("the entry moved to another tree")),
        }
    }

    async fn read_changes(
        &self,
        file: &FileRef,
        start: FeedStart,
        limit: usize,
    ) -> ApiResult<(FeedReadResult, FeedCursorBinding)> {
        let (node, file) = (self.node().clone(), file.clone());
        let run_query = move |store: &dyn ReadStore, principal: &AuthenticatedUser| {
            let cluster = node.handle().cluster_id().map(|id| id.to_string()).unwrap_or_default();
            let key = store.scope().map(|scope| scope.key);
            let binding = FeedCursorBinding { data_key: node.data_key(), cluster, user: principal.user, key };
            let from = match start {
                FeedStart::Now => None,
                FeedStart::Verified(position) => Some(position),
                FeedStart::Sent(cursor) => match binding.open(cursor) {
                    None => return Ok(Ok((FeedReadResult::Expired, binding))),
                    position => position,
                },
            };
            let changes = query::changes(store, principal.user, &file, from, node.handle().cluster_time(), limit)?;
            Ok(changes.map(|changes| (changes, binding)))
        };
        Ok(if limit > SMALL_PAGE { self.read_many(run_query).await? } else { self.read(run_query).await? }?)
    }

    async fn subscribe(&self, file: &FileRef) -> ApiResult<()> {
        let actor = self.actor().await?;
        let subscribe = command::Subscribe { user: actor.user, file: file.clone() };
        self.node().propose(actor.proposal(None, subscribe)).await.map(drop)
    }
}
