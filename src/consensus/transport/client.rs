//! The calling side of the peer transport: one [`PeerChannel`] for each node and lane, opened on demand.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderValue};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::channel::Channel;
use super::{Call, CallError, KnownCluster, Lane, MAX_BODY_BYTES, PROTOCOL, Peers, Target};
use ringmaster_domain::{ClusterId, NodeId};
use ringmaster_trust::Credentials;

pub(super) const FROM: &str = "ringmaster-from";
pub(super) const TO: &str = "ringmaster-to";
/// Carries the sender's version of the peer protocol.
pub(super) const SPOKEN: &str = "ringmaster-protocol";
pub(super) const CLUSTER: &str = "ringmaster-cluster";
/// Absent in the original generation.
pub(super) const GENERATION: &str = "ringmaster-generation";

/// An idle channel is closed after this time, because a firewall may have dropped its state.
const IDLE: Duration = Duration::from_secs(20);

/// Makes calls to other nodes over HTTP channels.
pub(crate) struct HttpPeers {
    node: NodeId,
    cluster: KnownCluster,
    credentials: Credentials,
    channels: Mutex<HashMap<(Target, Lane), Kept>>,
}

struct Kept {
    channel: Arc<Channel>,
    /// The cluster id and the generation of the credentials with which the channel was opened.
    shown: (Option<ClusterId>, u64),
    used: Instant,
}

impl HttpPeers {
    pub(crate) fn new(node: NodeId, credentials: &Credentials, cluster: KnownCluster) -> Self {
        Self { node, cluster, credentials: credentials.clone(), channels: Mutex::default() }
    }

    /// Returns a usable channel, opening one if necessary. A replaced channel closes after its last call.
    fn channel(&self, target: &Target, lane: Lane) -> Arc<Channel> {
        let (key, now) = ((target.clone(), lane), Instant::now());
        let shown = (self.cluster.get(), self.credentials.generation());
        let mut channels = self.channels.lock();
        channels.retain(|_, kept| kept.shown == shown && now < kept.used + IDLE && kept.channel.is_usable());
        let kept = channels.entry(key).or_insert_with(|| {
            let channel = Channel::open(self.credentials.clone(), target.clone(), self.headers(target.id, shown.0));
            Kept { channel: Arc::new(channel), shown, used: now }
        });
        kept.used = now;
        Arc::clone(&kept.channel)
    }

    fn headers(&self, to: NodeId, cluster: Option<ClusterId>) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(FROM, self.node.0.into());
        headers.insert(TO, to.0.into());
        headers.insert(SPOKEN, PROTOCOL.into());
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

impl Peers for HttpPeers {
    fn call(
        &self,
        target: &Target,
        call: Call,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        let channel = self.channel(target, call.lane());
        Box::pin(async move {
            // The peer would close the channel, which would fail all other calls on it.
            if body.len() > MAX_BODY_BYTES {
                return Err(CallError::Refused(format!("the call is larger than {MAX_BODY_BYTES} bytes")));
            }
            let answer = tokio::time::timeout(timeout, channel.call(call, body)).await;
            answer.unwrap_or_else(|_| Err(CallError::Broken(format!("no response within {timeout:.1?}"))))
        })
    }
}
