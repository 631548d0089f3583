//! State that all commands share: the global options, and the client that is built from them.

use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::{Duration, Instant};

use clap::Args;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use url::Url;

use super::credentials::{CredentialsFile, SavedLogin};
use super::default_url::{self, CommandCredential, LOCAL_CLUSTER, LOCAL_SERVE};
use super::error::CliError;
use super::output::Output;
use ringmaster_client::{ClientTimeouts, DirectoryClient};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::key_ring::KeyRing;
use ringmaster_trust::{CertificateAuthority, MemberCredentials, MemberIdentity};

const MAX_PROFILE_BYTES: usize = 64;
const URL_HINT: &str = "expected http://host:port or https://host:port";
/// The variable whose token overrides the saved login.
const TOKEN_VARIABLE: &str = "RINGMASTER_TOKEN";
/// Timeout for fetching and verifying the cluster's members: a few round trips on a slow network.
pub(super) const MEMBERS_TIMEOUT: Duration = Duration::from_secs(2);
/// How many saved logins an unknown URL is compared with. Each costs one request.
const MAX_LOGINS_TRIED: usize = 8;
/// How long a command without a URL waits for a local server that a script has only just started.
const STARTUP_GRACE: Duration = Duration::from_secs(2);
const STARTUP_POLL: Duration = Duration::from_millis(100);
/// The exit code of `status` for a degraded cluster, and of `doctor` for warnings.
pub(super) const EXIT_DEGRADED: u8 = 4;

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Global options")]
pub(super) struct GlobalArgs {
    /// URLs of directory nodes, separated by commas; one is enough to find the others
    ///
    /// Without a URL, commands use the last login, then a local `ringmaster serve` on port 7400.
    /// A development cluster that is running at the default below comes first.
    #[arg(
        long = "url",
        global = true,
        env = "RINGMASTER_URL",
        hide_env_values = true,
        value_name = "URL,…",
        value_delimiter = ',',
        default_value = LOCAL_CLUSTER,
        value_parser = parse_url
    )]
    pub(super) urls: Vec<Url>,

    /// CA certificate (PEM) to trust in addition to the system's; `login` remembers it
    #[arg(long, global = true, env = "RINGMASTER_CA_FILE", hide_env_values = true, value_name = "FILE")]
    pub(super) ca_file: Option<PathBuf>,

    /// Use a named login and its URLs (create one with: ringmaster --profile NAME login …)
    #[arg(
        long,
        global = true,
        env = "RINGMASTER_PROFILE",
        hide_env_values = true,
        value_name = "NAME",
        value_parser = parse_profile
    )]
    pub(super) profile: Option<String>,

    /// Do not print progress or success messages
    #[arg(short, long, global = true)]
    pub(super) quiet: bool,

    /// Print results as JSON, one document per line
    #[arg(long, global = true)]
    pub(super) json: bool,

    /// How long to keep retrying without progress
    #[arg(long, global = true, value_name = "DURATION", default_value = "30s", value_parser = parse_duration)]
    pub(super) timeout: Duration,

    /// Whether `--url` itself was given, rather than the variable or nothing.
    #[arg(skip)]
    pub(super) urls_named: bool,

    /// Whether neither `--url` nor its variable was given.
    #[arg(skip)]
    pub(super) urls_are_default: bool,

    /// Whether `--timeout` was given.
    #[arg(skip)]
    pub(super) timeout_named: bool,
}

/// How long an interrupted command may spend cleaning up. It is short, because the user is waiting for the exit.
pub(super) const CLEANUP_TIMEOUT: Duration = Duration::from_secs(3);

/// One run of a command.
pub(super) struct CliSession {
    global: GlobalArgs,
    /// The node URLs to use. If none are given, they are chosen when the first client is needed.
    urls: OnceLock<Vec<Url>>,
    /// The login that `--profile` selects, if it exists.
    profile_login: Option<SavedLogin>,
    /// The saved login that the command uses, and its client.
    used: Mutex<Option<(SavedLogin, DirectoryClient)>>,
    pub(super) out: Output,
    cleanup: Mutex<Option<BoxFuture<'static, ()>>>,
    command_handles_interrupts: AtomicBool,
    exit_code: AtomicU8,
}

