//! Three nodes in one thread, from a seed: the real consensus over the real state machine, with a network, disks and time
//! that are not. A run can be repeated to the last message.

mod cluster;
mod dice;
mod node;
mod reads;
mod world;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use self::cluster::{Cluster, Life};
use self::dice::Dice;
pub(crate) use self::node::Node;
use self::world::World;
use crate::state::digest;
use crate::{ProposeError, ReadError};
use ringmaster_domain::terms::{FileRef, Operation, PathRef};
use ringmaster_domain::{Command, FilePath, Outcome, Proposal, Sha256, UserId, check, command, query};

/// Far more than a run takes, in its own time.
const PATIENCE: Duration = Duration::from_secs(120);
const CLIENTS: u64 = 3;
/// Seeds that are run once, where nobody asks for more. Each takes a tenth of a second, or what the disk takes for the
/// few files that are real.
const ROUNDS: u64 = 25;

/// What is wrong with a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flaw {
    None,
    /// Syncs of the logs make nothing durable.
    LyingDisks,
}

/// What a run came to.
struct Run {
    trace: Vec<String>,
    acknowledged: usize,
}

impl Run {
    /// Whether a line has all these words.
    fn tells(&self, words: &[&str]) -> bool {
        self.trace.iter().any(|line| words.iter().all(|word| line.contains(word)))
    }
}

/// The nodes that clients can go to. Those that are down are not among them.
type Doors = Arc<Mutex<Vec<Life>>>;

/// Runs a seed. Where that fails, the error says why and where its trace is.
fn run(seed: u64, flaw: Flaw) -> Result<Run, String> {
    let world: Arc<Mutex<Option<Arc<World>>>> = Arc::default();
    let running = Arc::clone(&world);
    let result = std::panic::catch_unwind(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(scenario(seed, flaw, &running))
    });
    result.map_err(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap_or_default();
        if flaw != Flaw::None {
            return text;
        }
        let trace = world.lock().unwrap().as_ref().map(|world| world.trace()).unwrap_or_default();
        let path = std::env::temp_dir().join(format!("ringmaster-simulated-{seed}.trace"));
        std::fs::write(&path, trace.join("\n")).unwrap();
        format!("seed {seed}: {text}\nits trace is in {}", path.display())
    })
}

/// They form a cluster from empty disks, elect, and take what clients propose. One of them or all lose power at some
/// moment, come back after a while, and go on.
async fn scenario(seed: u64, flaw: Flaw, running: &Mutex<Option<Arc<World>>>) -> Run {
    let mut dice = Dice::new(seed);
    let mut cluster = Cluster::new(dice.split(), seed.is_multiple_of(3));
    let world = Arc::clone(&cluster.world);
    *running.lock().unwrap() = Some(Arc::clone(&world));
    for id in cluster.ids() {
        sleep(dice.time(Duration::ZERO, Duration::from_millis(300))).await;
        cluster.start(id).await;
    }
    let (doors, user) = (Doors::default(), sign_up(&cluster).await);
    *doors.lock().unwrap() = cluster.lives();
    if flaw == Flaw::LyingDisks {
        cluster.lie_about_syncs();
    }
    let clients: Vec<_> = (0..CLIENTS)
        .map(|client| {
            tokio::spawn(make_directories(Arc::clone(&world), Arc::clone(&doors), user, client, dice.split()))
        })
        .collect();

    sleep(dice.time(Duration::from_millis(100), Duration::from_millis(1500))).await;
    let victims = match dice.below(4) {
        0 => cluster.ids(),
        node => vec![node],
    };
    // Whoever is on the way through one of them finds out by itself.
    doors.lock().unwrap().clear();
    cluster.cut_power(&victims).await;
    *doors.lock().unwrap() = cluster.lives();
    sleep(dice.time(Duration::from_millis(50), Duration::from_secs(3))).await;
    for id in victims {
        cluster.start(id).await;
        *doors.lock().unwrap() = cluster.lives();
    }

    let mut acknowledged = BTreeSet::new();
    for client in clients {
        acknowledged.extend(client.await.unwrap());
    }
    agree(&cluster, user, &acknowledged).await;
    Run { trace: world.trace(), acknowledged: acknowledged.len() }
}

/// Waits for a condition, in the run's time.
async fn until<T>(mut condition: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(value) = condition() {
            return value;
        }
        assert!(Instant::now() < deadline, "it did not come about in time");
        sleep(Duration::from_millis(10)).await;
    }
}

/// The first account of the cluster.
async fn sign_up(cluster: &Cluster) -> UserId {
    let handles = cluster.handles();
    let leader = until(|| handles.iter().find(|handle| handle.metrics().is_leader)).await;
    let command = Command::Signup(command::Signup { username: "first".into(), password_hash: "hash".into() });
    match leader.propose(Proposal { operation: None, key: None, session: None, command }).await.unwrap().unwrap() {
        Outcome::User { user_id, .. } => user_id,
        other => panic!("{other:?}"),
    }
}

