//! `sync` with links and special files, in both directions.

use std::fs;

use super::{Workstation, is_pipe};

#[tokio::test(flavor = "multi_thread")]
async fn special_files_are_neither_sent_nor_deleted() {
    let desk = Workstation::new().await;
    desk.write("t/a", "bytes");
    desk.write("secret/b", "bytes");
    desk.write("t/.ringmaster-x.part", "of a run that was killed");
    desk.link("t/link", "a");
    desk.link("t/out", desk.at("secret"));
    desk.pipe("t/pipe");
    let result = desk.run(&["sync", "t", ":/t"]).await;
    result.assert_exit(0, &["skipped t/link: it is a link", "skipped t/out", "skipped t/pipe: it is a pipe"]);
    assert_eq!(String::from_utf8_lossy(&result.out), "sent a\nsent 1 file (5 B), 0 unchanged, deleted 0\n");

    // These entries are not in the cluster, but `--delete` leaves them.
    let result = desk.run(&["sync", ":/t", "t", "--delete"]).await;
    result.assert_exit(0, &["not deleting t/link", "not deleting t/out", "not deleting t/pipe"]);
    assert!(is_pipe(&desk.at("t/pipe")) && desk.at("secret/b").exists());
    desk.assert_no_temp_files();
}

#[tokio::test(flavor = "multi_thread")]
async fn never_writes_through_links_or_special_files() {
    let desk = Workstation::new().await;
    for path in ["/t/a", "/t/d/b", "/t/c"] {
        desk.store(path, "new").await;
    }
    desk.write("elsewhere/b", "mine");
    desk.write("mine", "mine");
    fs::create_dir(desk.at("t")).expect("made");
    desk.link("t/a", desk.at("mine"));
    desk.link("t/d", desk.at("elsewhere"));
    let result = desk.run(&["sync", ":/t", "t", "--delete"]).await;
    result.assert_exit(1, &["to t/a, which is a link", "to t/d, which is a link", "nothing was deleted"]);
    assert_eq!(
        (desk.read("mine"), desk.read("elsewhere/b"), desk.read("t/c")),
        (b"mine".into(), b"mine".into(), b"new".into())
    );
    // A link given as the argument is followed.
    desk.link("named", "elsewhere");
    desk.run(&["sync", ":/t/d", "named"]).await.assert_exit(0, &[]);
    assert_eq!(desk.read("elsewhere/b"), b"new");
    desk.assert_no_temp_files();
}
