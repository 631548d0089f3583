//! What all commands share: the options that come before or after any verb, and the client made from them.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use clap::Args;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use url::Url;

use super::credentials::{CredentialsFile, Login};
use super::error::CliError;
use super::output::Output;
use ringmaster_client::{Directory, Limits};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::key_ring::KeyRing;
use ringmaster_trust::{CertificateAuthority, Credentials, Identity};

/// The local cluster of `scripts/cluster`.
const DEFAULT_URLS: &str = "http://127.0.0.1:3041,http://127.0.0.1:3042,http://127.0.0.1:3043";
/// The longest name of a profile, in bytes.
const LONGEST_PROFILE: usize = 64;
/// How a url is given.
const WRITE_IT: &str = "write it as http://host:port or https://host:port";
/// A token that takes the place of a saved login.
const TOKEN_VARIABLE: &str = "RINGMASTER_TOKEN";

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "For every command")]
pub(super) struct Global {
    /// Directory nodes, separated by commas; one is enough to find the others
    #[arg(
        long = "url",
        global = true,
        env = "RINGMASTER_URL",
        hide_env_values = true,
        value_name = "URL,…",
        value_delimiter = ',',
        default_value = DEFAULT_URLS,
        value_parser = parse_url
    )]
    pub(super) urls: Vec<Url>,

    /// Certificate of an authority, in PEM, that is believed besides those of this machine; `login` keeps it
    #[arg(long, global = true, env = "RINGMASTER_CA_FILE", hide_env_values = true, value_name = "FILE")]
    pub(super) ca_file: Option<PathBuf>,

    /// The login that you gave this name (ringmaster --profile NAME login …), at its nodes
    #[arg(
        long,
        global = true,
        env = "RINGMASTER_PROFILE",
        hide_env_values = true,
        value_name = "NAME",
        value_parser = parse_profile
    )]
    pub(super) profile: Option<String>,

    /// Say nothing of what goes well: no progress, no line for each file that is stored
    #[arg(short, long, global = true)]
    pub(super) quiet: bool,

    /// Print the nodes' answers as JSON, one a line
    #[arg(long, global = true)]
    pub(super) json: bool,

    /// How long to try, while nothing moves
    #[arg(long, global = true, value_name = "DURATION", default_value = "30s", value_parser = parse_duration)]
    pub(super) timeout: Duration,

    /// Whether `--url` itself was given, rather than the variable or nothing.
    #[arg(skip)]
    pub(super) urls_named: bool,
}

/// How long an interrupted command may take to undo what would be left behind: somebody waits to be gone.
pub(super) const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);

/// One run of a command.
pub(super) struct Session {
    global: Global,
    /// The nodes that it goes to.
    urls: Vec<Url>,
    /// The login that was asked for by its name, where there is one of that name.
    named: Option<Login>,
    pub(super) out: Output,
    leave: Mutex<Option<BoxFuture<'static, ()>>>,
    interrupts_are_heard: AtomicBool,
}

impl Session {
    /// # Errors
    /// When a profile is named, and the file of the logins cannot be read.
    pub(super) fn new(mut global: Global) -> Result<Self, CliError> {
        let out = Output::new(global.json, global.quiet);
        global.profile = global.profile.filter(|name| !name.is_empty());
        let named = match &global.profile {
            Some(name) => CredentialsFile::of_user()?.profile(name)?,
            None => None,
        };
        let urls = match &named {
            Some(login) if !global.urls_named => login.urls.clone(),
            _ => global.urls.clone(),
        };
        let (leave, interrupts_are_heard) = (Mutex::new(None), AtomicBool::new(false));
        Ok(Self { global, urls, named, out, leave, interrupts_are_heard })
    }

    /// What the user calls the login.
    pub(super) fn profile(&self) -> Option<&str> {
        self.global.profile.as_deref()
    }

    /// From now on ctrl-C is for the command, or for a program that it has started, and does not end it. SIGTERM does.
    pub(super) fn hear_interrupts(&self, heard: bool) {
        self.interrupts_are_heard.store(heard, Ordering::Relaxed);
    }

    pub(super) fn hears_interrupts(&self) -> bool {
        self.interrupts_are_heard.load(Ordering::Relaxed)
    }

    /// What is to be done should the command be interrupted from here on. It bounds itself to [`LEAVE_TIMEOUT`], so that it
    /// can say what it leaves behind.
    pub(super) fn on_interrupt(&self, leave: impl Future<Output = ()> + Send + 'static) {
        *self.leave.lock().unwrap_or_else(PoisonError::into_inner) = Some(leave.boxed());
    }

    pub(super) async fn take_leave(&self) {
        let leave = self.leave.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(leave) = leave {
            leave.await;
        }
    }

    pub(super) fn urls(&self) -> &[Url] {
        &self.urls
    }

    /// Whether `--url` was given and names a node that is not of the local cluster.
    pub(super) fn names_other_cluster(&self) -> bool {
        let is_local = |url: &Url| DEFAULT_URLS.split(',').any(|local| url.as_str().trim_end_matches('/') == local);
        self.global.urls_named && !self.urls.iter().all(is_local)
    }

