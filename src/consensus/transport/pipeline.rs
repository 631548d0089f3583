//! The appends to one follower as one ordered stream, with several under way where it is far (Raft dissertation 10.2.2).

use std::task::{Poll, ready};

use futures_util::stream::FuturesOrdered;
use futures_util::{Stream, StreamExt, stream};
use openraft::EntryPayload;
use openraft::errors::{NetworkError, RPCError};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, StreamAppendResult};

use super::super::types::TypeConfig as C;

/// The most appends without an answer: the entries that a leader has under way, and as many that only tell of commits.
const WINDOW: usize = 8;
/// None follows behind so many bytes, because on a slow link its time would run out while it waits for them.
const WINDOW_BYTES: usize = 1 << 20;

/// The answers to `requests` in their order, up to the first that is not a full success. Unless the follower `is_far`, a request is
/// not asked for before the last one is answered.
pub(super) fn answers<F: Future<Output = Result<AppendEntriesResponse<C>, RPCError<C>>>>(
    requests: impl Stream<Item = AppendEntriesRequest<C>> + Unpin,
    is_far: impl Fn() -> bool,
    send: impl Fn(AppendEntriesRequest<C>) -> F,
) -> impl Stream<Item = Result<StreamAppendResult<C>, RPCError<C>>> {
    let (mut requests, mut under_way, mut bytes, mut has_ended) = (requests.fuse(), FuturesOrdered::new(), 0, false);
    stream::poll_fn(move |cx| {
        if has_ended {
            return Poll::Ready(None);
        }
        while (under_way.is_empty() || (under_way.len() < WINDOW && bytes < WINDOW_BYTES && is_far()))
            && let Poll::Ready(Some(request)) = requests.poll_next_unpin(cx)
        {
            let (size, follows, prev) = (size(&request), !under_way.is_empty(), request.prev_log_id);
            let last = request.entries.last().map(|entry| entry.log_id).or(prev);
            let sent = send(request);
            bytes += size;
            under_way.push_back(async move {
                let answer = sent.await.and_then(|answer| match answer {
                    // It may have overtaken the one before, on a new connection. After that one's success openraft would take a
                    // conflict for a follower that has lost entries, and stop.
                    AppendEntriesResponse::Conflict if follows => {
                        Err(RPCError::Network(NetworkError::from_string("an append arrived out of order")))
                    }
                    answer => Ok(answer.into_stream_result(prev, last)),
                });
                (size, matches!(answer, Ok(Ok(there)) if there == last), answer)
            });
        }
        let Some((size, is_whole, answer)) = ready!(under_way.poll_next_unpin(cx)) else {
            return if requests.is_done() { Poll::Ready(None) } else { Poll::Pending };
        };
        (bytes, has_ended) = (bytes - size, !is_whole);
        Poll::Ready(Some(answer))
    })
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
    use std::time::Duration;

    use openraft::raft::StreamAppendError;
    use tokio::time::{Instant, sleep};

    use super::super::super::types::{Blob, Entry, LeaderId, LogId, Vote};
    use super::*;

    type Answers = Vec<Result<StreamAppendResult<C>, RPCError<C>>>;

    /// Sixteen appends of `bytes` each; the one behind entry `conflict` is refused. With the round trips that it took.
    async fn run(is_far: bool, bytes: usize, conflict: u64) -> (Answers, u64) {
        let at = |index| LogId::new(LeaderId { term: 3, node_id: 2 }, index);
        let requests = (0..16).map(|index| AppendEntriesRequest {
            vote: Vote::new_committed(3, 2),
            prev_log_id: Some(at(index)),
            entries: vec![Entry { log_id: at(index + 1), payload: EntryPayload::Normal(Blob(vec![0; bytes].into())) }],
            leader_commit: None,
        });
        let send = |request: AppendEntriesRequest<C>| async move {
            sleep(Duration::from_secs(1)).await;
            let fits = request.prev_log_id != Some(at(conflict));
            Ok(if fits { AppendEntriesResponse::Success } else { AppendEntriesResponse::Conflict })
        };
        let begun = Instant::now();
        (answers(stream::iter(requests), || is_far, send).collect().await, begun.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_far_follower_has_a_window_of_appends_and_a_near_one_has_one() {
        for (is_far, bytes, round_trips) in [(false, 1, 16), (true, 1, 2), (true, WINDOW_BYTES / 2, 8)] {
            let (answers, took) = run(is_far, bytes, 99).await;
            assert!(answers.into_iter().flatten().flatten().flatten().map(|there| there.index).eq(1..=16));
            assert_eq!(took, round_trips);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_conflict_counts_only_where_nothing_can_have_been_overtaken() {
        assert!(matches!(run(true, 1, 0).await.0[..], [Ok(Err(StreamAppendError::Conflict(_)))]));
        assert!(matches!(run(false, 1, 1).await.0[..], [Ok(Ok(_)), Ok(Err(StreamAppendError::Conflict(_)))]));
        assert!(matches!(run(true, 1, 1).await.0[..], [Ok(Ok(_)), Err(RPCError::Network(_))]));
    }
}
