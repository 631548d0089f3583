//! Batches small writes, reads and deletions: queued items of one kind for one server are sent in a single call.
//!
//! There is no batching timer. Items that arrive while calls are in flight form the next batch. A lone copy is
//! therefore sent at once, while sixty share the headers, encryption and sync of one call.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::response::{Receiver, failure, meaning, parse_json};
use super::{ANSWER_TIMEOUT, BlobError, HttpBlobs, OpenCopy, ServerAddress, StoredCopy, from_receipt};
use ringmaster_platform::task;
use ringmaster_protocol::api::REQUEST_ID;
use ringmaster_protocol::batch::{
    self, BatchAnswer, BatchDeleted, BatchFailure, BatchRead, BatchedCopy, ENOUGH_BYTES, MAX_COPIES, Part, REQUEST_IDS,
};
use ringmaster_protocol::blob::Receipt;
use ringmaster_protocol::capability::Method;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::safe_mode::{LOG_POSITION, LogPosition, OWN_COPIES};
use ringmaster_trust::{Identity, Post};
use ringmaster_types::simulation::tuned;
use ringmaster_types::{BlobId, CopyId};

/// Concurrent calls per server for reads, and likewise for deletions.
const UNDER_WAY: usize = 2;
/// Concurrent write calls per server. The next batch accumulates while the server syncs; a second call would halve the
/// batches and double the per-call cost.
const BRINGING: usize = 1;
/// After waiting this long, a caller starts one extra call on another connection, in case the current ones are dead. An
/// estimate: a spinning disk has synced by then.
const OVERTAKE_AFTER: Duration = Duration::from_millis(250);
/// Maximum concurrent calls of all three kinds to one server.
pub(super) const CONNECTIONS: usize = (BRINGING + 1) + 2 * (UNDER_WAY + 1);

type Answer<A> = Result<A, BlobError>;

pub(super) struct Deletion {
    pub(super) copy: (BlobId, CopyId),
    /// The log position at which the copy is garbage; `None` if this node is rolling back its own write.
    pub(super) position: Option<LogPosition>,
}

/// Per-server queues of items `T` with results `A`. Clones share the queues.
pub(super) struct Batches<T, A> {
    queues: Arc<Mutex<HashMap<ServerAddress, Queue<T, A>>>>,
    /// Limit on concurrent calls per server.
    at_once: usize,
}

impl<T, A> Clone for Batches<T, A> {
    fn clone(&self) -> Self {
        Self { queues: Arc::clone(&self.queues), at_once: self.at_once }
    }
}

struct Queue<T, A> {
    waiting: VecDeque<Waiting<T, A>>,
    under_way: usize,
}

/// An item waiting for a batch. Its caller waits too, which bounds the queue.
struct Waiting<T, A> {
    what: T,
    bytes: u64,
    /// The id of the request that submitted the item.
    request_id: Option<Arc<str>>,
    answer: oneshot::Sender<Answer<A>>,
}

/// The items of one call and the channels for their results.
struct Taken<T, A> {
    what: Vec<T>,
    /// The value of the [`REQUEST_IDS`] header.
    request_ids: String,
    answers: Vec<oneshot::Sender<Answer<A>>>,
}

/// A permit for one call in flight to a server.
struct Place<T, A> {
    batches: Batches<T, A>,
    to: ServerAddress,
    has_ended: bool,
}

impl<T, A> Place<T, A> {
    /// Dequeues the next batch, skipping cancelled items. If none are left, releases the slot under the same lock, so
    /// that a later item finds the slot free.
    fn take(&mut self) -> Option<Taken<T, A>> {
        let batches = self.batches.clone();
        let mut queues = batches.queues();
        let queue = queues.get_mut(&self.to)?;
        let (mut taken, mut sum) = (Vec::new(), 0);
        let max_copies = tuned("copies in a batch", MAX_COPIES as u64, 1..=8) as usize;
        let enough_bytes = tuned("bytes in a batch", ENOUGH_BYTES, 1024..=65_536);
        while taken.len() < max_copies && sum < enough_bytes {
            let Some(next) = queue.waiting.pop_front() else { break };
            if !next.answer.is_closed() {
                sum += next.bytes;
                taken.push(next);
            }
        }
        if taken.is_empty() {
            self.end(&mut queues);
            return None;
        }
        let ids: Vec<&str> = taken.iter().map(|one| one.request_id.as_deref().unwrap_or_default()).collect();
        let request_ids = ids.join(",");
        let (what, answers) = taken.into_iter().map(|one| (one.what, one.answer)).unzip();
        Some(Taken { what, request_ids, answers })
    }

