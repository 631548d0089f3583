//! The list of commands in `ringmaster --help`.
//!
//! clap has no headings for subcommands, so a template replaces its list. The commands stay visible, because manual
//! pages and completions omit hidden ones.

use std::fmt::Write as _;

use clap::builder::StyledStr;

/// Every command, under its heading.
pub(super) const GROUPS: &[(&str, &str)] = &[
    ("Get started", "serve login status doctor"),
    (
        "Files",
        "ls put get cat sync mount edit mkdir mv cp rm trash history changes find tree stat du prop retention uploads",
    ),
    ("Sharing and locks", "share unshare shares leave link lock renew unlock locks"),
    ("S3", "bucket import"),
    ("Your account", "signup logout whoami passwd key sessions profiles"),
    ("Users and settings", "users groups invite quota policy audit"),
    ("Cluster operation", "health watch cluster ring replication safe-mode bench"),
    ("Backup and recovery", "backup verify restore lost admin-reset release-segment upgrade"),
    ("Servers and secrets", "directory fileserver join-token setup-code certificate key-rotate"),
    ("Shell integration", "completions manual"),
];

/// Makes the help of the top-level command list its subcommands by [`GROUPS`].
pub(super) fn grouped(command: clap::Command) -> clap::Command {
    let (header, literal) = (*command.get_styles().get_header(), *command.get_styles().get_literal());
    let width = command.get_subcommands().map(|subcommand| subcommand.get_name().len()).max().unwrap_or(0);
    let mut template = StyledStr::from("{about-with-newline}\n{usage-heading} {usage}\n");
    // Writing to a string cannot fail.
    for (heading, names) in GROUPS {
        let _ = writeln!(template, "\n{header}{heading}:{header:#}");
        for subcommand in names.split(' ').filter_map(|name| command.find_subcommand(name)) {
            let (name, about) = (subcommand.get_name(), subcommand.get_about().cloned().unwrap_or_default());
            let aliases = match subcommand.get_visible_aliases().collect::<Vec<_>>().join(", ") {
                none if none.is_empty() => none,
                aliases => format!(" [also: {aliases}]"),
            };
            let _ = writeln!(template, "  {literal}{name:width$}{literal:#}  {about}{aliases}");
        }
    }
    let _ = write!(template, "\n{header}Global options:{header:#}\n{{options}}{{after-help}}");
    command.help_template(template)
}
