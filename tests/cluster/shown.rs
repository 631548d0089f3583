//! Runs the commands that the documentation shows, line by line. Only ports and folders are the test's own.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use ringmaster_harness::{Port, ServeProcess};

/// The ports of `scripts/cluster`, relative to its base port.
const PORT_OFFSETS: [u16; 20] =
    [41, 42, 43, 141, 142, 143, 61, 62, 63, 31, 32, 33, 34, 131, 132, 133, 134, 1041, 1042, 1043];
const DOCUMENTED_BASE_PORT: u16 = 3000;

/// Creates the files that the tour expects.
const TOUR_SETUP: &str = r#"
export EDITOR=true VISUAL=true
unset RINGMASTER_TOKEN RINGMASTER_PROFILE
mkdir holiday
echo beach >holiday/beach.jpg
echo notes >holiday/notes.txt
echo new >new.jpg
head -c 3000000 /dev/urandom >photo.jpg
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

struct DocsShell {
    home: tempfile::TempDir,
    base: u16,
    _ports: Vec<Port>,
}

impl DocsShell {
    fn new() -> Self {
        let ports = Port::take_all(&PORT_OFFSETS);
        let home = tempfile::tempdir().expect("a folder");
        Self { home, base: ports[0].number() - PORT_OFFSETS[0], _ports: ports }
    }

    /// Runs commands in a folder of their own, in which `scripts/cluster` means this test's cluster.
    fn run(&self, name: &str, commands: &str) {
        let folder = self.home.path().join(name);
        fs::create_dir_all(folder.join("scripts")).expect("a folder");
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let program = folder.join("scripts/cluster");
        fs::write(&program, format!("#!/bin/sh\nexec '{}/scripts/cluster' \"$@\"\n", root.display())).expect("written");
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).expect("set");

        // Only whole port numbers are moved: a free port may start with the digits of a documented one.
        let moved = |piece: &str| {
            let (number, rest) = piece.split_at(piece.find(|c: char| !c.is_ascii_digit()).unwrap_or(piece.len()));
            let port = PORT_OFFSETS.into_iter().find(|port| number.parse() == Ok(DOCUMENTED_BASE_PORT + port));
            port.map_or_else(|| piece.to_owned(), |port| format!("{}{rest}", self.base + port))
        };
        let script: String =
            format!("set -euxo pipefail\n{commands}").split_inclusive("127.0.0.1:").map(moved).collect();
        let program = ringmaster_harness::this_release();
        let built = program.parent().expect("a folder");
        let path = std::env::var("PATH").unwrap_or_default();
        let mut bash = Command::new("bash");
        bash.args(["-c", &script]).current_dir(&folder).env("HOME", &folder).env_remove("XDG_CONFIG_HOME");
        bash.env("PATH", format!("{}:{path}", built.display())).env("RINGMASTER_BIN", &program);
        bash.env("RINGMASTER_CLUSTER_DIR", self.home.path().join("cluster"));
        bash.env("RINGMASTER_PORT_BASE", self.base.to_string());
        let output = bash.output().expect("bash starts");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success(),
            "{name} ends with {}:\n{}\n{stderr}",
            output.status,
            String::from_utf8_lossy(&output.stdout)
        );
    }
}

impl Drop for DocsShell {
    fn drop(&mut self) {
        let program = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts/cluster");
        let _ =
            Command::new(program).arg("wipe").env("RINGMASTER_CLUSTER_DIR", self.home.path().join("cluster")).output();
    }
}

fn page(name: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(name)).expect("a page")
}

#[test]
fn the_local_cluster_starts_and_stores_a_file() {
    let commands = "scripts/cluster up --no-build
        eval \"$(scripts/cluster env)\"
        export RINGMASTER_PASSWORD='correct horse battery'
        ringmaster signup ann --secret-file \"$RINGMASTER_CLUSTER_DIR/cluster.secret\"
        ringmaster login ann
        echo hello | ringmaster put - /a
        test \"$(ringmaster cat /a)\" = hello";
    DocsShell::new().run("up", commands);
}

