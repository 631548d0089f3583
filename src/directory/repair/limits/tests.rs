use super::*;
use crate::repair::duty_cycle::LONGEST_CYCLE;

const MIB: u64 = 1024 * 1024;
const SHORT_DELAY: Duration = Duration::from_millis(50);

/// Limits with `replication.server_bandwidth` set.
fn limits(server: u64, cluster: u64) -> RepairLimiter {
    start(server, cluster, true)
}

/// The default limits, on servers that are in use.
fn yielding() -> RepairLimiter {
    start(24 * MIB, 1024 * MIB, false)
}

/// The default limits, with this load on servers 1 and 2.
fn under_load(percent: u8) -> RepairLimiter {
    let limits = yielding();
    limits.set_loads([1, 2].map(|id| (ServerId(id), percent)).into());
    limits
}

fn start(server: u64, cluster: u64, limits_idle_servers: bool) -> RepairLimiter {
    let settings = RepairPacing {
        interval: Duration::from_secs(30),
        streams: 2,
        server_bytes_per_second: server,
        limits_idle_servers,
        bytes_per_second: cluster,
    };
    let (limits, dispatcher) = RepairLimiter::start(settings);
    ringmaster_platform::task::spawn(dispatcher);
    limits
}

const fn repair(counted: usize, size: u64) -> RepairPriority {
    RepairPriority { is_move: false, valid_copies: counted, size }
}

/// The time that the limits take to admit `files` copies between two servers, one after another.
async fn time_copies(limits: &RepairLimiter, servers: [u64; 2], files: u32, size: u64) -> Duration {
    let begun = Instant::now();
    for _ in 0..files {
        drop(limits.acquire(repair(2, size), &servers.map(ServerId)).await);
    }
    begun.elapsed()
}

