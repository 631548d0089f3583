//! Mock cluster ports for tests, served over TLS with member certificates.

use std::sync::Arc;

use axum::{Extension, Router};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::join::{JoinToken, SignedJoinToken};
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_protocol::signature::SigningKey;
use ringmaster_trust::{AuthenticatedPeer, CertificateAuthority, MemberCredentials, MemberIdentity};
use ringmaster_types::{NodeId, TokenId};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

pub fn authority(secret: &ClusterSecret) -> CertificateAuthority {
    CertificateAuthority::new(secret).expect("an authority")
}

/// The credentials of directory node 1 in the cluster with this secret.
pub fn node_credentials(secret: &ClusterSecret) -> MemberCredentials {
    credentials(secret, MemberIdentity::Directory(NodeId(1)))
}

pub fn credentials(secret: &ClusterSecret, identity: MemberIdentity) -> MemberCredentials {
    MemberCredentials::issued(&authority(secret), identity, &SharedClock::system()).expect("a certificate")
}

/// The key with which directory nodes sign capabilities.
pub fn signer(secret: &ClusterSecret) -> SigningKey {
    SigningKey::from_seed(&secret.derive("capabilities"))
}

pub fn join_token(secret: &ClusterSecret) -> SignedJoinToken {
    let clock = SharedClock::system();
    let ends_ms = clock.wall_ms() + 3_600_000;
    let id = TokenId(clock.random_u128());
    JoinToken { authority: authority(secret).public(), id, ends_ms, replaces: None }.sign(secret)
}

/// Serves `router` until the runtime stops. Each request carries the caller's optional [`AuthenticatedPeer`] as an
/// extension.
pub fn serve(listener: TcpListener, credentials: &MemberCredentials, router: Router) {
    let acceptor = TlsAcceptor::from(credentials.server(true).expect("a configuration"));
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (acceptor, router) = (acceptor.clone(), router.clone());
            tokio::spawn(async move {
                let Ok(stream) = acceptor.accept(stream).await else { return };
                let chain = stream.get_ref().1.peer_certificates();
                let proven = Arc::new(chain.and_then(|chain| AuthenticatedPeer::by(&chain[0])));
                let service = TowerToHyperService::new(router.layer(Extension(proven)));
                let _ =
                    hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service).await;
            });
        }
    });
}
