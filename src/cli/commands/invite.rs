use std::time::Duration;

use crate::error::CliError;
use crate::output::Output;
use crate::session::{Session, parse_duration};
use crate::table::Table;
use ringmaster_protocol::accounts::Invites;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Create an invitation and print its code, which is shown only once
    #[command(visible_aliases = ["create", "add"])]
    Make {
        /// How long the invitation is valid, from 1m to 30days
        #[arg(long, value_name = "DURATION", default_value = "7days", value_parser = parse_duration)]
        ttl: Duration,
    },
    /// List pending invitations
    #[command(visible_alias = "list")]
    Ls,
    /// Revoke an unused invitation
    #[command(visible_aliases = ["rm", "remove", "delete"])]
    Revoke {
        /// Invitation ID, as shown by `invite list`
        id: String,
    },
}

pub(super) async fn run(command: Command, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    match command {
        Command::Make { ttl } => {
            let made = directory.make_invite(Some(u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX))).await?;
            session.out.answer(&made, |made| format!("{}\n", made.invite));
            if session.out.shows_progress() {
                Output::note(format_args!(
                    "Send this invitation to the new user. It creates one account and expires at {}.\n\
                     They can enter it on the sign-up page, or run:\n  {} signup USERNAME --invite {}",
                    made.expires_at,
                    super::users::command_for_others(&directory).await,
                    made.invite
                ));
            }
        }
        Command::Ls => session.out.answer(&directory.invites().await?, describe),
        Command::Revoke { id } => {
            directory.revoke_invite(&id).await?;
            session.out.answer(&serde_json::json!({}), |_| String::new());
        }
    }
    Ok(())
}

fn describe(invites: &Invites) -> String {
    let mut table = Table::with_titles(&[], &["ID", "CREATED BY", "EXPIRES"]);
    for invite in &invites.invites {
        table.row(vec![invite.invite_id.clone(), invite.made_by.clone(), invite.expires_at.clone()]);
    }
    table.render()
}
