//! The arguments of the commands that run a server. A client-only build parses them too, so that it has the same help
//! and can explain why it does not run them.

use std::path::PathBuf;

use url::{Host, Url};

/// The first port of `serve`, unless `--port` is given.
pub(super) const DEFAULT_PORT: u16 = 7400;

#[derive(Debug, clap::Args)]
pub(crate) struct ConfigArgs {
    /// The configuration file
    #[arg(short, long, value_name = "FILE")]
    pub(super) config: PathBuf,
    /// Override a key of the file and the environment, for example replication.interval=5s
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub(super) flags: Vec<String>,
}

/// Run a complete server in one process, alone or as part of a cluster
///
/// Serves the web page, the HTTP API, S3 and WebDAV. DIR holds the files, the accounts and two configuration files that
/// you may edit. The first start creates the account `admin` and prints its password.
///
/// One machine keeps one copy of each file. To grow, restart with --at ADDRESS, then start two more machines with
/// --join. Each file then has two copies, and the cluster survives the failure of any one machine.
///
/// A new server that listens on a network accepts signups by invitation only.
#[derive(Debug, clap::Args)]
pub(crate) struct ServeArgs {
    /// The data folder; created if it does not exist
    #[arg(value_name = "DIR")]
    pub(super) folder: PathBuf,
    /// Store files on this disk: an empty folder on a file system of its own; may be repeated
    ///
    /// It is saved in DIR/fileserver.toml as server.data_dirs. Edit that list and send SIGHUP to add or remove a disk
    /// while the others serve.
    #[arg(long = "disk", value_name = "FOLDER")]
    pub(super) disks: Vec<PathBuf>,
    /// Accept disks that share a file system, or are on the root file system
    #[arg(long, requires = "disks")]
    pub(super) allow_shared_file_system: bool,
    /// The client port, 7400 by default; set at the first start
    ///
    /// The next three ports are for S3, other directory nodes and the file server. PORT+100 and PORT+103 serve metrics.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..65_000))]
    pub(super) port: Option<u16>,
    /// The IP address or host name at which other machines reach this one
    ///
    /// It is saved for later starts. A new server without it listens only on 127.0.0.1.
    #[arg(long, value_name = "ADDRESS", value_parser = parse_host)]
    pub(super) at: Option<Host>,
    /// Serve other machines without TLS: passwords and files travel unencrypted
    #[arg(long, requires = "at")]
    pub(super) insecure: bool,
    /// Join the cluster of another machine at the first start: HOST, HOST:PORT or a URL, with its client or peer port
    #[arg(long, value_name = "URL", requires = "secret_file", value_parser = parse_join)]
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
    /// Skip files that are damaged in the backup instead of failing
    #[arg(long, requires = "restore")]
    pub(super) without_damaged: bool,
}

fn parse_host(text: &str) -> Result<Host, String> {
    let is_plain = |host: &Host| match host {
        Host::Domain(name) => name.chars().all(|char| char.is_ascii_alphanumeric() || matches!(char, '-' | '.' | '_')),
        _ => true,
    };
    let host = text.parse().map(Host::Ipv6).or_else(|_| Host::parse(text)).ok().filter(is_plain);
    host.ok_or_else(|| "expected an IP address or a host name, without a scheme or port".to_owned())
}

/// Parses the value of `--join`. The scheme defaults to HTTPS, and a bare host also gets the default port.
fn parse_join(text: &str) -> Result<Url, String> {
    let url = match parse_host(text) {
        Ok(host) => format!("https://{host}:{DEFAULT_PORT}"),
        Err(_) if text.contains("://") => text.to_owned(),
        Err(_) => format!("https://{text}"),
    };
    let url = url.parse::<Url>().ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.ok_or_else(|| "expected HOST, HOST:PORT or https://HOST:PORT".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_accepted_in_their_usual_forms() {
        for (text, url) in [
            ("nas.local", "https://nas.local:7400/"),
            ("nas.local:7402", "https://nas.local:7402/"),
            ("fd00::1", "https://[fd00::1]:7400/"),
            ("http://10.0.0.1:8000", "http://10.0.0.1:8000/"),
        ] {
            assert_eq!(parse_join(text).expect(text).as_str(), url);
        }
        assert!(parse_join("ftp://a").is_err() && parse_join("").is_err());
        for text in ["", "10.0.0.1:7400", "https://nas", "10.0.0.256", "a b", "a\"b"] {
            assert!(parse_host(text).is_err(), "{text}");
        }
    }
}
