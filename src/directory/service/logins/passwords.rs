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

use super::turns::{Standing, Turns};
use crate::error::{ApiError, ApiResult};
use crate::metrics::requests::ANSWERED_WITHIN;
use ringmaster_platform::host::is_simulated;
use ringmaster_protocol::problem::Code;
use ringmaster_telemetry::{Counter, Metrics};

/// The most hashing threads. They are also limited to half of the cores.
const THREADS: usize = 2;
/// The longest wait for a result. It is below the request deadline, so the client gets a definite rejection instead of
/// an unknown outcome.
const LONGEST: Duration = Duration::from_secs(8);
const _: () = assert!(LONGEST.as_millis() < ANSWERED_WITHIN.as_millis(), "there is no time left to answer");
/// Used when the user does not exist, so that timing does not reveal which accounts exist.
const NOBODYS_SALT: &[u8] = b"nobody has this!";

#[derive(Debug)]
enum Work {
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
struct Job {
    password: String,
    work: Work,
}

impl Job {
    /// Does the work and sends its result. Returns whether it proved a password, or `None` if the caller has gone.
    fn run(self, memory: &mut Vec<Block>) -> Option<bool> {
        let Self { password, work } = self;
        match work {
            Work::Hash { salt, hashed } if !hashed.is_closed() => {
                drop(hashed.send(hash(&password, &salt, memory).map_err(|error| error.to_string())));
                Some(false)
            }
            Work::Verify { stored, verified } if !verified.is_closed() => {
                let right = is_right(&password, stored.as_deref(), memory);
                let is_proven = matches!(right, Ok(true));
                drop(verified.send(right.map_err(|error| error.to_string())));
                Some(is_proven)
            }
            _ => None,
        }
    }
}

/// Submits jobs to the hashing threads, which stop when it is dropped.
#[derive(Debug)]
pub(crate) struct Passwords {
    turns: Arc<Turns<Job>>,
    refused: Counter,
}

impl Drop for Passwords {
    fn drop(&mut self) {
        self.turns.end();
    }
}

impl Passwords {
    /// # Errors
    /// When the threads cannot be started.
    pub(crate) fn start(metrics: &Metrics) -> anyhow::Result<Self> {
        let turns = Arc::new(Turns::new());
        for _ in 0..threads() {
            let turns = Arc::clone(&turns);
            let thread = std::thread::Builder::new().name("passwords".to_owned());
            thread.spawn(move || work(&turns)).context("cannot start the threads that hash passwords")?;
        }
        let refused = metrics.counter(
            "ringmaster_passwords_refused_total",
            "Logins and signups refused because the password hashing queue was full",
        );
        Ok(Self { turns, refused })
    }

    /// Hashes a password into a PHC string.
    pub(crate) async fn hash(&self, password: String, salt: [u8; 16], whose: Standing) -> ApiResult<String> {
        let (hashed, answer) = oneshot::channel();
        self.give(Job { password, work: Work::Hash { salt, hashed } }, whose)?;
        self.hear(answer).await
    }

    /// Whether the password matches the hash `stored`. Without a hash, it does the same amount of work and returns
    /// false.
    pub(crate) async fn is_right(&self, password: String, stored: Option<String>, whose: Standing) -> ApiResult<bool> {
        let (verified, answer) = oneshot::channel();
        self.give(Job { password, work: Work::Verify { stored, verified } }, whose)?;
        self.hear(answer).await
    }

    /// Waits up to `MAX_WAIT`. After a timeout, the threads skip the job.
    async fn hear<T>(&self, answer: oneshot::Receiver<Result<T, String>>) -> ApiResult<T> {
        match tokio::time::timeout(LONGEST, answer).await {
            Ok(answer) => answer.map_err(ApiError::internal)?.map_err(ApiError::internal),
            Err(_) => Err(self.refuse()),
        }
    }

