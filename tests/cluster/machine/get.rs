use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, chown};
use std::os::unix::net::UnixListener;
use std::os::unix::process::CommandExt;

use rustix::fs::{XattrFlags, getxattr, setxattr};

use super::{Workstation, finish, is_device, is_pipe, is_root, mode, noise, root_or_skip};
use ringmaster_harness::PASSWORD;

#[tokio::test(flavor = "multi_thread")]
async fn a_device_is_written_into() {
    let desk = Workstation::new().await;
    desk.store("/a", "bytes").await;
    let (Some(null), Some(full)) = (desk.device("null", "3"), desk.device("full", "7")) else { return };
    desk.run(&["get", "/a", "null"]).await.assert_exit(1, &["null already exists", "-f"]);
    desk.link("to-null", "null");
    for name in ["null", "to-null", "./null"] {
        desk.run(&["get", "-f", "/a", name]).await.assert_exit(0, &[]);
        assert!(is_device(&null), "{name}");
    }
    assert_eq!(mode(&null), 0o640);
    assert!(fs::symlink_metadata(desk.at("to-null")).expect("there").is_symlink());
    desk.run(&["get", "-f", "/a", "full"]).await.assert_exit(1, &["No space left", "hint: free up space"]);
    assert!(is_device(&full));
    // `/dev/stdout` works as in other programs.
    let result = desk.run(&["get", "-f", "/a", "/dev/stdout"]).await;
    result.assert_exit(0, &[]);
    assert_eq!(result.out, b"bytes");
    desk.assert_no_temp_files();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pipe_is_written_into_and_waits_for_its_reader() {
    let desk = Workstation::new().await;
    let content = noise(3 << 20);
    desk.store("/a", content.clone()).await;
    let pipe = desk.pipe("pipe");
    desk.run(&["get", "/a", "pipe"]).await.assert_exit(1, &["pipe already exists"]);
    let reading = {
        let pipe = pipe.clone();
        // A plain thread: the runtime waits for its own threads, and this read blocks forever without a writer.
        std::thread::spawn(move || fs::read(pipe).expect("read"))
    };
    desk.run(&["get", "-f", "/a", "pipe"]).await.assert_exit(0, &[]);
    assert!(reading.join().expect("no panic") == content);
    assert!(is_pipe(&pipe));
    // The command reports a reader that closes early.
    let result = desk.sh("head -c 10 pipe >/dev/null & \"$R\" get -f /a pipe; code=$?; wait; exit $code").await;
    result.assert_exit(1, &["Broken pipe", "hint: the program that was reading the pipe has exited"]);
    assert!(is_pipe(&pipe));
    desk.assert_no_temp_files();
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_unusable_destinations() {
    let desk = Workstation::new().await;
    desk.store("/a", "bytes").await;
    let _listener = UnixListener::bind(desk.at("socket")).expect("bound");
    desk.link("to-socket", "socket");
    desk.link("dangling", "nothing/here");
    desk.link("round", "about");
    desk.link("about", "round");
    desk.write("file", "mine");
    for name in ["socket", "to-socket"] {
        desk.run(&["get", "-f", "/a", name]).await.assert_exit(1, &["is a socket", "hint: give the path of a file"]);
    }
    for name in ["dangling", "round"] {
        desk.run(&["get", "-f", "/a", name])
            .await
            .assert_exit(1, &["is a broken symbolic link", "hint: remove the link"]);
        desk.run(&["get", "/a", name]).await.assert_exit(1, &["link"]);
    }
    desk.run(&["get", "-f", "/a", "new/"]).await.assert_exit(1, &["the directory new/ does not exist"]);
    desk.run(&["get", "-f", "/a", "file/x"]).await.assert_exit(1, &["file/x"]);
    desk.run(&["get", "/a", "-"]).await.assert_exit(2, &["ringmaster cat"]);
    assert!(fs::symlink_metadata(desk.at("socket")).expect("there").file_type().is_socket());
    assert!(!desk.at("nothing").exists() && !desk.at("new").exists() && !desk.at("-").exists());
    assert_eq!(desk.read("file"), b"mine");
    desk.assert_no_temp_files();
}

#[tokio::test(flavor = "multi_thread")]
async fn symlink_is_kept_and_its_target_replaced() {
    let desk = Workstation::new().await;
    desk.store("/a", "bytes").await;
    let real = desk.write("elsewhere/real", "old");
    fs::set_permissions(&real, fs::Permissions::from_mode(0o600)).expect("set");
    desk.link("elsewhere/second", "real");
    desk.link("first", "elsewhere/second");
    desk.run(&["get", "/a", "first"]).await.assert_exit(1, &["first already exists"]);
    assert_eq!(desk.read("elsewhere/real"), b"old");
    desk.run(&["get", "-f", "/a", "first"]).await.assert_exit(0, &[]);
    for link in ["first", "elsewhere/second"] {
        assert!(fs::symlink_metadata(desk.at(link)).expect("there").is_symlink(), "{link}");
    }
    assert_eq!((desk.read("elsewhere/real"), mode(&real)), (b"bytes".to_vec(), 0o600));
    assert_eq!(fs::read_dir(desk.at("elsewhere")).expect("there").count(), 2, "and nothing beside it");
    desk.assert_no_temp_files();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_keeps_its_mode_and_a_new_one_has_the_umasks() {
    let desk = Workstation::new().await;
    desk.store("/a", "bytes").await;
    let file = desk.write("file", "old");
    // The set-id bits were granted to the old content, so they are cleared.
    for (before, after) in [(0o600, 0o600), (0o640, 0o640), (0o444, 0o444), (0o777, 0o777), (0o6755, 0o755)] {
        fs::set_permissions(&file, fs::Permissions::from_mode(before)).expect("set");
        desk.run(&["get", "-f", "/a", "file"]).await.assert_exit(0, &[]);
        assert_eq!((mode(&file), desk.read("file")), (after, b"bytes".to_vec()), "{before:o}");
    }
    for (umask, expected) in [("077", 0o600), ("022", 0o644), ("000", 0o666)] {
        let name = format!("new-{umask}");
        desk.sh(&format!("umask {umask}; \"$R\" get /a {name}")).await.assert_exit(0, &[]);
        assert_eq!(mode(&desk.at(&name)), expected, "{umask}");
    }
    desk.assert_no_temp_files();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_keeps_its_access_list() {
    const LIST: &str = "system.posix_acl_access";
    let desk = Workstation::new().await;
    desk.store("/a", "bytes").await;
    let entry =
        |tag: u16, rights: u16, id: u32| [&tag.to_le_bytes()[..], &rights.to_le_bytes(), &id.to_le_bytes()].concat();
    let none = u32::MAX;
    // The owner and user 1234 may read and write, and the group has no access. The mode shows the mask, so it is 660.
    let list = [
        &2_u32.to_le_bytes()[..],
        &entry(1, 6, none),
        &entry(2, 6, 1234),
        &entry(4, 0, none),
        &entry(16, 6, none),
        &entry(32, 0, none),
    ]
    .concat();
    let (file, plain) = (desk.write("file", "old"), desk.write("below/plain", "old"));
    if let Err(error) = setxattr(&file, LIST, &list, XattrFlags::empty()) {
        ringmaster_testkit::skip::skip("a file with an access list", &error.to_string());
        return;
    }
    let read = |path| {
        let mut found = [0; 256];
        getxattr(path, LIST, &mut found[..]).map(|length| found[..length].to_vec())
    };
    assert_eq!(mode(&file), 0o660);
    desk.run(&["get", "-f", "/a", "file"]).await.assert_exit(0, &[]);
    assert_eq!((mode(&file), read(&file)), (0o660, Ok(list.clone())), "or the group could write");

    // A file without an ACL does not inherit the folder's default ACL.
    fs::set_permissions(&plain, fs::Permissions::from_mode(0o640)).expect("set");
    setxattr(desk.at("below"), "system.posix_acl_default", &list, XattrFlags::empty()).expect("set");
    desk.run(&["get", "-f", "/a", "below/plain"]).await.assert_exit(0, &[]);
    assert_eq!((mode(&plain), read(&plain).is_err()), (0o640, true), "or user 1234 could read it");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_keeps_its_owner_or_is_not_replaced() {
    let desk = Workstation::new().await;
    desk.store("/a", "bytes").await;
    if !root_or_skip() {
        return;
    }
    let file = desk.write("file", "old");
    chown(&file, Some(1234), Some(1235)).expect("given");
    fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).expect("set");
    desk.run(&["get", "-f", "/a", "file"]).await.assert_exit(0, &[]);
    let found = fs::metadata(&file).expect("there");
    assert_eq!((found.uid(), found.gid(), mode(&file)), (1234, 1235, 0o640));
    assert_eq!(desk.read("file"), b"bytes");

    // A user who may write to the folder and the file, but cannot restore the file's owner.
    fs::write(&file, "old").expect("written");
    fs::set_permissions(&file, fs::Permissions::from_mode(0o666)).expect("set");
    let program = desk.at("ringmaster");
    fs::copy(env!("CARGO_BIN_EXE_ringmaster"), &program).expect("copied to where everybody can run it");
    let get = |name: &str| {
        let mut command = desk.command(&program);
        command.args(["get", "-f", "/a", name]).uid(65534).gid(65534);
        command
    };
    let output = [
        "cannot preserve the owner of",
        "file (user 1234, group 1235)",
        "hint: to write to it in place, run: ringmaster cat REMOTE > LOCAL",
    ];
    finish(get("file")).await.assert_exit(1, &output);
    let found = fs::metadata(&file).expect("there");
    assert_eq!((found.uid(), desk.read("file")), (1234, b"old".to_vec()));
    finish(get("own")).await.assert_exit(0, &[]);
    assert_eq!(fs::metadata(desk.at("own")).expect("there").uid(), 65534);
    desk.assert_no_temp_files();
}

#[tokio::test(flavor = "multi_thread")]
async fn other_hard_links_keep_the_old_content() {
    let desk = Workstation::new().await;
    desk.store("/a", "bytes").await;
    desk.write("one", "old");
    fs::hard_link(desk.at("one"), desk.at("two")).expect("linked");
    desk.run(&["get", "-f", "/a", "one"])
        .await
        .assert_exit(0, &["note: other hard links to one (1) keep the old content"]);
    assert_eq!((desk.read("one"), desk.read("two")), (b"bytes".to_vec(), b"old".to_vec()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tree_stays_in_its_folder() {
    let desk = Workstation::new().await;
    for path in ["/t/a", "/t/d/b", "/t/pipe", "/t/z", "/t/file/x"] {
        desk.store(path, path).await;
    }
    desk.write("outside/b", "mine");
    desk.write("secret", "mine");
    desk.write("t/file", "mine");
    desk.link("t/d", "../outside");
    desk.link("t/a", "../secret");
    let pipe = desk.pipe("t/pipe");
    let result = desk.run(&["get", "-r", "-f", "/t", "."]).await;
    let output = [
        "t/d is a link, which a recursive download does not follow",
        "t/a is a link, which",
        "t/pipe is a pipe, which",
        "t/file is a file, which",
        "hint: move it aside",
        "4 items failed",
    ];
    result.assert_exit(1, &output);
    assert_eq!(result.out, b"./t/z\n", "the rest of it is fetched");
    assert_eq!((desk.read("outside/b"), desk.read("secret")), (b"mine".to_vec(), b"mine".to_vec()));
    assert_eq!((desk.read("t/file"), is_pipe(&pipe)), (b"mine".to_vec(), true));
    // The folder that the user names may be a link.
    fs::create_dir(desk.at("real")).expect("made");
    desk.link("named", "real");
    desk.run(&["get", "-r", "/t/d", "named"]).await.assert_exit(0, &[]);
    assert_eq!(desk.read("real/d/b"), b"/t/d/b");
    desk.assert_no_temp_files();
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_preserves_the_existing_file() {
    let desk = Workstation::new().await;
    desk.store("/big", noise(2 << 20)).await;
    let script = "printf old > small/x; \"$R\" get -f /big small/x; code=$?; ls -A small; cat small/x; exit $code";
    let Some(result) = desk.on_a_small_disk(1024, script).await else { return };
    result.assert_exit(1, &["No space left on device", "hint: free up space on that disk, or choose another one"]);
    assert_eq!(String::from_utf8_lossy(&result.out), "x\nold");
    if is_root() {
        // A read-only disk, and a bind-mounted file that cannot be replaced.
        let script = "printf old > small/x; mount -o remount,ro small; \"$R\" get -f /big small/x; exit $?";
        let Some(result) = desk.on_a_small_disk(1024, script).await else { return };
        result.assert_exit(1, &["Read-only file system", "hint: choose a writable location"]);
        let script = "printf old > small/x; : > bound; mount --bind small/x bound; \"$R\" get -f /big bound; exit $?";
        let Some(result) = desk.on_a_small_disk(8192, script).await else { return };
        result.assert_exit(1, &["busy", "hint: to write to it in place, run: ringmaster cat REMOTE > LOCAL"]);
    }
    desk.assert_no_temp_files();
}

#[tokio::test(flavor = "multi_thread")]
async fn completed_downloads_survive_a_power_cut() {
    let desk = Workstation::new().await;
    let content = noise(300_000);
    for path in ["/a", "/t/d/b"] {
        desk.store(path, content.clone()).await;
    }
    desk.run(&["mkdir", "/e/f/empty"]).await.assert_exit(0, &[]);
    desk.write("content", &content);
    // After the ioctl, no unsynced data reaches the disk (see tests/failover/disks.rs).
    desk.write(
        "cut.py",
        "import fcntl, os, struct\nfcntl.ioctl(os.open('disk', os.O_RDONLY), 0x8004587D, struct.pack('I', 2))\n",
    );
    let prepare = "PATH=$PATH:/usr/sbin:/sbin; truncate -s 32M image && mkfs.ext4 -q image && mkdir disk && \
                   mount -o loop,commit=300 image disk && command -v python3 >/dev/null";
    let script = "printf old > disk/old; sync -f disk; \
                  \"$R\" get /a disk/new && \"$R\" get -f /a disk/old && \"$R\" get -r /t disk >/dev/null && \
                  XDG_CONFIG_HOME=$PWD/disk RINGMASTER_TOKEN= \"$R\" login admin --password \"$PASSWORD\" >/dev/null && \
                  \"$R\" backup disk/backups/b >/dev/null && \"$R\" get -r /e disk || exit 7; \
                  python3 cut.py && umount disk && mount -o loop image disk || exit 8; \
                  for file in new old t/d/b; do cmp content disk/$file || exit 1; done; [ -d disk/e/f/empty ] || exit 2; \
                  \"$R\" verify disk/backups/b >/dev/null || exit 3; grep -q token disk/ringmaster/credentials.json; code=$?; umount disk; exit $code";
    let script = format!("PASSWORD='{PASSWORD}'; {script}");
    let what = "a disk that loses its power (root, mkfs.ext4, loop devices, python3)";
    let Some(result) = desk.in_mount_namespace(what, prepare, &script).await else { return };
    result.assert_exit(0, &[]);
}
