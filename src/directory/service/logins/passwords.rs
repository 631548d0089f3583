//! Password hashing (argon2id) on dedicated threads.
//!
//! Each hash takes 19 MiB and tens of milliseconds of a core. The threads reuse their memory, because the allocator
//! retains freed memory per thread, so a flood of logins would grow the process permanently. The queue is bounded,
//! excess jobs are rejected at once, and no other work waits for it.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use argon2::password_hash::phc::{Output, ParamsString, PasswordHash, Salt};
use argon2::{Algorithm, Argon2, Block, Params, Version};
use subtle::ConstantTimeEq as _;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::hash_queue::{HashPriority, PasswordJobQueue};
use crate::error::{ApiError, ApiResult};
use crate::metrics::requests::REQUEST_DEADLINE;
use ringmaster_platform::host::is_simulated;
use ringmaster_protocol::problem::Code;
use ringmaster_telemetry::{Counter, Metrics};

/// The most hashing threads. They are also limited to half of the cores.
const MAX_THREADS: usize = 2;
/// The longest wait for a result. It is below the request deadline, so the client gets a definite rejection instead of
/// an unknown outcome.
const MAX_WAIT: Duration = Duration::from_secs(8);
const _: () = assert!(MAX_WAIT.as_millis() < REQUEST_DEADLINE.as_millis(), "there is no time left to answer");
/// Used when the user does not exist, so that timing does not reveal which accounts exist.
const DUMMY_SALT: &[u8] = b"nobody has this!";

#[derive(Debug)]
enum PasswordOperation {
    Hash {
        salt: [u8; 16],
        hashed: oneshot::Sender<Result<String, String>>,
    },
    /// `stored` is `None` if the user does not exist.
    Verify {
        stored: Option<String>,
        verified: oneshot::Sender<Result<bool, String>>,
    },
}

#[derive(Debug)]
struct PasswordJob {
    password: String,
    work: PasswordOperation,
}

impl PasswordJob {
    /// Does the work and sends its result. Returns whether a password was verified as correct, or `None` if the caller
    /// has stopped waiting.
    fn run(self, memory: &mut Vec<Block>) -> Option<bool> {
        let Self { password, work } = self;
        match work {
            PasswordOperation::Hash { salt, hashed } if !hashed.is_closed() => {
                drop(hashed.send(hash(&password, &salt, memory).map_err(|error| error.to_string())));
                Some(false)
            }
            PasswordOperation::Verify { stored, verified } if !verified.is_closed() => {
                let outcome = verify(&password, stored.as_deref(), memory);
                let is_proven = matches!(outcome, Ok(true));
                drop(verified.send(outcome.map_err(|error| error.to_string())));
                Some(is_proven)
            }
            _ => None,
        }
    }
}

/// Submits jobs to the hashing threads, which stop when it is dropped.
#[derive(Debug)]
pub(crate) struct PasswordHashPool {
    queue: Arc<PasswordJobQueue<PasswordJob>>,
    refused: Counter,
}

impl Drop for PasswordHashPool {
    fn drop(&mut self) {
        self.queue.close();
    }
}

impl PasswordHashPool {
    /// # Errors
    /// When the threads cannot be started.
    pub(crate) fn start(metrics: &Metrics) -> anyhow::Result<Self> {
        let queue = Arc::new(PasswordJobQueue::new());
        for _ in 0..threads() {
            let queue = Arc::clone(&queue);
            let thread = std::thread::Builder::new().name("passwords".to_owned());
            thread.spawn(move || run_worker(&queue)).context("cannot start the threads that hash passwords")?;
        }
        let refused = metrics.counter(
            "ringmaster_passwords_refused_total",
            "Logins and signups refused because the password hashing queue was full",
        );
        Ok(Self { queue, refused })
    }

    /// Hashes a password into a PHC string.
    pub(crate) async fn hash(&self, password: String, salt: [u8; 16], priority: HashPriority) -> ApiResult<String> {
        let (hashed, result) = oneshot::channel();
        self.submit(PasswordJob { password, work: PasswordOperation::Hash { salt, hashed } }, priority)?;
        self.wait_for_result(result).await
    }

    /// Whether the password matches the hash `stored`. Without a hash, it does the same amount of work and returns
    /// false.
    pub(crate) async fn verify(
        &self,
        password: String,
        stored: Option<String>,
        priority: HashPriority,
    ) -> ApiResult<bool> {
        let (verified, result) = oneshot::channel();
        self.submit(PasswordJob { password, work: PasswordOperation::Verify { stored, verified } }, priority)?;
        self.wait_for_result(result).await
    }

    /// Waits up to `MAX_WAIT`. After a timeout, the threads skip the job.
    async fn wait_for_result<T>(&self, result: oneshot::Receiver<Result<T, String>>) -> ApiResult<T> {
        match tokio::time::timeout(MAX_WAIT, result).await {
            Ok(result) => result.map_err(ApiError::internal)?.map_err(ApiError::internal),
            Err(_) => Err(self.refuse()),
        }
    }

    fn submit(&self, job: PasswordJob, priority: HashPriority) -> ApiResult<()> {
        if is_simulated() {
            job.run(&mut Vec::new());
            return Ok(());
        }
        if self.queue.try_push(job, priority) {
            return Ok(());
        }
        Err(self.refuse())
    }

    fn refuse(&self) -> ApiError {
        self.refused.inc();
        ApiError::new(Code::TooManyRequests, "too many logins at once: try again in a few seconds")
    }
}

/// The simulator has no threads: there the caller does the work.
fn threads() -> usize {
    if is_simulated() {
        return 0;
    }
    (std::thread::available_parallelism().map_or(1, NonZeroUsize::get) / 2).clamp(1, MAX_THREADS)
}

