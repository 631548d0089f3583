use super::secret::{OperatorArgs, wrong_secret_hint};
use crate::error::CliError;
use crate::password::PasswordArgs;
use crate::session::CliSession;
use ringmaster_protocol::accounts::AdminResetRequest;

/// Reset a password and grant the admin role, using the cluster secret
///
/// Use this when no admin can log in. It needs no login, because the cluster secret gives full control of the cluster.
#[derive(Debug, clap::Args)]
pub(crate) struct AdminResetArgs {
    /// An existing account
    username: String,
    #[command(flatten)]
    operator: OperatorArgs,
    #[command(flatten)]
    password: PasswordArgs,
}

pub(super) async fn run(args: AdminResetArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = args.operator.client(session)?;
    let password = args.password.password(true).await?;
    let account = directory
        .reset_admin(&AdminResetRequest { username: args.username, password })
        .await
        .map_err(wrong_secret_hint)?;
    let describe = |account: &ringmaster_protocol::api::AccountResponse| {
        format!("{} is now an admin with the new password; log in with: ringmaster login {0}\n", account.username)
    };
    session.out.result(&account, describe);
    Ok(())
}
