//! Runs a browser script with Chromium and `playwright-core`. The npm packages are pinned by the lock file in this
//! folder and installed into the build folder.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::json;

use ringmaster_harness::Cluster;
use ringmaster_testkit::packages::from_npm;
use ringmaster_testkit::skip::skip;

/// Longer than the slowest script takes on a busy machine.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(900);
/// Marks an output line of a script as a request.
const REQUEST_PREFIX: &str = "ask ";

pub(crate) struct BrowserScript {
    path: PathBuf,
    browser: PathBuf,
    modules: PathBuf,
}

impl BrowserScript {
    /// Finds a script and its dependencies. Skips the test and returns `None` if one is missing.
    pub(crate) fn find(name: &str) -> Option<Self> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let found =
            |program: &str| std::env::split_paths(&path).map(|folder| folder.join(program)).find(|file| file.exists());
        let Some(browser) = found("chromium").or_else(|| found("chromium-browser")) else {
            skip("a page in a browser", "there is no chromium: scripts/prerequisites --test-all installs it");
            return None;
        };
        let modules = match from_npm("web") {
            Ok(modules) => modules,
            Err(why) => {
                skip("a page in a browser", &format!("npm could not fetch playwright-core: {why}"));
                return None;
            }
        };
        Some(Self { path: folder().join(name), browser, modules })
    }

    /// Runs the script to completion and passes its requests to `handler`.
    pub(crate) async fn run(self, mut cluster: Cluster, handler: impl AsyncFn(&mut Cluster, &str, &[&str]) -> String) {
        let pictures = build_folder().join("pictures");
        fs::create_dir_all(&pictures).expect("a folder for pictures");
        let urls: Vec<&str> = cluster.nodes.iter().map(|node| node.url.as_str()).collect();
        let config = json!({
            "urls": urls,
            "s3": cluster.s3_url(0),
            "setup_code": cluster.setup_code(),
            "browser": self.browser,
            "modules": self.modules,
            "pictures": pictures,
            "folder": cluster.dir.path().join("browser"),
        });
        let mut child = ChildGuard(
            Command::new("node")
                .arg(&self.path)
                .arg(config.to_string())
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()
                .expect("node starts: scripts/prerequisites --test-all installs it"),
        );
        let mut input = child.0.stdin.take().expect("it was asked for");
        let lines = BufReader::new(child.0.stdout.take().expect("it was asked for")).lines();
        let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
        tokio::task::spawn_blocking(move || {
            for line in lines.map_while(Result::ok) {
                if sender.blocking_send(line).is_err() {
                    return;
                }
            }
        });
        let conversation = async {
            while let Some(line) = receiver.recv().await {
                let Some(request) = line.strip_prefix(REQUEST_PREFIX) else {
                    println!("{line}");
                    continue;
                };
                let words: Vec<&str> = request.split(' ').collect();
                let response = handler(&mut cluster, words[0], &words[1..]).await;
                writeln!(input, "{response}").expect("the script listens");
            }
        };
        tokio::time::timeout(SCRIPT_TIMEOUT, conversation).await.expect("the script ends in time");
        let status = child.0.wait().expect("its status is known");
        assert!(status.success(), "the script failed: its reason stands above");
    }
}

/// Kills the script on drop, so that no browser outlives its test.
struct ChildGuard(std::process::Child);

impl Drop for ChildGuard {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn folder() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/web"))
}

fn build_folder() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join("web")
}
