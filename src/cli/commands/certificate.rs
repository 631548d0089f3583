use std::path::PathBuf;

use serde::Serialize;

use super::secret::{self, SecretArgs};
use crate::error::CliError;
use crate::session::CliSession;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_protocol::signature::SigningKey;
use ringmaster_trust::{CertificateAuthority, IssuedCertificate, MemberIdentity, UsersCa, pem};

/// Issue a TLS certificate for a node, the lock service or an operator
///
/// Writes `key.pem`, `certificate.pem` and the CA certificate `authority.pem` to DIR. It works on any machine that has
/// the cluster secret. A node certificate is valid for one year, and clients must trust `authority.pem`, which is the
/// same for all nodes. The other certificates are valid for 30 days. To renew one, issue it again into a new
/// directory.
#[derive(Debug, clap::Args)]
pub(crate) struct CertificateArgs {
    /// Who will use the certificate
    #[arg(long, value_enum)]
    role: CertificateRole,
    /// Host name or IP address that clients use for the node; can be repeated
    #[arg(long = "host", value_name = "NAME", required_if_eq("role", "node"))]
    hosts: Vec<String>,
    #[command(flatten)]
    secret: SecretArgs,
    /// Output directory; created if it does not exist
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum CertificateRole {
    Node,
    LockService,
    Operator,
}

#[derive(Serialize)]
struct CertificateReport {
    folder: PathBuf,
    name: String,
}

pub(super) fn run(args: CertificateArgs, session: &CliSession) -> Result<(), CliError> {
    let ring = args.secret.read()?.ok_or_else(|| CliError::usage("give --config or --secret-file"))?;
    let secret = ring.first();
    let bundle = match args.role {
        CertificateRole::Node => issue_for_node(secret, &args.hosts)?,
        CertificateRole::LockService => issue_for_member(secret, MemberIdentity::LockService)?,
        CertificateRole::Operator => issue_for_member(secret, MemberIdentity::Operator)?,
    };
    std::fs::create_dir_all(&args.out)
        .map_err(|error| CliError::local(format!("cannot create {}", args.out.display()), &error))?;
    for (name, text) in
        [("key.pem", bundle.key), ("certificate.pem", bundle.certificate), ("authority.pem", bundle.authority)]
    {
        secret::write(&args.out.join(name), text.as_bytes())?;
    }
    let report = CertificateReport { folder: args.out, name: bundle.name };
    session.out.success(&report, |report| {
        format!("{}: issued a certificate for {}\n", report.folder.display(), bundle.holder)
    });
    Ok(())
}

/// A key, its certificate and the CA certificate, in PEM format.
struct PemBundle {
    key: String,
    certificate: String,
    authority: String,
    /// The host names or the member identity in the certificate.
    name: String,
    holder: String,
}

fn issue_for_node(secret: &ClusterSecret, hosts: &[String]) -> Result<PemBundle, CliError> {
    let authority = UsersCa::new(secret)?;
    let IssuedCertificate { certificate, key } = authority.issue(hosts, SharedClock::system().wall_ms())?;
    let name = hosts.join(", ");
    Ok(PemBundle { key, certificate, authority: authority.certificate(), holder: name.clone(), name })
}

fn issue_for_member(secret: &ClusterSecret, identity: MemberIdentity) -> Result<PemBundle, CliError> {
    let (authority, clock) = (CertificateAuthority::new(secret)?, SharedClock::system());
    let seed = clock.random();
    let certificate = authority.issue(identity, SigningKey::from_seed(&seed).public(), clock.wall_ms())?;
    Ok(PemBundle {
        key: pem::key(&seed),
        certificate: pem::certificate(&certificate),
        authority: pem::certificate(&authority.certificate()),
        name: identity.to_string(),
        holder: identity.describe().to_string(),
    })
}
