//! The peer transport over HTTP/1.1 and TLS: the calling side.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderValue, StatusCode};

use super::{Call, CallError, KnownCluster, Lane, MAX_BODY_BYTES, PROTOCOL, Peers, SNAPSHOT_FILES_AT_ONCE, Target};
use crate::domain::NodeId;
use crate::trust::{Credentials, Identity, Pool, Post, PostError};

pub(super) const FROM: &str = "ringmaster-from";
pub(super) const TO: &str = "ringmaster-to";
/// The version of the calls that the sender speaks.
pub(super) const SPOKEN: &str = "ringmaster-protocol";
pub(super) const CLUSTER: &str = "ringmaster-cluster";

/// One pool of connections for each lane and member.
pub(crate) struct HttpPeers {
    node: NodeId,
    cluster: KnownCluster,
    append: Pool,
    vital: Pool,
    snapshot: Pool,
    forward: Pool,
    work: Pool,
}

impl HttpPeers {
    pub(crate) fn new(node: NodeId, credentials: &Credentials, cluster: KnownCluster) -> Self {
        let lane = |max_idle| Pool::new(credentials.clone(), max_idle);
        Self {
            node,
            cluster,
            append: lane(2),
            vital: lane(4),
            snapshot: lane(SNAPSHOT_FILES_AT_ONCE),
            forward: lane(32),
            work: lane(4),
        }
    }
}

impl Peers for HttpPeers {
    fn call(
        &self,
        target: &Target,
        call: Call,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        let lane = match call.lane() {
            Lane::Append => &self.append,
            Lane::Vital => &self.vital,
            Lane::Snapshot => &self.snapshot,
            Lane::Forward => &self.forward,
            Lane::Work => &self.work,
        };
        let mut headers = HeaderMap::with_capacity(6);
        headers.insert(FROM, self.node.0.into());
        headers.insert(TO, target.id.0.into());
        headers.insert(SPOKEN, PROTOCOL.into());
        if let Some(cluster) = self.cluster.get() {
            headers.insert(CLUSTER, HeaderValue::try_from(cluster.to_string()).expect("an id is digits and letters"));
        }
        let (lane, to, address) = (lane.clone(), Identity::Directory(target.id), target.address.clone());
        Box::pin(async move {
            let post =
                Post { to, address: &address, path: call.path(), headers, body, max_answer: MAX_BODY_BYTES, timeout };
            let answer = lane.post(post).await.map_err(|error| match error {
                PostError::NotSent(text) => CallError::Unreachable(text),
                PostError::Broken(text) => CallError::Broken(text),
            })?;
            let text = || String::from_utf8_lossy(answer.body()).into_owned();
            match answer.status() {
                status if status.is_success() => Ok(answer.into_body()),
                // Somebody else is at this address: the call did not arrive.
                StatusCode::MISDIRECTED_REQUEST => Err(CallError::Unreachable(text())),
                _ => Err(CallError::Refused(text())),
            }
        })
    }
}
