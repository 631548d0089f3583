use super::secret::{OperatorArgs, strangers_hint};
use crate::error::CliError;
use crate::password::PasswordArgs;
use crate::session::Session;
use ringmaster_protocol::accounts::AdminReset;

/// Reset a password and grant the admin role, using the cluster secret
///
/// Use this when no admin can log in. It needs no login, because the cluster secret gives full control of the cluster.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// An existing account
    username: String,
    #[command(flatten)]
    operator: OperatorArgs,
    #[command(flatten)]
    password: PasswordArgs,
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = args.operator.client(session)?;
    let password = args.password.password(true).await?;
    let account =
        directory.reset_admin(&AdminReset { username: args.username, password }).await.map_err(strangers_hint)?;
    let told = |account: &ringmaster_protocol::api::Account| {
        format!("{} is now an admin with the new password; log in with: ringmaster login {0}\n", account.username)
    };
    session.out.answer(&account, told);
    Ok(())
}
