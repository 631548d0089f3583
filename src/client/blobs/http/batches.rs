//! Batches small writes, reads and deletions: queued items of one kind for one server are sent in a single call.
//!
//! There is no batching timer. Items that arrive while calls are in flight form the next batch. A single item is
//! therefore sent at once, whereas under load dozens of items share the cost of one call: its headers, its encryption
//! and its disk sync.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::response::{ExpectedFileServer, error_from_code, error_from_response, parse_json};
use super::{BlobError, HttpBlobs, OpenCopy, RESPONSE_TIMEOUT, ServerAddress, StoredCopy, from_receipt};
use ringmaster_platform::task;
use ringmaster_protocol::api::REQUEST_ID;
use ringmaster_protocol::batch::{
    self, BatchDeleteResponse, BatchFailure, BatchReadRange, BatchReadResponse, BatchWriteResponse, BatchedCopy,
    MAX_COPIES, REQUEST_IDS, TARGET_BYTES,
};
use ringmaster_protocol::blob::BlobReceipt;
use ringmaster_protocol::capability::CapabilityMethod;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::safe_mode::{LOG_POSITION, LogPosition, OWN_COPIES};
use ringmaster_trust::{MemberIdentity, PostRequest};
use ringmaster_types::simulation::tuned;
use ringmaster_types::{BlobId, CopyId};

/// Concurrent calls per server for reads, and likewise for deletions.
const MAX_CALLS_IN_FLIGHT: usize = 2;
/// Concurrent write calls per server. The next batch accumulates while the server syncs; a second call would halve the
/// batches and double the per-call cost.
const MAX_PUTS_IN_FLIGHT: usize = 1;
/// After waiting this long, a caller starts one extra call on another connection, in case the current connections are
/// dead. The value is an estimate of the time within which a spinning disk completes a sync.
const OVERTAKE_AFTER: Duration = Duration::from_millis(250);
/// Maximum concurrent calls of all three kinds to one server.
pub(super) const CONNECTIONS: usize = (MAX_PUTS_IN_FLIGHT + 1) + 2 * (MAX_CALLS_IN_FLIGHT + 1);

type BlobResult<A> = Result<A, BlobError>;

pub(super) struct CopyDeletion {
    pub(super) copy: (BlobId, CopyId),
    /// The log position at which the copy is garbage; `None` if this node is rolling back its own write.
    pub(super) position: Option<LogPosition>,
}

/// Per-server queues of items `T` with results `A`. Clones share the queues.
pub(super) struct BatchQueues<T, A> {
    queues: Arc<Mutex<HashMap<ServerAddress, ServerBatchQueue<T, A>>>>,
    /// Limit on concurrent calls per server.
    max_in_flight: usize,
}

impl<T, A> Clone for BatchQueues<T, A> {
    fn clone(&self) -> Self {
        Self { queues: Arc::clone(&self.queues), max_in_flight: self.max_in_flight }
    }
}

struct ServerBatchQueue<T, A> {
    waiting: VecDeque<QueuedBatchItem<T, A>>,
    in_flight: usize,
}

/// An item waiting for a batch. Its caller waits too, which bounds the queue.
struct QueuedBatchItem<T, A> {
    item: T,
    bytes: u64,
    /// The id of the request that submitted the item.
    request_id: Option<Arc<str>>,
    reply: oneshot::Sender<BlobResult<A>>,
}

/// The items of one call and the channels for their results.
struct OutgoingBatch<T, A> {
    items: Vec<T>,
    /// The value of the [`REQUEST_IDS`] header.
    request_ids: String,
    replies: Vec<oneshot::Sender<BlobResult<A>>>,
}

/// A permit for one call in flight to a server.
struct BatchCallSlot<T, A> {
    batches: BatchQueues<T, A>,
    to: ServerAddress,
    is_released: bool,
}