/// One client: it makes a directory after another, through any node, and repeats each until it has its answer. Gives the
/// paths that were acknowledged.
async fn make_directories(world: Arc<World>, doors: Doors, user: UserId, client: u64, mut dice: Dice) -> Vec<String> {
    let mut made = Vec::new();
    let deadline = world.now() + Duration::from_secs(6);
    while world.now() < deadline {
        let path = format!("/{client}-{}", made.len());
        let proposal = Proposal {
            operation: Some(Operation {
                user,
                id: path.clone(),
                fingerprint: Sha256([client as u8; 32]),
                until: None,
                keeps_parents: false,
                from: String::new(),
                shown: Vec::new(),
            }),
            key: None,
            session: None,
            command: Command::Mkdir(command::Mkdir { user, at: at(&path), keeps_nothing: false }),
        };
        loop {
            assert!(world.now() < deadline + PATIENCE, "client {client} gets no answer about {path}");
            let door = {
                let doors = doors.lock().unwrap();
                let choice = dice.draw();
                doors.get(choice as usize % doors.len().max(1)).cloned()
            };
            let Some(door) = door else {
                sleep(Duration::from_millis(50)).await;
                continue;
            };
            match door.propose(proposal.clone()).await {
                Ok(answer) => {
                    world.note(format!("client {client} made {path}: {}", answer.is_ok()));
                    assert!(matches!(answer, Ok(Outcome::Stat(_))), "{answer:?}");
                    break;
                }
                Err(
                    error @ (ProposeError::NoLeader(_) | ProposeError::OutcomeUnknown(_) | ProposeError::Stopped(_)),
                ) => {
                    world.note(format!("client {client} tries again to make {path}: {error}"));
                    sleep(dice.time(Duration::from_millis(1), Duration::from_millis(100))).await;
                }
                Err(error) => panic!("{error}"),
            }
        }
        made.push(path);
        sleep(dice.time(Duration::ZERO, Duration::from_millis(40))).await;
    }
    made
}

fn at(path: &str) -> PathRef {
    PathRef { owner: None, path: FilePath::parse(path).unwrap() }
}

/// Every node has what was acknowledged, the same rows, and nothing wrong in them.
async fn agree(cluster: &Cluster, user: UserId, acknowledged: &BTreeSet<String>) {
    let handles = cluster.handles();
    assert_eq!(handles.len(), 3);
    let mut states = Vec::new();
    for handle in &handles {
        let deadline = Instant::now() + PATIENCE;
        let (missing, violations, rows) = loop {
            let expected = acknowledged.clone();
            let looked = handle.read(move |store| {
                let missing = |path: &&String| query::stat(store, user, &FileRef::Path(at(path))).unwrap().is_err();
                let missing: Vec<String> = expected.iter().filter(missing).cloned().collect();
                Ok((missing, check(store)?, digest(store)?))
            });
            match looked.await {
                Ok(found) => break found,
                // A message that is lost costs its sender seconds, and the messages are lost here, too.
                Err(ReadError::NoLeader(_)) if Instant::now() < deadline => sleep(Duration::from_millis(100)).await,
                Err(error) => panic!("{error}"),
            }
        };
        assert_eq!(missing, Vec::<String>::new(), "acknowledged and lost");
        assert!(violations.is_empty(), "{violations:?}");
        cluster.world.note(format!("{} has {rows:?}", handle.status().node_id));
        states.push(rows);
    }
    states.dedup();
    assert_eq!(states.len(), 1);
}

/// Two seeds, each twice. Where a run differs from its repetition, the first line tells.
#[test]
fn a_run_is_repeated_to_the_last_message_from_its_seed() {
    let mut traces = BTreeSet::new();
    for seed in [1, 2] {
        let (once, again) = (run(seed, Flaw::None).unwrap(), run(seed, Flaw::None).unwrap());
        for (number, (line, repeated)) in once.trace.iter().zip(&again.trace).enumerate() {
            assert_eq!(line, repeated, "seed {seed}: line {number} of {}", once.trace.len());
        }
        assert_eq!(once.trace.len(), again.trace.len(), "seed {seed}");
        assert!(once.trace.len() > 1000 && once.acknowledged > 50, "{} {}", once.trace.len(), once.acknowledged);
        traces.insert(once.trace);
    }
    assert_eq!(traces.len(), 2, "another seed is another run");
}

/// `RINGMASTER_TEST_ROUNDS` for more of them, `RINGMASTER_TEST_SEED` for the first one.
#[test]
fn nothing_acknowledged_is_lost_when_the_power_is_cut() {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let first = number("RINGMASTER_TEST_SEED").unwrap_or(100);
    let rounds = number("RINGMASTER_TEST_ROUNDS").unwrap_or(ROUNDS);
    let runs: Vec<Run> =
        (first..first + rounds).map(|seed| run(seed, Flaw::None).unwrap_or_else(|e| panic!("{e}"))).collect();
    if rounds < ROUNDS {
        return;
    }
    // What they are there for has come about in some of them.
    for words in [
        &["its log", "some are lost"][..],
        &["its state", "some are lost"],
        &["Leader of term 3"],
        &["SnapshotFinish"],
        &["the call is lost"],
        &["the answer is lost"],
        &["tries again", "the outcome is unknown"],
    ] {
        assert!(runs.iter().any(|run| run.tells(words)), "{words:?}");
    }
    let all_at_once = |run: &&Run| (1..=3).all(|id| run.tells(&[&format!("node {id} loses power")]));
    assert!((1..runs.len()).contains(&runs.iter().filter(all_at_once).count()));
}

/// What the disks and the power cut are worth: syncs that do nothing are found out.
#[test]
fn disks_that_lie_about_their_syncs_are_found_out() {
    let found: Vec<String> = (1..=10).filter_map(|seed| run(seed, Flaw::LyingDisks).err()).collect();
    assert!(found.iter().any(|text| text.contains("acknowledged and lost")), "{found:#?}");
}