/// The priority of the hashing threads. A flood of guesses gets only idle CPU time, or a tenth of a core under
/// contention.
#[cfg(target_os = "linux")]
const NICE_LEVEL: i32 = 10;

fn run_worker(queue: &PasswordJobQueue<PasswordJob>) {
    // On Linux `nice` affects only this thread; elsewhere it would affect the whole process.
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::nice(NICE_LEVEL) {
        tracing::warn!(%error, "cannot lower the priority of the password hashing threads");
    }
    let (mut memory, mut paused_until) = (Vec::new(), Instant::now());
    while let Some((job, priority)) = queue.next(paused_until) {
        let started_at = Instant::now();
        let Some(is_proven) = job.run(&mut memory) else { continue };
        if priority == HashPriority::Unknown && !is_proven {
            paused_until = Instant::now() + started_at.elapsed();
        }
    }
}

/// The crate's defaults: 19 MiB, two passes (OWASP's first choice). The simulator uses the cheapest parameters.
fn hash(password: &str, salt: &[u8], memory: &mut Vec<Block>) -> anyhow::Result<String> {
    let params = match is_simulated() {
        true => Params::new(Params::MIN_M_COST, Params::MIN_T_COST, Params::MIN_P_COST, None).map_err(to_anyhow)?,
        false => Params::DEFAULT,
    };
    let mut out = [0; Params::DEFAULT_OUTPUT_LEN];
    fill(Algorithm::default(), Version::default(), &params, (password, salt), memory, &mut out)?;
    let hash = PasswordHash {
        algorithm: Algorithm::default().ident(),
        version: Some(Version::default().into()),
        params: ParamsString::try_from(&params).map_err(to_anyhow)?,
        salt: Some(Salt::new(salt).map_err(to_anyhow)?),
        hash: Some(Output::new(&out).map_err(to_anyhow)?),
    };
    Ok(hash.to_string())
}

fn verify(password: &str, stored: Option<&str>, memory: &mut Vec<Block>) -> anyhow::Result<bool> {
    let Some(stored) = stored else {
        hash(password, DUMMY_SALT, memory)?;
        return Ok(false);
    };
    let stored = PasswordHash::new(stored).map_err(to_anyhow)?;
    let (salt, expected) = (stored.salt.as_ref().context("no salt")?, stored.hash.as_ref().context("no hash")?);
    let algorithm = Algorithm::try_from(stored.algorithm.as_str()).map_err(to_anyhow)?;
    let version = stored.version.map(Version::try_from).transpose().map_err(to_anyhow)?.unwrap_or_default();
    let params = Params::try_from(&stored).map_err(to_anyhow)?;
    let mut out = vec![0; expected.as_bytes().len()];
    fill(algorithm, version, &params, (password, salt), memory, &mut out)?;
    Ok(out.ct_eq(expected.as_bytes()).into())
}

fn fill(
    algorithm: Algorithm,
    version: Version,
    params: &Params,
    (password, salt): (&str, &[u8]),
    memory: &mut Vec<Block>,
    out: &mut [u8],
) -> anyhow::Result<()> {
    memory.resize(params.block_count(), Block::new());
    let argon = Argon2::new(algorithm, version, params.clone());
    argon.hash_password_into_with_memory(password.as_bytes(), salt, out, memory).map_err(to_anyhow)
}

fn to_anyhow(error: impl ToString) -> anyhow::Error {
    anyhow::anyhow!(error.to_string())
}

#[cfg(test)]
mod tests {
    use argon2::password_hash::{PasswordHasher, PasswordVerifier};

    use super::super::hash_queue::MAX_QUEUED;
    use super::*;

    /// Hashes must be interchangeable with those of the crate's high-level API.
    #[tokio::test]
    async fn hashes_match_the_argon2_crate() {
        let passwords = PasswordHashPool::start(&Metrics::new()).expect("threads");
        let salt = *b"sixteen bytes ok";
        let own = passwords.hash("correct horse".to_owned(), salt, HashPriority::Known).await.expect("hashed");
        let theirs: PasswordHash = Argon2::default().hash_password_with_salt(b"correct horse", &salt).expect("hashed");
        assert_eq!(own, theirs.to_string());
        Argon2::default().verify_password(b"correct horse", &theirs).expect("right");
        for (password, stored, outcome) in
            [("correct horse", Some(&own), true), ("wrong horse", Some(&own), false), ("correct horse", None, false)]
        {
            let verify =
                passwords.verify(password.to_owned(), stored.cloned(), HashPriority::Unknown).await.expect("verified");
            assert_eq!(verify, outcome, "{password}");
        }
    }

    /// Models threads that get no CPU time on an overloaded machine.
    #[tokio::test(start_paused = true)]
    async fn queued_job_times_out_before_the_request_deadline() {
        let refused = Metrics::new().counter("ringmaster_refused_total", "Refused");
        let without_threads = PasswordHashPool { queue: Arc::new(PasswordJobQueue::new()), refused };
        let started_at = tokio::time::Instant::now();
        let result = without_threads.verify("guess".to_owned(), None, HashPriority::Unknown).await;
        assert_eq!(result.expect_err("nobody looked at it").code, Code::TooManyRequests);
        assert!(started_at.elapsed() < REQUEST_DEADLINE);
    }

    #[tokio::test]
    async fn full_queue_rejects_immediately() {
        let passwords = PasswordHashPool::start(&Metrics::new()).expect("threads");
        let requests = (0..3 * MAX_QUEUED).map(|_| passwords.verify("guess".to_owned(), None, HashPriority::Unknown));
        let results = futures_util::future::join_all(requests).await;
        let refused = results.iter().filter(|result| result.is_err()).count();
        assert!((1..3 * MAX_QUEUED).contains(&refused), "{refused}");
    }
}
