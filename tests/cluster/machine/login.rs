use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::process::Command;

use super::{CommandOutput, Workstation, finish, is_pipe, is_root, mode};
use ringmaster_harness::PASSWORD;

const CREDENTIALS_FILE: &str = ".config/ringmaster/credentials.json";

impl Workstation {
    fn login_command(&self, urls: &str) -> Command {
        let mut command = self.ringmaster(&["login", "admin", "--password", PASSWORD]);
        command.env("RINGMASTER_URL", urls).env_remove("RINGMASTER_TOKEN");
        command
    }

    async fn login(&self) -> CommandOutput {
        finish(self.login_command(self.cluster.url(0))).await
    }

    /// Removes the credentials file and returns its path.
    fn clear_credentials(&self) -> PathBuf {
        let file = self.at(CREDENTIALS_FILE);
        fs::create_dir_all(file.parent().expect("a parent")).expect("made");
        drop(fs::remove_file(&file));
        file
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn symlinked_credentials_file_is_updated_at_its_target() {
    let desk = Workstation::new().await;
    let (file, real) = (desk.clear_credentials(), desk.write("settings/login", "[]"));
    fs::set_permissions(&real, fs::Permissions::from_mode(0o644)).expect("set");
    desk.link(CREDENTIALS_FILE, &real);
    if is_root() {
        chown(&real, Some(1234), Some(1235)).expect("given");
    }
    let owner = fs::metadata(&real).expect("there").uid();
    desk.login().await.assert_exit(0, &[]);
    assert!(fs::symlink_metadata(&file).expect("there").is_symlink());
    let found = fs::symlink_metadata(&real).expect("there");
    assert_eq!((found.is_file(), found.uid(), mode(&real)), (true, owner, 0o600), "and nobody else reads it any more");
    assert!(String::from_utf8_lossy(&desk.read("settings/login")).contains("\"token\""));
    let mut ls = desk.ringmaster(&["ls"]);
    ls.env_remove("RINGMASTER_TOKEN");
    finish(ls).await.assert_exit(0, &[]);
    assert_eq!(fs::read_dir(desk.at("settings")).expect("there").count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_logins_are_all_saved() {
    let desk = Workstation::new().await;
    let ours = desk.cluster.url(0);
    // Nothing listens at the second address. It only makes the node list, and so the login, distinct.
    let urls: Vec<String> = (1..=8).map(|port| format!("{ours},http://127.0.0.1:{port}")).collect();
    let logins = urls.iter().map(|urls| finish(desk.login_command(urls)));
    for result in futures_util::future::join_all(logins).await {
        result.assert_exit(0, &[]);
    }
    let saved: serde_json::Value = serde_json::from_slice(&desk.read(CREDENTIALS_FILE)).expect("JSON");
    assert_eq!(saved.as_array().expect("logins").len(), urls.len(), "{saved}");
}

#[tokio::test(flavor = "multi_thread")]
async fn special_credentials_file_is_rejected_up_front() {
    let desk = Workstation::new().await;
    let file = desk.clear_credentials();
    drop(desk.pipe(CREDENTIALS_FILE));
    desk.login().await.assert_exit(1, &["it is a pipe, not a file", "hint: remove it, then log in again"]);
    assert!(is_pipe(&file));
    drop(UnixListener::bind(desk.clear_credentials()).expect("bound"));
    desk.login().await.assert_exit(1, &["it is a socket, not a file"]);
    desk.clear_credentials();
    desk.link(CREDENTIALS_FILE, "/dev/null");
    desk.login().await.assert_exit(1, &["it is a device, not a file"]);
    desk.clear_credentials();
    desk.link(CREDENTIALS_FILE, "nothing/there");
    desk.login().await.assert_exit(1, &["is a broken symbolic link"]);
    desk.clear_credentials();
    fs::create_dir(&file).expect("made");
    desk.login().await.assert_exit(1, &["it is a directory, not a file"]);
    fs::remove_dir(&file).expect("removed");
    // Other commands do not block on the pipe either.
    drop(desk.pipe(CREDENTIALS_FILE));
    let mut ls = desk.ringmaster(&["ls"]);
    ls.env_remove("RINGMASTER_TOKEN");
    finish(ls).await.assert_exit(1, &["it is a pipe, not a file"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_preserves_the_previous_login() {
    let desk = Workstation::new().await;
    let login = format!("RINGMASTER_TOKEN= XDG_CONFIG_HOME=$PWD/small \"$R\" login admin --password '{PASSWORD}'");
    let script = format!(
        "{login} >/dev/null || exit 7; cp small/ringmaster/credentials.json before; dd if=/dev/zero of=small/fill 2>/dev/null; \
         {login}; code=$?; cmp before small/ringmaster/credentials.json || exit 8; ls -A small/ringmaster; exit $code"
    );
    let Some(result) = desk.on_a_small_disk(64, &script).await else { return };
    result.assert_exit(1, &["No space left on device", "hint: free up space"]);
    assert_eq!(String::from_utf8_lossy(&result.out), "credentials.json\nlock\n");
}
