//! Conventions that hold for the whole command tree.

use clap::{Command, CommandFactory as _};

use crate::Cli;

/// Every command below `command`, with its full name.
fn descendants(path: &str, command: &Command) -> Vec<(String, Command)> {
    let mut found = Vec::new();
    for child in command.get_subcommands() {
        let path = format!("{path} {}", child.get_name());
        found.extend(descendants(&path, child));
        found.push((path, child.clone()));
    }
    found
}

fn has_name_or_alias(command: &Command, verb: &str) -> bool {
    command.get_name_and_visible_aliases().contains(&verb)
}

#[test]
fn every_command_accepts_the_usual_verbs() {
    // A command with a verb on the left also has all those on the right.
    let synonyms: [(&[&str], &[&str]); 4] = [
        (&["add", "make", "create"], &["add", "create"]),
        (&["ls", "list"], &["ls", "list"]),
        (&["rm", "remove", "delete", "revoke"], &["rm", "remove", "delete"]),
        (&["status", "get"], &["show"]),
    ];
    let (root, mut missing) = (Cli::command(), Vec::new());
    for (path, command) in descendants("ringmaster", &root) {
        let is_top_level = path.split(' ').count() == 2;
        for (verbs, expected) in synonyms.iter().filter(|(_, expected)| !is_top_level || *expected != ["show"]) {
            if verbs.iter().any(|verb| has_name_or_alias(&command, verb)) {
                let lacking = expected.iter().filter(|verb| !has_name_or_alias(&command, verb));
                missing.extend(lacking.map(|verb| format!("{path}: {verb}")));
            }
        }
    }
    // `link` and `shares` take a path, so they recognize their verbs themselves.
    for noun in "users groups trash uploads sessions locks audit profiles key invite prop".split(' ') {
        if !root.find_subcommand(noun).expect(noun).get_subcommands().any(|child| has_name_or_alias(child, "list")) {
            missing.push(format!("ringmaster {noun}: list"));
        }
    }
    assert!(missing.is_empty(), "missing verbs: {missing:#?}");
}

#[test]
fn every_command_and_argument_has_help() {
    let mut missing = Vec::new();
    for (path, command) in descendants("ringmaster", &Cli::command()) {
        if command.get_about().is_none() {
            missing.push(path.clone());
        }
        let undocumented = command.get_arguments().filter(|argument| argument.get_help().is_none());
        missing.extend(undocumented.map(|argument| format!("{path}: {}", argument.get_id())));
    }
    assert!(missing.is_empty(), "no help: {missing:#?}");
}
