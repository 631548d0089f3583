use crate::error::CliError;
use crate::session::CliSession;
use crate::table::TextTable;

/// List your locks
#[derive(Debug, clap::Args)]
pub(crate) struct LocksArgs {
    #[command(subcommand)]
    _list: Option<super::ls::ListOnlyCommand>,
}

pub(super) async fn run(_: LocksArgs, session: &CliSession) -> Result<(), CliError> {
    let locks = session.directory()?.locks().await?;
    session.out.result(&locks, |list| {
        let mut table = TextTable::with_titles(&[true, true], &["FILE ID", "FENCE", "EXPIRES", "PATH"]);
        for lock in &list.locks {
            table.row(vec![
                lock.file_id.to_string(),
                lock.fence.to_string(),
                lock.expires_at.clone(),
                lock.path.clone(),
            ]);
        }
        table.render()
    });
    Ok(())
}