    /// A client for whoever is logged in.
    ///
    /// # Errors
    /// When nobody is.
    pub(super) fn directory(&self) -> Result<Directory, CliError> {
        let token = self.token()?.ok_or_else(|| {
            CliError::refused("not logged in to this cluster")
                .hint("log in with: ringmaster login USERNAME; or put a token into RINGMASTER_TOKEN")
        })?;
        self.client(Some(token))
    }

    /// A client for nobody yet.
    pub(super) fn anonymous(&self) -> Result<Directory, CliError> {
        self.client(None)
    }

    /// The token of the profile that is named; else that of `RINGMASTER_TOKEN`, else the one that `login` saved.
    ///
    /// # Errors
    /// When there is no such profile, or it is for other nodes.
    pub(super) fn token(&self) -> Result<Option<String>, CliError> {
        let Some(name) = self.profile() else {
            return match self.token_of_environment() {
                Some(token) => Ok(Some(token)),
                None => Ok(CredentialsFile::of_user()?.find(self.urls())?.map(|login| login.token)),
            };
        };
        match &self.named {
            Some(login) if login.is_for(self.urls()) => Ok(Some(login.token.clone())),
            Some(_) => Err(CliError::usage(format!(
                "the profile {name} is a login at other nodes than those of --url"
            ))
            .hint(format!("leave out --url, or log in there: ringmaster --profile {name} --url URL login USERNAME"))),
            None => Err(CliError::refused(format!("there is no profile {name}")).hint(format!(
                "`ringmaster profiles` lists them; make it with: ringmaster --profile {name} --url URL login USERNAME"
            ))),
        }
    }

    /// The token that takes the place of a saved login, where there is one and no profile is named.
    pub(super) fn token_of_environment(&self) -> Option<String> {
        let token = std::env::var(TOKEN_VARIABLE).ok().filter(|_| self.profile().is_none())?;
        Some(token.trim().to_owned()).filter(|token| !token.is_empty())
    }

    /// A client for an operator, at the directory nodes' addresses for members.
    pub(super) fn operator(&self, members: Vec<Url>, ring: &KeyRing) -> Result<Directory, CliError> {
        let limits = Limits { retry_for: self.global.timeout, ..Limits::default() };
        let clock = SharedClock::system();
        let authorities = ring.keys().iter().map(CertificateAuthority::new).collect::<anyhow::Result<Vec<_>>>()?;
        let credentials = Credentials::issued(&authorities[0], Identity::Operator, &clock)?;
        credentials.believe(authorities.iter().map(CertificateAuthority::public).collect());
        Ok(Directory::of_member(members, credentials, limits)?)
    }

    fn client(&self, token: Option<String>) -> Result<Directory, CliError> {
        let limits = Limits { retry_for: self.global.timeout, ..Limits::default() };
        Ok(Directory::with_authority(self.urls.clone(), token, limits, self.ca_file()?.as_deref())?)
    }

    /// The authority that is believed besides those of this machine: the one that is given, else the one of the last login.
    /// With its whole path, so that it can be kept.
    ///
    /// # Errors
    /// When the file of the logins is damaged.
    pub(super) fn ca_file(&self) -> Result<Option<PathBuf>, CliError> {
        if let Some(file) = self.global.ca_file.as_ref().filter(|file| !file.as_os_str().is_empty()) {
            let whole = std::path::absolute(file);
            return whole
                .map(Some)
                .map_err(|error| CliError::local(format_args!("cannot use {}", file.display()), &error));
        }
        if self.urls().iter().all(|url| url.scheme() != "https") {
            return Ok(None);
        }
        if self.profile().is_some() {
            return Ok(self.named.as_ref().and_then(|login| login.ca_file.clone()));
        }
        // Without a home there is no login, and a token may do without.
        let Ok(file) = CredentialsFile::of_user() else { return Ok(None) };
        Ok(file.find(self.urls())?.and_then(|login| login.ca_file))
    }
}

/// An empty one is none: a variable that is set to nothing.
fn parse_profile(text: &str) -> Result<String, String> {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if text.len() <= LONGEST_PROFILE && text.chars().all(plain) {
        Ok(text.to_owned())
    } else {
        Err(format!("a name has at most {LONGEST_PROFILE} letters, digits, '-', '_' and '.'"))
    }
}

fn parse_url(text: &str) -> Result<Url, String> {
    let url: Url = text.trim().parse().map_err(|error| format!("{error}; {WRITE_IT}"))?;
    let plain =
        matches!(url.scheme(), "http" | "https") && url.has_host() && url.path() == "/" && url.query().is_none();
    if plain && url.username().is_empty() { Ok(url) } else { Err(WRITE_IT.to_owned()) }
}

pub(super) fn parse_duration(text: &str) -> Result<Duration, String> {
    let duration = humantime_serde::re::humantime::parse_duration(text)
        .map_err(|error| format!("{error}; write for example 500ms, 30s or 5m"))?;
    if duration.is_zero() { Err("it must be more than nothing".to_owned()) } else { Ok(duration) }
}
