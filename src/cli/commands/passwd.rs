use crate::error::CliError;
use crate::password::PasswordArgs;
use crate::session::CliSession;
use ringmaster_protocol::accounts::ChangePasswordRequest;

/// Change your password and end your other sessions
///
/// The current password is read from RINGMASTER_OLD_PASSWORD or from a prompt.
#[derive(Debug, clap::Args)]
pub(crate) struct PasswdArgs {
    #[command(flatten)]
    password: PasswordArgs,
}

pub(super) async fn run(args: PasswdArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    let old_password = PasswordArgs::old().await?;
    let new_password = args.password.password(true).await?;
    directory.change_password(&ChangePasswordRequest { old_password, new_password }).await?;
    session.out.result(&serde_json::json!({}), |_| "password changed; your other sessions have ended\n".to_owned());
    Ok(())
}
