//! A consumer of the change feed that connects to a random node for each page.

use anyhow::ensure;
use http::Method;

use super::call::accepted;
use crate::scenario::one_of;
use crate::workload::actor::ClientActor;
use crate::workload::request::{PAGE, WorkloadRequest};
use ringmaster_protocol::changes::{ChangeInfo, ChangeType, ChangesResponse};

#[derive(Debug, PartialEq, Eq)]
pub(super) struct ModelFeedEvent {
    pub change: ChangeType,
    pub file_id: u64,
    pub path: String,
    pub from: Option<String>,
    pub version: Option<u64>,
    pub size: Option<u64>,
}

pub(super) struct FeedConsumer {
    uri: String,
    cursor: String,
    seen: Vec<ModelFeedEvent>,
}

impl FeedConsumer {
    pub(super) async fn subscribe(actor: &mut ClientActor, path: &str) -> Option<Self> {
        let uri = format!("/changes?path={path}");
        let page: ChangesResponse =
            actor.send_until_decided(&WorkloadRequest::new(Method::GET, uri.clone()), u32::MAX).await?.ok()?.json()?;
        Some(Self { uri, cursor: page.cursor, seen: Vec::new() })
    }

    /// Reads a page and returns its `more`, or `None` without a response. `acknowledged` events were committed before.
    pub(super) async fn poll(
        &mut self,
        actor: &mut ClientActor,
        acknowledged: usize,
        attempts: u32,
    ) -> anyhow::Result<Option<bool>> {
        let (limit, wait_ms) = (one_of(&mut actor.random, [1, 3, PAGE]), one_of(&mut actor.random, [0, 200]));
        let uri = format!("{}&cursor={}&limit={limit}&wait={wait_ms}ms", self.uri, self.cursor);
        let Some(reply) = actor.send_until_decided(&WorkloadRequest::new(Method::GET, uri), attempts).await else {
            return Ok(None);
        };
        let ChangesResponse { changes, cursor, more } = accepted(&reply)?;
        self.cursor = cursor;
        for ChangeInfo { change, file_id, path, from, version, size, .. } in changes {
            actor.ledger().count("feed event", "seen");
            self.seen.push(ModelFeedEvent { change, file_id, path, from, version, size });
        }
        let seen = self.seen.len();
        ensure!(more || seen >= acknowledged, "the feed ends after {seen} of {acknowledged} acknowledged events");
        Ok(Some(more))
    }

    /// Checks that the consumer has seen each event once and in order. No change may be in flight.
    pub(super) fn compare(&self, committed: &[ModelFeedEvent]) -> anyhow::Result<()> {
        for (at, seen) in self.seen.iter().enumerate() {
            ensure!(committed.get(at) == Some(seen), "event {at} is {seen:?} instead of {:?}", committed.get(at));
        }
        Ok(())
    }
}
