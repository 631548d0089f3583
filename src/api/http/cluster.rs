//! The state of the cluster, for people, load balancers and monitoring.

use axum::Json as Body;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::IntoResponse;

use super::App;
use crate::error::HttpResult;
use ringmaster_directory::membership::member_url::member_url;
use ringmaster_directory::service::caller::Caller;
use ringmaster_protocol::admin::RingStatus;
use ringmaster_protocol::api::{Cluster, Replication};
use ringmaster_protocol::cluster_health::ClusterHealth;
use ringmaster_protocol::member_url::{MEMBER_URL, PROOF};

pub(crate) async fn cluster(caller: Caller) -> HttpResult<Body<Cluster>> {
    Ok(Body(caller.cluster().await?))
}

pub(crate) async fn ring(caller: Caller) -> HttpResult<Body<RingStatus>> {
    Ok(Body(caller.ring().await?))
}

pub(crate) async fn replication(caller: Caller) -> HttpResult<Body<Replication>> {
    Ok(Body(caller.replication().await?))
}

pub(crate) async fn health(caller: Caller) -> HttpResult<Body<ClusterHealth>> {
    Ok(Body(caller.health().await?))
}

pub(crate) async fn healthz(State(node): State<App>, headers: HeaderMap) -> impl IntoResponse {
    let url = headers.get(PROOF).and_then(|proof| member_url(&node, proof.to_str().ok()?));
    (url.map(|url| [(MEMBER_URL, url)]), "ok\n")
}

pub(crate) async fn readyz(State(node): State<App>) -> HttpResult<&'static str> {
    node.is_ready()?;
    Ok("ready\n")
}