impl<T, A> BatchCallSlot<T, A> {
    /// Dequeues the next batch, skipping cancelled items. If none are left, releases the slot under the same lock, so
    /// that a later item finds the slot free.
    fn take(&mut self) -> Option<OutgoingBatch<T, A>> {
        let batches = self.batches.clone();
        let mut queues = batches.queues();
        let queue = queues.get_mut(&self.to)?;
        let (mut taken, mut sum) = (Vec::new(), 0);
        let max_copies = tuned("copies in a batch", MAX_COPIES as u64, 1..=8) as usize;
        let enough_bytes = tuned("bytes in a batch", TARGET_BYTES, 1024..=65_536);
        while taken.len() < max_copies && sum < enough_bytes {
            let Some(next) = queue.waiting.pop_front() else { break };
            if !next.reply.is_closed() {
                sum += next.bytes;
                taken.push(next);
            }
        }
        if taken.is_empty() {
            self.release(&mut queues);
            return None;
        }
        let ids: Vec<&str> = taken.iter().map(|entry| entry.request_id.as_deref().unwrap_or_default()).collect();
        let request_ids = ids.join(",");
        let (items, replies) = taken.into_iter().map(|entry| (entry.item, entry.reply)).unzip();
        Some(OutgoingBatch { items, request_ids, replies })
    }

    /// Releases the slot if an overtaking call has exceeded the limit. Returns whether the slot is released.
    fn release_if_surplus(&mut self) -> bool {
        let batches = self.batches.clone();
        let mut queues = batches.queues();
        if queues.get(&self.to).is_some_and(|queue| queue.in_flight > batches.max_in_flight) {
            self.release(&mut queues);
        }
        self.is_released
    }

    fn release(&mut self, queues: &mut HashMap<ServerAddress, ServerBatchQueue<T, A>>) {
        if !std::mem::replace(&mut self.is_released, true)
            && let Some(queue) = queues.get_mut(&self.to)
        {
            queue.in_flight -= 1;
            if queue.in_flight == 0 {
                // Items remain only if a call was interrupted. Dropping them reports that to their callers.
                queues.remove(&self.to);
            }
        }
    }

    /// Sends batches until the queue is empty.
    async fn work(mut self, call: impl AsyncFn(&ServerAddress, &[T], String) -> Result<Vec<BlobResult<A>>, BlobError>) {
        loop {
            // Requests arrive in bursts. Yield so that those already received join this batch.
            tokio::task::yield_now().await;
            let Some(OutgoingBatch { items, request_ids, replies }) = self.take() else { return };
            let started = Instant::now();
            let mut outcomes = call(&self.to, &items, request_ids).await.map(Vec::into_iter);
            for reply in replies {
                let outcome = match &mut outcomes {
                    Ok(outcomes) => outcomes.next().unwrap_or_else(|| Err(interrupted(&self.to))),
                    Err(error) => Err(error.clone()),
                };
                // The caller may have cancelled.
                drop(reply.send(outcome));
            }
            if started.elapsed() >= OVERTAKE_AFTER && self.release_if_surplus() {
                return;
            }
        }
    }
}

impl<T, A> Drop for BatchCallSlot<T, A> {
    fn drop(&mut self) {
        if !self.is_released {
            let batches = self.batches.clone();
            self.release(&mut batches.queues());
        }
    }
}

impl<T, A> BatchQueues<T, A> {
    pub(super) fn for_reads_or_deletes() -> Self {
        Self { queues: Arc::default(), max_in_flight: MAX_CALLS_IN_FLIGHT }
    }

    pub(super) fn for_puts() -> Self {
        Self { queues: Arc::default(), max_in_flight: MAX_PUTS_IN_FLIGHT }
    }

