//! The command line: values as people type them, and local files.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use ringmaster_harness::{Cluster, ServeProcess};
use ringmaster_testkit::skip::skip;

/// A logged-in user's shell, in an empty home directory.
struct Shell {
    cluster: Cluster,
    home: PathBuf,
}

impl Shell {
    async fn new() -> Self {
        let cluster = Cluster::start(1, 2).await;
        let home = cluster.dir.path().join("home");
        fs::create_dir(&home).expect("created");
        Self { cluster, home }
    }

    /// Runs a script that stops at the first failure, and returns its exit code and both outputs.
    fn try_run(&self, script: &str) -> (Option<i32>, String) {
        let binary = PathBuf::from(env!("CARGO_BIN_EXE_ringmaster"));
        let path = std::env::var("PATH").unwrap_or_default();
        let output = Command::new("bash")
            .args(["-ec", &format!("umask 022; {script}")])
            .env("PATH", format!("{}:{path}:/usr/sbin:/sbin", binary.parent().expect("a folder").display()))
            .env("RINGMASTER_URL", self.cluster.url(0))
            .env("RINGMASTER_TOKEN", &self.cluster.admin.token)
            .envs([("HOME", &self.home), ("TMPDIR", &self.home)])
            .env_remove("XDG_CONFIG_HOME")
            .env_remove("VISUAL")
            .current_dir(&self.home)
            .stdin(Stdio::null())
            .output()
            .expect("bash runs");
        (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    }

    #[track_caller]
    fn run(&self, script: &str) -> String {
        self.expect(script, 0, "")
    }

    #[track_caller]
    fn expect(&self, script: &str, code: i32, text: &str) -> String {
        let (ended, output) = self.try_run(script);
        assert!(ended == Some(code) && output.contains(text), "{script}\nended with {ended:?}: {output}");
        output
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exclusion_protects_its_files_or_is_refused() {
    let shell = Shell::new().await;
    shell.run("mkdir a; echo 1 >a/file; ringmaster sync a :/a; mkdir -p here/private; echo mine >here/private/x.log");
    shell.expect("ringmaster sync :/a '' --delete", 2, "the path is empty");
    shell.run(r"printf '\xef\xbb\xbfprivate\r\n# x\r\n' >bom; printf '\xff\xfep\0*\0\r\0\n\0' >utf16; ln -s here link");
    for (options, code, text) in [
        ("--exclude ./private", 0, ""),
        ("--exclude \"$PWD/here/private\"", 0, ""),
        ("--exclude \"$PWD/link/private/\"", 0, ""),
        ("--exclude here/private", 0, ""),
        ("--exclude '~/here/private'", 0, ""),
        ("--exclude /a/private", 0, ""),
        ("--exclude :/a/private", 0, ""),
        ("--exclude '*.{tmp,log}'", 0, ""),
        (r"--exclude $'private\r'", 0, ""),
        ("--exclude-from=~/bom", 0, ""),
        ("--exclude-from - <utf16", 0, ""),
        ("--exclude-from missing", 1, "cannot read missing"),
        ("--exclude '*.tmp,*.log'", 2, "it is a list"),
        ("--exclude ../private", 2, "cannot match"),
        ("--exclude cache,private", 2, "nothing was deleted"),
        (r"--exclude 'private\x.log'", 2, "may be meant to"),
    ] {
        shell.expect(&format!("ringmaster sync :/a here --delete {options}"), code, text);
        assert!(shell.home.join("here/private/x.log").exists(), "{options}");
    }
    shell.expect("echo mine >here/file; ringmaster sync :/a here --exclude cache,file", 2, "may be meant to");
    shell.expect("cat here/file", 0, "mine");

    // Names that cannot be stored fail a run only if they are not excluded.
    shell.expect(r"touch a/$'Icon\r' a/$'caf\xe9'; ringmaster sync a :/a", 2, "2 items failed");
    shell.run(
        "for sides in 'a :/a' ':/a a'; do ringmaster sync $sides --delete --exclude 'Icon?' --exclude 'caf*'; done",
    );
    shell.expect("ls a | wc -l", 0, "3");
}

#[tokio::test(flavor = "multi_thread")]
async fn mass_deletions_are_limited_or_confirmed() {
    let shell = Shell::new().await;
    shell.run("mkdir -p full/d/e empty; touch full/d/{1,2,e/3}; ringmaster sync full :/full; ringmaster mkdir /empty");
    // Two directories and three files, although the cluster deletes them as one entry.
    for sides in ["empty :/full", ":/empty full"] {
        shell.expect(&format!("ringmaster sync {sides} --delete --max-delete 4"), 1, "nothing was deleted");
        shell.expect(&format!("ringmaster sync {sides} --delete --max-delete 5 --dry-run"), 0, "would delete d/");
        shell.expect(&format!("echo n | script -qec 'ringmaster sync {sides} --delete' /dev/null"), 1, "[y/N]");
    }
    shell.expect("ringmaster sync full :/full --delete --max-delete 0", 0, "sent 0 files (0 B), 3 unchanged");
    shell.expect(
        "cp -r full two; echo y | script -qec 'ringmaster sync :/empty two --delete' /dev/null",
        0,
        "deleted 5",
    );
    shell.expect("ringmaster sync :/empty full --delete --max-delete 5", 0, "deleted 5");
    shell.expect("ringmaster sync empty :/full --delete", 0, "warning: empty is empty");
    shell.expect("rmdir full two; ringmaster stat /full/d", 1, "error: /full/d");
}

#[tokio::test(flavor = "multi_thread")]
async fn notes_and_printed_commands_are_accurate() {
    let shell = Shell::new().await;
    shell.run("mkdir t; touch t/plain; install -m 755 /dev/null t/tool; touch -d 1913-01-01 t/old");
    for command in ["ringmaster sync t :/one", "ringmaster put -r t /two"] {
        let output = shell.expect(command, 0, "executable or private files: 1");
        assert!(output.contains("before 1970"), "{output}");
    }
    assert!(!shell.run("ringmaster sync t :/one").contains("note:"));
    shell.expect("ringmaster link /one --ttl 5M", 0, "means months");

    let name = r#""/it's \$(touch ran).txt""#;
    shell.run(&format!("ringmaster put t/plain {name}"));
    let shows_mode = r#"umask 022; EDITOR='edit() { stat -c "mode %a" "${1%/*}"; }; edit'"#;
    shell.expect(&format!("{shows_mode} ringmaster edit {name}"), 0, "mode 700");
    let editor = r#"EDITOR='edit() { echo new >"$1"; false; }; edit'"#;
    let output = shell.expect(&format!("{editor} ringmaster edit {name}"), 1, "to upload them: ");
    shell.run(output.split("to upload them: ").nth(1).expect("a command"));
    assert_eq!(shell.run(&format!("test ! -e ran; ringmaster cat {name}")), "new\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partial_download_never_spoils_the_file() {
    let shell = Shell::new().await;
    shell.run("mkdir up down; head -c 9M /dev/urandom >up/big; cp up/big first; ringmaster sync up :/d");
    // The file size limit kills the process after 1 MiB.
    let interrupt = |command: &str| {
        shell.try_run(&format!("rm -f down/big; ulimit -c 0 -f 1024; {command}"));
        let left: Vec<_> = fs::read_dir(shell.home.join("down")).expect("listed").flatten().collect();
        assert!(left.len() == 1 && left[0].metadata().is_ok_and(|it| it.len() == 1 << 20), "{command}: {left:?}");
        left[0].path()
    };
    let complete = |command: &str, source: &str| {
        assert_eq!(shell.run(&format!("{command} >/dev/null; cmp {source} down/big; ls -A down")), "big\n");
    };
    let (sync, get) = ("ringmaster sync :/d down", "ringmaster get /d/big down");
    interrupt(sync);
    complete(sync, "up/big");

    let partial = fs::File::options().write(true).open(interrupt(get)).expect("opened");
    partial.write_all_at(b"damage that only the digest reveals", 0).expect("written");
    complete(get, "up/big");

    interrupt(sync);
    shell.run("printf 'another version' | dd of=up/big conv=notrunc; ringmaster sync up :/d");
    complete(sync, "up/big");

    let old = "ringmaster get /d/big down --version 1";
    interrupt(old);
    complete(old, "first");
}

/// Unmounts the disk at `stick` when dropped.
struct UnmountGuard<'a>(&'a Shell);

impl Drop for UnmountGuard<'_> {
    fn drop(&mut self) {
        self.0.try_run("umount stick || true; losetup --detach \"$(cat loop)\"");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_ignores_case_loses_no_files() {
    let shell = Shell::new().await;
    let _mounted = UnmountGuard(&shell);
    let (code, output) = shell.try_run(
        "mkdir stick; truncate -s 8M image; mkfs.exfat image; losetup --find --show image >loop
         mount.exfat-fuse \"$(cat loop)\" stick",
    );
    if code != Some(0) {
        return skip("an exFAT disk (root, exfatprogs and exfat-fuse)", &output);
    }
    // One directory is renamed to a name that sorts later, and the other to one that sorts earlier.
    shell.run("mkdir -p p/{Trip,zoo}; touch p/{Trip,zoo}/{1,2}; ringmaster sync p :/p; ringmaster sync :/p stick/p");
    shell.run("ringmaster mv /p/Trip /p/trip; ringmaster mv /p/zoo /p/Zoo; ringmaster rm /p/trip/2 /p/Zoo/2");
    shell.expect("ringmaster sync :/p stick/p --delete --exclude Trip/2", 0, "2 unchanged, deleted 1");
    assert_eq!(shell.run("cd stick/p; echo */*"), "Trip/1 Trip/2 zoo/1\n");
    shell.run("ringmaster get -rf /p stick");

    shell.run("mkdir m; echo upper >m/Makefile; echo lower >m/makefile; ringmaster sync m :/m; mkdir stick/get");
    for (command, folder) in [("sync :/m stick/m --delete", "stick/m"), ("get -rf /m stick/get", "stick/get/m")] {
        for _ in 0..2 {
            shell.expect(&format!("ringmaster {command}"), 1, "treats it and another name as the same");
            shell.run(&format!("cd {folder}; cmp * ~/m/$(ls)"));
        }
    }

    shell.run("mkdir stick/own; echo mine >stick/own/MAKEFILE; ringmaster rm /m/makefile");
    shell.expect("ringmaster sync :/m stick/own", 1, "it would overwrite stick/own/MAKEFILE");
    shell.expect("grep mine stick/own/*; ringmaster sync :/m stick/own --delete; cat stick/own/*", 0, "upper");
}

#[test]
fn serve_accepts_the_root_of_a_new_disk() {
    let ports = ServeProcess::ports();
    let disk = tempfile::tempdir().expect("a directory");
    fs::create_dir(disk.path().join("lost+found")).expect("created");
    let mut command = ServeProcess::command(disk.path());
    let server = ServeProcess::start(command.args(["--json", "--port", &ports[0].number().to_string()]));
    assert!(server.welcome()["password"].is_string());
}
