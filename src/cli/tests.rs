mod verbs;

use clap::CommandFactory;

use super::*;

fn parse(line: &str) -> Result<Cli, clap::Error> {
    Cli::try_parse_from(line.split_whitespace())
}

#[test]
fn command_tree_is_valid() {
    Cli::command().debug_assert();
}

#[test]
fn help_lists_every_command_once_under_a_heading_and_serve_first() {
    let command = Cli::command();
    let mut grouped: Vec<&str> = help::GROUPS.iter().flat_map(|(_, names)| names.split(' ')).collect();
    let text = help::grouped(command.clone()).render_help().to_string();
    let listed = text.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let listed: Vec<&str> = listed.filter(|name| name.starts_with(char::is_alphabetic)).collect();
    assert_eq!((&listed, listed[0]), (&grouped, "serve"), "{text}");
    assert!(text.contains("\nFiles:\n") && text.contains("--url"), "{text}");

    // Manual pages and completions omit hidden commands.
    let visible = command.get_subcommands().filter(|command| !command.is_hide_set());
    let mut all: Vec<&str> = visible.map(clap::Command::get_name).collect();
    all.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(grouped, all, "add the command to help::GROUPS");
}

#[test]
fn aliases_and_confusing_names_lead_to_the_right_command() {
    let command = Cli::command();
    let find = |name: &str| command.find_subcommand(name).expect(name);
    for (alias, name) in [("list", "ls"), ("delete", "rm"), ("keys", "key"), ("rotate-secret", "key-rotate")] {
        assert_eq!(find(alias).get_name(), name);
    }
    assert!(find("restore").clone().render_long_help().to_string().contains("ringmaster trash restore"));
    assert!(command.render_version().starts_with(concat!("ringmaster ", env!("CARGO_PKG_VERSION"), " (")));
}

#[test]
fn the_version_names_only_enabled_test_features() {
    assert_eq!(crate::version_text(&[("a", false)]), env!("RINGMASTER_VERSION"));
    assert!(crate::version_text(&[("a", true), ("b", false), ("c", true)]).ends_with(") with test features: a, c"));
    let version = Cli::command().render_version();
    assert_eq!(version.contains("injected-bugs"), ringmaster_types::injected_bug::is_possible());
}

#[test]
fn accepts_valid_command_lines() {
    for line in [
        "ringmaster signup ann --password-stdin",
        "ringmaster login ann --password secret --print-token",
        "ringmaster logout",
        "ringmaster put a b c /d/",
        "ringmaster put -r a /d",
        "ringmaster put - /d/e",
        "ringmaster put a /b --lock-token 1.x --if-version 3",
        "ringmaster get -rf /a b",
        "ringmaster get id:7",
        "ringmaster cat /a ann:/b",
        "ringmaster sync photos :/photos --delete --dry-run --exclude *.tmp --exclude .git --parallel 8",
        "ringmaster sync ann:/a b -n",
        "ringmaster sync :/a :/b --checksum",
        "ringmaster find /a --name *.jpg --type f --size -10M --newer 2days",
        "ringmaster tree --depth 2",
        "ringmaster edit id:7",
        "ringmaster watch",
        "ringmaster changes /a --follow --cursor c",
        "ringmaster mount ann:/a m --cache-size 1GiB -o ro,_netdev,x-systemd.automount,url=http://a:1 -o nosuid",
        "ringmaster ls",
        "ringmaster ls -lah /a",
        "ringmaster stat /a",
        "ringmaster mkdir /a /b",
        "ringmaster mv /a /b",
        "ringmaster cp -r /a ann:/b",
        "ringmaster rm -r /a",
        "ringmaster rm --permanently /a",
        "ringmaster trash",
        "ringmaster trash restore 7",
        "ringmaster trash restore /a --to /b",
        "ringmaster trash empty --yes",
        "ringmaster trash empty id:7",
        "ringmaster history /a",
        "ringmaster history /a --restore 3 --lock-token 1.x",
        "ringmaster get /a --version 3",
        "ringmaster du",
        "ringmaster users",
        "ringmaster quota bob",
        "ringmaster quota bob --bytes 10G --files any",
        "ringmaster share /a bob --write",
        "ringmaster unshare /a bob",
        "ringmaster lock /a --ttl 5m",
        "ringmaster unlock 1.x",
        "ringmaster locks --json",
        "ringmaster --url http://a:1,http://b:2 --timeout 5s cluster status",
        "ringmaster ring status",
        "ringmaster ring drain 3 --cancel",
        "ringmaster ring remove 3",
        "ringmaster ring rebalance --stop",
        "ringmaster ring scrub",
        "ringmaster ring scrub 3",
        "ringmaster ring plan --without 2,5",
        "ringmaster replication status",
        "ringmaster policy show",
        "ringmaster policy set copies=3 garbage_grace=30m session_ttl_ms=1000",
        "ringmaster backup d --hold 1h --prune 7",
        "ringmaster restore d --config f --url http://a:1",
        "ringmaster directory --config f --set a=b",
        "ringmaster fileserver --config f",
    ] {
        if let Err(error) = parse(line) {
            panic!("{line}: {error}");
        }
    }
}