#[test]
fn the_examples_of_the_command_line_and_http_pages_run_against_serve() {
    let (shell, ports) = (DocsShell::new(), ServeProcess::ports());
    let mut serve = ServeProcess::command(shell.home.path().join("drive"));
    let server = ServeProcess::start(serve.args(["--json", "--port", &ports[0].number().to_string()]));
    let started = server.welcome();
    let login = format!("export RINGMASTER_URL={} RINGMASTER_PASSWORD={}\n", started["url"], started["password"]);
    let tour = commands(&page("docs/use/cli.md"), &["Tour"]);
    assert!(tour.lines().count() > 30, "the tour was not found");
    shell.run("cli.md", &[TOUR_SETUP, &login, &tour].concat());

    let examples = commands(&page("docs/use/http-api.md"), &[])
        .replace("127.0.0.1:7400", &ports[0].address())
        .replace("127.0.0.1:7402", &ports[2].address())
        .replace("~/drive", &shell.home.path().join("drive").display().to_string());
    shell.run("http-api.md", &[login, examples].concat());
}

/// A second `serve` that stands in for MinIO, with an object, a policy and lifecycle rules. Both servers end with the
/// script.
const MINIO: &str = r#"
trap 'kill $(jobs -p); wait' EXIT
unset RINGMASTER_TOKEN RINGMASTER_PROFILE AWS_CA_BUNDLE XDG_STATE_HOME
export no_proxy='*' AWS_EC2_METADATA_DISABLED=true
export AWS_ACCESS_KEY_ID=photo-app AWS_SECRET_ACCESS_KEY=the-minio-secret AWS_DEFAULT_REGION=us-east-1
RINGMASTER_S3_ACCESS_KEY=photo-app RINGMASTER_S3_SECRET_KEY=the-minio-secret RINGMASTER_S3_BUCKETS=photos \
    ringmaster serve ~/minio &
curl -fs --retry 60 --retry-delay 1 --retry-all-errors http://127.0.0.1:9000/minio/health/ready
old() { aws --endpoint-url http://127.0.0.1:9000 s3api "$@" --bucket photos; }
echo beach >beach.jpg
old put-bucket-versioning --versioning-configuration Status=Enabled
old put-object --key 2026/beach.jpg --body beach.jpg --metadata camera=old
old put-bucket-policy --policy '{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": {"AWS": ["*"]},
    "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::photos/*"]}]}'
old put-bucket-lifecycle-configuration --lifecycle-configuration \
    '{"Rules": [{"ID": "scratch", "Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 7}}]}'
"#;

/// Checks the result of the migration from MinIO.
const MIGRATION_CHECKS: &str = r#"
curl -fsS -D headers -H 'Origin: https://app.example' $NEW/photos/2026/beach.jpg | cmp - beach.jpg
grep -i '^x-amz-meta-camera: old' headers
grep -i '^access-control-allow-origin' headers
[[ $(ringmaster bucket lifecycle photos) = *scratch* && $(ringmaster bucket versioning photos) = Enabled ]]
AWS_ACCESS_KEY_ID=gallery AWS_SECRET_ACCESS_KEY=another-minio-secret aws --endpoint-url $NEW s3 ls s3://photos/2026/
"#;

#[test]
fn the_commands_for_moving_from_minio_and_for_buckets_run() {
    let [old, new] = [(); 2].map(|()| ServeProcess::ports());
    let [moving, buckets] = ["minio", "buckets"].map(|name| commands(&page(&format!("docs/use/{name}.md")), &[]));
    assert!(
        moving.contains("ringmaster import") && buckets.contains("ringmaster bucket"),
        "the commands were not found"
    );
    let url = format!("export RINGMASTER_URL=http://{}\n", new[0].address());
    let script = [MINIO, &url, &moving, MIGRATION_CHECKS, &buckets]
        .concat()
        .replace("serve ~/minio", &format!("serve ~/minio --port {}", old[0].number()))
        .replace("serve ~/drive", &format!("serve ~/drive --port {}", new[0].number()))
        .replace("127.0.0.1:9000", &old[1].address())
        .replace("127.0.0.1:7401", &new[1].address());
    DocsShell::new().run("minio.md", &script);
}
