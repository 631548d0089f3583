//! The identity of a cluster member, as stated in its certificate.

use std::fmt;
use std::sync::Arc;

use rustls_pki_types::CertificateDer;
use webpki::EndEntityCert;

use ringmaster_types::{NodeId, PublicKey, ServerUuid};

/// The suffix of all member names. They occur only in certificates and are never resolved.
const DOMAIN: &str = ".ringmaster.internal";
const DIRECTORY: &str = ".directory";
const FILE_SERVER: &str = ".fileserver";
const LOCK_SERVICE: &str = "lock-service";
/// The length of an Ed25519 public key in DER: a fixed prefix of 12 bytes, and the key.
const KEY_INFO_BYTES: usize = 44;
const OPERATOR: &str = "operator";

/// A cluster member and its role. It is encoded as a certificate's only DNS name, so that the usual name check
/// (RFC 6125) verifies both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MemberIdentity {
    Directory(NodeId),
    FileServer(ServerUuid),
    /// A service that queries whether locks are held.
    LockService,
    /// A person with the cluster secret, for operations that no account may perform.
    Operator,
}

impl MemberIdentity {
    /// Extracts the identity from a verified certificate. Returns `None` if it is not a member's certificate.
    pub fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        let certificate = EndEntityCert::try_from(certificate).ok()?;
        let mut names = certificate.valid_dns_names();
        let identity = Self::parse(names.next()?)?;
        names.next().is_none().then_some(identity)
    }

    /// Returns `None` unless `name` is a member's name, exactly as [`fmt::Display`] writes it.
    pub fn parse(name: &str) -> Option<Self> {
        let member = name.strip_suffix(DOMAIN)?;
        let identity = match member {
            LOCK_SERVICE => Self::LockService,
            OPERATOR => Self::Operator,
            _ => match member.strip_suffix(DIRECTORY) {
                Some(id) => Self::Directory(NodeId(id.parse().ok()?)),
                None => Self::FileServer(ServerUuid::parse(member.strip_suffix(FILE_SERVER)?)?),
            },
        };
        (identity.to_string() == name).then_some(identity)
    }

    /// Returns a description for messages.
    pub fn describe(&self) -> String {
        match self {
            Self::Directory(id) => format!("directory node {id}"),
            Self::FileServer(uuid) => format!("the file server with the UUID {uuid}"),
            Self::LockService => "the lock service".to_owned(),
            Self::Operator => "an operator".to_owned(),
        }
    }
}

impl fmt::Display for MemberIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(id) => write!(f, "{}{DIRECTORY}{DOMAIN}", id.0),
            Self::FileServer(uuid) => write!(f, "{uuid}{FILE_SERVER}{DOMAIN}"),
            Self::LockService => write!(f, "{LOCK_SERVICE}{DOMAIN}"),
            Self::Operator => write!(f, "{OPERATOR}{DOMAIN}"),
        }
    }
}

/// The verified identity and public key of a connection's peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthenticatedPeer {
    pub identity: MemberIdentity,
    pub key: PublicKey,
    /// The name of the issuing CA. [`MemberCredentials::believes`](super::MemberCredentials::believes) checks that the
    /// CA is still trusted, because a connection may outlive it.
    pub(super) issuer: Arc<[u8]>,
}

impl AuthenticatedPeer {
    /// Extracts the peer from a verified certificate. Returns `None` if it is not a member's certificate.
    pub fn by(certificate: &CertificateDer<'_>) -> Option<Self> {
        let identity = MemberIdentity::of(certificate)?;
        let certificate = EndEntityCert::try_from(certificate).ok()?;
        let info = certificate.subject_public_key_info();
        let key = info.as_ref().last_chunk::<32>()?;
        (info.len() == KEY_INFO_BYTES).then(|| Self {
            identity,
            key: PublicKey(*key),
            issuer: certificate.issuer().into(),
        })
    }
}

/// The peer that an outgoing connection must reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ExpectedPeer {
    /// This member and no other.
    Member(MemberIdentity),
    /// Any directory node, for callers that know only an address.
    AnyDirectory,
}

impl ExpectedPeer {
    pub(super) fn allows(self, identity: MemberIdentity) -> bool {
        match self {
            Self::Member(expected) => expected == identity,
            Self::AnyDirectory => matches!(identity, MemberIdentity::Directory(_)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_protocol::secret::ClusterSecret;
    use ringmaster_protocol::signature::SigningKey;
    use ringmaster_testkit::fuzz::try_bytes;

    #[test]
    fn each_member_has_one_name() {
        let all = [
            MemberIdentity::Directory(NodeId(3)),
            MemberIdentity::FileServer(ServerUuid(7)),
            MemberIdentity::LockService,
            MemberIdentity::Operator,
        ];
        for identity in all {
            let name = identity.to_string();
            assert_eq!(MemberIdentity::parse(&name), Some(identity), "{name}");
            assert!(name.split('.').all(|label| !label.is_empty() && label.len() <= 63), "{name}");
        }
        for name in
            ["", "03.directory.ringmaster.internal", "operator.ringmaster.internal.", "x.operator.ringmaster.internal"]
        {
            assert_eq!(MemberIdentity::parse(name), None, "{name}");
        }
    }

    #[test]
    fn fuzz_names_and_certificates() {
        let authority =
            super::super::CertificateAuthority::new(&ClusterSecret::from_bytes([7; 32])).expect("an authority");
        let key = SigningKey::from_seed(&[8; 32]).public();
        let identity = MemberIdentity::FileServer(ServerUuid(7));
        let certificate = authority.issue(identity, key, 1_800_000_000_000).expect("a certificate");
        let name = identity.to_string();
        try_bytes(&[&certificate[..], name.as_bytes()], |bytes| {
            let _ = AuthenticatedPeer::by(&CertificateDer::from(bytes));
            if let Ok(name) = std::str::from_utf8(bytes)
                && let Some(identity) = MemberIdentity::parse(name)
            {
                assert_eq!(identity.to_string(), name);
            }
        });
    }
}
