use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;

use super::secret::SecretArgs;
use crate::error::CliError;
use crate::session::{CliSession, parse_duration};
use ringmaster_domain::{ServerUuid, TokenId};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::admin::JoinTokenRequest;
use ringmaster_protocol::api;
use ringmaster_protocol::join::{JoinToken, SignedJoinToken};
use ringmaster_trust::CertificateAuthority;

/// Create a token that lets one new file server join the cluster
///
/// An admin requests it from the cluster. On a directory node, --config or --secret-file creates it offline. Save it
/// in a file that only the file server's user can read, and set `cluster.join_token_file` to that file. The file can
/// be deleted once the server has joined. Until it expires, the token also admits further disks of that server.
#[derive(Debug, clap::Args)]
pub(crate) struct JoinTokenArgs {
    #[command(flatten)]
    secret: SecretArgs,
    /// How long the token is valid, up to 30 days
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = parse_duration)]
    ttl: Duration,
    /// Let the file server with this UUID replace its lost key
    #[arg(long, value_name = "UUID", value_parser = parse_uuid)]
    replace: Option<ServerUuid>,
    /// Write the token to this new file instead of printing it
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

#[derive(Serialize)]
struct JoinTokenOutput<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<&'a SignedJoinToken>,
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<&'a Path>,
    expires_at: &'a str,
}

const MAX_TTL: Duration = Duration::from_secs(30 * 24 * 3600);

pub(super) async fn run(args: JoinTokenArgs, session: &CliSession) -> Result<(), CliError> {
    if !(Duration::from_secs(1)..=MAX_TTL).contains(&args.ttl) {
        return Err(CliError::usage("--ttl must be between 1 second and 30 days"));
    }
    let ttl_ms = u64::try_from(args.ttl.as_millis()).unwrap_or(u64::MAX);
    let (token, expires_at) = match args.secret.read()? {
        Some(ring) => {
            let secret = ring.first();
            let clock = SharedClock::system();
            let ends_ms = clock.wall_ms().saturating_add(ttl_ms);
            let authority = CertificateAuthority::new(secret)?.public();
            let token = JoinToken { authority, id: TokenId(clock.random_u128()), ends_ms, replaces: args.replace };
            (token.sign(secret), api::format_time(ringmaster_domain::WallTime(ends_ms)))
        }
        None => {
            let request = JoinTokenRequest { ttl_ms: Some(ttl_ms), replace: args.replace };
            let response = session.directory()?.join_token(&request).await?;
            (response.token, response.expires_at)
        }
    };
    if let Some(file) = &args.out {
        super::secret::write(file, token.as_str().as_bytes())?;
    }
    let shown = args.out.is_none().then_some(&token);
    let report = JoinTokenOutput { token: shown, file: args.out.as_deref(), expires_at: &expires_at };
    session.out.result(&report, |_| match &args.out {
        Some(file) => format!("{}: a join token for one file server, valid until {expires_at}\n", file.display()),
        None => format!("{}\n", token.as_str()),
    });
    Ok(())
}

fn parse_uuid(text: &str) -> Result<ServerUuid, String> {
    ServerUuid::parse(text).ok_or_else(|| "expected the UUID of a file server: 32 hexadecimal digits".to_owned())
}
