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

const NODE: MemberIdentity = MemberIdentity::Directory(NodeId(1));

fn member(secret: u8, identity: MemberIdentity) -> MemberCredentials {
    let authority = CertificateAuthority::new(&ClusterSecret::from_bytes([secret; 32])).expect("a CA");
    MemberCredentials::issued(&authority, identity, &SharedClock::system()).expect("a certificate")
}

fn handshake(
    client: &MemberCredentials,
    expected: MemberIdentity,
    allows_anonymous: bool,
) -> Result<Option<MemberIdentity>, HandshakeRejection> {
    let mut request = Request::new(());
    request.extensions_mut().insert(SimulatedCaller::new(client, ExpectedPeer::Member(expected)));
    Ok(accept(&mut request, &member(1, NODE), allows_anonymous)?.map(|proven| proven.identity))
}

#[test]
fn each_side_checks_the_other() {
    let (operator, foreign) = (member(1, MemberIdentity::Operator), member(2, MemberIdentity::Operator));
    assert!(matches!(handshake(&operator, NODE, false), Ok(Some(MemberIdentity::Operator))));
    assert!(matches!(handshake(&operator, MemberIdentity::LockService, false), Err(HandshakeRejection::ByClient(_))));
    assert!(matches!(handshake(&foreign, NODE, true), Err(HandshakeRejection::ByClient(_))));
    foreign.believe(operator.authorities());
    assert!(matches!(handshake(&foreign, NODE, true), Err(HandshakeRejection::ByServer)));

    let stranger = MemberCredentials::new(operator.authorities()[0], SharedClock::system());
    assert!(matches!(handshake(&stranger, NODE, true), Ok(None)));
    assert!(matches!(handshake(&stranger, NODE, false), Err(HandshakeRejection::ByServer)));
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