impl CliSession {
    /// # Errors
    /// When a profile is selected and the credentials file cannot be read.
    pub(super) fn new(mut global: GlobalArgs) -> Result<Self, CliError> {
        let out = Output::new(global.json, global.quiet);
        global.profile = global.profile.filter(|name| !name.is_empty());
        let profile_login = match &global.profile {
            Some(name) => CredentialsFile::for_user()?.profile(name)?,
            None => None,
        };
        let urls = match &profile_login {
            Some(login) if !global.urls_named => OnceLock::from(login.urls.clone()),
            _ if global.urls_are_default => OnceLock::new(),
            _ => OnceLock::from(global.urls.clone()),
        };
        let (cleanup, command_handles_interrupts) = (Mutex::new(None), AtomicBool::new(false));
        let exit_code = AtomicU8::new(0);
        Ok(Self {
            global,
            urls,
            profile_login,
            used: Mutex::default(),
            out,
            cleanup,
            command_handles_interrupts,
            exit_code,
        })
    }

    /// Sets the exit code without printing an error message. It is for commands such as `status`, whose output already
    /// describes the problem.
    pub(super) fn set_exit_code(&self, code: u8) {
        self.exit_code.store(code, Ordering::Relaxed);
    }

    pub(super) fn exit_code(&self) -> u8 {
        self.exit_code.load(Ordering::Relaxed)
    }

    /// The name of the selected profile.
    pub(super) fn profile(&self) -> Option<&str> {
        self.global.profile.as_deref()
    }

    /// While set, Ctrl-C is left to the command or its child process, and does not terminate the command. SIGTERM still
    /// does.
    pub(super) fn set_handles_interrupts(&self, handles: bool) {
        self.command_handles_interrupts.store(handles, Ordering::Relaxed);
    }

    pub(super) fn handles_interrupts(&self) -> bool {
        self.command_handles_interrupts.load(Ordering::Relaxed)
    }

    /// Registers cleanup to run if the command is interrupted. The future must limit itself to [`CLEANUP_TIMEOUT`], so
    /// that it can report unfinished cleanup.
    pub(super) fn on_interrupt(&self, cleanup: impl Future<Output = ()> + Send + 'static) {
        *self.cleanup.lock() = Some(cleanup.boxed());
    }

    pub(super) async fn run_cleanup(&self) {
        let cleanup = self.cleanup.lock().take();
        if let Some(cleanup) = cleanup {
            cleanup.await;
        }
    }

    /// The node URLs that the command uses. Final only after [`Self::directory`] or [`Self::anonymous`].
    pub(super) fn urls(&self) -> &[Url] {
        self.urls.get().unwrap_or(&self.global.urls)
    }

    /// Whether the user has named the cluster, or it has been chosen.
    pub(super) fn has_urls(&self) -> bool {
        self.urls.get().is_some()
    }

    /// Uses `urls` unless [`Self::has_urls`].
    pub(super) fn default_to(&self, urls: Vec<Url>) {
        self.urls.get_or_init(|| urls);
    }

    /// Chooses the cluster if the user has named none.
    ///
    /// # Errors
    /// When a command that needs no saved login finds no server, or two.
    fn choose_urls(&self, credential: CommandCredential<'_>) -> Result<(), CliError> {
        if self.has_urls() {
            return Ok(());
        }
        // Ignore an unreadable credentials file here. A command that needs the file reports the error later.
        let logins = CredentialsFile::for_user().and_then(|file| file.all()).unwrap_or_default();
        let started = Instant::now();
        loop {
            if let Some(urls) = default_url::choose(credential, &logins, default_url::listens) {
                let first = urls.first().map_or("", |url| url.as_str().trim_end_matches('/'));
                let has_several = logins.iter().filter(|login| login.profile.is_none()).count() > 1;
                match credential {
                    CommandCredential::Anonymous if default_url::is_ambiguous(&urls, default_url::listens) => {
                        let message =
                            format!("your last login was to {first}, but a server also runs at {LOCAL_SERVE}");
                        return Err(CliError::usage(message).hint("choose one with --url"));
                    }
                    CommandCredential::SavedLogin if has_several && self.out.shows_progress() => {
                        Output::note(format!("note: using {first}; choose another login with --url or RINGMASTER_URL"));
                    }
                    _ => {}
                }
                self.default_to(urls);
                return Ok(());
            }
            // Keep the default value of `--url`. With `--timeout`, the client then waits that long for a cluster to
            // start there.
            if matches!(credential, CommandCredential::SavedLogin) || self.global.timeout_named {
                return Ok(());
            }
            if started.elapsed() > STARTUP_GRACE {
                return Err(CliError::unavailable(format!("no URL was given, and no server runs at {LOCAL_SERVE}"))
                    .hint("start one with: ringmaster serve DIR")
                    .hint("or name your cluster with --url or RINGMASTER_URL"));
            }
            std::thread::sleep(STARTUP_POLL);
        }
    }

    /// Whether `--url` was given and names a node outside the local development cluster (`LOCAL_CLUSTER`).
    pub(super) fn names_other_cluster(&self) -> bool {
        self.global.urls_named && !self.is_local_cluster()
    }

