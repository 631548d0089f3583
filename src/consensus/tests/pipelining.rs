//! Checks that openraft attributes pipelined responses correctly: a read counts only once a quorum has responded
//! to a call that was made after the read began (Raft dissertation 6.4).

use std::net::SocketAddr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::*;

const ROUNDS: u64 = 20;
/// Long enough for appends to be pipelined.
const RESPONSE_DELAY: Duration = Duration::from_millis(10);
/// Longer than responses take, and shorter than followers wait for a leader.
const MUTE: Duration = Duration::from_millis(80);

/// Relays connections to `target`. It delays responses, and holds back requests while `is_mute` is true.
async fn relay(target: SocketAddr, is_mute: watch::Receiver<bool>) -> SocketAddr {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((caller, _)) = listener.accept().await {
            let Ok(callee) = TcpStream::connect(target).await else { continue };
            let [(requests, to_caller), (responses, to_callee)] = [caller, callee].map(|stream| {
                stream.set_nodelay(true).unwrap();
                stream.into_split()
            });
            tokio::spawn(forward(requests, to_callee, Some(is_mute.clone())));
            tokio::spawn(forward(responses, to_caller, None));
        }
    });
    address
}

async fn forward(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, mut is_mute: Option<watch::Receiver<bool>>) {
    let mut buffer = vec![0; 64 << 10];
    while let Ok(count @ 1..) = from.read(&mut buffer).await {
        match &mut is_mute {
            Some(is_mute) => drop(is_mute.wait_for(|is_mute| !is_mute).await),
            None => sleep(RESPONSE_DELAY).await,
        }
        if to.write_all(&buffer[..count]).await.is_err() {
            return;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_to_earlier_appends_confirm_no_read() {
    let (mut cluster, is_mute) = (Cluster::of(3, ConsensusTuning::default()), watch::Sender::new(false));
    for (member, listener) in cluster.members.iter_mut().zip(cluster.listeners.iter().flatten()) {
        member.peer = format!("https://{}", relay(listener.local_addr().unwrap(), is_mute.subscribe()).await);
    }
    for id in 1..=3 {
        cluster.start(id).await;
    }
    // The status exchange measures the round trips that turn pipelining on.
    until_status(cluster.node(cluster.leader().await), |status| status.members.iter().all(|it| it.reachable)).await;
    for round in 0..ROUNDS {
        let leader = cluster.node(cluster.leader().await);
        get(leader, "a").await;
        for entry in 0..=round % 3 {
            let leader = leader.clone();
            tokio::spawn(async move { set(&leader, "a", "1").await });
            sleep(Duration::from_millis(1 + (round + entry) % 8)).await;
        }
        is_mute.send_replace(true);
        let read = timeout(MUTE, leader.read(|store| read_register(store, "a"))).await;
        assert!(!matches!(read, Ok(Ok(_))), "no follower was asked in round {round}");
        is_mute.send_replace(false);
    }
}
