use crate::error::CliError;
use crate::session::Session;
use crate::table::Table;

/// List your locks
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    _list: Option<super::ls::OnlyList>,
}

pub(super) async fn run(_: Args, session: &Session) -> Result<(), CliError> {
    let locks = session.directory()?.locks().await?;
    session.out.answer(&locks, |held| {
        let mut table = Table::with_titles(&[true, true], &["FILE ID", "FENCE", "EXPIRES", "PATH"]);
        for lock in &held.locks {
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
