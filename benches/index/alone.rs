//! An in-process, single-node cluster without an HTTP API.

use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use ringmaster::clock::SharedClock;
use ringmaster::consensus::{Handle, Member, Options, PeerService, Tuning};
use ringmaster::domain::terms::Policy;
use ringmaster::domain::{Command, NodeId, Outcome, Proposal};
use ringmaster::protocol::secret::ClusterSecret;
use ringmaster::trust::{Authority, Credentials, Identity};

struct NoPeerService;

impl PeerService for NoPeerService {
    fn serve(&self, _: NodeId, _: Bytes) -> BoxFuture<'static, Result<Bytes, String>> {
        Box::pin(async { Err("a cluster of one calls nobody".to_owned()) })
    }
}

pub(crate) async fn start(dir: &Path) -> Handle {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let peer_url = format!("http://{}", listener.local_addr().expect("an address"));
    // A placeholder: the node has no HTTP server here.
    let url = "http://127.0.0.1:1".to_owned();
    let secret = ClusterSecret::parse(&secret()).expect("a secret");
    let authority = Authority::new(&secret).expect("an authority");
    let options = Options {
        node_id: NodeId(1),
        data_dir: dir.join("data"),
        peer_listener: listener,
        url: url.clone(),
        peer_url: peer_url.clone(),
        cluster_name: "bench".to_owned(),
        members: vec![Member { id: NodeId(1), url, peer: peer_url }],
        join: false,
        credentials: Credentials::issued(&authority, Identity::Directory(NodeId(1)), &SharedClock::system())
            .expect("a certificate"),
        others: None,
        policy: Policy::default(),
        clock: SharedClock::system(),
        tuning: Tuning::default(),
    };
    let handle = Handle::start(options, Arc::new(NoPeerService)).await.expect("the node starts");
    let mut status = handle.watch();
    status.wait_for(|status| status.ready && status.leader.is_some()).await.expect("the node leads");
    handle
}

pub(crate) fn secret() -> String {
    format!("{:064x}", 7)
}

pub(crate) async fn propose(handle: &Handle, command: Command) -> Outcome {
    let proposal = Proposal::new(command);
    handle.propose(proposal).await.expect("it is applied").expect("it is accepted")
}