    fn give(&self, job: Job, whose: Standing) -> ApiResult<()> {
        if is_simulated() {
            job.run(&mut Vec::new());
            return Ok(());
        }
        if self.turns.give(job, whose) {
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
    (std::thread::available_parallelism().map_or(1, NonZeroUsize::get) / 2).clamp(1, THREADS)
}

/// The priority of the hashing threads. A flood of guesses gets only idle CPU time, or a tenth of a core under
/// contention.
#[cfg(target_os = "linux")]
const BEHIND: i32 = 10;

fn work(turns: &Turns<Job>) {
    // On Linux `nice` affects only this thread; elsewhere it would affect the whole process.
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::nice(BEHIND) {
        tracing::warn!(%error, "cannot lower the priority of the password hashing threads");
    }
    let (mut memory, mut rests_until) = (Vec::new(), Instant::now());
    while let Some((job, whose)) = turns.next(rests_until) {
        let begun = Instant::now();
        let Some(is_proven) = job.run(&mut memory) else { continue };
        if whose == Standing::Stranger && !is_proven {
            rests_until = Instant::now() + begun.elapsed();
        }
    }
}

/// The crate's defaults: 19 MiB, two passes (OWASP's first choice). The simulator uses the cheapest parameters.
fn hash(password: &str, salt: &[u8], memory: &mut Vec<Block>) -> anyhow::Result<String> {
    let params = match is_simulated() {
        true => Params::new(Params::MIN_M_COST, Params::MIN_T_COST, Params::MIN_P_COST, None).map_err(said)?,
        false => Params::DEFAULT,
    };
    let mut out = [0; Params::DEFAULT_OUTPUT_LEN];
    fill(Algorithm::default(), Version::default(), &params, (password, salt), memory, &mut out)?;
    let hash = PasswordHash {
        algorithm: Algorithm::default().ident(),
        version: Some(Version::default().into()),
        params: ParamsString::try_from(&params).map_err(said)?,
        salt: Some(Salt::new(salt).map_err(said)?),
        hash: Some(Output::new(&out).map_err(said)?),
    };
    Ok(hash.to_string())
}

fn is_right(password: &str, stored: Option<&str>, memory: &mut Vec<Block>) -> anyhow::Result<bool> {
    let Some(stored) = stored else {
        hash(password, NOBODYS_SALT, memory)?;
        return Ok(false);
    };
    let stored = PasswordHash::new(stored).map_err(said)?;
    let (salt, expected) = (stored.salt.as_ref().context("no salt")?, stored.hash.as_ref().context("no hash")?);
    let algorithm = Algorithm::try_from(stored.algorithm.as_str()).map_err(said)?;
    let version = stored.version.map(Version::try_from).transpose().map_err(said)?.unwrap_or_default();
    let params = Params::try_from(&stored).map_err(said)?;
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
    argon.hash_password_into_with_memory(password.as_bytes(), salt, out, memory).map_err(said)
}

fn said(error: impl ToString) -> anyhow::Error {
    anyhow::anyhow!(error.to_string())
}

#[cfg(test)]
mod tests {
    use argon2::password_hash::{PasswordHasher, PasswordVerifier};

    use super::super::turns::WAITING;
    use super::*;

    /// Hashes must be interchangeable with those of the crate's high-level API.
    #[tokio::test]
    async fn a_hash_is_the_one_that_the_crate_itself_makes() {
        let passwords = Passwords::start(&Metrics::new()).expect("threads");
        let salt = *b"sixteen bytes ok";
        let own = passwords.hash("correct horse".to_owned(), salt, Standing::Known).await.expect("hashed");
        let theirs: PasswordHash = Argon2::default().hash_password_with_salt(b"correct horse", &salt).expect("hashed");
        assert_eq!(own, theirs.to_string());
        Argon2::default().verify_password(b"correct horse", &theirs).expect("right");
        for (password, stored, right) in
            [("correct horse", Some(&own), true), ("wrong horse", Some(&own), false), ("correct horse", None, false)]
        {
            let is_right =
                passwords.is_right(password.to_owned(), stored.cloned(), Standing::Stranger).await.expect("verified");
            assert_eq!(is_right, right, "{password}");
        }
    }

    /// Models threads that get no CPU time on an overloaded machine.
    #[tokio::test(start_paused = true)]
    async fn who_waits_too_long_is_told_so_before_his_request_is_given_up() {
        let refused = Metrics::new().counter("ringmaster_refused_total", "Refused");
        let without_threads = Passwords { turns: Arc::new(Turns::new()), refused };
        let begun = tokio::time::Instant::now();
        let answer = without_threads.is_right("guess".to_owned(), None, Standing::Stranger).await;
        assert_eq!(answer.expect_err("nobody looked at it").code, Code::TooManyRequests);
        assert!(begun.elapsed() < ANSWERED_WITHIN);
    }

    #[tokio::test]
    async fn what_finds_no_place_is_refused_at_once() {
        let passwords = Passwords::start(&Metrics::new()).expect("threads");
        let asked = (0..3 * WAITING).map(|_| passwords.is_right("guess".to_owned(), None, Standing::Stranger));
        let answers = futures_util::future::join_all(asked).await;
        let refused = answers.iter().filter(|answer| answer.is_err()).count();
        assert!((1..3 * WAITING).contains(&refused), "{refused}");
    }
}