    fn queues(&self) -> MutexGuard<'_, HashMap<ServerAddress, ServerBatchQueue<T, A>>> {
        self.queues.lock()
    }

    /// Queues an item and returns its result. `work` makes a slot's calls in a separate task, so a caller that
    /// disconnects cancels only its own item.
    async fn submit<W: Future<Output = ()> + Send + 'static>(
        &self,
        to: &ServerAddress,
        (item, bytes): (T, u64),
        request_id: Option<Arc<str>>,
        work: impl Fn(BatchCallSlot<T, A>) -> W,
    ) -> BlobResult<A> {
        let (reply, mut receiver) = oneshot::channel();
        let mut slot = self.add(to, QueuedBatchItem { item, bytes, request_id, reply });
        loop {
            if let Some(slot) = slot {
                task::spawn(work(slot));
            }
            if let Ok(reply) = tokio::time::timeout(OVERTAKE_AFTER, &mut receiver).await {
                return reply.unwrap_or_else(|_| Err(interrupted(to)));
            }
            slot = self.queues().get_mut(to).and_then(|queue| self.try_acquire_slot(to, queue, self.max_in_flight + 1));
        }
    }

    /// Queues an item and returns a slot if a call can start now.
    fn add(&self, to: &ServerAddress, waiting: QueuedBatchItem<T, A>) -> Option<BatchCallSlot<T, A>> {
        let mut queues = self.queues();
        let queue =
            queues.entry(to.clone()).or_insert_with(|| ServerBatchQueue { waiting: VecDeque::new(), in_flight: 0 });
        queue.waiting.push_back(waiting);
        self.try_acquire_slot(to, queue, self.max_in_flight)
    }

    fn try_acquire_slot(
        &self,
        to: &ServerAddress,
        queue: &mut ServerBatchQueue<T, A>,
        max_in_flight: usize,
    ) -> Option<BatchCallSlot<T, A>> {
        let can_start = queue.in_flight < max_in_flight && !queue.waiting.is_empty();
        queue.in_flight += usize::from(can_start);
        can_start.then(|| BatchCallSlot { batches: self.clone(), to: to.clone(), is_released: false })
    }
}

fn interrupted(at: &ServerAddress) -> BlobError {
    BlobError::Unreachable { server_id: at.server_id, cause: "the request was interrupted".to_owned() }
}

impl HttpBlobs {
    pub(super) async fn do_put_small(self, to: ServerAddress, copy: BatchedCopy) -> BlobResult<StoredCopy> {
        let work = |slot: BatchCallSlot<_, _>| {
            let this = self.clone();
            slot.work(async move |to: &ServerAddress, copies: &[_], ids| this.put_batch(to, copies, ids).await)
        };
        let bytes = copy.bytes.len() as u64;
        self.puts.submit(&to, (copy, bytes), self.request_id.clone(), work).await
    }

    /// Returns `None` if the range must be requested in a call of its own.
    pub(super) async fn do_get_small(self, from: ServerAddress, part: BatchReadRange) -> BlobResult<Option<OpenCopy>> {
        let work = |slot: BatchCallSlot<_, _>| {
            let this = self.clone();
            slot.work(async move |from: &ServerAddress, parts: &[_], ids| this.get_batch(from, parts, ids).await)
        };
        self.gets.submit(&from, (part, part.end - part.start), self.request_id.clone(), work).await
    }

    pub(super) async fn do_delete(self, at: ServerAddress, deletion: CopyDeletion) -> BlobResult<()> {
        let work = |slot: BatchCallSlot<_, _>| {
            let this = self.clone();
            slot.work(async move |at: &ServerAddress, copies: &[_], ids| this.delete_batch(at, copies, ids).await)
        };
        self.deletions.submit(&at, (deletion, 0), self.request_id.clone(), work).await
    }

    /// Returns one result per copy, in order.
    async fn put_batch(
        &self,
        to: &ServerAddress,
        copies: &[BatchedCopy],
        request_ids: String,
    ) -> Result<Vec<BlobResult<StoredCopy>>, BlobError> {
        let body = batch::write(copies);
        let response = self.post_batch(to, CapabilityMethod::PutBatch, "/blobs", request_ids, None, body).await?;
        let BatchWriteResponse { cluster_id, server_id, epoch, copies: outcomes } =
            parse_json(to.server_id, &response)?;
        let expected = ExpectedFileServer::new(self.cluster(to)?, to);
        let outcome = |(copy, outcome): (&BatchedCopy, Result<batch::BatchCopyReceipt, BatchFailure>)| {
            let batch::BatchCopyReceipt { copy_id, size, sha256 } =
                outcome.map_err(|failed| batch_error(to, failed))?;
            let receipt = BlobReceipt { cluster_id, server_id, epoch, copy_id, size, sha256 };
            expected.verify_receipt(&receipt, copy.copy_id)?;
            Ok(from_receipt(&receipt))
        };
        Ok(copies.iter().zip(outcomes).map(outcome).collect())
    }

