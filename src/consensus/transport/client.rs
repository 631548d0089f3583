//! The calling side of the peer transport. It opens one connection ([`PeerChannel`]) on demand for each node and lane.
//! A lane is a class of calls, such as appends or snapshots, that must not delay the other classes.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderValue};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::channel::PeerChannel;
use super::{
    MAX_BODY_BYTES, PROTOCOL_VERSION, PeerCallError, PeerCallKind, PeerTarget, PeerTransport, SharedClusterId,
    TransportLane,
};
use ringmaster_domain::{ClusterId, NodeId};
use ringmaster_trust::MemberCredentials;

pub(super) const FROM: &str = "ringmaster-from";
pub(super) const TO: &str = "ringmaster-to";
/// Carries the sender's version of the peer protocol.
pub(super) const PROTOCOL_HEADER: &str = "ringmaster-protocol";
pub(super) const CLUSTER: &str = "ringmaster-cluster";
/// Carries the cluster's generation, which each disaster recovery raises. It is omitted if the cluster was never
/// recovered.
pub(super) const GENERATION: &str = "ringmaster-generation";

/// An idle channel is closed after this time, because a firewall may have dropped its state.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// Makes calls to other nodes over HTTP channels.
pub(crate) struct HttpPeerTransport {
    node: NodeId,
    cluster: SharedClusterId,
    credentials: MemberCredentials,
    channels: Mutex<HashMap<(PeerTarget, TransportLane), CachedChannel>>,
}

struct CachedChannel {
    channel: Arc<PeerChannel>,
    /// The cluster id and the change counter of the TLS credentials when the channel was opened. The channel is
    /// replaced if either changes.
    identity: (Option<ClusterId>, u64),
    last_used: Instant,
}

impl HttpPeerTransport {
    pub(crate) fn new(node: NodeId, credentials: &MemberCredentials, cluster: SharedClusterId) -> Self {
        Self { node, cluster, credentials: credentials.clone(), channels: Mutex::default() }
    }

    /// Returns a usable channel, opening one if necessary. A replaced channel closes after its last call.
    fn channel(&self, target: &PeerTarget, lane: TransportLane) -> Arc<PeerChannel> {
        let (key, now) = ((target.clone(), lane), Instant::now());
        let identity = (self.cluster.get(), self.credentials.generation());
        let mut channels = self.channels.lock();
        channels.retain(|_, cached| {
            cached.identity == identity && now < cached.last_used + IDLE_TIMEOUT && cached.channel.is_usable()
        });
        let cached = channels.entry(key).or_insert_with(|| {
            let channel =
                PeerChannel::open(self.credentials.clone(), target.clone(), self.headers(target.id, identity.0));
            CachedChannel { channel: Arc::new(channel), identity, last_used: now }
        });
        cached.last_used = now;
        Arc::clone(&cached.channel)
    }

    fn headers(&self, to: NodeId, cluster: Option<ClusterId>) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(FROM, self.node.0.into());
        headers.insert(TO, to.0.into());
        headers.insert(PROTOCOL_HEADER, PROTOCOL_VERSION.into());
        if let Some(cluster) = cluster {
            headers.insert(CLUSTER, HeaderValue::try_from(cluster.to_string()).expect("an id is digits and letters"));
        }
        let generation = self.cluster.generation();
        if !generation.is_original() {
            headers.insert(GENERATION, HeaderValue::try_from(generation.to_string()).expect("it is visible ASCII"));
        }
        headers
    }
}

impl PeerTransport for HttpPeerTransport {
    fn call(
        &self,
        target: &PeerTarget,
        call: PeerCallKind,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerCallError>> {
        let channel = self.channel(target, call.lane());
        Box::pin(async move {
            // Refuse an oversized call here. If it were sent, the peer would close the channel, which would fail all
            // other calls on it.
            if body.len() > MAX_BODY_BYTES {
                return Err(PeerCallError::Refused(format!("the call is larger than {MAX_BODY_BYTES} bytes")));
            }
            let response = tokio::time::timeout(timeout, channel.call(call, body)).await;
            response.unwrap_or_else(|_| Err(PeerCallError::Broken(format!("no response within {timeout:.1?}"))))
        })
    }
}
