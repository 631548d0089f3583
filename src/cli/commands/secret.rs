//! Options and helpers for commands that authenticate with the cluster secret.

use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use url::Url;

use crate::error::CliError;
use crate::session::CliSession;
use ringmaster_client::{ClientError, ClientErrorKind, DirectoryClient};
use ringmaster_config::DirectoryConfig;
use ringmaster_protocol::key_ring::KeyRing;

/// Options that locate the cluster secret.
#[derive(Debug, clap::Args)]
pub(super) struct SecretArgs {
    /// Configuration file of a directory node, used to find the cluster secret
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// File that contains the cluster secret
    #[arg(long, value_name = "FILE", conflicts_with = "config")]
    secret_file: Option<PathBuf>,
}

impl SecretArgs {
    /// Reads the cluster secret. Returns `None` if neither option is given.
    pub(super) fn read(&self) -> Result<Option<KeyRing>, CliError> {
        Ok(self.file()?.as_deref().map(KeyRing::read).transpose()?)
    }

    /// Returns the path of the cluster secret, or `None` if neither option is given.
    pub(super) fn file(&self) -> Result<Option<PathBuf>, CliError> {
        match (&self.config, &self.secret_file) {
            (Some(path), _) => Ok(Some(load(path)?.cluster.secret_file)),
            (None, file) => Ok(file.clone()),
        }
    }
}

/// Options for an operator request: the cluster secret and the peer URLs of the directory nodes.
#[derive(Debug, clap::Args)]
pub(super) struct OperatorArgs {
    /// Configuration file of a directory node, used to find the cluster secret and the nodes
    #[arg(short, long, value_name = "FILE", required_unless_present = "secret_file")]
    config: Option<PathBuf>,
    /// File that contains the cluster secret
    #[arg(long, value_name = "FILE", conflicts_with = "config")]
    secret_file: Option<PathBuf>,
    /// Peer URLs of the directory nodes (`node.peer_advertise`), if --config is not given
    #[arg(long, value_name = "URL,…", value_delimiter = ',', default_value = DEFAULT_MEMBERS)]
    members: Vec<Url>,
}

/// The peer URLs of a local cluster.
pub(super) const DEFAULT_MEMBERS: &str = "https://127.0.0.1:4041,https://127.0.0.1:4042,https://127.0.0.1:4043";

impl OperatorArgs {
    /// The node's configuration, if one is named.
    pub(super) fn config(&self) -> Option<&Path> {
        self.config.as_deref()
    }

    pub(super) fn client(&self, session: &CliSession) -> Result<DirectoryClient, CliError> {
        let (ring, members) = self.read()?;
        session.operator(members, &ring)
    }

    /// Returns the cluster secret and the nodes' peer URLs.
    pub(super) fn read(&self) -> Result<(KeyRing, Vec<Url>), CliError> {
        let (secret_file, members) = match (&self.config, &self.secret_file) {
            (Some(path), _) => {
                let config = load(path)?;
                let urls = config.cluster.members.iter().map(|member| member.peer.as_str().parse::<Url>());
                let urls = urls.collect::<Result<Vec<_>, _>>().map_err(|error| CliError::usage(error.to_string()))?;
                (config.cluster.secret_file, urls)
            }
            (None, Some(path)) => (path.clone(), self.members.clone()),
            (None, None) => return Err(CliError::usage("give --config or --secret-file")),
        };
        Ok((KeyRing::read(&secret_file)?, members))
    }
}

/// Converts an error, adding a hint if the directory nodes have a different secret.
pub(super) fn wrong_secret_hint(error: ClientError) -> CliError {
    if matches!(error.kind(), ClientErrorKind::Local(std::io::ErrorKind::InvalidData)) {
        return CliError::refused("the directory nodes have a different cluster secret").hint(
            "give this cluster's secret with --config or --secret-file, and check that the URLs are peer \
                 URLs",
        );
    }
    error.into()
}

fn load(path: &Path) -> Result<DirectoryConfig, CliError> {
    DirectoryConfig::load(path, ringmaster_config::environment(), &[])
        .map_err(|error| CliError::usage(format!("{} is invalid:\n  {}", path.display(), error.lines().join("\n  "))))
}

/// Creates a new file that only its owner can read.
pub(super) fn write(file: &Path, bytes: &[u8]) -> Result<(), CliError> {
    let created = std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(file);
    created
        .and_then(|mut created| created.write_all(bytes).and_then(|()| created.sync_all()))
        .map_err(|error| CliError::local(format!("cannot write {}", file.display()), &error))
}
