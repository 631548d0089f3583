//! The queue of linearizable reads that wait for the leader's commit index. One request for that index, called a round,
//! serves all reads that were waiting when it began.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::{mpsc, oneshot};

/// Maximum number of reads that wait for a round.
pub(crate) const MAX_WAITING: usize = 16_384;

/// Sends a round's result to a waiting read.
pub(crate) type ReadWaiter = oneshot::Sender<Result<u64, String>>;

/// The queue to the task that runs the ReadIndex rounds, and its counters.
pub(crate) struct ReadRounds {
    queue: mpsc::Sender<ReadWaiter>,
    rounds: AtomicU64,
    reads: AtomicU64,
}

impl ReadRounds {
    /// Also returns the receiving end of the queue.
    pub(crate) fn new() -> (Self, mpsc::Receiver<ReadWaiter>) {
        let (queue, waiting) = mpsc::channel(MAX_WAITING);
        (Self { queue, rounds: AtomicU64::new(0), reads: AtomicU64::new(0) }, waiting)
    }

    /// The log index that a state must have applied to hold everything acknowledged before this call.
    pub(crate) async fn join(&self) -> Result<u64, String> {
        let (sender, receiver) = oneshot::channel();
        self.queue.send(sender).await.map_err(|_| "this node is stopping".to_owned())?;
        receiver.await.unwrap_or_else(|_| Err("this node is stopping".into()))
    }

    pub(crate) fn count_round(&self) {
        self.rounds.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_read(&self) {
        self.reads.fetch_add(1, Ordering::Relaxed);
    }

    /// The number of reads that wait for a round to begin.
    pub(crate) fn waiting(&self) -> u64 {
        (self.queue.max_capacity() - self.queue.capacity()) as u64
    }

    /// Returns the numbers of rounds and of reads.
    pub(crate) fn counts(&self) -> (u64, u64) {
        (self.rounds.load(Ordering::Relaxed), self.reads.load(Ordering::Relaxed))
    }
}