    fn is_local_cluster(&self) -> bool {
        let is_local = |url: &Url| LOCAL_CLUSTER.split(',').any(|local| url.as_str().trim_end_matches('/') == local);
        self.urls().iter().all(is_local)
    }

    /// A client for the user who is logged in. With a saved login it fails over to the cluster's other members.
    ///
    /// # Errors
    /// When nobody is logged in.
    pub(super) fn directory(&self) -> Result<DirectoryClient, CliError> {
        if let Some(token) = self.env_token() {
            self.choose_urls(CommandCredential::Token(&token))?;
            return self.client(Some(token), self.ca_file()?);
        }
        self.choose_urls(CommandCredential::SavedLogin)?;
        let login = self.login()?.ok_or_else(|| {
            CliError::refused("not logged in to this cluster")
                .hint("log in with: ringmaster login USERNAME; or set RINGMASTER_TOKEN to a token")
        })?;
        let directory = self.client_for(&login, Some(login.token.clone()))?;
        *self.used.lock() = Some((login, directory.clone()));
        Ok(directory)
    }

    /// A client without a token, for the given URLs only.
    pub(super) fn anonymous(&self) -> Result<DirectoryClient, CliError> {
        self.choose_urls(CommandCredential::Anonymous)?;
        self.client(None, self.ca_file()?)
    }

    /// The token that [`Self::directory`] has taken from a saved login, or else that of `RINGMASTER_TOKEN`.
    pub(super) fn token(&self) -> Option<String> {
        let used = self.used.lock();
        used.as_ref().map(|(login, _)| login.token.clone()).or_else(|| self.env_token())
    }

    /// Makes [`Self::save_members`] do nothing, for a command that promises to change nothing.
    pub(super) fn leave_login_unchanged(&self) {
        self.used.lock().take();
    }

    /// Updates the members of the saved login that this command used, so that the next command can fail over to nodes
    /// that have joined since. The command's result does not depend on it: the file may be read-only.
    pub(super) async fn save_members(&self) {
        let used = self.used.lock().take();
        let Some((login, directory)) = used else { return };
        let Some(cluster) = directory.current_cluster(MEMBERS_TIMEOUT).await else { return };
        let Ok(file) = CredentialsFile::for_user() else { return };
        let is_outdated = |saved: &SavedLogin| saved.token == login.token && saved.cluster.as_ref() != Some(&cluster);
        if file.all().is_ok_and(|saved| saved.iter().any(is_outdated)) {
            drop(file.set_cluster(&login.token, &cluster));
        }
    }

    /// The profile that is named, or else the default login for this command's URLs.
    ///
    /// # Errors
    /// When there is no such profile, or it is for another cluster.
    fn login(&self) -> Result<Option<SavedLogin>, CliError> {
        let Some(name) = self.profile() else {
            let file = CredentialsFile::for_user()?;
            if let Some(login) = file.find(self.urls())? {
                return Ok(Some(login));
            }
            let newest_first =
                file.all()?.into_iter().rev().filter(|login| login.profile.is_none() && login.is_from_member());
            return Ok(if self.is_local_cluster() { None } else { self.proven_login(newest_first) });
        };
        match &self.profile_login {
            Some(login) if login.is_for(self.urls()) => Ok(Some(login.clone())),
            Some(login) => self.proven_login([login.clone()].into_iter()).map(Some).ok_or_else(|| {
                CliError::usage(format!("the profile {name} is for other nodes than those of --url")).hint(
                    format!("omit --url, or log in there: ringmaster --profile {name} --url URL login USERNAME"),
                )
            }),
            None => Err(CliError::refused(format!("there is no profile {name}")).hint(format!(
                "`ringmaster profiles` lists the profiles; create one with: ringmaster --profile {name} --url URL login USERNAME"
            ))),
        }
    }

    /// Asks the nodes at this command's URLs to prove that they belong to the cluster of each login, and returns the
    /// first login for which they do. This finds the login for a node that has joined since the last command.
    fn proven_login(&self, logins: impl Iterator<Item = SavedLogin>) -> Option<SavedLogin> {
        let with_cluster = logins.filter(|login| login.cluster.is_some()).take(MAX_LOGINS_TRIED);
        let proofs = with_cluster.map(|login| async move {
            let unknown: Vec<Url> =
                self.urls().iter().filter(|url| !login.is_for(std::slice::from_ref(*url))).cloned().collect();
            let cluster = self.client_for(&login, None).ok()?.verify_members(&unknown, MEMBERS_TIMEOUT).await?;
            Some(SavedLogin { cluster: Some(cluster), ..login })
        });
        // Block the thread, because the callers are synchronous. The wait is rare and short.
        let proven = tokio::task::block_in_place(|| Handle::current().block_on(join_all(proofs)));
        proven.into_iter().flatten().next()
    }

