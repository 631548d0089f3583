//! Sends the appends to one follower as an ordered stream, pipelined if the follower is distant (Raft dissertation
//! 10.2.2).
//!
//! While an append is in flight, the next request is taken only once the log has grown. Requests that carry only a
//! commit index would otherwise fill the window.

use std::task::{Poll, ready};

use futures_util::future::{BoxFuture, MaybeDone, maybe_done};
use futures_util::stream::{BoxStream, FuturesOrdered};
use futures_util::{FutureExt, Stream, StreamExt, stream};
use openraft::EntryPayload;
use openraft::errors::{NetworkError, RPCError};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};

use super::super::types::{LogId, TypeConfig as C};

/// Maximum appends in flight. This is twice the leader's entries in flight, to allow for a follower more distant than
/// the quorum.
const WINDOW: usize = 8;
/// No append is sent while this many bytes are in flight, because on a slow link it would time out behind them.
const WINDOW_BYTES: usize = 1 << 20;

type AppendRequest = AppendEntriesRequest<C>;
pub(super) type AppendResultStream<'s> = BoxStream<'s, Result<AppendResult<C>, RPCError<C>>>;

/// An append as it was sent.
struct SentAppend {
    bytes: usize,
    /// Whether an earlier append was still in flight.
    is_pipelined: bool,
}

/// Returns the responses to openraft's `requests` in order, up to the first that is not a full success.
///
/// `next` waits for a log entry after the given one. If it returns `None`, the responses in flight are awaited first.
pub(super) fn responses<'s, F>(
    requests: impl Stream<Item = AppendRequest> + Unpin + Send + 's,
    next: impl Fn(Option<LogId>) -> Option<BoxFuture<'s, ()>> + Send + 's,
    send: impl Fn(AppendRequest) -> F + Send + 's,
) -> AppendResultStream<'s>
where
    F: Future<Output = Result<AppendResult<C>, RPCError<C>>> + Send + 's,
{
    let mut requests = requests.fuse();
    let (mut in_flight, mut bytes, mut has_ended) = (FuturesOrdered::new(), 0, false);
    let mut more: Option<MaybeDone<BoxFuture<'s, ()>>> = None;
    Box::pin(stream::poll_fn(move |cx| {
        if has_ended {
            return Poll::Ready(None);
        }
        loop {
            let has_capacity = in_flight.len() < WINDOW && bytes < WINDOW_BYTES;
            if !(in_flight.is_empty()
                || has_capacity && more.as_mut().is_some_and(|more| more.poll_unpin(cx).is_ready()))
            {
                break;
            }
            let Poll::Ready(Some(request)) = requests.poll_next_unpin(cx) else { break };
            let sent = SentAppend { bytes: size(&request), is_pipelined: !in_flight.is_empty() };
            (bytes, more) = (bytes + sent.bytes, next(request.last_log_id()).map(maybe_done));
            in_flight.push_back(send(request).map(|response| (sent, response)));
        }
        let Some((sent, response)) = ready!(in_flight.poll_next_unpin(cx)) else {
            return if requests.is_done() { Poll::Ready(None) } else { Poll::Pending };
        };
        let response = response.and_then(|response| match response {
            // This append may have overtaken its predecessor on a new connection. After the predecessor's success,
            // openraft would conclude from a conflict that the follower has lost entries, and stop.
            Err(AppendError::Conflict { .. }) if sent.is_pipelined => {
                Err(RPCError::Network(NetworkError::from_string("an append arrived out of order")))
            }
            result => Ok(result),
        });
        (bytes, has_ended) = (bytes - sent.bytes, !matches!(response, Ok(Ok(_))));
        Poll::Ready(Some(response))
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

    use tokio::time::{Instant, sleep};

    use super::super::super::types::{LeaderId, RaftEntry, Vote, WireBytes};
    use super::*;

    type AppendResultStream = Vec<Result<AppendResult<C>, RPCError<C>>>;

    fn at(index: u64) -> LogId {
        LogId::new(LeaderId { term: 3, node_id: 2 }, index)
    }

    /// Builds a request with one entry of `bytes` bytes, or without entries.
    fn request(prev: u64, bytes: Option<usize>) -> AppendRequest {
        let entry =
            |bytes| RaftEntry { log_id: at(prev + 1), payload: EntryPayload::Normal(WireBytes(vec![0; bytes].into())) };
        let entries = bytes.into_iter().map(entry).collect();
        AppendRequest { vote: Vote::new_committed(3, 2), prev_log_id: Some(at(prev)), entries, leader_commit: None }
    }

    /// Sends sixteen appends of `bytes` each; the one after entry `conflict` is refused. Also returns the number of
    /// round trips.
    async fn run(is_far: bool, bytes: usize, conflict: u64) -> (AppendResultStream, u64) {
        let requests = (0..16).map(move |index| request(index, Some(bytes)));
        let send = |request: AppendEntriesRequest<C>| async move {
            sleep(Duration::from_secs(1)).await;
            let fits = request.prev_log_id != Some(at(conflict));
            Ok(if fits {
                Ok(request.last_log_id())
            } else {
                Err(AppendError::Conflict { log_id: at(conflict), hint: None })
            })
        };
        let begun = Instant::now();
        (
            responses(stream::iter(requests), |_| is_far.then(|| ready(()).boxed()), send).collect().await,
            begun.elapsed().as_secs(),
        )
    }

    #[tokio::test(start_paused = true)]
    async fn a_far_follower_has_a_window_of_appends_and_a_near_one_has_one() {
        for (is_far, bytes, round_trips) in [(false, 1, 16), (true, 1, 2), (true, WINDOW_BYTES / 2, 8)] {
            let (responses, took) = run(is_far, bytes, 99).await;
            assert!(responses.into_iter().flatten().flatten().flatten().map(|matched| matched.index).eq(1..=16));
            assert_eq!(took, round_trips);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_without_entries_waits_for_the_append_in_flight() {
        let requests = stream::iter([request(0, Some(1)), request(1, None)]);
        let send = |_| sleep(Duration::from_secs(1)).map(|()| Ok(Ok(Some(at(1)))));
        let started = Instant::now();
        let responses: AppendResultStream = responses(requests, |_| Some(pending().boxed()), send).collect().await;
        assert!(matches!(responses[..], [Ok(Ok(_)), Ok(Ok(_))]));
        assert_eq!(started.elapsed().as_secs(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn reports_conflicts_only_for_unpipelined_appends() {
        assert!(matches!(run(true, 1, 0).await.0[..], [Ok(Err(AppendError::Conflict { .. }))]));
        assert!(matches!(run(false, 1, 1).await.0[..], [Ok(Ok(_)), Ok(Err(AppendError::Conflict { .. }))]));
        assert!(matches!(run(true, 1, 1).await.0[..], [Ok(Ok(_)), Err(RPCError::Network(_))]));
    }
}
