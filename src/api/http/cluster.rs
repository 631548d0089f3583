//! The state of the cluster, for people, load balancers and monitoring.

use axum::Json as Body;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::IntoResponse;

use super::SharedNode;
use crate::error::HttpResult;
use ringmaster_directory::membership::member_url::member_url;
use ringmaster_directory::membership::node_proof::{cluster_key, node_proof};
use ringmaster_directory::service::caller::Caller;
use ringmaster_protocol::accounts::Endpoints;
use ringmaster_protocol::admin::RingReport;
use ringmaster_protocol::api::ReplicationResponse;
use ringmaster_protocol::cluster_health::ClusterHealth;
use ringmaster_protocol::member_url::{MEMBER_URL, PROOF};
use ringmaster_protocol::node_proof::{CHALLENGE, CLUSTER_KEY, NODE_PROOF, PUBLIC_URL};

pub(crate) async fn cluster(State(node): State<SharedNode>, caller: Caller) -> HttpResult<impl IntoResponse> {
    let cluster = caller.cluster().await?;
    let key = cluster_key(&node).map(|key| [(CLUSTER_KEY, key.to_string())]);
    let public_url = node.public_url.as_ref().map(|url| [(PUBLIC_URL, url.to_string())]);
    Ok((key, public_url, Body(cluster)))
}

pub(crate) async fn endpoints(State(node): State<SharedNode>, caller: Caller) -> HttpResult<Body<Endpoints>> {
    caller.authenticate().await?;
    Ok(Body(Endpoints::new(node.s3_url.as_ref().map(ToString::to_string))))
}

pub(crate) async fn ring(caller: Caller) -> HttpResult<Body<RingReport>> {
    Ok(Body(caller.ring().await?))
}

pub(crate) async fn replication(caller: Caller) -> HttpResult<Body<ReplicationResponse>> {
    Ok(Body(caller.replication().await?))
}

pub(crate) async fn health(caller: Caller) -> HttpResult<Body<ClusterHealth>> {
    Ok(Body(caller.health().await?))
}

pub(crate) async fn healthz(State(node): State<SharedNode>, headers: HeaderMap) -> impl IntoResponse {
    let url = headers.get(PROOF).and_then(|proof| member_url(&node, proof.to_str().ok()?));
    let proof = headers.get(CHALLENGE).and_then(|challenge| node_proof(&node, challenge.to_str().ok()?));
    (url.map(|url| [(MEMBER_URL, url)]), proof.map(|proof| [(NODE_PROOF, proof)]), "ok\n")
}

pub(crate) async fn readyz(State(node): State<SharedNode>) -> HttpResult<&'static str> {
    node.is_ready()?;
    Ok("ready\n")
}