#[tokio::test(start_paused = true)]
async fn each_server_has_a_bandwidth_of_its_own() {
    let limits = limits(10 * MIB, 1000 * MIB);
    let (one, other, third) = tokio::join!(
        time_copies(&limits, [1, 2], 100, MIB),
        time_copies(&limits, [3, 4], 100, MIB),
        time_copies(&limits, [5, 6], 100, MIB)
    );
    for took in [one, other, third] {
        assert!((9..=10).contains(&took.as_secs()), "100 MiB at 10 MiB/s in {took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn last_copies_get_more_bandwidth_without_starving_others() {
    let limits = limits(10 * MIB, 1000 * MIB);
    let pair = [1, 2].map(ServerId);
    let begun = Instant::now();
    for _ in 0..400 {
        drop(limits.acquire(repair(1, MIB), &pair).await);
    }
    assert!((9..=10).contains(&begun.elapsed().as_secs()), "400 MiB in {:?}", begun.elapsed());
    let lane = limits.acquire(repair(1, 100 * MIB), &pair).await;
    assert_eq!(lane.bytes_per_second, 15 * MIB, "one of two, which have three quarters");
    let took = time_copies(&limits, [1, 2], 60, MIB).await;
    assert!((8..=10).contains(&took.as_secs()), "the other lane's part and a quarter are free, and took {took:?}");
    drop(lane);
    let took = time_copies(&limits, [1, 2], 100, MIB).await;
    assert!((9..=10).contains(&took.as_secs()), "all of it is free again, and took {took:?}");
}

#[tokio::test(start_paused = true)]
async fn idle_servers_share_the_cluster_bandwidth() {
    let limits = start(10 * MIB, 1000 * MIB, false);
    limits.set_loads((1..=4).map(|id| (ServerId(id), 0)).collect());
    let lane = async |pair: [u64; 2]| limits.acquire(repair(2, 64 * MIB), &pair.map(ServerId)).await;
    assert_eq!(lane([1, 2]).await.bytes_per_second, 375 * MIB);
    assert!(lane([1, 5]).await.bytes_per_second < 4 * MIB, "one of the two is in use");
    let lanes = futures_util::future::join_all([[1, 2], [1, 2], [3, 4], [3, 4]].map(lane)).await;
    assert_eq!(lanes.iter().map(|lane| lane.bytes_per_second).sum::<u64>(), 750 * MIB);
    drop(lanes);
    let mut held = Vec::new();
    while let Ok(place) = tokio::time::timeout(SHORT_DELAY, limits.acquire(repair(2, MIB), &[ServerId(1)])).await {
        held.push(place);
    }
    assert_eq!(std::mem::take(&mut held).len(), 8, "few enough to leave lanes their part of a disk");
    assert!(time_copies(&limits, [1, 2], 900, MIB).await < Duration::from_secs(1));
    limits.set_loads(BTreeMap::new());
    assert!((9..=10).contains(&time_copies(&limits, [1, 2], 100, MIB).await.as_secs()), "users are back");
}

#[tokio::test(start_paused = true)]
async fn total_rate_respects_the_cluster_limit() {
    let limits = limits(10 * MIB, 10 * MIB);
    let (one, other) = tokio::join!(time_copies(&limits, [1, 2], 50, MIB), time_copies(&limits, [3, 4], 50, MIB));
    let took = one.max(other);
    assert!((9..=10).contains(&took.as_secs()), "100 MiB at 10 MiB/s in {took:?}");
}

#[tokio::test(start_paused = true)]
async fn small_copies_overtake_large_ones() {
    let limits = limits(10 * MIB, 1000 * MIB);
    let pair = [1, 2].map(ServerId);
    let large =
        [limits.acquire(repair(2, 1000 * MIB), &pair).await, limits.acquire(repair(2, 1000 * MIB), &pair).await];
    assert!(large.iter().map(|place| place.bytes_per_second).sum::<u64>() <= 8 * MIB, "{large:?}");
    let third = tokio::time::timeout(SHORT_DELAY, limits.acquire(repair(0, 1000 * MIB), &pair)).await;
    assert!(third.is_err(), "both lanes are taken");
    let took = time_copies(&limits, [1, 2], 25, MIB).await;
    assert!((9..=11).contains(&took.as_secs()), "a quarter of the bandwidth is left, and took {took:?}");
    drop(large);
    let took = time_copies(&limits, [1, 2], 100, MIB).await;
    assert!((9..=10).contains(&took.as_secs()), "all of it is free again, and took {took:?}");
    limits.acquire(repair(1, 1000 * MIB), &pair).await;
}

#[tokio::test(start_paused = true)]
async fn the_fewest_copies_come_first_and_then_the_smallest() {
    let limits = limits(MIB, MIB);
    let held = [limits.acquire(repair(1, MIB), &[ServerId(1)]).await];
    let order = Arc::new(Mutex::new(Vec::new()));
    let requests = [(true, 0, 1), (false, 2, 1), (false, 1, MIB), (false, 1, 7), (false, 0, MIB)];
    let waiting = requests.map(|(is_move, counted, size)| {
        let (limits, order) = (limits.clone(), Arc::clone(&order));
        ringmaster_platform::task::spawn(async move {
            let place = limits.acquire(RepairPriority { is_move, valid_copies: counted, size }, &[ServerId(1)]).await;
            order.lock().push((is_move, counted, size));
            drop(place);
        })
    });
    tokio::time::sleep(SHORT_DELAY).await;
    drop(held);
    for task in waiting {
        task.await.expect("it gets its turn");
    }
    let mut wanted = requests;
    wanted.sort_unstable();
    assert_eq!(*order.lock(), wanted);
}

#[tokio::test(start_paused = true)]
async fn server_admits_a_full_batch_of_tiny_copies_and_fewer_others() {
    let limits = limits(1000 * MIB, 1000 * MIB);
    let at_once = async |size, is_batched| {
        let (urgency, at, mut held) = (repair(1, size), [ServerId(1)], Vec::new());
        let ask = async || {
            if is_batched { limits.acquire_batched(urgency, &at).await } else { limits.acquire(urgency, &at).await }
        };
        while let Ok(place) = tokio::time::timeout(SHORT_DELAY, ask()).await {
            held.push(place);
        }
        held.len()
    };
    assert_eq!(
        [at_once(MAX_COPY_BYTES, true).await, at_once(1, false).await, at_once(4096, true).await],
        [64, 64, 256]
    );
}

#[tokio::test(start_paused = true)]
async fn cancelled_waiter_takes_no_slot() {
    let limits = limits(10 * MIB, 1000 * MIB);
    let pair = [1, 2].map(ServerId);
    let held = [limits.acquire(repair(1, 9 * MIB), &pair).await, limits.acquire(repair(1, 9 * MIB), &pair).await];
    for _ in 0..5 {
        assert!(tokio::time::timeout(SHORT_DELAY, limits.acquire(repair(1, 9 * MIB), &pair)).await.is_err());
    }
    drop(held);
    let again = tokio::time::timeout(SHORT_DELAY, limits.acquire(repair(1, 9 * MIB), &pair)).await;
    assert!(again.is_ok());
}

/// How many of 300 waiting copies run at once, and how many begin in 10 seconds, if each takes `takes`.
async fn throughput(limits: &RepairLimiter, urgency: RepairPriority, takes: Duration) -> (usize, usize) {
    throughput_up_to(usize::MAX, limits, urgency, takes).await
}

/// Like [`throughput`], but requests no further copy once more than `enough` have begun.
async fn throughput_up_to(
    enough: usize,
    limits: &RepairLimiter,
    urgency: RepairPriority,
    takes: Duration,
) -> (usize, usize) {
    let begins = Mutex::new(Vec::new());
    let worker = async |_| loop {
        let pair = [1, 2].map(ServerId);
        let _place = limits.acquire_batched(urgency, &pair).await;
        begins.lock().push(Instant::now());
        tokio::time::sleep(takes).await;
        if begins.lock().len() > enough {
            break;
        }
    };
    let workers = futures_util::future::join_all((0..300).map(worker));
    let _: Result<Vec<()>, _> = tokio::time::timeout(Duration::from_millis(9_990), workers).await;
    let begins = begins.into_inner();
    let at_once = begins.chunk_by(|one, next| one == next).map(<[Instant]>::len).max().unwrap_or(0);
    (at_once, begins.len())
}

#[tokio::test(start_paused = true)]
async fn under_load_small_copies_run_in_steps_for_at_most_a_third_of_the_time() {
    for (size, step, steps) in
        [(4096, 32, 10), (MAX_COPY_BYTES, 8, 10), (MAX_COPY_BYTES + 1, 1, 50), (SMALL_BYTES, 1, 50)]
    {
        let (at_once, copies) = throughput(&yielding(), repair(2, size), SHORT_DELAY).await;
        assert_eq!(at_once, step, "copies of {size} bytes");
        assert!((steps - 1..=steps).contains(&copies.div_ceil(step)), "{copies} copies of {size} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn idle_servers_and_a_configured_bandwidth_have_no_duty_cycle() {
    let idle = yielding();
    assert!(idle.yields_everywhere());
    idle.set_loads([1, 2].map(|id| (ServerId(id), IDLE_LOAD)).into());
    for limits in [idle, limits(1024 * MIB, 1024 * MIB)] {
        assert!(!limits.yields_everywhere());
        assert!(throughput_up_to(1_500, &limits, repair(2, MIB), SHORT_DELAY).await.1 > 1_500);
    }
}

#[tokio::test(start_paused = true)]
async fn a_step_begins_every_second_however_slow_the_disk_is() {
    for takes in [LONGEST_CYCLE / 2, 5 * LONGEST_CYCLE] {
        assert_eq!(throughput(&yielding(), repair(2, MIB), takes).await, (1, 10), "{takes:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn under_load_large_copies_get_ordinary_lanes_and_no_steps() {
    let (limits, pair, begun) = (yielding(), [1, 2].map(ServerId), Instant::now());
    let lanes = [limits.acquire(repair(2, 64 * MIB), &pair).await, limits.acquire(repair(2, 64 * MIB), &pair).await];
    assert_eq!(lanes.each_ref().map(|lane| lane.bytes_per_second), [9 * MIB; 2]);
    limits.acquire(repair(2, MIB), &pair).await;
    assert_eq!(begun.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn moves_on_either_server_do_not_starve_a_repair() {
    let limits = yielding();
    let moves = async |pair: [u64; 2], after: Duration| {
        tokio::time::sleep(after).await;
        loop {
            let (urgency, pair) = (RepairPriority { is_move: true, valid_copies: 2, size: MIB }, pair.map(ServerId));
            let _place = limits.acquire(urgency, &pair).await;
            tokio::time::sleep(SHORT_DELAY).await;
        }
    };
    let repaired = async {
        tokio::time::sleep(10 * SHORT_DELAY).await;
        tokio::time::timeout(LONGEST_CYCLE, limits.acquire(repair(2, MIB), &[1, 2].map(ServerId))).await.is_ok()
    };
    // The pauses of servers 1 and 2 never end at the same time.
    tokio::select! {
        () = moves([1, 3], Duration::ZERO) => {}
        () = moves([2, 4], SHORT_DELAY) => {}
        is_admitted = repaired => assert!(is_admitted),
    }
}

async fn lane_speed(limits: &RepairLimiter, counted: usize) -> u64 {
    limits.acquire(repair(counted, 8 * MIB), &[1, 2].map(ServerId)).await.bytes_per_second
}

#[tokio::test(start_paused = true)]
async fn last_copies_have_the_limits_of_idle_servers_under_any_load() {
    for load in [IDLE_LOAD + 1, 100] {
        for urgency in [repair(1, 4096), repair(1, 200 * 1024)] {
            let idle = throughput(&under_load(0), urgency, 10 * SHORT_DELAY).await;
            assert_eq!(throughput(&under_load(load), urgency, 10 * SHORT_DELAY).await, idle, "{urgency:?} at {load} %");
        }
        assert_eq!(lane_speed(&under_load(load), 1).await, lane_speed(&under_load(0), 1).await);
    }
}

#[tokio::test(start_paused = true)]
async fn other_repairs_yield_in_proportion_to_the_load() {
    // A step takes 50 ms, and the longest pause 150 ms.
    for (load, steps, lane_mib) in [(10, 125, 45), (25, 80, 18), (50, 50, 9), (100, 50, 9)] {
        assert_eq!(throughput(&under_load(load), repair(2, MIB), SHORT_DELAY).await, (1, steps), "at {load} %");
        assert_eq!(lane_speed(&under_load(load), 2).await, lane_mib * MIB);
    }
}
