use crate::error::CliError;
use crate::session::Session;
use crate::table::Table;
use ringmaster_protocol::accounts::{EndSessions, Sessions};

/// List or end your login sessions
#[derive(Debug, clap::Args)]
#[group(multiple = false)]
pub(crate) struct Args {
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
    action: Option<Action>,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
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

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let has_option = args.end.is_some() || args.end_others || args.end_all;
    let session_id = match args.action {
        None => args.end,
        Some(_) if has_option => return Err(CliError::usage("give either an --end option or a subcommand, not both")),
        Some(Action::List) => None,
        Some(Action::Revoke { id }) => Some(id),
    };
    let directory = session.directory()?;
    if session_id.is_none() && !has_option {
        session.out.answer(&directory.sessions().await?, describe);
        return Ok(());
    }
    let end = EndSessions { session_id, others: args.end_others, all: args.end_all };
    directory.end_sessions(&end).await?;
    session.out.answer(&serde_json::json!({}), |_| String::new());
    Ok(())
}

fn describe(sessions: &Sessions) -> String {
    let mut table = Table::with_titles(&[], &["ID", "CREATED", "LAST USED", "EXPIRES", "ADDRESS", "CLIENT"]);
    for session in &sessions.sessions {
        let by = if session.current { format!("{} (current)", session.agent) } else { session.agent.clone() };
        table.row(vec![
            session.session_id.clone(),
            session.created_at.clone(),
            session.seen_at.clone(),
            session.expires_at.clone(),
            session.from.clone(),
            by,
        ]);
    }
    table.render()
}