    /// Returns the data of each range, in order.
    async fn get_batch(
        &self,
        from: &ServerAddress,
        parts: &[BatchReadRange],
        request_ids: String,
    ) -> Result<Vec<BlobResult<Option<OpenCopy>>>, BlobError> {
        let expected = ExpectedFileServer::new(self.cluster(from)?, from);
        let body = batch::write_parts(parts);
        let response =
            self.post_batch(from, CapabilityMethod::GetBatch, "/blobs/read", request_ids, None, body).await?;
        let (head, mut bytes) =
            batch::read_response(response).ok_or_else(|| expected.invalid_response("its response is malformed"))?;
        let BatchReadResponse { cluster_id, server_id, parts: outcomes, digests } = head;
        let mut digests = digests.into_iter();
        expected.verify_identity(cluster_id, server_id)?;
        let outcome = |(part, outcome): (&BatchReadRange, Result<Option<u64>, BatchFailure>)| {
            let Some(length) = outcome.map_err(|failed| batch_error(from, failed))? else { return Ok(None) };
            let sha256 = digests.next();
            if length != part.end - part.start || length > bytes.len() as u64 {
                return Err(expected.invalid_response("it sent different data than requested"));
            }
            Ok(Some(OpenCopy { sha256, body: stream::iter([Ok(bytes.split_to(length as usize))]).boxed() }))
        };
        Ok(parts.iter().zip(outcomes).map(outcome).collect())
    }

    /// Returns one result per deletion, in order.
    async fn delete_batch(
        &self,
        at: &ServerAddress,
        deletions: &[CopyDeletion],
        request_ids: String,
    ) -> Result<Vec<BlobResult<()>>, BlobError> {
        let body = batch::write_deletions(&deletions.iter().map(|deletion| deletion.copy).collect::<Vec<_>>());
        let oldest = deletions.iter().filter_map(|deletion| deletion.position).min();
        let header = Some((LOG_POSITION, oldest.map_or_else(|| OWN_COPIES.to_owned(), LogPosition::to_header)));
        let response =
            self.post_batch(at, CapabilityMethod::DeleteBatch, "/blobs/delete", request_ids, header, body).await?;
        let BatchDeleteResponse { cluster_id, server_id, copies } = parse_json(at.server_id, &response)?;
        ExpectedFileServer::new(self.cluster(at)?, at).verify_identity(cluster_id, server_id)?;
        Ok(copies.into_iter().map(|outcome| outcome.map_err(|failed| batch_error(at, failed))).collect())
    }

