//! Compares `trust::ConnectionPool`, which carries small writes to file servers, with reqwest on hyper-util's
//! connection pool.
//!
//! Both post 4 KiB over TLS to one server in this process, in alternating turns.

#![allow(clippy::print_stdout, reason = "a benchmark prints its results")]

use std::time::{Duration, Instant};

use axum::Router;
use bytes::Bytes;
use futures_util::future::join_all;
use ringmaster_harness::tls;
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_trust::{ConnectionPool, MemberClients, MemberIdentity, PostRequest};
use ringmaster_types::ServerUuid;

const TURN: Duration = Duration::from_secs(1);
const TURNS: u64 = 5;
const BODY: Bytes = Bytes::from_static(&[7; 4096]);

/// How many calls `concurrency` callers complete in one turn.
async fn turn(concurrency: usize, call: impl AsyncFn()) -> u64 {
    let began = Instant::now();
    let caller = async || {
        let mut calls = 0;
        while began.elapsed() < TURN {
            call().await;
            calls += 1;
        }
        calls
    };
    join_all((0..concurrency).map(|_| caller())).await.into_iter().sum()
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let (secret, to) = (ClusterSecret::from_bytes([1; 32]), MemberIdentity::FileServer(ServerUuid(1)));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let address = format!("https://{}", listener.local_addr()?);
    tls::serve(listener, &tls::credentials(&secret, to), Router::new().fallback(async |_: Bytes| "stored"));

    let pool = ConnectionPool::new(tls::node_credentials(&secret), 16);
    let by_pool = async || {
        let (headers, timeout) = (http::HeaderMap::new(), Duration::from_secs(10));
        let post = PostRequest { to, address: &address, path: "/", headers, body: BODY, max_answer: 64, timeout };
        assert_eq!(pool.post(post).await.expect("a response").into_body(), "stored");
    };
    let client = MemberClients::new(tls::node_credentials(&secret), |client| client).member(to)?;
    let by_reqwest = async || {
        let response = client.post(&address).body(BODY).send().await.expect("a response");
        assert_eq!(response.bytes().await.expect("a body"), "stored");
    };

    println!("| callers | pool, calls per second | reqwest |\n|---|---|---|");
    for concurrency in [1, 16] {
        let (mut ours, mut theirs) = (0, 0);
        for _ in 0..TURNS {
            ours += turn(concurrency, &by_pool).await;
            theirs += turn(concurrency, &by_reqwest).await;
        }
        println!("| {concurrency} | {} | {} |", ours / TURNS, theirs / TURNS);
    }
    Ok(())
}
