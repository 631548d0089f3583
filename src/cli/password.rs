//! Reads a password from an option, standard input, the environment or the terminal.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use clap::Args;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use super::error::CliError;
use super::output::Output;
use ringmaster_platform::task::spawn_blocking;

const PASSWORD_VARIABLE: &str = "RINGMASTER_PASSWORD";
const OLD_PASSWORD_VARIABLE: &str = "RINGMASTER_OLD_PASSWORD";
/// Read limit, far above the length of any real password.
const MAX_PASSWORD_BYTES: u64 = 4096;
/// The shortest secret key that gets no warning: 95 bits if its letters and digits are random.
const ADVISED_SECRET_BYTES: usize = 16;

#[derive(Debug, Args)]
pub(super) struct PasswordArgs {
    /// Read the password from the first line of standard input
    #[arg(long, conflicts_with = "password")]
    password_stdin: bool,

    /// The password; other users of this machine can see it in the process list
    ///
    /// Without this option, the password is read from standard input (--password-stdin), from RINGMASTER_PASSWORD, or
    /// from a prompt.
    #[arg(long, value_name = "PASSWORD")]
    password: Option<String>,
}

impl PasswordArgs {
    /// With `confirm`, a terminal prompt asks twice, as a new password needs.
    pub(super) async fn password(self, confirm: bool) -> Result<String, CliError> {
        if let Some(password) = self.password {
            return Ok(password);
        }
        if !self.password_stdin
            && let Ok(password) = std::env::var(PASSWORD_VARIABLE)
        {
            return Ok(password);
        }
        let reading =
            spawn_blocking(
                move || if self.password_stdin { first_line(io::stdin().lock()) } else { prompt_password(confirm) },
            );
        reading.await.expect("reading a password does not panic, and nobody aborts it")
    }

    /// Reads the current password.
    pub(super) async fn old() -> Result<String, CliError> {
        if let Ok(password) = std::env::var(OLD_PASSWORD_VARIABLE) {
            return Ok(password);
        }
        let reading = spawn_blocking(|| prompt_with_label("Current password", false, "set RINGMASTER_OLD_PASSWORD"));
        reading.await.expect("reading a password does not panic, and nobody aborts it")
    }
}

/// Prompts for a new password that is not for an account. The environment is ignored, because its variables hold
/// account passwords.
pub(super) async fn new_password(label: &'static str) -> Result<String, CliError> {
    let reading = spawn_blocking(move || prompt_with_label(label, true, "use --password=PASSWORD"));
    reading.await.expect("reading a password does not panic, and nobody aborts it")
}

/// Warns about an imported secret key that could be guessed. Throttling does not suffice, because one presigned URL is
/// enough to test guesses offline.
pub(super) fn warn_about_short_secret(secret: &str) {
    if secret.len() < ADVISED_SECRET_BYTES {
        Output::note(format_args!(
            "warning: the secret key is shorter than {ADVISED_SECRET_BYTES} bytes and could be guessed; replace it with a \
             key that `ringmaster key create` generates"
        ));
    }
}

/// The first line of a file. Its mode is not checked, because container secrets are readable by everybody.
pub(super) fn read_secret_file(path: &std::path::Path) -> Result<String, CliError> {
    let file = File::open(path).map_err(|error| CliError::local(format!("cannot read {}", path.display()), &error))?;
    first_line(file).map_err(|error| error.about(path.display()))
}

fn first_line(reader: impl Read) -> Result<String, CliError> {
    let mut line = String::new();
    BufReader::new(reader.take(MAX_PASSWORD_BYTES))
        .read_line(&mut line)
        .map_err(|error| CliError::local("cannot read the password", &error))?;
    let password = line.strip_suffix('\n').unwrap_or(&line);
    let password = password.strip_suffix('\r').unwrap_or(password);
    if password.is_empty() { Err(CliError::usage("the password is empty")) } else { Ok(password.to_owned()) }
}

fn prompt_password(confirm: bool) -> Result<String, CliError> {
    prompt_with_label("Password", confirm, "use --password-stdin, or set RINGMASTER_PASSWORD")
}

/// `hint` explains how to supply the password without a terminal.
fn prompt_with_label(label: &str, confirm: bool, hint: &'static str) -> Result<String, CliError> {
    let no_terminal = |_| CliError::usage("cannot prompt for the password without a terminal").hint(hint);
    let mut terminal = File::options().read(true).write(true).open("/dev/tty").map_err(no_terminal)?;
    let echo_guard = EchoOffGuard::new();
    let mut prompt = |text: &str| -> Result<String, CliError> {
        let warning = if echo_guard.is_some() { "" } else { " (input is visible)" };
        write!(terminal, "{text}{warning}: ").map_err(|error| CliError::local("cannot write the prompt", &error))?;
        let password = first_line(&terminal);
        if echo_guard.is_some() {
            // The user's newline was not echoed either.
            let _ = writeln!(terminal);
        }
        password
    };
    let password = prompt(label)?;
    if confirm && prompt("Repeat the password")? != password {
        return Err(CliError::usage("the passwords do not match"));
    }
    Ok(password)
}

/// Turns off the echo of the terminal until it is dropped.
struct EchoOffGuard;

/// Whether echo is turned off. It is global because an interrupt leaves the prompt's thread blocked, so its guard is
/// never dropped.
static ECHO_OFF: AtomicBool = AtomicBool::new(false);

impl EchoOffGuard {
    /// Returns `None` if the echo cannot be turned off.
    fn new() -> Option<Self> {
        ECHO_OFF.store(true, Ordering::SeqCst);
        let is_off = set_echo(false).is_ok();
        ECHO_OFF.store(is_off, Ordering::SeqCst);
        is_off.then_some(Self)
    }
}

impl Drop for EchoOffGuard {
    fn drop(&mut self) {
        restore_terminal();
    }
}

/// Turns echo back on if a prompt has turned it off.
pub(super) fn restore_terminal() {
    if ECHO_OFF.swap(false, Ordering::SeqCst) {
        drop(set_echo(true));
    }
}

fn set_echo(on: bool) -> io::Result<()> {
    let terminal = File::open("/dev/tty")?;
    let mut settings = tcgetattr(&terminal)?;
    settings.local_modes.set(LocalModes::ECHO, on);
    Ok(tcsetattr(&terminal, OptionalActions::Drain, &settings)?)
}
