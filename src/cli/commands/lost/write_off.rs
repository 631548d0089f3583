use std::collections::BTreeSet;

use serde::Serialize;

use crate::commands::trash::confirm;
use crate::error::CliError;
use crate::session::CliSession;
use crate::table::{counted, human_size};
use ringmaster_client::DirectoryClient;
use ringmaster_protocol::lost::{ExtentName, MAX_WRITTEN_OFF};

/// Maximum number of extents per run. Their list takes about 400 MB, and is held in memory so that only the extents
/// which the user has confirmed are written off.
const MAX_SELECTED: usize = 5_000_000;

/// Mark data without a usable copy as lost, so that its file servers can be removed
///
/// Nothing is erased. The files keep their names, versions, locks and checksums, and `lost refill` or a returning disk
/// makes them readable again. The command is refused while a file server with a copy may only be restarting. It is
/// recorded in the audit log.
#[derive(Debug, clap::Args)]
pub(crate) struct WriteOffArgs {
    /// Write off only data with a recorded copy on one of these file servers; by default all lost data
    #[arg(value_name = "SERVER")]
    servers: Vec<u64>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

#[derive(Default)]
struct WriteOffSelection {
    extents: Vec<ExtentName>,
    bytes: u64,
    servers: BTreeSet<u64>,
    has_more: bool,
}

#[derive(Serialize)]
struct WriteOffReport {
    extents: u64,
    server_ids: BTreeSet<u64>,
}

pub(super) async fn run(args: WriteOffArgs, directory: &DirectoryClient, session: &CliSession) -> Result<(), CliError> {
    let WriteOffSelection { extents, bytes, servers, has_more } = select(&args.servers, directory).await?;
    if !extents.is_empty() && !args.yes {
        let ids: Vec<String> = servers.iter().map(u64::to_string).collect();
        confirm(format!(
            "Write off {} ({}) with copies on the file servers {}? `ringmaster lost list` names the files. [y/N]",
            counted(extents.len() as u64, "extent", "extents"),
            human_size(bytes),
            ids.join(", ")
        ))
        .await?;
    }
    let mut report = WriteOffReport { extents: 0, server_ids: servers };
    for batch in extents.chunks(MAX_WRITTEN_OFF) {
        let done = report.extents;
        let failed = |error| CliError::from(error).hint(format!("{done} extents were written off before this error"));
        report.extents += directory.write_off(batch.to_vec()).await.map_err(failed)?.extents;
    }
    session.out.success(&report, |report| match report.extents {
        0 => "nothing to write off\n".to_owned(),
        count => format!(
            "wrote off {}\nRemove a dead file server with `ringmaster ring remove ID`. Keep its disk and your backups: \
             both can still bring the files back.\n",
            counted(count, "extent", "extents")
        ),
    });
    if has_more {
        return Err(CliError::refused("one run writes off about 5 million extents").hint("run the same command again"));
    }
    Ok(())
}

/// Selects the extents to write off. Fails before anything changes if any of them would be refused.
async fn select(servers: &[u64], directory: &DirectoryClient) -> Result<WriteOffSelection, CliError> {
    let known = directory.ring().await?.servers;
    if let Some(id) = servers.iter().find(|id| known.iter().all(|server| server.server_id != **id)) {
        return Err(CliError::refused(format!("there is no file server {id}")).hint("see `ringmaster ring status`"));
    }
    let (mut selection, mut cursor) = (WriteOffSelection::default(), None);
    loop {
        let page = directory.lost_extents(cursor).await?;
        for extent in page.extents.into_iter().filter(|extent| extent.needs_write_off) {
            if !servers.is_empty() && !servers.iter().any(|id| extent.server_ids.contains(id)) {
                continue;
            }
            if let Some(reason) = extent.blocked {
                return Err(CliError::refused(reason).hint("nothing was written off"));
            }
            selection.extents.push(extent.name());
            selection.bytes = selection.bytes.saturating_add(extent.size);
            selection.servers.extend(extent.server_ids);
        }
        cursor = page.next_cursor;
        if cursor.is_none() || selection.extents.len() >= MAX_SELECTED {
            return Ok(WriteOffSelection { has_more: cursor.is_some(), ..selection });
        }
    }
}
