//! Finds the data directory and the configuration of a directory node that has survived the loss of the quorum.
//! Previews its recovery and, with `--yes`, commits it.

use std::fs;
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::RecoverArgs;
use crate::commands::backup::blocking;
use crate::commands::survey::{self, SurveyedFileServer};
use crate::error::CliError;
use crate::session::CliSession;
use ringmaster_config::DirectoryConfig;
use ringmaster_consensus::ClusterMember;
use ringmaster_consensus::recovery::{self, CompletedRecovery, NodeRecoveryStatus, PreparedRecovery, RecoverySummary};
use ringmaster_domain::{ClusterId, Generation, WallTime};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::key_ring::KeyRing;

/// The configuration folder of the packaged service.
const SYSTEM_FOLDER: &str = "/etc/ringmaster";
/// Maximum number of files per folder that are tried as the node's configuration.
const MAX_CANDIDATES: usize = 64;

#[derive(Serialize)]
struct RecoverReport {
    /// False for a preview.
    recovered: bool,
    data_dir: PathBuf,
    node_id: u64,
    cluster_id: Option<ClusterId>,
    generation: Generation,
    /// The folder with the files that were replaced.
    kept: Option<PathBuf>,
    /// Absent when an interrupted recovery was finished.
    #[serde(flatten)]
    source: Option<RecoverySourceInfo>,
}

/// The log position and cluster state that the recovery starts from.
#[derive(Serialize)]
struct RecoverySourceInfo {
    last_log_term: u64,
    last_log_index: u64,
    committed_index: u64,
    dropped_nodes: Vec<u64>,
    file_servers: Vec<SurveyedFileServer>,
    warnings: Vec<String>,
    losses: Vec<String>,
}

pub(super) async fn run(args: RecoverArgs, session: &CliSession) -> Result<(), CliError> {
    let (dir, config) = locate(&args)?;
    let status = read_status(&dir)?;
    let mut report = RecoverReport {
        recovered: false,
        data_dir: dir.clone(),
        node_id: status.node_id.0,
        cluster_id: status.cluster_id,
        generation: status.generation,
        kept: None,
        source: None,
    };
    let recovered = if status.unfinished {
        if !args.yes {
            return Err(CliError::refused(format!("a recovery of {} was interrupted", dir.display()))
                .hint("run this command with --yes to finish it"));
        }
        Some(blocking(move || recovery::finish(&dir)).await?)
    } else {
        let (source, recovered) = recover(&args, session, &status, (dir, config)).await?;
        report.source = Some(source);
        recovered
    };
    if let Some(recovered) = recovered {
        (report.recovered, report.generation, report.kept) = (true, recovered.generation, recovered.replaced_dir);
    }
    session.out.result(&report, describe);
    Ok(())
}

/// A node's configuration and its path.
type LocatedNodeConfig = (PathBuf, DirectoryConfig);

async fn recover(
    args: &RecoverArgs,
    session: &CliSession,
    status: &NodeRecoveryStatus,
    (dir, config): (PathBuf, Option<LocatedNodeConfig>),
) -> Result<(RecoverySourceInfo, Option<CompletedRecovery>), CliError> {
    let (without_log, salvage, now) = (args.without_log, args.salvage, || WallTime(SharedClock::system().wall_ms()));
    let path = dir.clone();
    let recovery = blocking(move || {
        if salvage {
            PreparedRecovery::salvage(&path, without_log, now())
        } else {
            PreparedRecovery::from_node(&path, without_log)
        }
    })
    .await?;
    let RecoverySummary {
        last_entry,
        committed_index,
        members,
        servers,
        counter,
        is_freshly_recovered,
        mut warnings,
        ..
    } = recovery.summary().clone();
    let cluster_id = status.cluster_id.ok_or_else(|| CliError::refused("the node has just changed: try again"))?;
    let (own, others): (Vec<ClusterMember>, Vec<ClusterMember>) =
        members.into_iter().partition(|it| it.id == status.node_id);
    let file_servers = match &config {
        Some((path, config)) => {
            let ring = KeyRing::read(&config.cluster.secret_file)?;
            let listed = config.cluster.members.iter().map(|member| member.peer.as_str());
            let peers = others.iter().map(|member| member.peer.as_str()).chain(listed);
            let surveyed = survey::file_servers(path, &ring, &servers).await?;
            survey::ensure_no_leader(session, &ring, cluster_id, &surveyed, peers).await?;
            surveyed
        }
        None => servers.iter().map(SurveyedFileServer::not_contacted).collect(),
    };
    let ours = file_servers.iter().filter(|server| server.cluster_id == Some(cluster_id));
    let observed = ours.filter_map(|server| server.generation).chain(status.superseded_by);
    let own_generation = status.generation;
    let competing =
        observed.filter(|observed| *observed != own_generation && observed.counter() >= own_generation.counter());
    let competing = competing.max_by_key(|observed| observed.counter());
    if competing.is_none() && is_freshly_recovered && others.is_empty() && warnings.is_empty() {
        return Err(CliError::refused(format!(
            "{} was recovered already: node {} is the only member of generation {own_generation}",
            dir.display(),
            status.node_id
        ))
        .hint("nothing was changed; start the node"));
    }
    warnings.extend(competing.map(|competing| {
        format!("another recovery has started generation {competing}; every change that was made in it will be lost")
    }));
    let generation = survey::next_generation(counter, cluster_id, &file_servers)?;
    let own = config.as_ref().map(|(_, config)| survey::member(config)).or(own.into_iter().next());
    let own = own.ok_or_else(|| {
        CliError::usage("the node is not a member, so its addresses are unknown")
            .hint("give its configuration: --config FILE")
    })?;
    let source = RecoverySourceInfo {
        last_log_term: last_entry.0,
        last_log_index: last_entry.1,
        committed_index,
        dropped_nodes: others.iter().map(|member| member.id.0).collect(),
        file_servers,
        warnings,
        losses: recovery.summary().losses.clone(),
    };
    if !args.yes {
        return Ok((source, None));
    }
    Ok((source, Some(blocking(move || recovery.commit(generation, own, now())).await?)))
}

