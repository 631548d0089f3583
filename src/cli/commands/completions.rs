use clap::CommandFactory as _;
use clap_complete::Shell;

use crate::Cli;
use crate::session::CliSession;

/// Generate shell completions
///
/// For bash: `ringmaster completions bash > ~/.local/share/bash-completion/completions/ringmaster`. For zsh, save the
/// output as `_ringmaster` in a directory of `fpath`. For fish, save it as
/// `~/.config/fish/completions/ringmaster.fish`.
#[derive(Debug, clap::Args)]
pub(crate) struct CompletionsArgs {
    /// Shell to generate completions for
    shell: Shell,
}

pub(super) fn run(args: &CompletionsArgs, session: &CliSession) {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "ringmaster", &mut script);
    session.out.line(String::from_utf8_lossy(&script).trim_end());
}
