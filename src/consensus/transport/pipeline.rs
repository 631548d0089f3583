//! The appends to one follower as one ordered stream, with several under way where it is far (Raft dissertation 10.2.2).
//!
//! **Only entries may follow an append that has no answer.** openraft notes when each request is taken from its stream. It counts an
//! answer for all requests that end at the same entry, and takes the time of the newest for one at which it still led. A request that
//! only tells of a commit ends where the one before does: an old answer would confirm a newer read, at a leader that may be deposed.
//! So the stream is asked only when the log has grown, and should it give such a request all the same, the answers are thrown away.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Poll, ready};

use futures_util::future::{BoxFuture, MaybeDone, maybe_done};
use futures_util::stream::{BoxStream, FuturesOrdered};
use futures_util::{FutureExt, Stream, StreamExt, stream};
use openraft::EntryPayload;
use openraft::errors::{NetworkError, RPCError};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, StreamAppendResult};

use super::super::types::{LogId, TypeConfig as C};

/// The most appends without an answer: twice the entries that a leader has under way, for a follower beyond the majority.
const WINDOW: usize = 8;
/// None follows behind so many bytes, because on a slow link its time would run out while it waits for them.
const WINDOW_BYTES: usize = 1 << 20;

type Request = AppendEntriesRequest<C>;
pub(super) type Answers<'s> = BoxStream<'s, Result<StreamAppendResult<C>, RPCError<C>>>;

/// An append as it was sent.
struct Sent {
    prev: Option<LogId>,
    last: Option<LogId>,
    bytes: usize,
    /// Whether an earlier one had no answer yet.
    follows: bool,
    /// How many requests without entries openraft had given.
    empty_ones: u64,
}

/// The answers to openraft's `requests` in their order, up to the first that is not a full success.
///
/// `pace` may hold requests back and leave some out. `next` waits for an entry behind the given one; where it gives nothing, the
/// answers are waited for first.
pub(super) fn answers<'s, P, F>(
    requests: impl Stream<Item = Request> + Send + 'static,
    pace: impl FnOnce(BoxStream<'static, Request>) -> P,
    next: impl Fn(Option<LogId>) -> Option<BoxFuture<'s, ()>> + Send + 's,
    send: impl Fn(Request) -> F + Send + 's,
) -> Answers<'s>
where
    P: Stream<Item = Request> + Unpin + Send + 's,
    F: Future<Output = Result<AppendEntriesResponse<C>, RPCError<C>>> + Send + 's,
{
    let empty_ones = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&empty_ones);
    let count = move |request: &Request| _ = counter.fetch_add(request.entries.is_empty().into(), Ordering::Relaxed);
    let mut requests = pace(requests.inspect(count).boxed()).fuse();
    let (mut under_way, mut bytes, mut has_ended) = (FuturesOrdered::new(), 0, false);
    let mut more: Option<MaybeDone<BoxFuture<'s, ()>>> = None;
    Box::pin(stream::poll_fn(move |cx| {
        if has_ended {
            return Poll::Ready(None);
        }
        loop {
            let has_room = under_way.len() < WINDOW && bytes < WINDOW_BYTES;
            if !(under_way.is_empty() || has_room && more.as_mut().is_some_and(|more| more.poll_unpin(cx).is_ready())) {
                break;
            }
            let Poll::Ready(Some(request)) = requests.poll_next_unpin(cx) else { break };
            let sent = Sent {
                prev: request.prev_log_id,
                last: request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id),
                bytes: size(&request),
                follows: !under_way.is_empty(),
                empty_ones: empty_ones.load(Ordering::Relaxed),
            };
            (bytes, more) = (bytes + sent.bytes, next(sent.last).map(maybe_done));
            under_way.push_back(send(request).map(|answer| (sent, answer)));
        }
        let Some((sent, answer)) = ready!(under_way.poll_next_unpin(cx)) else {
            return if requests.is_done() { Poll::Ready(None) } else { Poll::Pending };
        };
        let again = |why| Err(RPCError::Network(NetworkError::from_string(why)));
        let answer = answer.and_then(|answer| match answer {
            _ if sent.empty_ones != empty_ones.load(Ordering::Relaxed) => {
                again("a response could be attributed to a later append")
            }
            // It may have overtaken the one before, on a new connection. After that one's success openraft would take a conflict
            // for a follower that has lost entries, and stop.
            AppendEntriesResponse::Conflict if sent.follows => again("an append arrived out of order"),
            answer => Ok(answer.into_stream_result(sent.prev, sent.last)),
        });
        (bytes, has_ended) = (bytes - sent.bytes, !matches!(answer, Ok(Ok(there)) if there == sent.last));
        Poll::Ready(Some(answer))
    }))
}