/// The node's data directory, and its configuration if one is given or found.
fn locate(args: &RecoverArgs) -> Result<(PathBuf, Option<LocatedNodeConfig>), CliError> {
    let inside = args.dir.join("directory.toml");
    let is_serve_folder = inside.is_file() && !args.dir.join("node.json").exists();
    let config_path = args.config.clone().or_else(|| is_serve_folder.then_some(inside));
    if let Some(path) = config_path {
        let config = survey::load(&path)?;
        let dir = config.node.data_dir.clone();
        if !is_serve_folder && !is_same_folder(&dir, &args.dir) {
            let (path, dir, given) = (path.display(), dir.display(), args.dir.display());
            return Err(CliError::usage(format!("{path} has the data_dir {dir}, not {given}")));
        }
        return Ok((dir, Some((path, config))));
    }
    let parent = args.dir.canonicalize().ok().and_then(|dir| Some(dir.parent()?.to_owned()));
    let folders = [Some(args.dir.clone()), parent, Some(PathBuf::from(SYSTEM_FOLDER))].into_iter().flatten();
    let candidates = folders.flat_map(|folder| {
        let paths = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
        paths.filter(|path| path.is_file() && path.extension().is_some_and(|it| it == "toml")).take(MAX_CANDIDATES)
    });
    let mut configs = candidates.filter_map(|path| survey::load(&path).ok().map(|config| (path, config)));
    Ok((args.dir.clone(), configs.find(|(_, config)| is_same_folder(&config.node.data_dir, &args.dir))))
}

fn is_same_folder(one: &Path, other: &Path) -> bool {
    one.canonicalize().is_ok_and(|one| other.canonicalize().is_ok_and(|other| one == other))
}

fn read_status(dir: &Path) -> Result<NodeRecoveryStatus, CliError> {
    let shown = dir.display();
    if dir.join("server.json").exists() {
        return Err(CliError::refused(format!("{shown} is the data directory of a file server, which holds no index"))
            .hint("keep it as it is, and name the data_dir of a directory node or the folder of `ringmaster serve`"));
    }
    recovery::read_status(dir)?.ok_or_else(|| {
        CliError::refused(format!("{shown} contains no directory node: it has no node.json"))
            .hint("check the path, and that its disk is mounted")
            .hint("if no node has survived, restore a backup: ringmaster restore BACKUP --index-only --config FILE")
    })
}

fn describe(report: &RecoverReport) -> String {
    let cluster = report.cluster_id.map(|id| id.to_string()).unwrap_or_default();
    let mut text = format!("node {} of cluster {cluster}, in {}\n", report.node_id, report.data_dir.display());
    if let Some(source) = &report.source {
        let RecoverySourceInfo { last_log_term, last_log_index, committed_index, .. } = source;
        text +=
            &format!("last log entry: term {last_log_term}, index {last_log_index} (committed: {committed_index})\n");
        text.extend(source.file_servers.iter().map(SurveyedFileServer::line));
        if !source.dropped_nodes.is_empty() {
            let ids: Vec<String> = source.dropped_nodes.iter().map(u64::to_string).collect();
            text += &format!("nodes that leave the cluster: {}\n", ids.join(", "));
            text += &format!("may be lost: changes after entry {last_log_index} that only those nodes hold\n");
        }
        text.extend(source.warnings.iter().map(|warning| format!("warning: {warning}\n")));
        text.extend(source.losses.iter().map(|loss| format!("loss: {}\n", loss.replace(char::is_control, " "))));
    }
    if !report.recovered {
        return text
            + &format!("generation: {}\n", report.generation)
            + "Nothing was changed. Choose the survivor with the highest generation, then term, then index, and run this \
               command on it with --yes.\n";
    }
    text += &format!("Recovered as a cluster of one, in generation {}.\n", report.generation);
    text.extend(report.kept.iter().map(|kept| format!("The previous log and state are in {}.\n", kept.display())));
    text + "Start the node and check your files. Safe mode is on, so nothing is deleted until you run `ringmaster \
            safe-mode off`. Add nodes with `ringmaster cluster add`.\n"
}
