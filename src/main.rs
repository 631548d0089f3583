//! The `ringmaster` program: see `cli`.

use std::process::ExitCode;

/// A request allocates on one thread and frees on another, which is slow in glibc's allocator.
#[cfg(feature = "server")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    ringmaster::cli::main()
}
