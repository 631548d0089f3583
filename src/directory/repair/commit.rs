//! Many small results, few log entries: what comes while one is under way makes up the next.

use tokio::sync::{mpsc, oneshot};

use crate::node::App;
use ringmaster_domain::terms::{MAX_REHOMES, NewHome};
use ringmaster_domain::{Command, Outcome, Proposal, command};

/// Whether a change took effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Committed {
    Done,
    /// The record had changed meanwhile.
    Refused,
    /// Nobody knows: the leader changed, or there is no majority.
    Unknown,
}

type Item = (NewHome, oneshot::Sender<Committed>);

/// Takes changes. The task that commits them ends when the last clone is dropped.
#[derive(Clone)]
pub(super) struct Committer {
    sender: mpsc::Sender<Item>,
}

impl Committer {
    pub(super) fn start(node: App) -> (Self, impl Future<Output = ()> + Send) {
        let (sender, receiver) = mpsc::channel(4 * MAX_REHOMES);
        (Self { sender }, run(node, receiver))
    }

    pub(super) async fn commit(&self, change: NewHome) -> Committed {
        let (reply, answer) = oneshot::channel();
        if self.sender.send((change, reply)).await.is_err() {
            return Committed::Unknown;
        }
        answer.await.unwrap_or(Committed::Unknown)
    }
}

async fn run(node: App, mut receiver: mpsc::Receiver<Item>) {
    let mut batch = Vec::with_capacity(MAX_REHOMES);
    while receiver.recv_many(&mut batch, MAX_REHOMES).await > 0 {
        let (changes, replies): (Vec<_>, Vec<_>) = batch.drain(..).unzip();
        let proposal = Proposal {
            operation: None,
            key: None,
            session: None,
            permit: None,
            command: Command::Rehome(command::Rehome { changes }),
        };
        let refused = match node.handle().propose(proposal).await {
            Ok(Ok(Outcome::Rehomed { refused })) => Some(refused),
            Ok(other) => {
                tracing::error!(?other, "a batch of repairs had an unexpected outcome");
                None
            }
            Err(error) => {
                tracing::warn!(%error, "cannot commit a batch of repairs; retrying");
                None
            }
        };
        for (position, reply) in (0_u32..).zip(replies) {
            let committed = match &refused {
                None => Committed::Unknown,
                Some(refused) if refused.contains(&position) => Committed::Refused,
                Some(_) => Committed::Done,
            };
            // Whoever asked may have been stopped.
            let _ = reply.send(committed);
        }
    }
}
