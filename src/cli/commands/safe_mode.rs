use std::io::{IsTerminal, stdin};

use super::trash::confirm;
use crate::error::CliError;
use crate::output::Output;
use crate::session::CliSession;
use crate::table::{human_seconds, human_size};
use ringmaster_protocol::safe_mode::{SafeModeChange, SafeModeResponse};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum SafeModeCommand {
    /// Show whether safe mode is on, why, and which deletions are pending
    #[command(visible_alias = "show")]
    Status,
    /// Stop deleting stored data; reads, writes and repairs continue
    #[command(visible_alias = "enable")]
    On {
        /// A note that the status shows to every user
        #[arg(long)]
        note: Option<String>,
    },
    /// Show what would be deleted, then resume deleting
    ///
    /// This accepts the current index as correct. Only new evidence turns safe mode on again.
    #[command(visible_alias = "disable")]
    Off {
        /// Do not ask for confirmation at a terminal
        #[arg(long, short)]
        yes: bool,
    },
}

pub(super) async fn run(command: SafeModeCommand, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    match command {
        SafeModeCommand::Status => session.out.result(&directory.safe_mode().await?, describe),
        SafeModeCommand::On { note } => {
            session.out.success(&directory.set_safe_mode(&SafeModeChange::on(note)).await?, describe)
        }
        SafeModeCommand::Off { yes } => {
            let before = directory.safe_mode().await?;
            let releases_data = before.on || before.unconfirmed_orphans > 0;
            if releases_data && !yes && stdin().is_terminal() {
                Output::note(describe(&before).trim_end());
                let question = if before.on { "Turn safe mode off?" } else { "Accept the index as correct?" };
                confirm(format!("{question} [y/N]")).await?;
            } else if releases_data && !session.out.json {
                session.out.success(&before, details);
            }
            let after = directory.set_safe_mode(&SafeModeChange::off(&before)).await?;
            session.out.success(&after, |after| headline(after).to_owned());
        }
    }
    Ok(())
}

const fn headline(state: &SafeModeResponse) -> &'static str {
    if state.on { "safe mode is on: no stored data is deleted\n" } else { "safe mode is off\n" }
}

fn describe(state: &SafeModeResponse) -> String {
    headline(state).to_owned() + &details(state)
}

fn details(state: &SafeModeResponse) -> String {
    let causes = state.causes.iter().map(|cause| format!("cause ({}): {}\n", cause.reason, cause.detail));
    let at_least = if state.truncated { "at least " } else { "" };
    let unconfirmed = match state.unconfirmed_orphans {
        0 => String::new(),
        count => format!(
            "{count} of these were stored before a directory node restarted, and are kept. If no file is missing, \
             release them with `ringmaster safe-mode off`.\n"
        ),
    };
    format!(
        "{}{}:\n  {at_least}{} copies of deleted, replaced or moved data\n  \
         {at_least}{} copies ({}) that belong to no file in the index, after a quarantine of {}\n{unconfirmed}",
        causes.collect::<Vec<_>>().concat(),
        if state.on { "to be deleted once safe mode is off" } else { "to be deleted" },
        state.released_copies,
        state.orphans,
        human_size(state.orphan_bytes),
        human_seconds(state.quarantine_ms / 1000),
    )
}