    /// Releases the slot if an overtaking call has exceeded the limit. Returns whether the slot is released.
    fn gives_way(&mut self) -> bool {
        let batches = self.batches.clone();
        let mut queues = batches.queues();
        if queues.get(&self.to).is_some_and(|queue| queue.under_way > batches.at_once) {
            self.end(&mut queues);
        }
        self.has_ended
    }

    fn end(&mut self, queues: &mut HashMap<ServerAddress, Queue<T, A>>) {
        if !std::mem::replace(&mut self.has_ended, true)
            && let Some(queue) = queues.get_mut(&self.to)
        {
            queue.under_way -= 1;
            if queue.under_way == 0 {
                // Items remain only if a call was interrupted. Dropping them reports that to their callers.
                queues.remove(&self.to);
            }
        }
    }

    /// Sends batches until the queue is empty.
    async fn work(mut self, call: impl AsyncFn(&ServerAddress, &[T], String) -> Result<Vec<Answer<A>>, BlobError>) {
        loop {
            // Requests arrive in bursts. Yield so that those already received join this batch.
            tokio::task::yield_now().await;
            let Some(Taken { what, request_ids, answers }) = self.take() else { return };
            let begun = Instant::now();
            let mut outcomes = call(&self.to, &what, request_ids).await.map(Vec::into_iter);
            for answer in answers {
                let outcome = match &mut outcomes {
                    Ok(outcomes) => outcomes.next().unwrap_or_else(|| Err(cut_short(&self.to))),
                    Err(error) => Err(error.clone()),
                };
                // The caller may have cancelled.
                drop(answer.send(outcome));
            }
            if begun.elapsed() >= OVERTAKE_AFTER && self.gives_way() {
                return;
            }
        }
    }
}

impl<T, A> Drop for Place<T, A> {
    fn drop(&mut self) {
        if !self.has_ended {
            let batches = self.batches.clone();
            self.end(&mut batches.queues());
        }
    }
}

impl<T, A> Batches<T, A> {
    pub(super) fn asking() -> Self {
        Self { queues: Arc::default(), at_once: UNDER_WAY }
    }

    pub(super) fn bringing() -> Self {
        Self { queues: Arc::default(), at_once: BRINGING }
    }

    fn queues(&self) -> MutexGuard<'_, HashMap<ServerAddress, Queue<T, A>>> {
        self.queues.lock()
    }

    /// Queues an item and returns its result. `work` makes a slot's calls in a separate task, so a caller that
    /// disconnects cancels only its own item.
    async fn submit<W: Future<Output = ()> + Send + 'static>(
        &self,
        to: &ServerAddress,
        (what, bytes): (T, u64),
        request_id: Option<Arc<str>>,
        work: impl Fn(Place<T, A>) -> W,
    ) -> Answer<A> {
        let (answer, mut answered) = oneshot::channel();
        let mut place = self.add(to, Waiting { what, bytes, request_id, answer });
        loop {
            if let Some(place) = place {
                task::spawn(work(place));
            }
            if let Ok(answer) = tokio::time::timeout(OVERTAKE_AFTER, &mut answered).await {
                return answer.unwrap_or_else(|_| Err(cut_short(to)));
            }
            place = self.queues().get_mut(to).and_then(|queue| self.place(to, queue, self.at_once + 1));
        }
    }

    /// Queues an item and returns a slot if a call can start now.
    fn add(&self, to: &ServerAddress, waiting: Waiting<T, A>) -> Option<Place<T, A>> {
        let mut queues = self.queues();
        let queue = queues.entry(to.clone()).or_insert_with(|| Queue { waiting: VecDeque::new(), under_way: 0 });
        queue.waiting.push_back(waiting);
        self.place(to, queue, self.at_once)
    }

    fn place(&self, to: &ServerAddress, queue: &mut Queue<T, A>, at_once: usize) -> Option<Place<T, A>> {
        let begins = queue.under_way < at_once && !queue.waiting.is_empty();
        queue.under_way += usize::from(begins);
        begins.then(|| Place { batches: self.clone(), to: to.clone(), has_ended: false })
    }
}

