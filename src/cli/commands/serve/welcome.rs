//! The last steps of starting `serve`: the signup mode, the first account, and the message with the next commands.

use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;
use url::Url;

use super::certificate::SelfIssuedCertificate;
use super::first_start::{ADMIN, FirstStartSetup};
use super::folder::{SECRET, ServeFolder, remove_marker};
use crate::error::CliError;
use crate::output::Output;
use ringmaster_client::{ClientTimeouts, DirectoryClient};
use ringmaster_config::{BaseUrl, DirectoryConfig};
use ringmaster_directory::node::DirectoryNode;
use ringmaster_domain::terms::SignupMode;
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::shell::{quote, quote_path};
use ringmaster_protocol::accounts::SignupRequest;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_protocol::setup::SetupCode;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Interval between attempts to change the policy.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The longest wait for a new address or a new file server to be recorded, which takes about a second. If it fails, the
/// servers log why.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Serialize)]
struct StartupMessage {
    url: String,
    s3: Option<String>,
    /// The CA that clients must trust, if the certificate is the cluster's own.
    #[serde(skip_serializing_if = "Option::is_none")]
    ca_file: Option<PathBuf>,
    /// The value of `--join` on other machines.
    join: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    username: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    password: Option<String>,
    signup_mode: Option<&'static str>,
}

