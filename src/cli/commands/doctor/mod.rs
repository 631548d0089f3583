//! `doctor`: finds the usual mistakes of an installation, and says how to fix each.
//!
//! It only reads, needs no running server, and bounds every wait. `servers` loads the configurations, `machine` checks
//! this machine against them, `network` checks connectivity to the other machines, and `report` collects the results.

mod machine;
mod network;
mod report;
mod servers;

use std::path::PathBuf;

use self::report::{DoctorCheck, DoctorReport, DoctorVerdict};
use self::servers::ConfiguredServers;
use crate::error::{CliError, CliExitCode};
use crate::session::{CliSession, EXIT_DEGRADED};

/// Check an installation and print the fix for each problem
///
/// With DIR or --config, it checks this machine: configuration, ports, certificates, disk space and sync latency. In
/// any case it checks clocks, certificates and reachability of the cluster's nodes. With a login, it also checks the
/// file servers and what the cluster reports about itself. Run it on each machine.
///
/// It changes nothing, and works whether or not the servers are running.
///
/// Exit codes: 0 no problems; 4 only warnings; 1 at least one check failed.
#[derive(Debug, clap::Args)]
pub(crate) struct DoctorArgs {
    /// The data folder of `ringmaster serve`
    #[arg(value_name = "DIR")]
    folder: Option<PathBuf>,
    /// The configuration file of a directory node or file server; may be repeated
    #[arg(short, long, value_name = "FILE")]
    config: Vec<PathBuf>,
}

pub(super) async fn run(args: DoctorArgs, session: &CliSession) -> Result<(), CliError> {
    let mut report = DoctorReport::default();
    if args.folder.is_none() && args.config.is_empty() {
        report.skipped(
            DoctorCheck::Config,
            "to check this machine too, pass the folder of `ringmaster serve` or --config FILE",
        );
    }
    let servers = ConfiguredServers::load(args.folder.as_deref(), &args.config, &mut report);
    let ca_file = session.given_ca_file()?;
    machine::check(&servers, ca_file.as_deref(), &mut report).await;
    // Skip the network checks if all given configurations are invalid, because the cluster to check is then unknown.
    if !servers.is_empty() || report.verdict() != DoctorVerdict::Failed {
        network::check(&servers, session, &mut report).await;
    }
    session.leave_login_unchanged();
    session.set_exit_code(match report.verdict() {
        DoctorVerdict::Failed => CliExitCode::Refused.code(),
        DoctorVerdict::Warning => EXIT_DEGRADED,
        DoctorVerdict::Ok | DoctorVerdict::Skipped => 0,
    });
    report.print(&session.out);
    Ok(())
}
