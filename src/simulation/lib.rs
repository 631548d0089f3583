//! Runs a whole cluster and its clients on one thread, in simulated time, from a seed.
//!
//! Directory nodes and file servers run their production code. Only clocks, randomness, the network, the disk and
//! RocksDB are replaced, through `ringmaster_platform::host`. Nothing here may use real time, real randomness or
//! threads, except the runner. `docs/develop/simulation.md` describes the design. Start with `run`.
//!
//! | module | responsibility |
//! |---|---|
//! | `world` | the time, trace, counters and verdict of the run |
//! | `disk`, `network`, `machine` | the simulated hardware and its processes |
//! | `scenario`, `cluster` | the configuration that a seed selects, and the servers that run it |
//! | `workload`, `operator`, `faults` | user requests, administrative actions and injected faults |
//! | `checks` | the properties that must hold; `ringmaster-history` checks linearizability |
//! | `run` | the phases of one run |
//! | `runner` | the command line: many seeds, replays and trials of injected bugs |

#[macro_use]
mod world;

mod checks;
mod cluster;
mod disk;
mod faults;
mod machine;
mod network;
mod operator;
mod run;
pub mod runner;
mod scenario;
mod workload;
