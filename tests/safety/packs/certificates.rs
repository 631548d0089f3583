//! A cluster that was stopped for longer than a file server's certificate is valid.

use std::fs;

use serde_json::Value;

use super::{AcknowledgedFiles, SMALL, fast_setup, metric};
use ringmaster_harness::{Cluster, until};

/// Stops all processes, takes the join token away, and sets their clocks 40 days ahead.
fn stop_for_forty_days(cluster: &mut Cluster) {
    cluster.kill_all();
    fs::remove_file(cluster.dir.path().join("fileserver-1.token")).expect("removed");
    let folders = fs::read_dir("/usr/lib").expect("it is there").flatten();
    let library = folders.map(|folder| folder.path().join("faketime/libfaketimeMT.so.1")).find(|file| file.exists());
    let library = library.expect("libfaketime is there: run scripts/prerequisites --test-all");
    for process in cluster.nodes.iter_mut().chain(&mut cluster.servers) {
        process.set_environment("LD_PRELOAD", library.display().to_string());
        process.set_environment("FAKETIME", "+40d".to_owned());
        process.set_environment("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_server_with_an_expired_certificate_rejoins() {
    let (mut cluster, mut files) = (Cluster::set_up(fast_setup(1, 1)).await, AcknowledgedFiles::default());
    files.write(&cluster, SMALL).await;
    stop_for_forty_days(&mut cluster);
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.admin = cluster.log_in("admin").await;
    files.expect_readable(&cluster, "after the renewal").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_was_not_admitted_gets_no_new_certificate() {
    let mut cluster = Cluster::set_up(fast_setup(1, 1)).await;
    stop_for_forty_days(&mut cluster);
    let file = cluster.servers[0].data.join("credentials.json");
    let mut credentials: Value = serde_json::from_slice(&fs::read(&file).expect("readable")).expect("JSON");
    credentials["seed"] = hex::encode([9; 32]).into();
    fs::write(file, credentials.to_string()).expect("writable");
    cluster.start_all();
    let refusal = "the key of this file server is not registered";
    until("the renewal is refused", async || cluster.servers[0].log_text().contains(refusal)).await;
    assert_eq!(metric(&cluster, 0, "registrations_total").await, Some(0));
}
