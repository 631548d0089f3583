use std::fs;
use std::io::Write;
use std::os::unix::fs::{FileExt, OpenOptionsExt, PermissionsExt};
use std::os::unix::net::UnixListener;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::{Workstation, finish, is_root, noise, try_run};
use ringmaster_testkit::skip::skip;

#[tokio::test(flavor = "multi_thread")]
async fn unseekable_input_is_stored_completely() {
    let desk = Workstation::new().await;
    let content = noise(3 << 20);
    desk.write("content", &content);
    let pipe = desk.pipe("pipe");
    let writing = {
        let content = content.clone();
        // A plain thread: the runtime waits for its own threads, and this write blocks forever without a reader.
        std::thread::spawn(move || fs::write(pipe, content).expect("written"))
    };
    desk.run(&["put", "pipe", "/pipe"]).await.assert_exit(0, &[]);
    writing.join().expect("no panic");
    for (script, stored) in [
        ("cat content | \"$R\" put - /stdin", "/stdin"),
        ("cat content | \"$R\" put /dev/stdin /named", "/named"),
        ("\"$R\" put - /redirected < content", "/redirected"),
    ] {
        desk.sh(script).await.assert_exit(0, &[]);
        assert!(desk.stored(stored).await == content, "{script}");
    }
    assert!(desk.stored("/pipe").await == content);
    desk.run(&["put", "/dev/null", "/empty"]).await.assert_exit(0, &[]);
    assert_eq!(desk.stored("/empty").await, b"");
    // Small input needs no temporary file.
    desk.sh("printf little | TMPDIR=/nowhere \"$R\" put - /little").await.assert_exit(0, &[]);
    assert_eq!(desk.stored("/little").await, b"little");
    let much = desk.sh("TMPDIR=/nowhere \"$R\" put - /much < content").await;
    much.assert_exit(1, &["cannot buffer standard input in /nowhere"]);
    desk.sh("\"$R\" put - /folder < .").await.assert_exit(1, &["cannot read standard input: Is a directory"]);
    desk.assert_no_temp_files();
}

