//! One wrong clock expires nothing.

use ringmaster_domain::WallTime;
use ringmaster_domain::rows::LifecycleRule;

use super::{DAY, START, World, expire, noncurrent, rule};

const YEAR: u64 = 365 * DAY;

#[test]
fn a_clock_that_jumps_ahead_adds_no_age() {
    let mut world = World::versioned();
    world.put("a");
    world.put("a");
    world.rules([expire(30), noncurrent(30)]);
    world.wall += YEAR;
    assert_eq!(world.pass(), 0);
    assert_eq!(world.pass_after(29 * DAY), 0, "the clock stays wrong");
    assert_eq!(world.pass_after(2 * DAY), 2);
}

#[test]
fn a_clock_that_jumps_ahead_reaches_no_date() {
    let mut world = World::new();
    world.put("a");
    world.rules([LifecycleRule { expire_date: Some(WallTime(START + 10 * DAY + DAY / 2)), ..rule() }]);
    world.wall += YEAR;
    assert_eq!(world.pass_after(10 * DAY), 0);
    world.wall -= YEAR;
    assert_eq!(world.pass(), 0);
    assert_eq!(world.pass_after(DAY), 1);
}

#[test]
fn an_object_written_under_a_slow_clock_gets_its_full_period() {
    let mut world = World::new();
    world.put("before");
    world.rules([expire(30)]);
    world.wait(10 * DAY);
    world.wall -= 50 * YEAR;
    world.put("during");
    world.wait(DAY);
    world.wall += 50 * YEAR;
    assert_eq!(world.pass(), 0);
    world.pass_after(20 * DAY);
    assert!(!world.exists("before") && world.exists("during"));
    assert_eq!(world.pass_after(10 * DAY), 1);
}

#[test]
fn cluster_time_alone_expires_nothing() {
    let mut world = World::new();
    world.put("a");
    world.rules([expire(1)]);
    world.cluster.now += YEAR;
    assert_eq!(world.pass(), 0);
}

#[test]
fn downtime_delays_only_what_was_written_before_it() {
    let mut world = World::new();
    world.rules([expire(2)]);
    world.put("before");
    world.wall += 10 * DAY;
    world.pass();
    world.put("after");
    assert_eq!(world.pass_after(2 * DAY), 0);
    assert_eq!(world.pass_after(DAY / 2), 2);
}

#[test]
fn apply_judges_by_the_clocks_of_its_own_entry() {
    let mut world = World::new();
    world.put("a");
    world.rules([expire(1)]);
    world.wait(2 * DAY);
    let step = world.next_step().expect("there are rules");
    assert_eq!(step.due.len(), 1);
    world.wall = START;
    world.run(step).expect("the step is current");
    assert!(world.exists("a"));
}
