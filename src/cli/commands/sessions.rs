use crate::error::CliError;
use crate::session::CliSession;
use crate::table::TextTable;
use ringmaster_protocol::accounts::{EndSessionsRequest, SessionList};

/// List or end your login sessions
#[derive(Debug, clap::Args)]
#[group(multiple = false)]
pub(crate) struct SessionsArgs {
    /// End the session with this ID
    #[arg(long, value_name = "ID")]
    end: Option<String>,
    /// End all sessions except the current one
    #[arg(long)]
    end_others: bool,
    /// End all sessions, including the current one
    #[arg(long)]
    end_all: bool,
    #[command(subcommand)]
    action: Option<SessionsCommand>,
}

#[derive(Debug, clap::Subcommand)]
enum SessionsCommand {
    /// List your sessions (the default)
    #[command(visible_alias = "ls")]
    List,
    /// End a session
    #[command(visible_aliases = ["end", "rm", "remove", "delete"])]
    Revoke {
        /// Session ID, as shown by `sessions list`
        id: String,
    },
}

pub(super) async fn run(args: SessionsArgs, session: &CliSession) -> Result<(), CliError> {
    let has_option = args.end.is_some() || args.end_others || args.end_all;
    let session_id = match args.action {
        None => args.end,
        Some(_) if has_option => return Err(CliError::usage("give either an --end option or a subcommand, not both")),
        Some(SessionsCommand::List) => None,
        Some(SessionsCommand::Revoke { id }) => Some(id),
    };
    let directory = session.directory()?;
    if session_id.is_none() && !has_option {
        session.out.result(&directory.sessions().await?, describe);
        return Ok(());
    }
    let end = EndSessionsRequest { session_id, others: args.end_others, all: args.end_all };
    directory.end_sessions(&end).await?;
    session.out.result(&serde_json::json!({}), |_| String::new());
    Ok(())
}

fn describe(sessions: &SessionList) -> String {
    let mut table = TextTable::with_titles(&[], &["ID", "CREATED", "LAST USED", "EXPIRES", "ADDRESS", "CLIENT"]);
    for session in &sessions.sessions {
        let client = if session.current { format!("{} (current)", session.agent) } else { session.agent.clone() };
        table.row(vec![
            session.session_id.clone(),
            session.created_at.clone(),
            session.seen_at.clone(),
            session.expires_at.clone(),
            session.from.clone(),
            client,
        ]);
    }
    table.render()
}
