use crate::error::CliError;
use crate::session::CliSession;
use crate::table::TextTable;
use ringmaster_protocol::accounts::{AuditEntryList, AuditQuery};

/// Show the audit log, oldest entry first (admins)
///
/// It records changes to accounts and permissions, broken locks, deletions and administrative operations, with the
/// user and client address. Each entry contains the hash of the previous one, and the leader logs the newest hash
/// every hour.
#[derive(Debug, clap::Args)]
pub(crate) struct AuditArgs {
    /// Start at this entry number
    #[arg(long, global = true, value_name = "NUMBER")]
    from: Option<u64>,
    #[command(subcommand)]
    _list: Option<super::ls::ListOnlyCommand>,
}

pub(super) async fn run(args: AuditArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let mut query = AuditQuery { from: args.from, limit: Some(1000) };
    loop {
        let page = directory.audit(&query).await?;
        session.out.result(&page, describe);
        match page.next {
            Some(next) if !session.out.is_closed() => query.from = Some(next),
            _ => return Ok(()),
        }
    }
}

fn describe(page: &AuditEntryList) -> String {
    let mut table = TextTable::new(&[true]);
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
