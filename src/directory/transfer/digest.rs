//! The SHA-256 of a body on its way, and the cutting of its frames into pieces of bounded size.

use bytes::Bytes;
use sha2::Digest as _;
use sha2::digest::common::hazmat::{SerializableState, SerializedState};
use tokio::task::JoinHandle;

use crate::hooks::tuned_count;
use ringmaster_domain::Sha256;
use ringmaster_platform::hashing::Hasher;
use ringmaster_platform::task;

/// The largest piece that is handed on, in bytes. The time that a file server is given to take one piece decides which
/// rate is too slow, so it should be small; each costs a wake-up of a task per server, so it should not be tiny.
/// Eyeballed: 128 KiB in 3 s is a rate at which no upload is of use.
pub(crate) const PIECE: usize = 128 * 1024;

/// Less than this is hashed where it is: about 20 µs, while handing it to another thread and back was measured at 75 µs
/// on two busy cores. Nothing else on the same worker waits longer than that for it.
pub(super) const INLINE: usize = 32 * 1024;
/// So many bytes wait at most while the hashing thread has others.
pub(super) const WAITING: usize = 4 * PIECE;
/// So many pieces wait at most: a body in frames of one byte each must not fill the memory with their handles.
pub(super) const WAITING_PIECES: usize = 256;

/// SHA-256 of a stream, computed on the blocking pool while the next bytes arrive.
///
/// At most one job is out at a time, and it owns the state; what arrives meanwhile is gathered for the next one. So an
/// upload whose client is slow or pauses holds no thread, and a small body never leaves its task.
/// Measured with the SHA extensions: 1.6 GB/s, the same as of one core that does nothing else.
pub(crate) struct Digest {
    state: State,
    waiting: Vec<Bytes>,
    waiting_bytes: usize,
}

/// The hash of a run of bytes, and of all that it is a part of.
enum Hashes {
    Alone(Hasher),
    /// The first run of a whole: one hash is both.
    First(sha2::Sha256),
    Next {
        own: Hasher,
        whole: sha2::Sha256,
    },
}

impl Hashes {
    fn update(&mut self, bytes: &[u8]) {
        match self {
            Self::Alone(own) => own.update(bytes),
            Self::First(both) => both.update(bytes),
            Self::Next { own, whole } => {
                own.update(bytes);
                whole.update(bytes);
            }
        }
    }

    fn finish(self) -> (Sha256, Option<HashState>) {
        match self {
            Self::Alone(own) => (own.finish(), None),
            Self::First(both) => {
                let state = HashState::of(&both);
                (Sha256(both.finalize().into()), Some(state))
            }
            Self::Next { own, whole } => (own.finish(), Some(HashState::of(&whole))),
        }
    }
}

/// How far the hash of a whole has come, so that any node can go on with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HashState(pub Vec<u8>);

impl HashState {
    /// Of no bytes.
    pub fn start() -> Self {
        Self::of(&sha2::Sha256::default())
    }

    fn of(hash: &sha2::Sha256) -> Self {
        Self(hash.serialize().to_vec())
    }

    fn hash(&self) -> Option<sha2::Sha256> {
        let state = SerializedState::<sha2::Sha256>::try_from(&self.0[..]).ok()?;
        sha2::Sha256::deserialize(&state).ok()
    }

    /// The digest of what was hashed; nothing where the state is none of ours.
    pub fn digest(&self) -> Option<Sha256> {
        self.hash().map(|hash| Sha256(hash.finalize().into()))
    }
}

enum State {
    Idle(Box<Hashes>),
    Busy(JoinHandle<Box<Hashes>>),
    /// Only while the state is being exchanged, and after the runtime refused a job.
    Lost,
}

/// The runtime is shutting down and took the hash with it.
#[derive(Debug)]
pub(crate) struct Stopping;

impl Digest {
    pub(crate) fn new() -> Self {
        Self::within(None).expect("there is no state to read")
    }

    /// Of a run of bytes that is the next one of a larger whole. Nothing where the whole's state is none of ours.
    pub(crate) fn within(whole: Option<&HashState>) -> Option<Self> {
        let hashes = match whole {
            None => Hashes::Alone(Hasher::new()),
            Some(state) if *state == HashState::start() => Hashes::First(state.hash()?),
            Some(state) => Hashes::Next { own: Hasher::new(), whole: state.hash()? },
        };
        Some(Self { state: State::Idle(Box::new(hashes)), waiting: Vec::new(), waiting_bytes: 0 })
    }

    /// Takes the next bytes. Waits only while too many others do.
    pub(crate) async fn update(&mut self, piece: Bytes) -> Result<(), Stopping> {
        self.waiting_bytes += piece.len();
        self.waiting.push(piece);
        if let State::Busy(job) = &self.state
            && !job.is_finished()
            && self.waiting_bytes < WAITING
            && self.waiting.len() < WAITING_PIECES
        {
            return Ok(());
        }
        self.settle().await?;
        self.start();
        Ok(())
    }

    /// The digest of all that was taken.
    pub(crate) async fn finish(self) -> Result<Sha256, Stopping> {
        Ok(self.finish_both().await?.0)
    }

    /// The same, and how far the whole has come.
    pub(crate) async fn finish_both(mut self) -> Result<(Sha256, Option<HashState>), Stopping> {
        self.settle().await?;
        self.start();
        self.settle().await?;
        match self.state {
            State::Idle(hashes) => Ok(hashes.finish()),
            State::Busy(_) | State::Lost => Err(Stopping),
        }
    }

    /// Waits for the job that is out, if there is one.
    async fn settle(&mut self) -> Result<(), Stopping> {
        if let State::Busy(job) = &mut self.state {
            match job.await {
                Ok(hashes) => self.state = State::Idle(hashes),
                Err(_) => self.state = State::Lost,
            }
        }
        if matches!(self.state, State::Lost) { Err(Stopping) } else { Ok(()) }
    }

    /// Hashes what has gathered: here if it is little, else on the blocking pool.
    fn start(&mut self) {
        let pieces = std::mem::take(&mut self.waiting);
        let bytes = std::mem::take(&mut self.waiting_bytes);
        self.state = match std::mem::replace(&mut self.state, State::Lost) {
            State::Idle(hashes) if bytes < tuned_count("bytes hashed in place", INLINE, 1024..=32 * 1024) => {
                State::Idle(add(hashes, &pieces))
            }
            State::Idle(hashes) => State::Busy(task::spawn_blocking(move || add(hashes, &pieces))),
            other => other,
        };
    }
}

fn add(mut hashes: Box<Hashes>, pieces: &[Bytes]) -> Box<Hashes> {
    for piece in pieces {
        hashes.update(piece);
    }
    hashes
}
