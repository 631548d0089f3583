//! The processes of a cluster, and exclusively reserved ports.
//!
//! Ports lie below the kernel's ephemeral range, so that no outgoing connection takes them. A file lock reserves each
//! port against other tests, in any process, while its cluster exists. A killed process restarts on its old port.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::Read as _;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use super::DEADLINE;

/// One directory node or file server, running or not.
pub struct Process {
    pub name: String,
    pub url: String,
    pub config: PathBuf,
    pub data: PathBuf,
    verb: &'static str,
    log: PathBuf,
    environment: Vec<(&'static str, String)>,
    child: Option<Child>,
    pub ports: Vec<Port>,
    /// The network namespace to run in, if it differs from the test's.
    pub namespace: Option<String>,
    /// The limit of open file descriptors, if it differs from the test's.
    pub descriptors: Option<u32>,
    /// The binary to run; by default the binary under test.
    pub binary: PathBuf,
    /// A program and its arguments that run the binary under the same process id, such as `strace -D`. Usually empty.
    pub launcher: Vec<String>,
}

impl Process {
    pub fn new(
        dir: &Path,
        verb: &'static str,
        name: String,
        url: String,
        config: &str,
        ports: Vec<Port>,
        environment: Vec<(&'static str, String)>,
    ) -> Self {
        let file = dir.join(format!("{name}.toml"));
        fs::write(&file, config).expect("the configuration is written");
        let (data, log) = (dir.join(&name), dir.join(format!("{name}.log")));
        Self {
            name,
            url,
            config: file,
            data,
            verb,
            log,
            environment,
            child: None,
            ports,
            namespace: None,
            descriptors: None,
            binary: this_release(),
            launcher: Vec::new(),
        }
    }

    pub fn start(&mut self) {
        assert!(self.child.is_none(), "{} runs already", self.name);
        let log = File::options().create(true).append(true).open(&self.log).expect("a log file");
        // Each of these programs replaces itself with the next one, so the process id is that of the binary.
        let mut words: Vec<OsString> = self.launcher.iter().map(OsString::from).collect();
        if let Some(limit) = self.descriptors {
            words.extend(["prlimit", &format!("--nofile={limit}:{limit}")].map(OsString::from));
        }
        if let Some(namespace) = &self.namespace {
            words.extend(["ip", "netns", "exec", namespace].map(OsString::from));
        }
        words.push(self.binary.clone().into());
        let child = Command::new(&words[0])
            .args(&words[1..])
            .arg(self.verb)
            .arg("--config")
            .arg(&self.config)
            .envs(self.environment.iter().map(|(key, value)| (*key, value.as_str())))
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a log handle"))
            .stderr(log)
            .spawn()
            .expect("the binary starts");
        self.child = Some(child);
    }

    pub fn serves_users(&self) -> bool {
        self.verb == "directory"
    }

    /// The base URL of the metrics listener: the process's last port, on the same host as `url`.
    pub fn metrics(&self) -> String {
        let at = self.ports.last().expect("each process has a port for them").address();
        let (own, port) = at.rsplit_once(':').expect("a port");
        let host_port = self.url.split_once("://").and_then(|(_, host_port)| host_port.rsplit_once(':'));
        format!("http://{}:{port}", host_port.map_or(own, |(host, _)| host))
    }

    /// The contents of a file server's `server.json`.
    pub fn identity(&self) -> serde_json::Value {
        serde_json::from_slice(&std::fs::read(self.data.join("server.json")).expect("it is there")).expect("JSON")
    }

    /// Changes a field of `server.json`. The process must be stopped.
    pub fn change_identity(&self, key: &str, value: impl Into<serde_json::Value>) {
        let mut identity = self.identity();
        identity[key] = value.into();
        std::fs::write(self.data.join("server.json"), identity.to_string()).expect("written");
    }

    /// Takes effect at the next start.
    pub fn set_environment(&mut self, key: &'static str, value: String) {
        self.environment.push((key, value));
    }

    /// Sends `SIGKILL` and waits for the process to exit.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Waits for the process to exit by itself, and returns its exit code.
    pub async fn wait_exit(&mut self) -> Option<i32> {
        self.wait_exit_within(DEADLINE).await
    }

    pub async fn wait_exit_within(&mut self, limit: Duration) -> Option<i32> {
        let mut child = self.child.take().expect("it runs");
        let start = Instant::now();
        loop {
            if let Some(status) = child.try_wait().expect("its status is known") {
                return status.code();
            }
            if start.elapsed() > limit {
                let _ = child.kill();
                panic!("{} did not end in {limit:?}\n{}", self.name, self.log_tail());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    pub fn is_started(&self) -> bool {
        self.child.is_some()
    }

    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("it runs").id()
    }

    /// The largest resident memory so far, in bytes.
    pub fn peak_memory(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid())).expect("the process is there");
        let line = status.lines().find(|line| line.starts_with("VmHWM:")).expect("Linux tells it");
        line.split_whitespace().nth(1).and_then(|kib| kib.parse::<u64>().ok()).expect("a number") * 1024
    }

    pub fn log_text(&self) -> String {
        let mut text = String::new();
        if let Ok(mut file) = File::open(&self.log) {
            let _ = file.read_to_string(&mut text);
        }
        text
    }

    pub fn log_tail(&self) -> String {
        let text = self.log_text();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(25)..].join("\n")
    }
}

/// The binary under test. Cargo builds it with the tests and benchmarks of the root package.
pub fn this_release() -> PathBuf {
    ringmaster_testkit::build_folder().join("ringmaster")
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A port that is reserved until this value is dropped.
pub struct Port {
    number: u16,
    _lock: File,
}

impl Port {
    const FIRST: u16 = 11_000;
    const COUNT: u16 = 20_000;

    pub fn take() -> Self {
        Self::take_all(&[0]).remove(0)
    }

    /// Reserves the ports at the given offsets from a common base port.
    pub fn take_all(offsets: &[u16]) -> Vec<Self> {
        static NEXT: AtomicU16 = AtomicU16::new(0);
        let start = (std::process::id() as u16).wrapping_mul(37);
        for _ in 0..Self::COUNT {
            let first = Self::FIRST + start.wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed)) % Self::COUNT;
            if let Some(ports) = offsets.iter().map(|offsets| Self::lock(first + offsets)).collect() {
                return ports;
            }
        }
        panic!("no port is free");
    }

    fn lock(number: u16) -> Option<Self> {
        let locks = std::env::temp_dir().join("ringmaster-test-ports");
        fs::create_dir_all(&locks).expect("a directory for the locks of ports");
        let lock = File::create(locks.join(number.to_string())).expect("a lock file");
        let is_free = lock.try_lock().is_ok() && TcpListener::bind(("127.0.0.1", number)).is_ok();
        is_free.then_some(Self { number, _lock: lock })
    }

    pub fn number(&self) -> u16 {
        self.number
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.number)
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address())
    }

    /// For members of the cluster.
    pub fn member_url(&self) -> String {
        format!("https://{}", self.address())
    }
}