fn cut_short(at: &ServerAddress) -> BlobError {
    BlobError::Unreachable { server_id: at.server_id, cause: "the request was interrupted".to_owned() }
}

impl HttpBlobs {
    pub(super) async fn do_put_small(self, to: ServerAddress, copy: BatchedCopy) -> Answer<StoredCopy> {
        let work = |place: Place<_, _>| {
            let this = self.clone();
            place.work(async move |to: &ServerAddress, copies: &[_], ids| this.put_batch(to, copies, ids).await)
        };
        let bytes = copy.bytes.len() as u64;
        self.puts.submit(&to, (copy, bytes), self.request_id.clone(), work).await
    }

    /// Returns `None` if the range must be requested in a call of its own.
    pub(super) async fn do_get_small(self, from: ServerAddress, part: Part) -> Answer<Option<OpenCopy>> {
        let work = |place: Place<_, _>| {
            let this = self.clone();
            place.work(async move |from: &ServerAddress, parts: &[_], ids| this.get_batch(from, parts, ids).await)
        };
        self.gets.submit(&from, (part, part.end - part.start), self.request_id.clone(), work).await
    }

    pub(super) async fn do_delete(self, at: ServerAddress, deletion: Deletion) -> Answer<()> {
        let work = |place: Place<_, _>| {
            let this = self.clone();
            place.work(async move |at: &ServerAddress, copies: &[_], ids| this.delete_batch(at, copies, ids).await)
        };
        self.deletions.submit(&at, (deletion, 0), self.request_id.clone(), work).await
    }

    /// Returns one result per copy, in order.
    async fn put_batch(
        &self,
        to: &ServerAddress,
        copies: &[BatchedCopy],
        request_ids: String,
    ) -> Result<Vec<Answer<StoredCopy>>, BlobError> {
        let body = batch::write(copies);
        let response = self.post_batch(to, Method::PutBatch, "/blobs", request_ids, None, body).await?;
        let BatchAnswer { cluster_id, server_id, epoch, copies: outcomes } = parse_json(to.server_id, &response)?;
        let receiver = Receiver::new(self.cluster(to)?, to);
        let outcome = |(copy, outcome): (&BatchedCopy, Result<batch::Stored, BatchFailure>)| {
            let batch::Stored { copy_id, size, sha256 } = outcome.map_err(|failed| failed_at(to, failed))?;
            let receipt = Receipt { cluster_id, server_id, epoch, copy_id, size, sha256 };
            receiver.verify_receipt(&receipt, copy.copy_id)?;
            Ok(from_receipt(&receipt))
        };
        Ok(copies.iter().zip(outcomes).map(outcome).collect())
    }

    /// Returns the data of each range, in order.
    async fn get_batch(
        &self,
        from: &ServerAddress,
        parts: &[Part],
        request_ids: String,
    ) -> Result<Vec<Answer<Option<OpenCopy>>>, BlobError> {
        let receiver = Receiver::new(self.cluster(from)?, from);
        let body = batch::write_parts(parts);
        let response = self.post_batch(from, Method::GetBatch, "/blobs/read", request_ids, None, body).await?;
        let (head, mut bytes) =
            batch::read_answer(response).ok_or_else(|| receiver.nonsense("its response is malformed"))?;
        let BatchRead { cluster_id, server_id, parts: outcomes, digests } = head;
        let mut digests = digests.into_iter();
        receiver.verify_identity(cluster_id, server_id)?;
        let outcome = |(part, outcome): (&Part, Result<Option<u64>, BatchFailure>)| {
            let Some(length) = outcome.map_err(|failed| failed_at(from, failed))? else { return Ok(None) };
            let sha256 = digests.next();
            if length != part.end - part.start || length > bytes.len() as u64 {
                return Err(receiver.nonsense("it sent different data than requested"));
            }
            Ok(Some(OpenCopy { sha256, body: stream::iter([Ok(bytes.split_to(length as usize))]).boxed() }))
        };
        Ok(parts.iter().zip(outcomes).map(outcome).collect())
    }

