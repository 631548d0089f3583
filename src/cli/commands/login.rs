use crate::credentials::{CredentialsFile, SavedLogin, VERSION};
use crate::error::CliError;
use crate::output::Output;
use crate::password::PasswordArgs;
use crate::session::{CLEANUP_TIMEOUT, CliSession, MEMBERS_TIMEOUT};
use ringmaster_client::DirectoryClient;
use ringmaster_protocol::problem::Code;

/// Log in and save the session for later commands
///
/// The token is saved in ringmaster/credentials.json under $XDG_CONFIG_HOME or ~/.config, readable only by you. The
/// cluster's nodes are saved with it, so commands fail over between them. Commands without a URL use the last login.
///
/// RINGMASTER_TOKEN overrides the saved login. With --profile NAME, the login is saved under that name; select it with
/// the same option or with RINGMASTER_PROFILE.
#[derive(Debug, clap::Args)]
pub(crate) struct LoginArgs {
    /// The name of your account
    username: String,
    #[command(flatten)]
    password: PasswordArgs,
    /// A one-time code from an admin; the password that you enter becomes your new password
    #[arg(long, value_name = "CODE")]
    code: Option<String>,
    /// Print the token, for RINGMASTER_TOKEN or an Authorization header
    #[arg(long)]
    print_token: bool,
}

/// Returns a client for a command that sends a password. If the user has named no cluster, prints which one receives
/// the password.
pub(super) fn anonymous(session: &CliSession, action: &str) -> Result<DirectoryClient, CliError> {
    let has_urls = session.has_urls();
    let directory = session.anonymous()?;
    if let Some(url) = session.urls().first().filter(|_| !has_urls && session.out.shows_progress()) {
        Output::note(format_args!("note: {action} {}", url.as_str().trim_end_matches('/')));
    }
    Ok(directory)
}

pub(super) async fn run(args: LoginArgs, session: &CliSession) -> Result<(), CliError> {
    let has_urls = session.has_urls();
    let directory = anonymous(session, "logging in to")?;
    let file = CredentialsFile::for_user()?;
    file.check_usable()?;
    let ca_file = session.ca_file()?;
    let password = args.password.password(args.code.is_some()).await?;
    let response = match &args.code {
        Some(code) => directory.login_by_code(&args.username, code, password).await,
        None => directory.login(&args.username, &password).await,
    };
    let login = match response.map_err(CliError::from) {
        // The default hint for this error is to log in, which would not help here.
        Err(error) if error.is(Code::Unauthenticated) => return Err(error.without_hints()),
        result => result?,
    };
    let directory = directory.with_token(Some(login.token.clone()))?;
    let saved = SavedLogin {
        version: VERSION,
        profile: session.profile().map(str::to_owned),
        urls: session.urls().to_vec(),
        username: args.username.clone(),
        token: login.token.clone(),
        expires_at: login.expires_at.clone(),
        ca_file,
        cluster: directory.current_cluster(MEMBERS_TIMEOUT).await,
    };
    if let Err(error) = file.save(saved) {
        // The token could not be saved, so end its session.
        drop(tokio::time::timeout(CLEANUP_TIMEOUT, directory.logout()).await);
        return Err(error);
    }
    if !has_urls && session.profile().is_none() {
        for token in crate::default_url::superseded(session.urls(), &file.all()?) {
            file.forget(token)?;
        }
    }
    if args.print_token {
        session.out.result(&login, |login| format!("{}\n", login.token));
    } else {
        let output = serde_json::json!({ "user_id": login.user_id, "expires_at": login.expires_at });
        session.out.success(&output, |_| format!("logged in as {} until {}\n", args.username, login.expires_at));
    }
    if session.env_token().is_some() {
        Output::note("note: commands use RINGMASTER_TOKEN; unset it to use this login");
    }
    Ok(())
}
