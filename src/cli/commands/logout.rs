use crate::credentials::CredentialsFile;
use crate::error::CliError;
use crate::output::Output;
use crate::session::CliSession;
use ringmaster_protocol::problem::Code;

/// Log out and delete the saved session
///
/// Ends the session of --profile if given, otherwise that of RINGMASTER_TOKEN if set, otherwise the saved login.
#[derive(Debug, clap::Args)]
pub(crate) struct LogoutArgs {}

pub(super) async fn run(_: LogoutArgs, session: &CliSession) -> Result<(), CliError> {
    let directory = session.directory()?;
    match directory.logout().await.map_err(CliError::from) {
        // The session has expired or was ended elsewhere. Only the saved token remains to be deleted.
        Err(error) if error.is(Code::Unauthenticated) => {}
        result => result?,
    }
    if let (Some(token), Ok(file)) = (session.token(), CredentialsFile::for_user()) {
        file.forget(&token)?;
    }
    if session.env_token().is_some() {
        Output::note(
            "note: this ended the session of RINGMASTER_TOKEN; unset it, and log out again to end a saved login",
        );
    }
    Ok(())
}
