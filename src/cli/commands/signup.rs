use std::path::PathBuf;

use crate::error::CliError;
use crate::password::PasswordArgs;
use crate::session::CliSession;
use ringmaster_protocol::accounts::SignupRequest;
use ringmaster_protocol::key_ring::KeyRing;
use ringmaster_protocol::setup::SetupCode;

/// Create an account
///
/// The first account of a cluster is its admin. Creating it requires the setup code, which each directory node logs
/// until then, or the cluster secret. `ringmaster serve` creates the first account itself.
#[derive(Debug, clap::Args)]
pub(crate) struct SignupArgs {
    /// The name of the new account
    username: String,
    #[command(flatten)]
    password: PasswordArgs,
    /// The setup code, for the first account
    #[arg(long, value_name = "CODE", conflicts_with_all = ["secret_file", "invite"])]
    setup_code: Option<String>,
    /// The cluster secret file, instead of the setup code
    #[arg(long, value_name = "FILE", conflicts_with = "invite")]
    secret_file: Option<PathBuf>,
    /// An invitation code from an admin
    #[arg(long, value_name = "INVITATION")]
    invite: Option<String>,
}

pub(super) async fn run(args: SignupArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = super::login::anonymous(session, "signing up at")?;
    let setup_code = match &args.secret_file {
        Some(file) => Some(SetupCode::of(KeyRing::read(file)?.first()).to_string()),
        None => args.setup_code,
    };
    let password = args.password.password(true).await?;
    let signup = SignupRequest { username: args.username, password, setup_code, invite: args.invite };
    let account = directory.signup(&signup).await?;
    session.out.success(&account, |account| format!("signed up {} (user {})\n", account.username, account.user_id));
    Ok(())
}
