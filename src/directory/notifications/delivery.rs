//! Delivers the events of one bucket to one target (a webhook), one at a time and in order. The events come from the
//! change feed of the bucket's owner. The *position* is the number of the next event to deliver.

use std::time::Duration;

use serde_json::Value;
use tokio::time::Instant;

use super::events::{self, NotificationSource};
use super::filter::KeyFilter;
use super::webhooks::DeliveryOutcome;
use crate::node::SharedNode;
use crate::placement::allocator::is_leader;
use ringmaster_config::WebhookFormat;
use ringmaster_consensus::QueryKind;
use ringmaster_domain::query::{self, PrincipalRef};
use ringmaster_domain::{Fault, FileId, ReadStore, UserId, command};

/// Events per read of the feed.
const PAGE: usize = 256;
/// The shortest interval between two commits of the position. A new leader resumes from the committed position, so it
/// resends the events of about this much time.
const SAVE_EVERY: Duration = Duration::from_secs(1);
/// The number of skipped events that triggers a commit of the position. It is well below the capacity of a feed.
const SAVE_SKIPPED: u64 = 1000;
/// How soon an idle delivery notices that its rules or its bucket are gone.
const IDLE_CHECK: Duration = Duration::from_secs(10);
const MIN_BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DeliveryRoute {
    pub(super) owner: UserId,
    pub(super) bucket: FileId,
    pub(super) target: String,
}

/// A page of the feed, matched against the rules of the same snapshot.
struct NotificationBatch {
    owner: String,
    /// The replicated position.
    saved: u64,
    /// Events that left the feed before they were read.
    lost: u64,
    /// The messages of each matching event, by its number.
    messages: Vec<(u64, Vec<Value>)>,
    end: u64,
    /// The bucket is gone, and no event follows.
    is_last: bool,
}

/// `None` if the route no longer exists.
fn read_batch(
    store: &dyn ReadStore,
    route: &DeliveryRoute,
    format: WebhookFormat,
    next: u64,
) -> Result<Option<NotificationBatch>, Fault> {
    let mut found = query::notifying_bucket(store, route.owner, route.bucket)?;
    let stored = found.row.deliveries.iter().find(|delivery| delivery.target == route.target);
    let Some(saved) = stored.map(|delivery| delivery.next) else { return Ok(None) };
    found.row.rules.retain(|rule| rule.target == route.target);
    let name = |user| query::principal(store, &PrincipalRef::Id(user)).map(|found| found.map(|user| user.name));
    let (feed, owner) = (query::feed(store, route.owner)?.unwrap_or_default(), name(route.owner)?);
    let next = next.max(saved);
    let (mut end, mut messages) = (next.max(feed.first), Vec::new());
    if let Some(owner) = &owner {
        let rules: Vec<_> = found.row.rules.iter().map(|rule| (rule, KeyFilter::of(rule))).collect();
        let source = NotificationSource { bucket: route.bucket, owner, epoch: feed.epoch, rules: &rules, format };
        for (number, event) in query::feed_events(store, route.owner, end, PAGE)? {
            end = number + 1;
            let matches = events::matches(&source, &event);
            if !matches.is_empty() {
                let author = name(event.by)?;
                let message = |found| events::message(&source, number, &event, found, author.as_deref());
                messages.push((number, matches.iter().map(message).collect()));
            }
        }
    }
    let (lost, is_last) = (feed.first.saturating_sub(next), found.is_gone && (end >= feed.next || owner.is_none()));
    Ok(Some(NotificationBatch { owner: owner.unwrap_or_default(), saved, lost, messages, end, is_last }))
}

struct DeliveryTask {
    node: SharedNode,
    route: DeliveryRoute,
    /// The first event that has been neither delivered nor skipped.
    next: u64,
    /// Whether events were delivered or lost since the position was committed.
    is_unsaved: bool,
    saved_at: Instant,
    /// Zero unless the last attempt failed.
    backoff: Duration,
}

/// Ends when the route is gone or the node no longer leads.
#[tracing::instrument(name = "notifications", skip_all, fields(webhook = route.target, bucket_id = route.bucket.0))]
pub(super) async fn run(node: SharedNode, route: DeliveryRoute) {
    let format = node.webhooks.format(&route.target);
    let mut delivery =
        DeliveryTask { node, route, next: 0, is_unsaved: false, saved_at: Instant::now(), backoff: Duration::ZERO };
    while is_leader(delivery.node.handle()) {
        let (route, next) = (delivery.route.clone(), delivery.next);
        // Linearizable, so that a deposed leader stops sending.
        match delivery.node.handle().read_as(QueryKind::Job, move |store| read_batch(store, &route, format, next)).await
        {
            Ok(Some(batch)) => delivery.step(&batch).await,
            Ok(None) => return,
            Err(error) => {
                tracing::debug!(%error, "cannot read the change feed; retrying");
                tokio::time::sleep(SAVE_EVERY).await;
            }
        }
    }
}

impl DeliveryTask {
    async fn step(&mut self, batch: &NotificationBatch) {
        if batch.lost > 0 {
            tracing::error!(events = batch.lost, "the change feed has overtaken a webhook: notifications may be lost");
            self.node.webhooks.count(&self.route.target, DeliveryOutcome::Lost, batch.lost);
            self.is_unsaved = true;
        }
        let sent = self.send(batch).await;
        let last = batch.is_last && self.next == batch.end;
        self.is_unsaved |= last || self.next.saturating_sub(batch.saved) >= SAVE_SKIPPED;
        if self.is_unsaved && self.saved_at.elapsed() >= SAVE_EVERY {
            self.save(last).await;
        }
        if let Err(cause) = sent {
            if self.backoff.is_zero() {
                tracing::warn!(cause, "cannot deliver a notification; retrying until the webhook accepts it");
            }
            self.backoff = (self.backoff * 2).clamp(MIN_BACKOFF, MAX_BACKOFF);
            tokio::time::sleep(self.backoff).await;
        } else {
            let deadline = if self.is_unsaved { self.saved_at + SAVE_EVERY } else { Instant::now() + IDLE_CHECK };
            self.node.feeds.wait_for(self.route.owner, self.next, deadline).await;
        }
    }

    /// Returns early when the position is due to be saved, so that a slow target also sees a change of the rules soon.
    async fn send(&mut self, batch: &NotificationBatch) -> Result<(), String> {
        let started_at = Instant::now();
        for (number, messages) in &batch.messages {
            self.next = *number;
            if started_at.elapsed() >= SAVE_EVERY || !is_leader(self.node.handle()) {
                return Ok(());
            }
            for message in messages {
                self.node.webhooks.post(&self.route.target, &batch.owner, message).await?;
            }
            self.is_unsaved = true;
            if !std::mem::take(&mut self.backoff).is_zero() {
                tracing::info!("the webhook accepts notifications again");
            }
        }
        self.next = batch.end;
        Ok(())
    }

    async fn save(&mut self, last: bool) {
        let DeliveryRoute { owner, bucket, target } = self.route.clone();
        let advance = command::AdvanceNotifications { owner, bucket, target, next: self.next, last };
        match self.node.command(advance.into()).await {
            Ok(()) => self.is_unsaved = false,
            Err(error) => tracing::debug!(error = error.detail, "cannot save the position of a webhook; retrying"),
        }
        self.saved_at = Instant::now();
    }
}
