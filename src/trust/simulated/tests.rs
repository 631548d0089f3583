//! Simulated handshakes and bodies behave as real ones do.

use futures_util::stream;
use http::HeaderMap;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};

use super::*;
use crate::CertificateAuthority;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_types::NodeId;

const NODE: Identity = Identity::Directory(NodeId(1));

fn member(secret: u8, identity: Identity) -> Credentials {
    let authority = CertificateAuthority::new(&ClusterSecret::from_bytes([secret; 32])).expect("a CA");
    Credentials::issued(&authority, identity, &SharedClock::system()).expect("a certificate")
}

fn handshake(client: &Credentials, expected: Identity, allows_strangers: bool) -> Result<Option<Identity>, Rejection> {
    let mut request = Request::new(());
    request.extensions_mut().insert(Caller::new(client, Expected::Member(expected)));
    Ok(accept(&mut request, &member(1, NODE), allows_strangers)?.map(|proven| proven.identity))
}

#[test]
fn each_side_checks_the_other() {
    let (operator, foreign) = (member(1, Identity::Operator), member(2, Identity::Operator));
    assert!(matches!(handshake(&operator, NODE, false), Ok(Some(Identity::Operator))));
    assert!(matches!(handshake(&operator, Identity::LockService, false), Err(Rejection::ByClient(_))));
    assert!(matches!(handshake(&foreign, NODE, true), Err(Rejection::ByClient(_))));
    foreign.believe(operator.authorities());
    assert!(matches!(handshake(&foreign, NODE, true), Err(Rejection::ByServer)));

    let stranger = Credentials::new(operator.authorities()[0], SharedClock::system());
    assert!(matches!(handshake(&stranger, NODE, true), Ok(None)));
    assert!(matches!(handshake(&stranger, NODE, false), Err(Rejection::ByServer)));
}

/// The bytes that the receiver gets, or `None` if its body fails.
async fn received(length: Option<u64>, pieces: &[Option<&'static str>]) -> Option<Bytes> {
    let frame = |piece: &Option<&'static str>| piece.map(|text| Frame::data(Bytes::from(text))).ok_or("broken");
    let body = StreamBody::new(stream::iter(pieces.iter().map(frame).collect::<Vec<_>>()));
    let mut headers: HeaderMap = length.map(|length| (header::CONTENT_LENGTH, length.into())).into_iter().collect();
    let (body, pump) = transmit(&mut headers, body, STALL_TIMEOUT);
    let _pump = pump.map(task::spawn);
    body.collect().await.ok().map(|body| body.to_bytes())
}

#[tokio::test]
async fn a_body_is_complete_only_with_its_declared_length_or_a_clean_end() {
    assert_eq!(received(None, &[Some("ab"), Some(""), Some("c")]).await, Some("abc".into()));
    assert_eq!(received(None, &[Some("ab"), None]).await, None);
    assert_eq!(received(Some(3), &[Some("ab")]).await, None);
    assert_eq!(received(Some(3), &[Some("ab"), Some("cd"), None]).await, Some("abc".into()));
}
