use std::path::PathBuf;

use crate::error::CliError;
use crate::session::CliSession;
use ringmaster_protocol::key_ring::KeyRing;
use ringmaster_protocol::setup::SetupCode;

/// Print the setup code needed to create the first account
///
/// The code is derived from the cluster secret, without contacting a node. It stops working once an account exists.
#[derive(Debug, clap::Args)]
pub(crate) struct SetupCodeArgs {
    /// File that contains the cluster secret
    #[arg(long, value_name = "FILE")]
    secret_file: PathBuf,
}

pub(super) fn run(args: &SetupCodeArgs, session: &CliSession) -> Result<(), CliError> {
    let code = SetupCode::of(KeyRing::read(&args.secret_file)?.first()).to_string();
    session.out.result(&serde_json::json!({ "setup_code": code }), |_| format!("{code}\n"));
    Ok(())
}
