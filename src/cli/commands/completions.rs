use clap::CommandFactory as _;
use clap_complete::Shell;

use crate::Cli;
use crate::session::Session;

/// Print what has a shell complete the commands of this program
///
/// For bash: `ringmaster completions bash > ~/.local/share/bash-completion/completions/ringmaster`; for zsh into a file
/// `_ringmaster` on its `fpath`, for fish into `~/.config/fish/completions/ringmaster.fish`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    shell: Shell,
}

pub(super) fn run(args: &Args, session: &Session) {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "ringmaster", &mut script);
    session.out.line(String::from_utf8_lossy(&script).trim_end());
}
