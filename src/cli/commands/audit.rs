use crate::error::CliError;
use crate::session::Session;
use crate::table::Table;
use ringmaster_protocol::accounts::{Audit, AuditQuery};

/// Show the audit log, oldest entry first (admins)
///
/// It records changes to accounts and permissions, broken locks, deletions and administrative operations, with the
/// user and client address. Each entry contains the hash of the previous one, and the leader logs the newest hash
/// every hour.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Start at this entry number
    #[arg(long, global = true, value_name = "NUMBER")]
    from: Option<u64>,
    #[command(subcommand)]
    _list: Option<super::ls::OnlyList>,
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    let mut query = AuditQuery { from: args.from, limit: Some(1000) };
    loop {
        let page = directory.audit(&query).await?;
        session.out.answer(&page, describe);
        match page.next {
            Some(next) if !session.out.is_closed() => query.from = Some(next),
            _ => return Ok(()),
        }
    }
}

fn describe(page: &Audit) -> String {
    let mut table = Table::new(&[true]);
    for entry in &page.entries {
        table.row(vec![
            entry.number.to_string(),
            entry.at.clone(),
            entry.by.clone().unwrap_or_else(|| "(operator)".to_owned()),
            entry.from.clone(),
            entry.what.clone(),
            entry.on.clone(),
            entry.detail.clone(),
        ]);
    }
    table.render()
}
