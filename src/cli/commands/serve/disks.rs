//! Runs a file server with several disks (`server.data_dirs`). Checks each disk before it is opened, supplies its join
//! token, and reloads the list of disks.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::ensure;
use futures_util::FutureExt as _;
use parking_lot::Mutex;

use super::first_use::DataDirUseMarkers;
use super::folder::ServeFolder;
use super::mounts::MarkedDataDir;
use super::{ServerProcessHandle, file_server_options, own_token, read_token, start_file_server};
use crate::error::CliError;
use ringmaster_config::{FileServerConfig, ProcessRole};
use ringmaster_directory::node::SharedNode;
use ringmaster_fileserver::{DiskList, DiskOpenHooks, check_folders, stamp_of, start_disks, uuid_of};
use ringmaster_protocol::join::SignedJoinToken;
use ringmaster_protocol::key_ring::KeyRing;

/// The command that runs the disks.
pub(super) enum DiskHostCommand {
    /// `fileserver`, with its `--set` flags.
    FileServer { flags: Vec<String> },
    /// `serve`, which has the cluster secret and so creates its own tokens.
    Serve { secret_file: PathBuf, node: SharedNode, default_folder: PathBuf },
}

struct ConfiguredDiskHooks {
    host: DiskHostCommand,
    config_file: PathBuf,
    /// The configuration as of the latest reload.
    config: Mutex<FileServerConfig>,
}

/// Starts the file server of `serve`, with one disk or several.
pub(super) async fn start_in(
    folder: &ServeFolder,
    config: FileServerConfig,
    secret_file: &Path,
    node: &SharedNode,
) -> anyhow::Result<ServerProcessHandle> {
    if config.server.data_dirs.is_empty() {
        // The token names this server's existing identity, so that the holder of the cluster secret can replace its
        // key.
        let token = own_token(KeyRing::read(secret_file)?.first(), uuid_of(&config.server.data_dir)?)?;
        return start_file_server(config, Some(token)).await;
    }
    let host = DiskHostCommand::Serve {
        secret_file: secret_file.to_owned(),
        node: Arc::clone(node),
        default_folder: folder.files(),
    };
    start(&folder.file_server(), config, host).await
}

pub(super) async fn start(
    config_file: &Path,
    config: FileServerConfig,
    host: DiskHostCommand,
) -> anyhow::Result<ServerProcessHandle> {
    let (options, list) = (file_server_options(&config, None).await?, disk_list(&config));
    let hooks = Arc::new(ConfiguredDiskHooks { host, config_file: config_file.to_owned(), config: Mutex::new(config) });
    let disks = Arc::new(start_disks(options, list, hooks.clone()).await?);
    let reloaded = Arc::clone(&disks);
    Ok(ServerProcessHandle {
        stopped: std::future::pending().boxed(),
        stop: Box::pin(async move { disks.shutdown().await }),
        reload: None,
        reload_disks: Some(Box::new(move || match hooks.reload() {
            Ok(list) => reloaded.set(list),
            Err(error) => {
                tracing::error!(
                    error = format!("{error:#}"),
                    "the configuration was not reloaded: no disk has changed"
                );
            }
        })),
    })
}

/// For `doctor`: fails if a listed disk would not be opened.
pub(super) fn check(config_file: &Path, config: &FileServerConfig) -> Result<(), CliError> {
    let server = &config.server;
    let mut errors = Vec::new();
    let mut present = server.data_dirs.clone();
    present.retain(|folder| {
        DataDirUseMarkers::for_disk(config_file, config, folder)
            .check_disk()
            .map_err(|error| errors.push(error))
            .is_ok()
    });
    errors.extend(check_folders(&present, server.allow_shared_file_system));
    let reasons: Vec<String> = errors.iter().map(|error| format!("{error:#}")).collect();
    if reasons.is_empty() {
        return Ok(());
    }
    Err(CliError::refused(reasons.join("; ")).hint("mount the disks, or correct `server.data_dirs`"))
}

fn disk_list(config: &FileServerConfig) -> DiskList {
    DiskList { folders: config.server.data_dirs.clone(), may_share_file_system: config.server.allow_shared_file_system }
}

impl ConfiguredDiskHooks {
    fn config(&self) -> FileServerConfig {
        self.config.lock().clone()
    }

    fn reload(&self) -> anyhow::Result<DiskList> {
        let config = match &self.host {
            DiskHostCommand::FileServer { flags } => {
                FileServerConfig::load(&self.config_file, ringmaster_config::environment(), flags)
            }
            DiskHostCommand::Serve { .. } => FileServerConfig::load(
                &self.config_file,
                ringmaster_config::environment_of(ProcessRole::FileServer),
                &[],
            ),
        }?;
        ensure!(!config.server.data_dirs.is_empty(), "going back to `server.data_dir` needs a restart");
        let list = disk_list(&config);
        tracing::info!(disks = list.folders.len(), "reloaded the list of disks; other keys apply after a restart");
        *self.config.lock() = config;
        Ok(list)
    }
}

impl DiskOpenHooks for ConfiguredDiskHooks {
    fn before_opening(&self, folder: &Path) -> anyhow::Result<Option<SignedJoinToken>> {
        let config = self.config();
        DataDirUseMarkers::for_disk(&self.config_file, &config, folder).check_disk()?;
        let configured = config.cluster.join_token_file.as_deref().map(read_token).transpose().map(Option::flatten);
        let DiskHostCommand::Serve { secret_file, node, default_folder } = &self.host else { return configured };
        if folder == default_folder {
            MarkedDataDir::for_file_server(&self.config_file, folder).check_disk()?;
        }
        // Name the disk's UUID in the token only if the disk belongs to no other cluster. Such a token replaces the
        // disk's key, and would make another cluster's disk trust this cluster.
        let owner = stamp_of(folder)?.and_then(|stamp| stamp.cluster_id);
        let is_own = owner.is_none() || owner == node.stamp().cluster_id;
        let uuid = uuid_of(folder)?.filter(|_| is_own);
        let now_ms = node.clock.agreed_ms();
        if let Some(token) = configured?
            && token.read().is_ok_and(|token| uuid.is_some() && token.replaces == uuid && token.ends_ms > now_ms)
        {
            return Ok(Some(token));
        }
        own_token(KeyRing::read(secret_file)?.first(), uuid).map(Some)
    }

    fn opened(&self, folder: &Path) {
        DataDirUseMarkers::for_disk(&self.config_file, &self.config(), folder).mark();
    }
}
