//! The `ringmaster` command. Each subcommand is a file in `commands`; `session` holds what they share.
//!
//! Standard output carries only the requested result. Errors go to standard error as `error:` and `hint:` lines. Only
//! the `server` feature, used by the commands that run a server or open its data, depends on server crates. Start with
//! [`main`].

#![cfg_attr(not(feature = "server"), allow(dead_code, reason = "the server commands use the rest"))]

mod attributes;
mod commands;
mod credentials;
mod default_url;
mod destination;
mod duration;
mod error;
mod help;
mod listening;
mod lost;
mod name_folding;
mod output;
mod password;
mod paths;
mod preserve;
mod progress;
mod progress_bars;
mod range;
mod readability;
mod remote;
mod remote_walk;
mod replacement;
mod session;
#[cfg(target_os = "linux")]
mod systemd;
mod table;
mod walk;

use std::process::ExitCode;
use std::sync::LazyLock;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{CommandFactory, FromArgMatches, Parser};
use tokio::signal::unix::{Signal, SignalKind, signal};

use commands::CliCommand;
use error::{CliError, CliExitCode};
use output::Output;
use session::{CliSession, GlobalArgs};

/// How long a server's last tasks may take to end.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// The default `--timeout` of `status` and `doctor`: longer than an election, but they report an outage and do not wait
/// it out.
const DIAGNOSTIC_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum threads for blocking work. More concurrent disk operations gain nothing, and the allocator retains memory
/// for each thread.
const BLOCKING_THREADS: usize = 128;

static VERSION: LazyLock<String> = LazyLock::new(|| version_text(&ringmaster_types::TEST_FEATURES));

/// The text of `--version`. It names the enabled test features, so that a packager notices them.
fn version_text(features: &[(&str, bool)]) -> String {
    let version = env!("RINGMASTER_VERSION");
    let enabled: Vec<_> = features.iter().filter_map(|&(name, is_enabled)| is_enabled.then_some(name)).collect();
    if enabled.is_empty() {
        version.to_owned()
    } else {
        format!("{version} with test features: {}", enabled.join(", "))
    }
}

/// Self-hosted file storage for one machine or a cluster, with a web page, S3 and WebDAV.
///
/// Start with `ringmaster serve DIR`. `ringmaster help COMMAND` describes a command.
/// A remote file is named PATH (your own), OWNER:/PATH (another user's) or id:N (by file id).
#[derive(Debug, Parser)]
#[command(
    name = "ringmaster",
    version = VERSION.as_str(),
    propagate_version = false,
    after_help = "Exit codes: 0 success, 1 failed or refused, 2 usage error, 3 cluster unavailable or outcome \
                  unknown,\n4 degraded (status) or warnings (doctor)."
)]
struct Cli {
    #[command(flatten)]
    global: GlobalArgs,
    #[command(subcommand)]
    command: CliCommand,
}

/// Parses the process's arguments and runs the command.
pub fn main() -> ExitCode {
    // A usage error exits here with code 2, and `--help` with code 0.
    let matches = help::grouped(paths::expanding(Cli::command())).get_matches_from(commands::arguments());
    let mut cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    cli.global.urls_named = matches.value_source("urls") == Some(ValueSource::CommandLine);
    cli.global.urls_are_default = matches.value_source("urls") == Some(ValueSource::DefaultValue);
    cli.global.timeout_named = matches.value_source("timeout") == Some(ValueSource::CommandLine);
    if cli.command.is_diagnostic() && !cli.global.timeout_named {
        cli.global.timeout = DIAGNOSTIC_TIMEOUT;
    }
    if let CliCommand::Mount(args) = &mut cli.command {
        args.apply_options(&mut cli.global);
    }
    let json = cli.global.json;
    let runtime =
        match tokio::runtime::Builder::new_multi_thread().max_blocking_threads(BLOCKING_THREADS).enable_all().build() {
            Ok(runtime) => runtime,
            Err(error) => return report_failure(json, &CliError::local("cannot start", &error)),
        };
    let is_server = cli.command.is_server();
    let result = runtime.block_on(run(cli));
    if is_server {
        // Remaining tasks hold the databases open. RocksDB must finish closing before the process exits, or it locks a
        // mutex that C++ has already destroyed, and aborts.
        runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    } else {
        // A read of standard input cannot be cancelled, so do not wait for it.
        runtime.shutdown_background();
    }
    match result {
        Ok(code) => ExitCode::from(code),
        Err(error) => report_failure(json, &error),
    }
}

/// Returns the exit code of a command that ran to its end.
async fn run(cli: Cli) -> Result<u8, CliError> {
    let session = CliSession::new(cli.global)?;
    if cli.command.is_server() {
        return cli.command.run(&session).await.map(|()| session.exit_code());
    }
    // Install the handlers before the command creates anything that needs cleanup.
    let mut signals = TerminationSignals::install();
    let mut running = Box::pin(cli.command.run(&session));
    let exit = loop {
        tokio::select! {
            result = &mut running => {
                let result = result.and_then(|()| session.out.finish());
                session.save_members().await;
                return result.map(|()| session.exit_code());
            }
            exit = signals.next() => if exit != CliExitCode::Interrupted || !session.handles_interrupts() { break exit },
        }
    };
    // Dropping the command's future removes its temporary files.
    drop(running);
    password::restore_terminal();
    session.run_cleanup().await;
    Err(CliError::new(exit, "interrupted: the last request may have taken effect"))
}

/// The SIGINT and SIGTERM streams. A field is `None` if its handler could not be installed.
struct TerminationSignals {
    interrupt: Option<Signal>,
    terminate: Option<Signal>,
}

impl TerminationSignals {
    fn install() -> Self {
        Self { interrupt: signal(SignalKind::interrupt()).ok(), terminate: signal(SignalKind::terminate()).ok() }
    }

    async fn next(&mut self) -> CliExitCode {
        tokio::select! {
            () = wait_for(&mut self.interrupt) => CliExitCode::Interrupted,
            () = wait_for(&mut self.terminate) => CliExitCode::Terminated,
        }
    }
}

/// Waits for a signal. Never returns if its handler is not installed.
async fn wait_for(signal: &mut Option<Signal>) {
    match signal {
        Some(signal) => drop(signal.recv().await),
        None => std::future::pending().await,
    }
}

fn report_failure(json: bool, error: &CliError) -> ExitCode {
    Output::error(json, error);
    ExitCode::from(error.exit.code())
}

#[cfg(test)]
mod tests;
