//! Starts and ends feeds. A *feed* is the list of recent change events in one user's tree. It expires unless it is
//! renewed or one of the user's buckets has notification rules.

use std::collections::BTreeSet;

use super::StateChange;
use crate::rows::{DeliveryCursor, FEED_MS, Feed, NotificationRule, Notifications};
use crate::rule_error::{RuleError, require};
use crate::tables::{self, ExpiryTarget, IdCounter, MAX_NOTIFYING_BUCKETS, keys};
use crate::{Fault, FileId, RejectionKind, Table, UserId};

/// Events of an ended feed that one expiry removes.
pub(crate) const EVENTS_REMOVED_AT_ONCE: usize = 400;
const MAX_NOTIFYING_BUCKETS_OF_USER: usize = 100;
const MAX_RULES: usize = 32;
const MAX_RULE_BYTES: usize = 16 << 10;

impl StateChange<'_> {
    /// Records the changes of a tree for the next [`FEED_MS`].
    pub(crate) fn subscribe(&mut self, owner: UserId) -> Result<Feed, RuleError> {
        let existing = tables::feed(self.store, owner)?;
        match existing {
            Some(feed) => tables::delete_expiry(self.store, feed.expires_at, &ExpiryTarget::Feed(owner))?,
            None => tables::add_to_feeds(self.store, 1)?,
        }
        let mut feed = existing.unwrap_or_default();
        if feed.epoch == 0 {
            feed.epoch = IdCounter::File.take(self.store)?;
        }
        self.renew_feed(owner, feed, FEED_MS)?;
        Ok(feed)
    }

    fn renew_feed(&mut self, owner: UserId, feed: Feed, ms: u64) -> Result<(), Fault> {
        let expires_at = self.now.plus_ms(ms);
        tables::put_feed(self.store, owner, &Feed { expires_at, ..feed })?;
        tables::put_expiry(self.store, expires_at, &ExpiryTarget::Feed(owner))
    }

    /// The feed's timer has fired. Its events are removed in steps, each of which sets the timer for the next.
    pub(crate) fn expire_feed(&mut self, owner: UserId) -> Result<(), Fault> {
        let Some(mut feed) = tables::feed(self.store, owner)? else { return Ok(()) };
        if tables::count_notifying(self.store, owner, 1)? > 0 {
            return self.renew_feed(owner, feed, FEED_MS);
        }
        for _ in (feed.first..feed.next).take(EVENTS_REMOVED_AT_ONCE) {
            tables::pop_event(self.store, owner, &mut feed)?;
        }
        if feed.first < feed.next {
            return self.renew_feed(owner, Feed { epoch: 0, ..feed }, 100);
        }
        self.store.delete(Table::Feeds, &keys::user(owner))?;
        tables::add_to_feeds(self.store, -1)
    }

    /// Replaces a bucket's rules. A target that stays keeps its position; a new one starts with the next event.
    pub(crate) fn set_notifications(
        &mut self,
        owner: UserId,
        bucket: FileId,
        rules: &[NotificationRule],
    ) -> Result<(), RuleError> {
        let texts = rules
            .iter()
            .flat_map(|it| [&it.id, &it.target, &it.arn, &it.prefix, &it.suffix].into_iter().chain(&it.events));
        let fits = rules.len() <= MAX_RULES && texts.map(|text| text.len() + 1).sum::<usize>() <= MAX_RULE_BYTES;
        require(
            fits,
            RejectionKind::InvalidRequest,
            "a bucket can have at most 32 notification rules of 16 KiB in all",
        )?;
        let existing = tables::notifications(self.store, owner, bucket)?;
        if existing.rules.is_empty() && !rules.is_empty() {
            let own = tables::count_notifying(self.store, owner, MAX_NOTIFYING_BUCKETS_OF_USER)?;
            let all = self.store.scan(Table::Notifications, &[], None, MAX_NOTIFYING_BUCKETS)?.len();
            let detail =
                "at most 100 buckets per user and 500 per cluster can have notifications: remove the rules of one";
            require(
                own < MAX_NOTIFYING_BUCKETS_OF_USER && all < MAX_NOTIFYING_BUCKETS,
                RejectionKind::QuotaExceeded,
                detail,
            )?;
        }
        let next = if rules.is_empty() { 0 } else { self.subscribe(owner)?.next };
        let targets: BTreeSet<&String> = rules.iter().map(|rule| &rule.target).collect();
        let delivery = |target: &String| {
            let previous = existing.deliveries.iter().find(|delivery| delivery.target == *target);
            DeliveryCursor { target: target.clone(), next: previous.map_or(next, |previous| previous.next) }
        };
        let row = Notifications { rules: rules.to_vec(), deliveries: targets.into_iter().map(delivery).collect() };
        Ok(tables::put_notifications(self.store, owner, bucket, &row)?)
    }
}
