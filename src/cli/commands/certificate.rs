use std::path::PathBuf;

use serde::Serialize;

use super::secret::{self, SecretArgs};
use crate::error::CliError;
use crate::session::Session;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_protocol::signature::SigningKey;
use ringmaster_trust::{CertificateAuthority, Identity, Issued, UsersCa, pem};

/// Issue a TLS certificate for a node, the lock service or an operator
///
/// Writes `key.pem`, `certificate.pem` and the CA certificate `authority.pem` to DIR. It works on any machine that has
/// the cluster secret. A node certificate is valid for one year, and clients must trust `authority.pem`, which is the
/// same for all nodes. The other certificates are valid for 30 days. To renew one, issue it again into a new
/// directory.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Who will use the certificate
    #[arg(long, value_enum)]
    role: Role,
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
enum Role {
    Node,
    LockService,
    Operator,
}

#[derive(Serialize)]
struct Report {
    folder: PathBuf,
    name: String,
}

pub(super) fn run(args: Args, session: &Session) -> Result<(), CliError> {
    let ring = args.secret.read()?.ok_or_else(|| CliError::usage("give --config or --secret-file"))?;
    let secret = ring.first();
    let made = match args.role {
        Role::Node => of_node(secret, &args.hosts)?,
        Role::LockService => of_member(secret, Identity::LockService)?,
        Role::Operator => of_member(secret, Identity::Operator)?,
    };
    std::fs::create_dir_all(&args.out)
        .map_err(|error| CliError::local(format!("cannot create {}", args.out.display()), &error))?;
    for (name, text) in
        [("key.pem", made.key), ("certificate.pem", made.certificate), ("authority.pem", made.authority)]
    {
        secret::write(&args.out.join(name), text.as_bytes())?;
    }
    let report = Report { folder: args.out, name: made.name };
    session
        .out
        .done(&report, |report| format!("{}: issued a certificate for {}\n", report.folder.display(), made.whose));
    Ok(())
}

/// A key, its certificate and the CA certificate, in PEM format.
struct Made {
    key: String,
    certificate: String,
    authority: String,
    /// The host names or the member identity in the certificate.
    name: String,
    whose: String,
}

fn of_node(secret: &ClusterSecret, hosts: &[String]) -> Result<Made, CliError> {
    let authority = UsersCa::new(secret)?;
    let Issued { certificate, key } = authority.issue(hosts, SharedClock::system().wall_ms())?;
    let name = hosts.join(", ");
    Ok(Made { key, certificate, authority: authority.certificate(), whose: name.clone(), name })
}

fn of_member(secret: &ClusterSecret, identity: Identity) -> Result<Made, CliError> {
    let (authority, clock) = (CertificateAuthority::new(secret)?, SharedClock::system());
    let seed = clock.random();
    let certificate = authority.issue(identity, SigningKey::from_seed(&seed).public(), clock.wall_ms())?;
    Ok(Made {
        key: pem::key(&seed),
        certificate: pem::certificate(&certificate),
        authority: pem::certificate(&authority.certificate()),
        name: identity.to_string(),
        whose: identity.describe().to_string(),
    })
}
