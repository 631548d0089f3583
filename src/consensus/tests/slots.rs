use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex};

use super::super::QueryKind;
use super::*;

/// The number of blocked listings that compete with the other queries for slots.
const LISTINGS: usize = 64;

/// A gate that queries wait at.
#[derive(Default)]
struct Gate(Mutex<bool>, Condvar);

impl Gate {
    fn wait(&self) {
        let mut open = self.0.lock().unwrap();
        while !*open {
            open = self.1.wait(open).unwrap();
        }
    }

    fn open(&self) {
        *self.0.lock().unwrap() = true;
        self.1.notify_all();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_listings_block_neither_jobs_nor_point_queries() {
    let cluster = Cluster::started(1, ConsensusTuning::default()).await;
    set(cluster.node(1), "a", "1").await.unwrap();
    let node = cluster.node(1);
    let (gate, begun) = (Arc::new(Gate::default()), Arc::new(AtomicUsize::new(0)));
    let listings: Vec<_> = (0..LISTINGS)
        .map(|_| {
            let (node, gate, begun) = (node.clone(), Arc::clone(&gate), Arc::clone(&begun));
            tokio::spawn(async move {
                let query = move |store: &dyn ReadStore| {
                    begun.fetch_add(1, Ordering::Relaxed);
                    gate.wait();
                    read_register(store, "a")
                };
                node.read_local_as(QueryKind::Listing, query).await.unwrap()
            })
        })
        .collect();
    until(|| (begun.load(Ordering::Relaxed) > 0).then_some(())).await;
    // A hundred queries of each kind, one after another.
    let others = async {
        for _ in 0..100 {
            assert_eq!(
                node.read_local_as(QueryKind::Job, |store| read_register(store, "a")).await.unwrap().as_deref(),
                Some("1")
            );
            assert_eq!(get(node, "a").await.as_deref(), Some("1"));
        }
    };
    let answered = tokio::time::timeout(TIMEOUT, others).await;
    let at_once = begun.load(Ordering::Relaxed);
    gate.open();
    answered.expect("small reads and jobs are answered");
    assert!(at_once < LISTINGS, "{at_once} at the same time");
    for listing in listings {
        assert_eq!(listing.await.unwrap().as_deref(), Some("1"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_stops_when_its_request_ends() {
    let cluster = Cluster::started(1, ConsensusTuning::default()).await;
    set(cluster.node(1), "a", "1").await.unwrap();
    let (node, gate) = (cluster.node(1).clone(), Arc::new(Gate::default()));
    let (sender, mut reads) = tokio::sync::mpsc::channel(2);
    let closed = Arc::clone(&gate);
    let query = move |store: &dyn ReadStore| {
        sender.try_send(read_register(store, "a").is_ok()).unwrap();
        closed.wait();
        sender.try_send(read_register(store, "a").is_ok()).unwrap();
        read_register(store, "a")
    };
    let request = tokio::spawn(async move { node.read_local_as(QueryKind::Listing, query).await });
    let first = reads.recv().await;
    request.abort();
    assert!(request.await.is_err());
    gate.open();
    assert_eq!((first, reads.recv().await), (Some(true), Some(false)));
    assert_eq!(get(cluster.node(1), "a").await.as_deref(), Some("1"));
}