#[test]
fn rejects_invalid_usage_during_parsing() {
    for line in [
        "ringmaster",
        "ringmaster put -r a /b --if-version 3",
        "ringmaster get ../a",
        "ringmaster get -r /a --version 3",
        "ringmaster get --preserve /a --version 3",
        "ringmaster mount /a",
        "ringmaster mount /a m -o sync",
        "ringmaster mount /a m -o ro=no",
        "ringmaster mount /a m -o cache_dir=",
        "ringmaster mount /a m -o cache_size=big",
        "ringmaster cat",
        "ringmaster cp /a",
        "ringmaster sync :/a",
        "ringmaster sync a ann:b",
        "ringmaster sync a :/b --parallel 0",
        "ringmaster find --type x",
        "ringmaster find --size +",
        "ringmaster tree --depth 0",
        "ringmaster trash restore",
        "ringmaster history /a --lock-token 1.x",
        "ringmaster quota",
        "ringmaster quota bob --bytes much",
        "ringmaster lock /a --ttl soon",
        "ringmaster lock /a --ttl 0s",
        "ringmaster --url ftp://a:1 ls",
        "ringmaster --url a:1 ls",
        "ringmaster --url http://a:1/files ls",
        "ringmaster login ann --password x --password-stdin",
        "ringmaster backup d --hold 2h",
        "ringmaster backup d --hold 999ms",
        "ringmaster directory",
        "ringmaster ring drain",
        "ringmaster ring drain three",
        "ringmaster policy set",
        "ringmaster policy set copies",
        "ringmaster policy set copies=many",
        "ringmaster policy set colour=blue",
    ] {
        let error = parse(line).expect_err(line);
        assert_eq!(error.exit_code(), 2, "{line}");
    }
}

#[test]
fn no_path_argument_may_be_empty() {
    for line in [
        "sync :/a EMPTY",
        "sync EMPTY :/a",
        "sync :/a b --exclude-from EMPTY",
        "get -r /a EMPTY",
        "get EMPTY",
        "put EMPTY /a",
        "put a EMPTY",
        "rm -r EMPTY",
        "mv /a EMPTY",
        "cp /a EMPTY",
        "edit EMPTY",
        "mount /a EMPTY",
        "trash empty EMPTY",
        "trash restore 1 --to EMPTY",
        "backup EMPTY",
        "verify EMPTY",
        "serve EMPTY",
        "manual EMPTY",
    ] {
        let parse = |value: &str| {
            let words = line.split(' ').map(|word| word.replace("EMPTY", value));
            paths::expanding(Cli::command()).try_get_matches_from(std::iter::once("ringmaster".to_owned()).chain(words))
        };
        assert!(parse("x").is_ok() && parse("").is_err(), "{line}");
    }
}

#[test]
fn a_tilde_in_a_flag_is_the_home_directory() {
    let matches = paths::expanding(Cli::command()).get_matches_from(["ringmaster", "ls", "--ca-file=~/ca.pem"]);
    let cli = Cli::from_arg_matches(&matches).expect("parsed");
    assert_eq!(cli.global.ca_file, std::env::home_dir().map(|home| home.join("ca.pem")));
}

#[test]
fn several_urls_name_one_cluster() {
    let cli = parse("ringmaster --url http://a:1,http://b:2 ls").expect("parsed");
    let urls: Vec<&str> = cli.global.urls.iter().map(url::Url::as_str).collect();
    assert_eq!(urls, ["http://a:1/", "http://b:2/"]);
}
