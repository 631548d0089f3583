//! The `upgrade` command: converts one machine's data and configuration from release 279eb89.

use std::path::PathBuf;

use ringmaster_config::MemberUrl;

/// Convert the data of release 279eb89, while the whole cluster is stopped
///
/// Run it once for each directory node and each file server. For a directory node it converts the index and the Raft
/// log, and keeps the old ones in DIR/before-upgrade. For a file server it creates a join token and rewrites the
/// configuration, and keeps the old one as FILE.before-upgrade. It is safe to interrupt and to repeat. Later releases
/// need no such step.
#[derive(Debug, clap::Args)]
pub(crate) struct UpgradeArgs {
    /// A directory node's data directory or configuration file, or a file server's configuration file
    path: PathBuf,
    /// For a file server: the directory nodes' peer URLs (`node.peer_advertise`)
    #[arg(long, value_name = "URL,…", value_delimiter = ',')]
    members: Vec<MemberUrl>,
}

#[cfg(feature = "server")]
pub(super) use server::run;

#[cfg(feature = "server")]
mod server {
    use std::path::{Path, PathBuf};

    use serde::Serialize;

    use super::super::backup::blocking;
    use super::UpgradeArgs;
    use crate::error::CliError;
    use crate::session::CliSession;
    use ringmaster_config::DirectoryConfig;
    use ringmaster_domain::TokenId;
    use ringmaster_legacy::file_server::Configuration;
    use ringmaster_platform::clock::SharedClock;
    use ringmaster_protocol::join::JoinToken;
    use ringmaster_protocol::key_ring::KeyRing;
    use ringmaster_trust::CertificateAuthority;

    /// Lifetime of a file server's join token. It is long enough to upgrade every machine before the first one is
    /// started.
    const TOKEN_DAYS: u64 = 7;

    #[derive(Default, Serialize)]
    struct UpgradeReport {
        /// False if there was nothing to do.
        converted: bool,
        /// The path of the retained old data or configuration.
        kept: Option<PathBuf>,
        members: Vec<String>,
        join_token_file: Option<PathBuf>,
    }

    pub(crate) async fn run(args: UpgradeArgs, session: &CliSession) -> Result<(), CliError> {
        let shown = args.path.display().to_string();
        let report = if args.path.join("server.json").exists() {
            return Err(CliError::usage(format!("{shown} is a file server's data directory"))
                .hint("name its configuration file instead: ringmaster upgrade FILE --members URL,…"));
        } else if args.path.is_dir() {
            node(args.path.clone(), &args).await?
        } else {
            let configuration = Configuration::read(&args.path)?;
            if configuration.is_of_file_server() {
                file_server(configuration, &args)?
            } else {
                node(data_dir(&args.path)?, &args).await?
            }
        };
        session.out.success(&report, |report| describe(&shown, report));
        Ok(())
    }

    /// Reads the data directory from a configuration. Fails on settings that this release would refuse at startup.
    fn data_dir(path: &Path) -> Result<PathBuf, CliError> {
        let config = DirectoryConfig::load(path, ringmaster_config::environment(), &[]).map_err(|error| {
            CliError::usage(format!("{} has to be changed first:\n  {}", path.display(), error.lines().join("\n  ")))
        })?;
        KeyRing::read(&config.cluster.secret_file)?;
        Ok(config.node.data_dir)
    }

    async fn node(dir: PathBuf, args: &UpgradeArgs) -> Result<UpgradeReport, CliError> {
        if !args.members.is_empty() {
            return Err(CliError::usage("--members applies only to a file server: leave it out"));
        }
        let done = blocking(move || ringmaster_legacy::node::upgrade(&dir)).await?;
        Ok(UpgradeReport { converted: done.converted, kept: done.kept, members: done.members, join_token_file: None })
    }

    fn file_server(configuration: Configuration, args: &UpgradeArgs) -> Result<UpgradeReport, CliError> {
        let Some(secret_file) = configuration.secret_file() else { return Ok(UpgradeReport::default()) };
        if args.members.is_empty() {
            return Err(CliError::usage("a file server needs the directory nodes' peer URLs: add --members URL,…")
                .hint("`ringmaster upgrade` prints them on a directory node"));
        }
        let (ring, clock) = (KeyRing::read(&secret_file)?, SharedClock::system());
        let token = JoinToken {
            authority: CertificateAuthority::new(ring.first())?.public(),
            id: TokenId(clock.random_u128()),
            ends_ms: clock.wall_ms().saturating_add(TOKEN_DAYS * 24 * 3600 * 1000),
            replaces: None,
        };
        let members: Vec<String> = args.members.iter().map(ToString::to_string).collect();
        let (token_file, kept) = configuration.upgrade(token.sign(ring.first()).as_str(), &members)?;
        Ok(UpgradeReport { converted: true, kept: Some(kept), members, join_token_file: Some(token_file) })
    }

    fn describe(shown: &str, report: &UpgradeReport) -> String {
        let mut text = format!("{shown} {}\n", if report.converted { "is upgraded." } else { "needs no upgrade." });
        if let Some(kept) = &report.kept {
            text += &format!("The previous version is in {}.\n", kept.display());
        }
        if let Some(token) = &report.join_token_file {
            text += &format!("Start the file server within {TOKEN_DAYS} days, while {} is valid.\n", token.display());
        } else if report.kept.is_some() {
            text += &format!(
                "For each file server, run: ringmaster upgrade FILE --members {}\n",
                ringmaster_platform::shell::quote(report.members.join(","))
            );
        }
        text
    }
}
