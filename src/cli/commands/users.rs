use crate::error::CliError;
use crate::output::Output;
use crate::session::Session;
use crate::table::{Table, human_size};
use ringmaster_client::{Directory, Page};
use ringmaster_platform::shell::quote;
use ringmaster_protocol::accounts::{RemoveUser, SetUser, UserCode};
use ringmaster_protocol::versions::UserInfo;

/// List or manage user accounts (admins)
///
/// Without a subcommand, lists the accounts with their usage and quotas.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// List the accounts (the default)
    #[command(visible_alias = "ls")]
    List,
    /// Show one account
    Show {
        /// Account name
        username: String,
    },
    /// Create an account, and print a one-time code with which its user sets a password
    #[command(visible_alias = "create")]
    Add {
        /// Account name
        username: String,
    },
    /// End the sessions of an account and block its logins; files and shares are kept
    Disable {
        /// Account name
        username: String,
    },
    /// Enable a disabled account
    Enable {
        /// Account name
        username: String,
    },
    /// Invalidate the password, and print a one-time code with which the user sets a new one
    Reset {
        /// Account name
        username: String,
    },
    /// Grant the admin role
    Promote {
        /// Account name
        username: String,
    },
    /// Revoke the admin role
    Demote {
        /// Account name
        username: String,
    },
    /// Delete an account; its files go to the --heir, or to your trash
    #[command(visible_aliases = ["rm", "delete"])]
    Remove {
        /// Account name
        username: String,
        /// User who receives the files, in a directory named after the deleted account
        #[arg(long, value_name = "USERNAME")]
        heir: Option<String>,
    },
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    let set = |username: String, disabled: Option<bool>, admin: Option<bool>| SetUser { username, disabled, admin };
    let set = match args.command {
        None | Some(Command::List) => return list(&directory, session).await,
        Some(Command::Show { username }) => {
            let user = directory.user(&username).await?;
            session.out.answer(&user, |user| describe(std::slice::from_ref(user), true));
            return Ok(());
        }
        Some(Command::Add { username }) => {
            print_code(&directory.add_user(&username).await?, &directory, session).await;
            return Ok(());
        }
        Some(Command::Reset { username }) => {
            print_code(&directory.reset_user(&username).await?, &directory, session).await;
            return Ok(());
        }
        Some(Command::Remove { username, heir }) => {
            directory.remove_user(&RemoveUser { username, heir }).await?;
            let told = "the account is being deleted; `ringmaster users` lists it until its files are transferred\n";
            session.out.done(&serde_json::json!({}), |_| told.to_owned());
            return Ok(());
        }
        Some(Command::Disable { username }) => set(username, Some(true), None),
        Some(Command::Enable { username }) => set(username, Some(false), None),
        Some(Command::Promote { username }) => set(username, None, Some(true)),
        Some(Command::Demote { username }) => set(username, None, Some(false)),
    };
    let user = directory.set_user(&set).await?;
    session.out.done(&user, |user| format!("{}{}\n", user.username, standing(user)));
    Ok(())
}

async fn print_code(code: &UserCode, directory: &Directory, session: &Session) {
    session.out.answer(code, |code| format!("{}\n", code.code));
    if session.out.shows_progress() {
        let UserCode { username, code, expires_at } = code;
        Output::note(format_args!(
            "Send this one-time code to {username}. It expires at {expires_at}.\n\
             To choose a password, they enter the code on the login page, or run:\n  {} login {} --code {code}",
            command_for_others(directory).await,
            quote(username)
        ));
    }
}

/// The start of a command line for a user who has no login yet. It cannot fail, because it follows a completed change.
pub(super) async fn command_for_others(directory: &Directory) -> String {
    let url = directory.public_url().await;
    format!("ringmaster --url {}", url.map_or_else(|_| "URL".to_owned(), |url| url.origin().ascii_serialization()))
}

/// Describes an account's role and state, with a leading space. Empty for an ordinary account.
fn standing(user: &UserInfo) -> String {
    let mut said = Vec::new();
    if user.admin {
        said.push("admin".to_owned());
    }
    match &user.heir {
        Some(heir) => said.push(format!("being deleted, files go to {heir}")),
        None if user.disabled => said.push("disabled".to_owned()),
        None => {}
    }
    if said.is_empty() { String::new() } else { format!(" {}", said.join(", ")) }
}

async fn list(directory: &Directory, session: &Session) -> Result<(), CliError> {
    let mut page = Page::default();
    loop {
        let is_first = page.cursor.is_none();
        let users = directory.users(&page).await?;
        session.out.answer(&users, |users| describe(&users.users, is_first));
        match users.next_cursor {
            Some(cursor) if !session.out.is_closed() => page.cursor = Some(cursor),
            _ => return Ok(()),
        }
    }
}

fn describe(users: &[UserInfo], is_first: bool) -> String {
    const RIGHT: &[bool] = &[true, false, true, true, true, true];
    let mut table = if is_first {
        Table::with_titles(RIGHT, &["ID", "NAME", "USED", "QUOTA", "FILES", "LIMIT", "CREATED"])
    } else {
        Table::new(RIGHT)
    };
    let bound = |most: u64, shown: fn(u64) -> String| if most == 0 { "none".to_owned() } else { shown(most) };
    for user in users {
        let usage = &user.usage;
        table.row(vec![
            user.user_id.to_string(),
            user.username.clone(),
            human_size(usage.bytes),
            bound(usage.max_bytes, human_size),
            usage.files.to_string(),
            bound(usage.max_files, |most| most.to_string()),
            user.created_at.clone(),
            standing(user).trim_start().to_owned(),
        ]);
    }
    table.render()
}