fn size(request: &AppendEntriesRequest<C>) -> usize {
    let sizes = request.entries.iter().map(|entry| match &entry.payload {
        EntryPayload::Normal(command) => command.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    });
    sizes.sum()
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::time::Duration;

    use openraft::raft::StreamAppendError;
    use tokio::time::{Instant, sleep};

    use super::super::super::types::{Blob, Entry, LeaderId, Vote};
    use super::*;

    type Answers = Vec<Result<StreamAppendResult<C>, RPCError<C>>>;

    fn at(index: u64) -> LogId {
        LogId::new(LeaderId { term: 3, node_id: 2 }, index)
    }

    /// With one entry of so many bytes, or none.
    fn request(behind: u64, bytes: Option<usize>) -> Request {
        let entry =
            |bytes| Entry { log_id: at(behind + 1), payload: EntryPayload::Normal(Blob(vec![0; bytes].into())) };
        let entries = bytes.into_iter().map(entry).collect();
        Request { vote: Vote::new_committed(3, 2), prev_log_id: Some(at(behind)), entries, leader_commit: None }
    }

    /// Sixteen appends of `bytes` each; the one behind entry `conflict` is refused. With the round trips that it took.
    async fn run(is_far: bool, bytes: usize, conflict: u64) -> (Answers, u64) {
        let requests = (0..16).map(move |index| request(index, Some(bytes)));
        let send = |request: AppendEntriesRequest<C>| async move {
            sleep(Duration::from_secs(1)).await;
            let fits = request.prev_log_id != Some(at(conflict));
            Ok(if fits { AppendEntriesResponse::Success } else { AppendEntriesResponse::Conflict })
        };
        let begun = Instant::now();
        (
            answers(stream::iter(requests), |all| all, |_| is_far.then(|| ready(()).boxed()), send).collect().await,
            begun.elapsed().as_secs(),
        )
    }

    #[tokio::test(start_paused = true)]
    async fn a_far_follower_has_a_window_of_appends_and_a_near_one_has_one() {
        for (is_far, bytes, round_trips) in [(false, 1, 16), (true, 1, 2), (true, WINDOW_BYTES / 2, 8)] {
            let (answers, took) = run(is_far, bytes, 99).await;
            assert!(answers.into_iter().flatten().flatten().flatten().map(|there| there.index).eq(1..=16));
            assert_eq!(took, round_trips);
        }
    }

    #[tokio::test]
    async fn no_answer_counts_for_a_request_that_was_made_later() {
        let requests = || stream::iter([request(0, Some(1)), request(1, None)]);
        let send = |_| ready(Ok(AppendEntriesResponse::Success));
        let one_by_one: Answers = answers(requests(), |all| all, |_| Some(pending().boxed()), send).collect().await;
        assert!(matches!(one_by_one[..], [Ok(Ok(_)), Ok(Ok(_))]), "the log has not grown");
        // openraft counts it though it is never sent.
        let leave_out = |all: BoxStream<'static, Request>| all.filter(|request| ready(!request.entries.is_empty()));
        let too_early: Answers = answers(requests(), leave_out, |_| Some(ready(()).boxed()), send).collect().await;
        assert!(matches!(too_early[..], [Err(RPCError::Network(_))]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_conflict_counts_only_where_nothing_can_have_been_overtaken() {
        assert!(matches!(run(true, 1, 0).await.0[..], [Ok(Err(StreamAppendError::Conflict(_)))]));
        assert!(matches!(run(false, 1, 1).await.0[..], [Ok(Ok(_)), Ok(Err(StreamAppendError::Conflict(_)))]));
        assert!(matches!(run(true, 1, 1).await.0[..], [Ok(Ok(_)), Err(RPCError::Network(_))]));
    }
}
