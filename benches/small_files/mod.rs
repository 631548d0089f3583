//! Fills a cluster with files of a few bytes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ringmaster_harness::Cluster;

pub(crate) async fn fill(cluster: &Cluster, files: u64, writers: u64) {
    let next = Arc::new(AtomicU64::new(0));
    let leader = cluster.leader().await;
    let tasks: Vec<_> = (0..writers)
        .map(|_| {
            let (http, token) = (cluster.http.clone(), cluster.admin.token.clone());
            let (next, url) = (next.clone(), cluster.url(leader).to_owned());
            tokio::spawn(async move {
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= files {
                        return;
                    }
                    let call = format!("{url}/write?path=/{}/{number}", number / 1000);
                    let response = http.put(call).bearer_auth(&token).body(number.to_string()).send().await;
                    let response = response.expect("an answer");
                    assert!(response.status().is_success(), "{}", response.status());
                }
            })
        })
        .collect();
    for task in tasks {
        task.await.expect("a writer ends");
    }
}