    /// Returns one result per deletion, in order.
    async fn delete_batch(
        &self,
        at: &ServerAddress,
        deletions: &[Deletion],
        request_ids: String,
    ) -> Result<Vec<Answer<()>>, BlobError> {
        let body = batch::write_deletions(&deletions.iter().map(|deletion| deletion.copy).collect::<Vec<_>>());
        let oldest = deletions.iter().filter_map(|deletion| deletion.position).min();
        let header = Some((LOG_POSITION, oldest.map_or_else(|| OWN_COPIES.to_owned(), LogPosition::to_header)));
        let response = self.post_batch(at, Method::DeleteBatch, "/blobs/delete", request_ids, header, body).await?;
        let BatchDeleted { cluster_id, server_id, copies } = parse_json(at.server_id, &response)?;
        Receiver::new(self.cluster(at)?, at).verify_identity(cluster_id, server_id)?;
        Ok(copies.into_iter().map(|outcome| outcome.map_err(|failed| failed_at(at, failed))).collect())
    }

    async fn post_batch(
        &self,
        at: &ServerAddress,
        method: Method,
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
        let (to, address) = (Identity::FileServer(at.uuid), &at.url);
        let post = Post { to, address, path, headers, body, max_answer: batch::MAX_BYTES, timeout: ANSWER_TIMEOUT };
        let response = self.pool.post(post).await.map_err(|error| unreachable(error.to_string()))?;
        match response.status() {
            StatusCode::OK => Ok(response.into_body()),
            _ => Err(failure(at.server_id, at.server_id, response.into()).await),
        }
    }
}

fn failed_at(at: &ServerAddress, failed: BatchFailure) -> BlobError {
    let (server_id, BatchFailure { code, detail, refusal }) = (at.server_id, failed);
    match (refusal, Code::parse(&code)) {
        (Some(cause), _) => BlobError::Unwritable { server_id, cause },
        (None, Some(code)) => meaning(server_id, server_id, code, detail),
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

    async fn double(batches: &Batches<u64, u64>, to: &ServerAddress, what: u64) -> Answer<u64> {
        let work = |place: Place<_, _>| {
            place.work(async |at: &ServerAddress, all: &[u64], ids: String| {
                assert!(all.len() <= MAX_COPIES && ids.split(',').count() == all.len());
                tokio::task::yield_now().await;
                if all.contains(&HANGS) {
                    std::future::pending::<()>().await;
                }
                if all.contains(&13) {
                    return Err(cut_short(at));
                }
                // Simulates a server that returns results for only some items.
                Ok(all.iter().take_while(|one| **one != 17).map(|one| Ok(one * 2)).collect())
            })
        };
        batches.submit(to, (what, 1), None, work).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_that_hangs_is_overtaken_by_one_other() {
        let (batches, to) = (Batches::bringing(), at(1));
        let soon = |what| tokio::time::timeout(2 * OVERTAKE_AFTER, double(&batches, &to, what));
        soon(HANGS).await.expect_err("it has no answer");
        assert_eq!(soon(4).await.expect("it does not wait for that").expect("it is done"), 8);
        soon(HANGS).await.expect_err("nor has this one");
        soon(4).await.expect_err("a server that hangs gets no more calls");
    }

    /// Includes items that arrive just after a call has found the queue empty.
    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn nothing_waits_for_ever_and_each_hears_of_its_own() {
        let batches = Batches::asking();
        let callers = (0..6_u64).map(|caller| {
            let batches = batches.clone();
            tokio::spawn(async move {
                for round in 0..5_000 {
                    let what = 1_000 + caller * 10_000 + round;
                    let to = at(caller % 2);
                    let answered = tokio::time::timeout(Duration::from_secs(20), double(&batches, &to, what));
                    let answer = answered.await.expect("it is answered");
                    assert_eq!(answer.expect("no call fails"), what * 2);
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
