//! The failure suite: real processes are killed, frozen and handed leadership under client load, and every response is
//! checked. Injected bugs prove that the checks can fail.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "tests print what they measured")]

mod agreement;
mod catch_up;
mod changes;
mod disks;
mod frozen;
mod full_disk;
mod goodbye;
mod history;
mod injected_bugs;
mod kills;
mod members;
mod membership;
mod moments;
mod moved;
mod partitioned_cluster;
mod partitions;
mod planned;
mod power;
mod rollback;
mod several_disks;
mod signals;
mod slow_disk;
mod traces;
mod unwritable;
mod upgrade;
mod work;
