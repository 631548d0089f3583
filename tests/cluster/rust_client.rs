//! Compiles and runs the manual's example of the stable Rust API.

#[allow(dead_code, reason = "its `main` names a fixed port, so it is only compiled")]
mod example;

use ringmaster_harness::{Cluster, PASSWORD};

#[tokio::test(flavor = "multi_thread")]
async fn the_documented_example_counts_concurrent_visits() {
    let (page, source) = (include_str!("../../docs/use/rust.md"), include_str!("rust_client/example.rs"));
    assert!(page.contains(source), "copy rust_client/example.rs into docs/use/rust.md");

    let cluster = Cluster::start(1, 1).await;
    let visit = || example::count_visit(cluster.url(0), PASSWORD);
    let counts = tokio::try_join!(visit(), visit()).expect("both visits are counted");
    assert!(matches!(counts, (1, 2) | (2, 1)), "{counts:?}");
    assert_eq!(cluster.read(&cluster.admin, 0, "/example/visits").await.expect("the file"), b"2");
}