    async fn post_batch(
        &self,
        at: &ServerAddress,
        method: CapabilityMethod,
        path: &'static str,
        request_ids: String,
        extra_header: Option<(&'static str, String)>,
        body: Bytes,
    ) -> Result<Bytes, BlobError> {
        let unreachable = |cause: String| BlobError::Unreachable { server_id: at.server_id, cause };
        let value = |text: &str| HeaderValue::from_str(text).map_err(|error| unreachable(error.to_string()));
        let mut headers = HeaderMap::with_capacity(5);
        headers.insert(header::AUTHORIZATION, value(&["Bearer ", &self.mint(at, method, None, 0)?].concat())?);
        for (name, text) in self.generation_headers().chain(extra_header) {
            headers.insert(name, value(&text)?);
        }
        headers.insert(REQUEST_IDS, value(&request_ids)?);
        if let Some(first) = request_ids.split(',').find(|id| !id.is_empty()) {
            headers.insert(REQUEST_ID, value(first)?);
        }
        for (name, text) in self.priority_headers() {
            headers.insert(name, HeaderValue::from_static(text));
        }
        let (to, address) = (MemberIdentity::FileServer(at.uuid), &at.url);
        let post =
            PostRequest { to, address, path, headers, body, max_answer: batch::MAX_BYTES, timeout: RESPONSE_TIMEOUT };
        let response = self.pool.post(post).await.map_err(|error| unreachable(error.to_string()))?;
        match response.status() {
            StatusCode::OK => Ok(response.into_body()),
            _ => Err(error_from_response(at.server_id, at.server_id, response.into()).await),
        }
    }
}

fn batch_error(at: &ServerAddress, failed: BatchFailure) -> BlobError {
    let (server_id, BatchFailure { code, detail, refusal }) = (at.server_id, failed);
    match (refusal, Code::parse(&code)) {
        (Some(cause), _) => BlobError::Unwritable { server_id, cause },
        (None, Some(code)) => error_from_code(server_id, server_id, code, detail),
        (None, None) => BlobError::Unreachable { server_id, cause: format!("it returned {code}: {detail}") },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_types::{Epoch, ServerId, ServerUuid};

    const HANGS: u64 = 19;

    fn at(server_id: u64) -> ServerAddress {
        ServerAddress {
            server_id: ServerId(server_id),
            epoch: Epoch(1),
            uuid: ServerUuid(7),
            url: "https://127.0.0.1:1".to_owned(),
        }
    }

    async fn double(batches: &BatchQueues<u64, u64>, to: &ServerAddress, item: u64) -> BlobResult<u64> {
        let work = |slot: BatchCallSlot<_, _>| {
            slot.work(async |at: &ServerAddress, all: &[u64], ids: String| {
                assert!(all.len() <= MAX_COPIES && ids.split(',').count() == all.len());
                tokio::task::yield_now().await;
                if all.contains(&HANGS) {
                    std::future::pending::<()>().await;
                }
                if all.contains(&13) {
                    return Err(interrupted(at));
                }
                // Simulates a server that returns results for only some items.
                Ok(all.iter().take_while(|entry| **entry != 17).map(|entry| Ok(entry * 2)).collect())
            })
        };
        batches.submit(to, (item, 1), None, work).await
    }

    #[tokio::test(start_paused = true)]
    async fn hung_call_is_overtaken_by_one_extra_call() {
        let (batches, to) = (BatchQueues::for_puts(), at(1));
        let soon = |item| tokio::time::timeout(2 * OVERTAKE_AFTER, double(&batches, &to, item));
        soon(HANGS).await.expect_err("it has no answer");
        assert_eq!(soon(4).await.expect("it does not wait for that").expect("it is done"), 8);
        soon(HANGS).await.expect_err("nor has this one");
        soon(4).await.expect_err("a server that hangs gets no more calls");
    }

    /// Includes items that arrive just after a call has found the queue empty.
    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn every_caller_receives_its_own_result() {
        let batches = BatchQueues::for_reads_or_deletes();
        let callers = (0..6_u64).map(|caller| {
            let batches = batches.clone();
            tokio::spawn(async move {
                for round in 0..5_000 {
                    let item = 1_000 + caller * 10_000 + round;
                    let to = at(caller % 2);
                    let receiver = tokio::time::timeout(Duration::from_secs(20), double(&batches, &to, item));
                    let reply = receiver.await.expect("it is answered");
                    assert_eq!(reply.expect("no call fails"), item * 2);
                }
            })
        });
        for caller in callers.collect::<Vec<_>>() {
            caller.await.expect("no panic");
        }
        assert!(double(&batches, &at(0), 13).await.is_err(), "a call that fails fails all that are in it");
        assert!(double(&batches, &at(0), 17).await.is_err(), "what is not answered for is not done");
        assert_eq!(double(&batches, &at(0), 14).await.expect("the next one goes"), 28);
        tokio::time::timeout(Duration::from_secs(20), async {
            while !batches.queues().is_empty() {
                tokio::task::yield_now().await;
            }
        })
        .await
        .expect("nothing stays behind");
    }
}