    /// Returns the token in `RINGMASTER_TOKEN`, unless it is empty or a profile is selected.
    pub(super) fn env_token(&self) -> Option<String> {
        let token = std::env::var(TOKEN_VARIABLE).ok().filter(|_| self.profile().is_none())?;
        Some(token.trim().to_owned()).filter(|token| !token.is_empty())
    }

    /// Returns an operator's client for the directory nodes' peer URLs.
    pub(super) fn operator(&self, members: Vec<Url>, ring: &KeyRing) -> Result<DirectoryClient, CliError> {
        Ok(DirectoryClient::of_member(members, operator_credentials(ring)?, self.limits())?)
    }

    /// The limits of a client that honours `--timeout`.
    pub(super) fn limits(&self) -> ClientTimeouts {
        ClientTimeouts { retry_for: self.global.timeout, ..ClientTimeouts::default() }
    }

    fn client(&self, token: Option<String>, ca_file: Option<PathBuf>) -> Result<DirectoryClient, CliError> {
        Ok(DirectoryClient::with_authority(self.urls().to_vec(), token, self.limits(), ca_file.as_deref())?)
    }

    fn client_for(&self, login: &SavedLogin, token: Option<String>) -> Result<DirectoryClient, CliError> {
        let ca_file = self.given_ca_file()?.or_else(|| login.ca_file.clone().filter(|_| self.uses_tls()));
        let directory = self.client(token, ca_file)?;
        Ok(match &login.cluster {
            Some(cluster) => directory.with_cluster(cluster.clone(), &login.urls),
            None => directory,
        })
    }

    fn uses_tls(&self) -> bool {
        self.urls().iter().any(|url| url.scheme() == "https")
    }

    /// The absolute path of `--ca-file`.
    pub(super) fn given_ca_file(&self) -> Result<Option<PathBuf>, CliError> {
        let given = self.global.ca_file.as_ref().filter(|file| !file.as_os_str().is_empty());
        let absolute = given.map(|file| {
            std::path::absolute(file)
                .map_err(|error| CliError::local(format_args!("cannot use {}", file.display()), &error))
        });
        absolute.transpose()
    }

    /// Returns the CA file to trust in addition to the system's: `--ca-file`, or else that of the saved login. The path
    /// is absolute, so that it can be saved.
    ///
    /// # Errors
    /// When the credentials file is damaged.
    pub(super) fn ca_file(&self) -> Result<Option<PathBuf>, CliError> {
        if let Some(file) = self.given_ca_file()? {
            return Ok(Some(file));
        }
        if !self.uses_tls() {
            return Ok(None);
        }
        if self.profile().is_some() {
            return Ok(self.profile_login.as_ref().and_then(|login| login.ca_file.clone()));
        }
        // Without a home directory there is no saved login, but `RINGMASTER_TOKEN` can still be used.
        let Ok(file) = CredentialsFile::for_user() else { return Ok(None) };
        Ok(file.find(self.urls())?.and_then(|login| login.ca_file))
    }
}

/// An operator's certificate for the peer ports, issued from the cluster secret.
pub(super) fn operator_credentials(ring: &KeyRing) -> anyhow::Result<MemberCredentials> {
    let authorities = ring.keys().iter().map(CertificateAuthority::new).collect::<anyhow::Result<Vec<_>>>()?;
    let credentials = MemberCredentials::issued(&authorities[0], MemberIdentity::Operator, &SharedClock::system())?;
    credentials.believe(authorities.iter().map(CertificateAuthority::public).collect());
    Ok(credentials)
}

/// Accepts an empty name, as from an empty variable, which means no profile.
pub(super) fn parse_profile(text: &str) -> Result<String, String> {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if text.len() <= MAX_PROFILE_BYTES && text.chars().all(plain) {
        Ok(text.to_owned())
    } else {
        Err(format!("a profile name consists of at most {MAX_PROFILE_BYTES} letters, digits, '-', '_' and '.'"))
    }
}

pub(super) fn parse_url(text: &str) -> Result<Url, String> {
    let url: Url = text.trim().parse().map_err(|error| format!("{error}; {URL_HINT}"))?;
    let plain =
        matches!(url.scheme(), "http" | "https") && url.has_host() && url.path() == "/" && url.query().is_none();
    if plain && url.username().is_empty() { Ok(url) } else { Err(URL_HINT.to_owned()) }
}

pub(super) fn parse_duration(text: &str) -> Result<Duration, String> {
    let duration = crate::duration::parse(text)?;
    if duration.is_zero() { Err("the duration must be greater than zero".to_owned()) } else { Ok(duration) }
}
