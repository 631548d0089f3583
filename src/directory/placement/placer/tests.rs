use std::sync::Barrier;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use proptest::prelude::*;

use super::*;
use ringmaster_domain::rows::{Server, ServerState};
use ringmaster_domain::{ClusterTime, ServerUuid};
use ringmaster_platform::clock::Clock;

#[derive(Clone, Default)]
struct ManualClock(Arc<AtomicU64>);

impl ManualClock {
    fn advance(&self, by: Duration) {
        self.0.fetch_add(u64::try_from(by.as_millis()).expect("short"), Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn monotonic(&self) -> Duration {
        Duration::from_millis(self.0.load(Ordering::SeqCst))
    }

    fn wall_ms(&self) -> u64 {
        0
    }

    fn fill_random(&self, bytes: &mut [u8]) {
        bytes.fill(0);
    }
}

fn ring(servers: u64) -> RingSnapshot {
    let server = |id| Server::new(ServerId(id), ServerUuid(u128::from(id)), ClusterTime(0));
    RingSnapshot {
        copies: 2,
        required_machines: 1,
        order: (1..=servers).map(ServerId).collect(),
        servers: (1..=servers).map(server).collect(),
    }
}

/// Updates the server rows as `apply` does for a new blob.
fn commit(ring: &mut RingSnapshot, targets: &[ServerId]) {
    for (at, id) in targets.iter().enumerate() {
        let server = ring.servers.iter_mut().find(|server| server.server_id == *id).expect("a server of the ring");
        if at == 0 {
            server.primaries += 1;
        } else {
            server.backups += 1;
        }
        server.bytes += 10;
    }
}

fn request(blob: u128) -> PlacementSpec {
    PlacementSpec { blob_id: BlobId(blob), size_hint: 10, excluded: BTreeSet::new() }
}

fn placer() -> (Placer, ManualClock) {
    let clock = ManualClock::default();
    (Placer::new(SharedClock::new(clock.clone())), clock)
}

/// Places one blob, based on freshly read rows.
fn lease(placer: &Placer, request: &PlacementSpec, ring: &RingSnapshot) -> Result<Vec<ServerId>, PlacementError> {
    placer.reading().saw(ring, BalanceMetric::Files).lease(request)
}

#[test]
fn leases_count_until_released() {
    let (placer, _) = placer();
    let survey = placer.reading().saw(&ring(4), BalanceMetric::Files);
    let targets: Vec<_> = (0..4).map(|blob| survey.lease(&request(blob)).expect("four servers are up")).collect();
    let primaries: BTreeSet<_> = targets.iter().map(|targets| targets[0]).collect();
    assert_eq!(primaries.len(), 4, "four writers at once take four servers");
    for sum in placer.in_flight().values() {
        assert_eq!(*sum, InFlightPlacements { primaries: 1, copies: 2, bytes: 20 });
    }
    for blob in 0..4 {
        assert!(placer.release(BlobId(blob)));
        assert!(!placer.release(BlobId(blob)));
    }
    assert_eq!(placer.in_flight(), BTreeMap::new());
}

#[test]
fn lease_expires_unless_renewed() {
    let (placer, clock) = placer();
    let survey = placer.reading().saw(&ring(2), BalanceMetric::Files);
    for blob in [1, 2] {
        survey.lease(&request(blob)).expect("servers are up");
    }
    clock.advance(LEASE / 2);
    assert!(placer.renew(BlobId(1)));
    clock.advance(LEASE / 2);
    assert!(!placer.renew(BlobId(2)), "it ran out");
    assert!(placer.renew(BlobId(1)));
    clock.advance(LEASE);
    assert!(!placer.release(BlobId(1)), "it ran out");
    assert_eq!(placer.in_flight(), BTreeMap::new());
}

#[test]
fn a_second_lease_of_a_blob_replaces_the_first() {
    let (placer, _) = placer();
    let survey = placer.reading().saw(&ring(3), BalanceMetric::Files);
    let first = survey.lease(&request(1)).expect("servers are up");
    let without = PlacementSpec { excluded: first.iter().copied().collect(), ..request(1) };
    let second = survey.lease(&without).expect("one server is left");
    assert!(second.iter().all(|id| !first.contains(id)));
    assert_eq!(placer.in_flight().len(), 1, "the first one counts no more");
    assert!(placer.release(BlobId(1)));
    assert_eq!(placer.in_flight(), BTreeMap::new());
}

/// A blob that was committed after the rows were read is in neither the rows nor the leases, so the survey must count
/// it.
#[test]
fn placements_from_one_read_spread_evenly() {
    let (placer, _) = placer();
    let survey = placer.reading().saw(&ring(4), BalanceMetric::Files);
    let mut primaries = BTreeMap::<ServerId, u64>::new();
    for blob in 0..400 {
        *primaries.entry(survey.lease(&request(blob)).expect("servers are up")[0]).or_default() += 1;
        assert!(placer.release(BlobId(blob)));
    }
    assert!(primaries.values().all(|count| count.abs_diff(100) <= 1), "{primaries:?}");
}

/// Small files on the same servers share a call and a sync. Single and large files go to the servers with the fewest
/// files.
#[test]
fn small_files_share_servers_if_balance_allows() {
    let runs = |request: fn(u128) -> PlacementSpec| {
        let (placer, _) = placer();
        let survey = placer.reading().saw(&ring(4), BalanceMetric::Files);
        let primaries: Vec<_> =
            (0..8_000).map(|blob| survey.lease(&request(blob)).expect("servers are up")[0]).collect();
        let count = |id| primaries.iter().filter(|primary| **primary == id).count();
        assert!(primaries.iter().all(|id| count(*id).abs_diff(2_000) <= 16));
        [&primaries[..40], &primaries[7_000..]].map(|part| part.chunk_by(PartialEq::eq).count())
    };
    assert_eq!(runs(request)[0], 40);
    assert!(runs(request)[1] <= 1_000 / 16 + 2);
    assert_eq!(runs(|blob| PlacementSpec { size_hint: 1 << 20, ..request(blob) }), [40, 1_000]);
}

#[test]
fn placement_failure_gives_its_reason() {
    let (placer, _) = placer();
    let mut ring = ring(2);
    let all = PlacementSpec { excluded: ring.order.iter().copied().collect(), ..request(1) };
    assert_eq!(lease(&placer, &all, &ring), Err(PlacementError::NoFileServer));
    ring.servers.iter_mut().for_each(|server| server.full = true);
    assert_eq!(lease(&placer, &request(1), &ring), Err(PlacementError::Full));
    ring.servers.iter_mut().for_each(|server| server.state = ServerState::Down);
    assert_eq!(lease(&placer, &request(1), &ring), Err(PlacementError::NoFileServer));
    assert_eq!(placer.in_flight(), BTreeMap::new());
}

/// A size hint is compared with the free space, but reserves none.
#[test]
fn large_size_hints_reserve_no_space() {
    let (placer, _) = placer();
    let mut ring = ring(2);
    ring.servers.iter_mut().for_each(|server| server.capacity = 1 << 30);
    let large = |blob, mib: u64| PlacementSpec { size_hint: mib << 20, ..request(blob) };
    for blob in 0..100 {
        lease(&placer, &large(blob, 900), &ring).expect("it would fit");
    }
    lease(&placer, &request(100), &ring).expect("there is room");
    assert_eq!(lease(&placer, &large(101, 1025), &ring), Err(PlacementError::Full));
}

#[test]
fn counts_commits_during_a_read_of_the_rows() {
    let (placer, _) = placer();
    let mut rows = ring(4);
    let taken = lease(&placer, &request(1), &rows).expect("servers are up");

    let reading = placer.reading();
    let seen = rows.clone();
    commit(&mut rows, &taken);
    assert!(placer.release(BlobId(1)));
    let targets = reading.saw(&seen, BalanceMetric::Files).lease(&request(2)).expect("servers are up");
    assert_ne!(targets[0], taken[0], "neither the rows that it saw nor the account held the first file any more");

    let account = placer.lock();
    assert_eq!(account.in_flight_since(0), *account.in_flight(), "nothing is remembered behind the last reading");
}

#[test]
fn a_new_term_starts_with_nothing_in_flight() {
    let (placer, _) = placer();
    lease(&placer, &request(1), &ring(2)).expect("servers are up");
    placer.clear();
    assert_eq!(placer.in_flight(), BTreeMap::new());
    assert!(!placer.release(BlobId(1)));
}

/// With sixteen clients and a thousand files, four servers differ by at most two percent. This test runs `apply` in the
/// writer's thread and releases the lease later, as happens when the response goes to a follower first.
#[test]
fn concurrent_writers_spread() {
    const WRITERS: usize = 16;
    const FILES: u64 = 1_000;
    let (placer, _) = placer();
    let rows = Mutex::new(ring(4));
    let start = Barrier::new(WRITERS);
    let next = AtomicU64::new(0);
    std::thread::scope(|scope| {
        for writer in 0..WRITERS {
            let (placer, rows, start, next) = (&placer, &rows, &start, &next);
            scope.spawn(move || {
                start.wait();
                let mut random = writer as u64 + 1;
                loop {
                    let file = next.fetch_add(1, Ordering::SeqCst);
                    if file >= FILES {
                        break;
                    }
                    random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                    let reading = placer.reading();
                    let seen = rows.lock().clone();
                    pause(random >> 56);
                    let targets = reading
                        .saw(&seen, BalanceMetric::Files)
                        .lease(&request(u128::from(file)))
                        .expect("servers are up");
                    pause(random >> 55 & 0xff);
                    commit(&mut rows.lock(), &targets);
                    pause(random >> 54 & 0xff);
                    assert!(placer.release(BlobId(u128::from(file))));
                }
            });
        }
    });
    let rows = rows.into_inner();
    let spread = |count: fn(&Server) -> u64| {
        let counts: Vec<_> = rows.servers.iter().map(count).collect();
        let (most, least) = (counts.iter().max().expect("four"), counts.iter().min().expect("four"));
        assert_eq!(counts.iter().sum::<u64>(), FILES);
        assert!((most - least) * 100 <= most * 2, "more than 2 % apart: {counts:?}");
    };
    spread(|server| server.primaries);
    spread(|server| server.backups);
    assert_eq!(placer.in_flight(), BTreeMap::new());
}

/// Yields to other threads for about `micros` microseconds.
fn pause(micros: u64) {
    let (lock, never) = (Mutex::new(()), parking_lot::Condvar::new());
    let mut guard = lock.lock();
    never.wait_for(&mut guard, Duration::from_micros(micros));
}

#[derive(Clone, Debug)]
enum Step {
    Lease(u8, bool),
    Renew(u8),
    Release(u8),
    Wait(u8),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        (0_u8..12, any::<bool>()).prop_map(|(blob, excluded)| Step::Lease(blob, excluded)),
        (0_u8..12).prop_map(Step::Renew),
        (0_u8..12).prop_map(Step::Release),
        (0_u8..40).prop_map(Step::Wait),
    ]
}

proptest! {
    /// The incrementally maintained totals equal the sums over the leases.
    #[test]
    fn totals_match_the_leases(steps in proptest::collection::vec(step(), 0..60)) {
        let (placer, clock) = placer();
        let ring = ring(5);
        let mut model: BTreeMap<u8, (Vec<ServerId>, Duration)> = BTreeMap::new();
        for step in steps {
            let now = clock.monotonic();
            model.retain(|_, (_, until)| *until > now);
            match step {
                Step::Lease(blob, excluded) => {
                    let excluded = excluded.then_some(ServerId(2)).into_iter().collect();
                    let request = PlacementSpec { excluded, ..request(u128::from(blob)) };
                    let targets = lease(&placer, &request, &ring).expect("servers are up");
                    model.insert(blob, (targets, now + LEASE));
                }
                Step::Renew(blob) => {
                    let known = model.get_mut(&blob).map(|(_, until)| *until = now + LEASE).is_some();
                    prop_assert_eq!(placer.renew(BlobId(u128::from(blob))), known);
                }
                Step::Release(blob) => {
                    let known = model.remove(&blob).is_some();
                    prop_assert_eq!(placer.release(BlobId(u128::from(blob))), known);
                }
                Step::Wait(seconds) => clock.advance(Duration::from_secs(u64::from(seconds))),
            }
            let now = clock.monotonic();
            let mut sums: BTreeMap<ServerId, InFlightPlacements> = BTreeMap::new();
            for (targets, _) in model.values().filter(|(_, until)| *until > now) {
                for (at, id) in targets.iter().enumerate() {
                    let sum = sums.entry(*id).or_default();
                    sum.primaries += u64::from(at == 0);
                    sum.copies += 1;
                    sum.bytes += 10;
                }
            }
            prop_assert_eq!(placer.in_flight(), sums);
        }
    }
}
