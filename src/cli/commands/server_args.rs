//! The arguments of the commands that run a server. A client-only build parses them too, so that it has the same help
//! and can explain why it does not run them.

use std::net::IpAddr;
use std::path::PathBuf;

use url::Url;

#[derive(Debug, clap::Args)]
pub(crate) struct ConfigArgs {
    /// The configuration file
    #[arg(short, long, value_name = "FILE")]
    pub(super) config: PathBuf,
    /// Set a key in place of the file and the environment, for example replication.interval=5s
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub(super) flags: Vec<String>,
}

/// Run everything in one process, for this machine or with a few others
///
/// A drive of your own, in a browser, by S3 and WebDAV and for this command. All of it is in DIR: files, accounts and two
/// configuration files that are yours to change. Alone there is one copy of each file. It grows without moving any:
/// `--at ADDRESS` lets other machines reach it, and `--join` on two more makes a cluster that outlives any of the three.
#[derive(Debug, clap::Args)]
pub(crate) struct ServeArgs {
    /// The folder for everything; made where it is not there
    #[arg(value_name = "DIR")]
    pub(super) folder: PathBuf,
    /// The port for users, and the first of four; said once, at the first start
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..65_000))]
    pub(super) port: Option<u16>,
    /// The address of this machine at which others reach it, from now on; without one only this machine does
    #[arg(long, value_name = "ADDRESS")]
    pub(super) at: Option<IpAddr>,
    /// Serve other machines without TLS: passwords and files go over the network in clear
    #[arg(long, requires = "at")]
    pub(super) insecure: bool,
    /// Take part in what another machine serves, at the address that it says; once, at the first start
    #[arg(long, value_name = "URL", requires = "secret_file")]
    pub(super) join: Option<Url>,
    /// A copy of the other machine's DIR/cluster.secret
    #[arg(long, value_name = "FILE", requires = "join")]
    pub(super) secret_file: Option<PathBuf>,
    /// Fill a new DIR with the accounts and files of this backup before serving it
    #[arg(long, value_name = "BACKUP", conflicts_with = "join")]
    pub(super) restore: Option<PathBuf>,
    /// The log entry of the backup to restore, as `ringmaster verify` lists it; by default the newest
    #[arg(long, value_name = "N", requires = "restore")]
    pub(super) index: Option<u64>,
    /// The cluster.secret of the cluster that was backed up; without it, access keys are not restored
    #[arg(long, value_name = "FILE", requires = "restore")]
    pub(super) old_secret_file: Option<PathBuf>,
    /// Leave out the files that are damaged in the backup, rather than restore nothing
    #[arg(long, requires = "restore")]
    pub(super) without_damaged: bool,
}
