use crate::error::CliError;
use crate::password::PasswordArgs;
use crate::session::Session;
use ringmaster_protocol::accounts::ChangePassword;

/// Change your password and end your other sessions
///
/// The current password is read from RINGMASTER_OLD_PASSWORD or from a prompt.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    password: PasswordArgs,
}

pub(super) async fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let directory = session.directory()?;
    let old_password = PasswordArgs::old().await?;
    let new_password = args.password.password(true).await?;
    directory.change_password(&ChangePassword { old_password, new_password }).await?;
    session.out.answer(&serde_json::json!({}), |_| "password changed; your other sessions have ended\n".to_owned());
    Ok(())
}
