//! What the pages show can be typed as it stands: their commands are run here, line by line, against the cluster that
//! `scripts/cluster up` starts. Only ports and folders are this test's own.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use ringmaster_harness::Port;

/// Where `scripts/cluster` has its processes listen, above its base.
const PORTS: [u16; 20] = [41, 42, 43, 141, 142, 143, 61, 62, 63, 31, 32, 33, 34, 131, 132, 133, 134, 1041, 1042, 1043];
/// The base that the pages go by.
const BASE: u16 = 3000;

/// What a reader has by then: an account, some files, and something that somebody has shared.
const READER: &str = r#"
export RINGMASTER_PASSWORD='correct horse battery' EDITOR=true VISUAL=true
export RINGMASTER_OLD_PASSWORD=$RINGMASTER_PASSWORD
mkdir holiday
echo beach >holiday/beach.jpg
echo notes >holiday/notes.txt
echo new >new.jpg
head -c 3000000 /dev/urandom >photo.jpg
eval "$(scripts/cluster env)"
"#;
/// `ann` is whom the calls of `docs/use/http-api.md` have made.
const SHARED: &str = r#"
HOME=$PWD/ann ringmaster login ann
ringmaster signup carol
HOME=$PWD/ann ringmaster groups add family
HOME=$PWD/ann ringmaster mkdir /photos
HOME=$PWD/ann ringmaster share /photos carol
"#;
/// As the quickstart leaves it.
const QUICKSTART: &str = r#"
ringmaster signup alice
mkdir -p cluster/local/run
{
    echo "ALICE_PASSWORD='$RINGMASTER_PASSWORD' URL=${RINGMASTER_URL%%,*}"
    echo "ALICE=$(HOME=$PWD/alice ringmaster login alice --print-token)"
} >cluster/local/run/quickstart.env
"#;

/// All commands below these headings of a page.
fn commands(page: &str, headings: &[&str]) -> String {
    let (mut found, mut heading, mut inside) = (String::new(), "", false);
    for line in page.lines() {
        if line.starts_with("```") {
            inside = !inside && line == "```sh";
        } else if inside {
            if headings.is_empty() || headings.contains(&heading) {
                found = found + line + "\n";
            }
        } else if let Some(name) = line.trim_start_matches('#').strip_prefix(' ').filter(|_| line.starts_with('#')) {
            heading = name;
        }
    }
    found
}

/// One that goes on until somebody ends it is ended.
fn bounded(line: &str) -> String {
    let words: Vec<&str> = line.split_whitespace().take(3).collect();
    match words.as_slice() {
        ["ringmaster", verb @ ("watch" | "bench"), ..] => {
            format!("timeout -s INT 2 ringmaster {verb} || [ $? -gt 100 ]\n")
        }
        _ => format!("{line}\n"),
    }
}

struct Desk {
    home: tempfile::TempDir,
    base: u16,
    _ports: Vec<Port>,
}

impl Desk {
    fn new() -> Self {
        let ports = Port::take_all(&PORTS);
        let home = tempfile::tempdir().expect("a folder");
        Self { home, base: ports[0].number() - PORTS[0], _ports: ports }
    }

    /// Runs commands in a folder of their own, in which `scripts/cluster` means this test's cluster.
    fn run(&self, name: &str, commands: &str) {
        let folder = self.home.path().join(name);
        fs::create_dir_all(folder.join("scripts")).expect("a folder");
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let program = folder.join("scripts/cluster");
        fs::write(&program, format!("#!/bin/sh\nexec '{}/scripts/cluster' \"$@\"\n", root.display())).expect("written");
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).expect("set");

        let mut script = "set -euxo pipefail\n".to_owned();
        script.extend(commands.lines().map(bounded));
        for port in PORTS {
            script = script.replace(&format!("127.0.0.1:{}", BASE + port), &format!("127.0.0.1:{}", self.base + port));
        }
        let program = ringmaster_harness::this_release();
        let built = program.parent().expect("a folder");
        let path = std::env::var("PATH").unwrap_or_default();
        let mut bash = Command::new("bash");
        bash.args(["-c", &script]).current_dir(&folder).env("HOME", &folder).env_remove("XDG_CONFIG_HOME");
        bash.env("PATH", format!("{}:{path}", built.display())).env("RINGMASTER_BIN", &program);
        bash.env("RINGMASTER_CLUSTER_DIR", self.home.path().join("cluster"));
        bash.env("RINGMASTER_PORT_BASE", self.base.to_string());
        let ended = bash.output().expect("bash starts");
        let said = String::from_utf8_lossy(&ended.stderr);
        assert!(
            ended.status.success(),
            "{name} ends with {}:\n{}\n{said}",
            ended.status,
            String::from_utf8_lossy(&ended.stdout)
        );
    }
}

impl Drop for Desk {
    fn drop(&mut self) {
        let program = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts/cluster");
        let _ =
            Command::new(program).arg("wipe").env("RINGMASTER_CLUSTER_DIR", self.home.path().join("cluster")).output();
    }
}

#[test]
fn every_command_that_a_page_shows_runs() {
    let page = |name: &str| fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(name)).expect("a page");
    let desk = Desk::new();
    desk.run("up", "scripts/cluster up --no-build");
    desk.run("API.md", &commands(&page("docs/use/http-api.md"), &[]));
    let tour = commands(&page("docs/use/cli.md"), &["A tour"]).replacen("ringmaster signup carol\n", "", 1);
    assert!(tour.lines().count() > 30, "the tour was not found");
    desk.run("CLI.md", &[READER, SHARED, &tour].concat());
    let shell = commands(&page("README.md"), &["From a shell"]);
    assert!(shell.lines().count() > 10, "the README's commands were not found");
    desk.run("README.md", &[READER, QUICKSTART, &shell].concat());
}
