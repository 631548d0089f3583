//! The servers that are configured on this machine.

use std::fs::TryLockError;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use super::report::{DoctorCheck, DoctorReport};
use ringmaster_config::{ConfigError, DirectoryConfig, FileServerConfig, ProcessRole, environment_of};
use ringmaster_platform::local;
use ringmaster_platform::shell::quote_path;
use ringmaster_protocol::key_ring::KeyRing;

/// Read limit, well above the size of any real configuration file.
const MAX_CONFIG_BYTES: u64 = 1 << 20;

pub(super) struct ConfiguredNode {
    pub(super) config: DirectoryConfig,
    /// `None` if the secret file is unusable.
    pub(super) ring: Option<KeyRing>,
    pub(super) is_running: bool,
}

impl ConfiguredNode {
    /// The CA certificate that `serve` and `ringmaster certificate` write beside the node's own.
    pub(super) fn ca_file(&self) -> Option<PathBuf> {
        Some(self.config.tls()?.0.with_file_name("authority.pem")).filter(|file| file.is_file())
    }
}

pub(super) struct ConfiguredFileServer {
    pub(super) config: FileServerConfig,
    pub(super) is_running: bool,
}

/// The local servers whose configuration is valid.
#[derive(Default)]
pub(super) struct ConfiguredServers {
    pub(super) nodes: Vec<ConfiguredNode>,
    pub(super) file_servers: Vec<ConfiguredFileServer>,
}

impl ConfiguredServers {
    pub(super) fn load(folder: Option<&Path>, files: &[PathBuf], report: &mut DoctorReport) -> Self {
        let mut servers = Self::default();
        if let Some(folder) = folder {
            let directory = folder.join("directory.toml");
            if matches!(directory.try_exists(), Ok(false)) || folder.is_file() {
                let fix = format!(
                    "pass the folder that `ringmaster serve` uses, or a configuration file with --config; to create a new \
                     one, run: ringmaster serve {}",
                    quote_path(folder)
                );
                report.failed(DoctorCheck::Config, format!("{} does not exist", directory.display()), fix);
            } else {
                servers.add_node(&directory, report);
                servers.add_file_server(&folder.join("fileserver.toml"), report);
            }
        }
        for file in files {
            if is_for_file_server(file) {
                servers.add_file_server(file, report)
            } else {
                servers.add_node(file, report)
            }
        }
        servers
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.nodes.is_empty() && self.file_servers.is_empty()
    }

    fn add_node(&mut self, path: &Path, report: &mut DoctorReport) {
        let loaded = DirectoryConfig::load(path, environment_of(ProcessRole::Directory), &[]);
        let Some(config) = report_validity(path, loaded, report) else { return };
        let ring = KeyRing::read(&config.cluster.secret_file).inspect_err(|error| {
            let fix = "cluster.secret_file must be a copy of the cluster's secret, with mode 600";
            report.failed(DoctorCheck::Config, format!("{error:#}"), fix);
        });
        let is_exposed = !config.node.listen.ip().to_canonical().is_loopback();
        if is_exposed && config.tls().is_none() && config.trusted_proxies.is_empty() {
            report.warning(
                DoctorCheck::Config,
                format!("{} serves passwords and files without TLS", config.node.listen),
                "set tls.certificate and tls.key, or put a TLS proxy in front and list it in trusted_proxies",
            );
        }
        #[cfg(feature = "server")]
        if let Err(error) = crate::commands::serve::check_directory_data(path, &config) {
            report.error(DoctorCheck::Config, &error, "check node.data_dir");
        }
        let is_running = is_locked(&config.node.data_dir.join("LOCK"));
        self.nodes.push(ConfiguredNode { config, ring: ring.ok(), is_running });
    }

    fn add_file_server(&mut self, path: &Path, report: &mut DoctorReport) {
        let loaded = FileServerConfig::load(path, environment_of(ProcessRole::FileServer), &[]);
        let Some(config) = report_validity(path, loaded, report) else { return };
        #[cfg(feature = "server")]
        if let Err(error) = crate::commands::serve::check_file_server_data(path, &config) {
            report.error(
                DoctorCheck::Config,
                &error,
                "write a token from `ringmaster join-token` there, with mode 600",
            );
        }
        let is_running = config.server.folders().iter().any(|folder| is_locked(&folder.join("lock")));
        self.file_servers.push(ConfiguredFileServer { config, is_running });
    }
}

fn report_validity<T>(path: &Path, loaded: Result<T, ConfigError>, report: &mut DoctorReport) -> Option<T> {
    let shown = path.display();
    match &loaded {
        Ok(_) => report.ok(DoctorCheck::Config, format!("{shown} is valid")),
        Err(error) => error.lines().iter().for_each(|line| {
            report.failed(
                DoctorCheck::Config,
                line,
                format!("correct {shown}; docs/operate/configuration.md lists all keys"),
            );
        }),
    }
    loaded.ok()
}

/// Guesses the role from the raw text, because the file may not parse for either role.
fn is_for_file_server(path: &Path) -> bool {
    let mut text = String::new();
    drop(local::open_file(path).and_then(|file| file.take(MAX_CONFIG_BYTES).read_to_string(&mut text)));
    let has = |section: &str| text.lines().any(|line| line.trim_start_matches([' ', '\t', '[']).starts_with(section));
    has("server]") || has("server.") || (has("directory") && !has("node"))
}

/// A running server holds a lock on this file in its data directory.
fn is_locked(file: &Path) -> bool {
    local::open_file(file).is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
}
