use std::time::Duration;

use crate::error::CliError;
use crate::output::Output;
use crate::session::{CliSession, parse_duration};
use crate::table::TextTable;
use ringmaster_protocol::accounts::InviteList;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum InviteCommand {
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

pub(super) async fn run(command: InviteCommand, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    match command {
        InviteCommand::Make { ttl } => {
            let created = directory.make_invite(Some(u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX))).await?;
            session.out.result(&created, |created| format!("{}\n", created.invite));
            if session.out.shows_progress() {
                Output::note(format_args!(
                    "Send this invitation to the new user. It creates one account and expires at {}.\n\
                     They can enter it on the sign-up page, or run:\n  {} signup USERNAME --invite {}",
                    created.expires_at,
                    super::users::command_for_others(&directory).await,
                    created.invite
                ));
            }
        }
        InviteCommand::Ls => session.out.result(&directory.invites().await?, describe),
        InviteCommand::Revoke { id } => {
            directory.revoke_invite(&id).await?;
            session.out.result(&serde_json::json!({}), |_| String::new());
        }
    }
    Ok(())
}

fn describe(invites: &InviteList) -> String {
    let mut table = TextTable::with_titles(&[], &["ID", "CREATED BY", "EXPIRES"]);
    for invite in &invites.invites {
        table.row(vec![invite.invite_id.clone(), invite.made_by.clone(), invite.expires_at.clone()]);
    }
    table.render()
}
