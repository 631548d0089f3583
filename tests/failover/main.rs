//! The failure suite: clusters of real processes that are killed, frozen and handed over while clients work, a check of
//! everything that the clients were told, and bugs that are planted to see that it would be noticed.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "tests print what they measured")]

mod agreement;
mod archipelago;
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
