//! A request's id appears in the logs of all processes that handle it.

use std::fs;

use futures_util::future::join_all;

use ringmaster_harness::{Cluster, Setup, noise, until};

/// Whether a file server's log mentions the request id.
fn is_logged(cluster: &Cluster, server: usize, id: &str) -> bool {
    cluster.servers[server].log_text().lines().any(|line| line.contains(id))
}

/// Makes writes fail by replacing each server's `tmp` directory, where new copies are staged, with a file.
async fn refuse_writes(cluster: &Cluster) {
    for server in &cluster.servers {
        let tmp = server.data.join("tmp");
        until("nothing is being written", async || fs::remove_dir(&tmp).is_ok()).await;
        fs::write(&tmp, "").expect("a plain file is there");
    }
}

fn allow_writes(cluster: &Cluster) {
    for tmp in cluster.servers.iter().map(|server| server.data.join("tmp")).filter(|tmp| tmp.is_file()) {
        fs::remove_file(&tmp).expect("the file goes");
        fs::create_dir(&tmp).expect("the directory is back");
    }
}

async fn upload(cluster: &Cluster, name: &str, bytes: &[u8]) {
    until("uploads are taken", async || {
        cluster.put(&cluster.admin, 0, &format!("/write?path=/{name}"), bytes.to_vec(), &[]).await.0 == 201
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_requests_id_reaches_the_file_servers() {
    let mut cluster = Cluster::prepare(&Setup::new(3, 2));
    for server in &mut cluster.servers {
        server.set_environment("RINGMASTER_LOG", "debug".to_owned());
        // Disables packs, so that the test can delete small copies as files.
        server.set_environment("RINGMASTER__STORE__PACK_BELOW", "0".to_owned());
    }
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    cluster.wait_for_servers(2).await;
    let follower = cluster.follower().await;
    // The large file is sent individually, and the small one in a batch.
    let files = [("large", noise(1, 300_000)), ("small", noise(2, 3_000))];

    // Failed calls are logged. A server that has reported its disk as unwritable gets no calls, so the test retries if
    // that report precedes the upload.
    let mut turn = 0;
    until("both file servers were asked for room that they do not have", async || {
        turn += 1;
        allow_writes(&cluster);
        upload(&cluster, &format!("before-{turn}"), b"room").await;
        refuse_writes(&cluster).await;
        let uploads = files.iter().map(async |(name, bytes)| {
            let id = format!("upload_of-{name}");
            let (url, headers) = (format!("/write?path=/{name}"), [("x-request-id", id.as_str())]);
            let (status, _) = cluster.put(&cluster.admin, follower, &url, bytes.clone(), &headers).await;
            assert!(status == 503 || status == 507, "{status}");
            is_logged(&cluster, 0, &id) && is_logged(&cluster, 1, &id)
        });
        join_all(uploads).await.into_iter().all(|is_logged| is_logged)
    })
    .await;
    allow_writes(&cluster);
    for (name, bytes) in &files {
        upload(&cluster, name, bytes).await;
    }
    cluster.wait_fully_replicated(&cluster.admin, 2).await;

    // The read finds the primary copy missing and falls back to the backup.
    for (server, blob, _) in cluster.blobs_on_disks() {
        let path = cluster.servers[server].data.join("blobs").join(&blob[..2]).join(&blob[2..3]).join(&blob);
        fs::remove_file(path).expect("the copy goes");
    }
    for (name, _) in &files {
        let (url, id) = (format!("{}/read?path=/{name}", cluster.url(follower)), format!("read_of-{name}"));
        let read = cluster.http.get(url).bearer_auth(&cluster.admin.token).header("x-request-id", &id);
        assert_ne!(read.send().await.expect("an answer").status(), 200);
        for server in 0..2 {
            assert!(is_logged(&cluster, server, &id), "{id}: {}", cluster.servers[server].log_tail());
        }
    }
}