pub(super) async fn wait_for_logins(node: &DirectoryNode) {
    while !node.accepts_logins() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Whether the cluster still records an earlier address for this node. Logins, file servers and joining machines
/// receive the recorded address.
pub(super) fn has_moved(config: &DirectoryConfig, node: &DirectoryNode) -> bool {
    node.url().is_some_and(|recorded| recorded != config.node.advertise().as_str())
}

pub(super) async fn wait_for_address(config: &DirectoryConfig, node: &DirectoryNode) {
    let recorded = async {
        while has_moved(config, node) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    drop(tokio::time::timeout(SETTLE_TIMEOUT, recorded).await);
}

/// Waits until the file server at `url` has registered. Only then does the cluster count a new machine and raise its
/// number of copies, so an earlier `status` would report the health of the smaller cluster.
pub(super) async fn wait_for_file_server(node: &DirectoryNode, url: &str) {
    let registered = async {
        while !node.has_file_server_at(url).await {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    drop(tokio::time::timeout(SETTLE_TIMEOUT, registered).await);
}

/// Makes signups require an invitation when this server first listens on a non-loopback address, unless an admin has
/// chosen a signup mode.
pub(super) async fn restrict_signups(
    folder: &ServeFolder,
    config: &DirectoryConfig,
    node: &DirectoryNode,
) -> Result<(), CliError> {
    if !is_newly_exposed(folder, config) {
        return Ok(());
    }
    // Retry until a leader accepts the change. Waiting is safe, because nobody can sign up without a leader either.
    while let Err(error) = node.default_to_invitations().await {
        tracing::debug!(?error, "the signup mode is not set yet");
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    remove_marker(&folder.local_only())
}

pub(super) fn is_newly_exposed(folder: &ServeFolder, config: &DirectoryConfig) -> bool {
    !is_local(config) && folder.local_only().exists()
}

fn is_local(config: &DirectoryConfig) -> bool {
    config.node.listen.ip().to_canonical().is_loopback()
}

/// Creates the first account if there is none, and prints the start message.
pub(super) async fn print(
    folder: &ServeFolder,
    (config, node): (&DirectoryConfig, &DirectoryNode),
    secret: &ClusterSecret,
    certificate: Option<&SelfIssuedCertificate>,
    first_start: &FirstStartSetup,
    out: &Output,
) -> Result<(), CliError> {
    let url = config.node.advertise().as_str().to_owned();
    let registered = async {
        while folder.unclaimed().exists() && !node.has_file_server().await {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    drop(tokio::time::timeout(SETTLE_TIMEOUT, registered).await);
    let ca_file = certificate.map(SelfIssuedCertificate::ca_file);
    let (mut username, mut password) = (None, None);
    if folder.unclaimed().exists() {
        let parsed: Url = url.parse().map_err(|error: url::ParseError| CliError::usage(error.to_string()))?;
        let directory =
            DirectoryClient::with_authority(vec![parsed], None, ClientTimeouts::default(), ca_file.as_deref())?;
        let chosen = first_start.password.clone().unwrap_or_else(random_password);
        username = create_admin(&directory, secret, &chosen).await?.then_some(ADMIN);
        // A generated password must be printed even if this fails.
        if let Err(error) = first_start.apply(directory, &chosen, config.s3.retention).await {
            Output::note(&error);
        }
        remove_marker(&folder.unclaimed())?;
        password = Some(chosen).filter(|_| username.is_some() && first_start.password.is_none());
    }
    let welcome = StartupMessage {
        url,
        s3: s3_url(config),
        ca_file,
        join: config.node.peer_advertise().as_str().to_owned(),
        username,
        password,
        signup_mode: node.signup_mode().await.ok().map(|mode| match mode {
            SignupMode::Open => "open",
            SignupMode::Invite => "invite",
            SignupMode::Closed => "closed",
        }),
    };
    out.result(&welcome, |welcome| describe(welcome, folder, config));
    Ok(())
}

/// Returns the S3 URL. It uses the peer URL's host name if both listen on the same address, because the certificate has
/// only that name.
fn s3_url(config: &DirectoryConfig) -> Option<String> {
    let (listen, peer) = (config.s3.listen?, config.node.peer_advertise());
    let url = BaseUrl::of(listen, config.tls().is_some()).as_str().to_owned();
    let host = peer.as_str().trim_start_matches("https://").rsplit_once(':');
    Some(match host.filter(|_| listen.ip() == config.node.peer_listen.ip()) {
        Some((host, _)) => url.replace(&listen.to_string(), &format!("{host}:{}", listen.port())),
        None => url,
    })
}

fn describe(welcome: &StartupMessage, folder: &ServeFolder, config: &DirectoryConfig) -> String {
    let StartupMessage { url, .. } = welcome;
    let mut text = format!("Ringmaster is running. Data folder: {}\n\n", folder.path().display());
    let mut line = |label: &str, value: &str| text += &format!("{label:15}{value}\n");
    line("Web page", url);
    if let Some(password) = &welcome.password {
        line("Username", ADMIN);
        line("Password", password);
        line("", "It is shown only once. Change it with: ringmaster passwd");
    } else if welcome.username.is_some() {
        line("Username", ADMIN);
        line("Password", "As set in the environment.");
    } else {
        line("Lost password", &format!("ringmaster admin-reset {ADMIN} --config {}", quote_path(folder.directory())));
    }
    let trust = welcome.ca_file.as_ref().map(|file| format!(" --ca-file {}", quote_path(file))).unwrap_or_default();
    line("Command line", &format!("ringmaster login {ADMIN} --url {}{trust}", quote(url)));
    line("", "ringmaster status");
    if welcome.ca_file.is_some() {
        let note = "Issued by the cluster's own CA. Browsers warn once per machine; other clients need the CA file.";
        line("Certificate", note);
    }
    line("WebDAV", &format!("{url}/dav/"));
    if let Some(s3) = &welcome.s3 {
        line("S3", s3);
    }
    line("", "WebDAV and S3 need an access key: ringmaster key create NAME");
    if is_local(config) {
        line("Network", "Only this machine can connect. To allow others, stop the server and run:");
        line("", &format!("ringmaster serve {} --at ADDRESS", quote_path(folder.path())));
    } else {
        match welcome.signup_mode {
            Some("open") => {
                line("Signups", "Open to anyone who can reach this server. To require invitations, run:");
                line("", "ringmaster policy set signup_mode=invite");
            }
            Some("invite") => line("Signups", "By invitation only. Invite a user with: ringmaster invite create"),
            Some(_) => line("Signups", "Closed. Add a user with: ringmaster users add NAME"),
            None => {}
        }
    }
    if !config.node.peer_listen.ip().to_canonical().is_loopback() {
        let (secret, join) = (config.cluster.secret_file.display(), quote(&welcome.join));
        let insecure = if config.tls().is_none() { " --insecure" } else { "" };
        line("Add a machine", &format!("Copy {secret} to it (mode 600), then run there:"));
        line("", &format!("ringmaster serve DIR --at ADDRESS{insecure} --join {join} --secret-file {SECRET}"));
    }
    text + "\nPress Ctrl-C to stop. The same command starts it again.\n"
}

fn random_password() -> String {
    let digits = format!("{:032x}", SharedClock::system().random_u128());
    [&digits[..5], &digits[5..10], &digits[10..15], &digits[15..20]].join("-")
}

/// Creates the first account. Returns `false` if there already is one.
async fn create_admin(directory: &DirectoryClient, secret: &ClusterSecret, password: &str) -> Result<bool, CliError> {
    let setup_code = Some(SetupCode::of(secret).to_string());
    let signup = SignupRequest { username: ADMIN.to_owned(), password: password.to_owned(), setup_code, invite: None };
    match directory.signup(&signup).await {
        Ok(_) => Ok(true),
        // An interrupted start or a browser signup has already created the first account.
        Err(error) if matches!(error.code(), Some(Code::AlreadyExists | Code::Forbidden)) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