#[tokio::test(flavor = "multi_thread")]
async fn buffering_stdin_does_not_fill_the_disk() {
    let desk = Workstation::new().await;
    desk.write("content", noise(8 << 20));
    let script = "TMPDIR=small \"$R\" put - /a < content; code=$?; ls -A small; exit $code";
    let Some(result) = desk.on_a_small_disk(4096, script).await else { return };
    result.assert_exit(1, &["cannot buffer standard input in small", "there is not enough free space; set TMPDIR"]);
    assert_eq!(result.out, b"");
    assert!(!desk.is_stored("/a").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn files_with_a_wrong_reported_size_are_stored_completely() {
    let desk = Workstation::new().await;
    // Files in /proc report a size of zero, and those in /sys a size of one page.
    let known =
        ["/proc/version", "/proc/filesystems", "/sys/kernel/mm/transparent_hugepage/enabled", "/sys/kernel/profiling"];
    let found: Vec<_> = known.iter().filter(|name| fs::read(name).is_ok_and(|bytes| !bytes.is_empty())).collect();
    assert!(!found.is_empty(), "there is a /proc");
    for (at, name) in found.into_iter().enumerate() {
        let stored = format!("/{at}");
        desk.run(&["put", name, &stored]).await.assert_exit(0, &[]);
        assert_eq!(desk.stored(&stored).await, fs::read(name).expect("read"), "{name}");
    }
    desk.assert_no_temp_files();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_block_device_is_stored_and_written_as_a_whole() {
    let desk = Workstation::new().await;
    let content = noise(2 << 20);
    let image = desk.write("image", &content);
    let made = Command::new("losetup").args(["-f", "--show"]).arg(&image).output();
    let device = match made {
        Ok(output) if output.status.success() => String::from_utf8_lossy(&output.stdout).trim().to_owned(),
        Ok(output) => return skip("a block device (root, losetup)", &String::from_utf8_lossy(&output.stderr)),
        Err(error) => return skip("a block device (root, losetup)", &error.to_string()),
    };
    let _detach = LoopDeviceGuard(device.clone());
    desk.run(&["put", &device, "/disk"]).await.assert_exit(0, &[]);
    assert!(desk.stored("/disk").await == content);

    desk.store("/other", noise(1 << 20)).await;
    {
        let exclusive = rustix::fs::OFlags::EXCL.bits().cast_signed();
        let held = fs::File::options().read(true).custom_flags(exclusive).open(&device);
        let _held = held.expect("nobody else has it");
        desk.run(&["get", "-f", "/other", &device])
            .await
            .assert_exit(1, &["busy", "hint: stop the program that uses it"]);
    }
    desk.run(&["get", "-f", "/other", &device]).await.assert_exit(0, &[]);
    let mut start = vec![0; 1 << 20];
    fs::File::open(&device).expect("readable").read_exact_at(&mut start, 0).expect("read");
    assert!(start == noise(1 << 20));
    desk.store("/large", noise(3 << 20)).await;
    desk.run(&["get", "-f", "/large", &device]).await.assert_exit(1, &["No space left"]);
}

struct LoopDeviceGuard(String);

impl Drop for LoopDeviceGuard {
    fn drop(&mut self) {
        drop(try_run(Command::new("losetup").args(["-d", &self.0])));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_is_being_written_is_refused() {
    let desk = Workstation::new().await;
    // Large enough for the other thread to append during the upload.
    let path = desk.write("log", noise(32 << 20));
    let stop = Arc::new(AtomicBool::new(false));
    let writing = {
        let stop = stop.clone();
        std::thread::spawn(move || {
            let mut log = fs::File::options().append(true).open(path).expect("open");
            while !stop.load(Ordering::Relaxed) {
                log.write_all(b"line\n").expect("written");
            }
        })
    };
    let refused = desk.run(&["put", "log", "/log"]).await;
    let through = desk.sh("head -c 1000000 log | \"$R\" put - /log").await;
    stop.store(true, Ordering::Relaxed);
    writing.join().expect("no panic");
    refused.assert_exit(1, &["cannot read log: it was modified during the upload", "through standard input"]);
    through.assert_exit(0, &[]);
    assert_eq!(desk.stored("/log").await.len(), 1_000_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn links_and_sparse_files_are_stored_as_files() {
    let desk = Workstation::new().await;
    desk.write("t/one", "bytes");
    fs::hard_link(desk.at("t/one"), desk.at("t/two")).expect("linked");
    desk.link("t/link", "one");
    desk.link("t/dangling", "nothing");
    desk.pipe("t/pipe");
    let _listener = UnixListener::bind(desk.at("t/socket")).expect("bound");
    desk.run(&["put", "t/link", "/link"]).await.assert_exit(0, &[]);
    assert_eq!(desk.stored("/link").await, b"bytes");
    desk.run(&["put", "t/dangling", "/x"]).await.assert_exit(1, &["cannot read t/dangling: No such file"]);
    desk.run(&["put", "t/socket", "/x"]).await.assert_exit(1, &["cannot read t/socket: it is a socket"]);
    desk.run(&["put", "t", "/x"]).await.assert_exit(2, &["use -r"]);

    let result = desk.run(&["put", "-r", "t", "/t"]).await;
    result.assert_exit(0, &["skipped t/link: it is a link", "skipped t/pipe: it is a pipe", "skipped t/socket"]);
    let listed = desk.cluster.get(0, "/list?path=/t").await.1;
    let mut names: Vec<&str> =
        listed["files"].as_array().expect("files").iter().filter_map(|stat| stat["path"].as_str()).collect();
    names.sort_unstable();
    assert_eq!(names, ["/t/one", "/t/two"]);

    let sparse = fs::File::create(desk.at("sparse")).expect("made");
    sparse.set_len(5 << 20).expect("set");
    sparse.write_all_at(b"end", (5 << 20) - 3).expect("written");
    desk.run(&["put", "sparse", "/sparse"]).await.assert_exit(0, &[]);
    desk.run(&["get", "/sparse", "full"]).await.assert_exit(0, &[]);
    assert!(desk.read("full") == desk.read("sparse") && desk.read("full").len() == 5 << 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_files_are_reported_and_the_rest_stored() {
    let desk = Workstation::new().await;
    desk.write("t/open", "bytes");
    let shut = desk.write("t/shut", "bytes");
    fs::set_permissions(&shut, fs::Permissions::from_mode(0o000)).expect("set");
    let mut command = desk.ringmaster(&[]);
    if is_root() {
        // Root can read everything, so the command runs as another user.
        let program = desk.at("ringmaster");
        fs::copy(env!("CARGO_BIN_EXE_ringmaster"), &program).expect("copied to where everybody can run it");
        command = desk.command(&program);
        command.uid(65534).gid(65534);
    }
    command.args(["put", "-r", "t", "/t"]);
    finish(command).await.assert_exit(1, &["cannot read t/shut: Permission denied", "1 item failed"]);
    assert!(desk.is_stored("/t/open").await && !desk.is_stored("/t/shut").await);
}

/// Starts a proxy to `node` that flips one bit of the client's data. It blocks `GET /cluster`, so that the client
/// cannot bypass it.
async fn corrupting_proxy(node: &str) -> String {
    /// An offset in the connection that falls within the uploaded body.
    const CORRUPT_OFFSET: usize = 200_000;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let node = node.trim_start_matches("http://").to_owned();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let node = node.clone();
            tokio::spawn(async move {
                let server = TcpStream::connect(node).await.expect("the node is there");
                let ((mut from, mut back), (mut responses, mut to)) = (client.into_split(), server.into_split());
                let relay = tokio::spawn(async move { drop(tokio::io::copy(&mut responses, &mut back).await) });
                let (mut passed, mut bytes) = (0, vec![0; 64 * 1024]);
                while let Ok(read @ 1..) = from.read(&mut bytes).await {
                    if bytes[..read].starts_with(b"GET /cluster ") {
                        return relay.abort();
                    }
                    if (passed..passed + read).contains(&CORRUPT_OFFSET) {
                        bytes[CORRUPT_OFFSET - passed] ^= 1;
                    }
                    passed += read;
                    if to.write_all(&bytes[..read]).await.is_err() {
                        return;
                    }
                }
            });
        }
    });
    url
}

#[tokio::test(flavor = "multi_thread")]
async fn detects_corruption_in_transit() {
    let desk = Workstation::new().await;
    let url = corrupting_proxy(desk.cluster.url(0)).await;
    desk.write("content", noise(1 << 20));
    for put in [&["put", "content", "/a"][..], &["put", "/dev/stdin", "/a"]] {
        let mut command = desk.ringmaster(put);
        command.env("RINGMASTER_URL", &url).stdin(fs::File::open(desk.at("content")).expect("there"));
        finish(command).await.assert_exit(1, &["does not match the declared checksum", "hint: try again"]);
        assert!(!desk.is_stored("/a").await, "nothing is stored");
    }
    // A file above the size up to which the CLI reads files twice.
    let large = fs::File::create(desk.at("large")).expect("made");
    large.set_len((64 << 20) + 1).expect("set");
    let mut command = desk.ringmaster(&["put", "large", "/large"]);
    command.env("RINGMASTER_URL", &url);
    finish(command).await.assert_exit(1, &["differs from the data sent", "upload it again as a new version"]);
    desk.run(&["put", "--update", "large", "/large"]).await.assert_exit(0, &[]);
    let stat: Value = desk.cluster.get(0, "/stat?path=/large").await.1;
    assert_eq!(stat["version"], 2);
}

/// `script` gives the command a terminal.
#[tokio::test(flavor = "multi_thread")]
async fn terminal_shows_progress_for_large_files() {
    let desk = Workstation::new().await;
    let large = desk.write("large", noise(40 << 20));
    let url = desk.cluster.url(0);
    let run = |terminal: bool, words: &str| {
        let line = format!("{} {words}", env!("CARGO_BIN_EXE_ringmaster"));
        let mut command = Command::new(if terminal { "script" } else { "sh" });
        command.args(if terminal { ["-qec", &line, "/dev/null"] } else { ["-e", "-c", &line] });
        command.env("RINGMASTER_URL", url).env("RINGMASTER_TOKEN", &desk.cluster.admin.token).env("TERM", "xterm");
        command.current_dir(desk.dir.path()).stdin(Stdio::null()).output().expect("it runs")
    };
    for (words, alone) in
        [(format!("put {} /seen", large.display()), "put large /alone"), ("get /seen".to_owned(), "get /alone x")]
    {
        let seen = run(true, &words);
        let shown = String::from_utf8_lossy(&seen.stdout);
        assert!(seen.status.success() && shown.contains("40.00 MiB") && shown.contains("/s"), "{shown}");
        let alone = run(false, alone);
        assert!(alone.status.success() && alone.stderr.is_empty(), "{}", String::from_utf8_lossy(&alone.stderr));
    }
}
