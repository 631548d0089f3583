//! Validates the external interfaces: metrics, client TLS, S3 and OIDC.

use std::net::SocketAddr;
use std::path::Path;

use url::Host;

use super::super::{DirectoryConfig, OidcSection, S3Section};
use super::ConfigProblems;

/// `others` are the process's other listen addresses.
pub(super) fn metrics(
    listen: SocketAddr,
    token_file: Option<&Path>,
    others: &[(&str, SocketAddr)],
    problems: &mut ConfigProblems,
) {
    problems.listen("metrics.listen", listen);
    for (key, other) in others {
        problems.require(listen != *other, || {
            format!("`metrics.listen` and `{key}` are both {other}: give each its own port")
        });
    }
    problems.require(listen.ip().to_canonical().is_loopback() || token_file.is_some(), || {
        format!(
            "`metrics.listen` is {listen}, which would expose the metrics to other machines without authentication: \
             set `metrics.token_file` to a file with a token, or `metrics.listen` to 127.0.0.1:{}",
            listen.port()
        )
    });
}

/// Requires TLS for clients on other machines, unless `insecure` is set.
pub(super) fn users(config: &DirectoryConfig, problems: &mut ConfigProblems) {
    let advertise = config.node.advertise();
    let (certificate, key) = (&config.tls.certificate, &config.tls.key);
    problems.require(certificate.is_some() == key.is_some(), || {
        let (present, missing) = if key.is_some() { ("key", "certificate") } else { ("certificate", "key") };
        format!("`tls.{present}` is set and `tls.{missing}` is not: set both, or neither")
    });
    let has_tls = certificate.is_some() || key.is_some();
    for (key, listen) in [("node.listen", Some(config.node.listen)), ("s3.listen", config.s3.listen)] {
        let Some(listen) = listen else { continue };
        problems.require(has_tls || config.insecure || listen.ip().to_canonical().is_loopback(), || {
            format!(
                "`{key}` is {listen}, which other machines can reach, and TLS is not configured: passwords and files \
                 would be sent unencrypted. Set `tls.certificate` and `tls.key` under [tls]; or, behind a proxy that \
                 terminates TLS on a private network, write `insecure = true` above all sections"
            )
        });
    }
    problems.require(!has_tls || advertise.is_https(), || {
        format!("`node.advertise` is {advertise}, but `tls.certificate` is set: write it as https://")
    });
}

/// `taken` are the process's other listen addresses.
pub(super) fn s3(config: &S3Section, taken: &[(&str, SocketAddr)], problems: &mut ConfigProblems) {
    if let Some(listen) = config.listen {
        problems.listen("s3.listen", listen);
        for (key, other) in taken {
            problems.require(listen != *other, || {
                format!("`s3.listen` and `{key}` are both {other}: give each its own port")
            });
        }
    }
    let domain = &config.domain;
    let is_name = |label: &str| {
        !label.is_empty()
            && label.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
    };
    problems.require(domain.is_empty() || domain.split('.').all(is_name), || {
        format!("`s3.domain` is \"{domain}\": use a lower-case host name without a port, such as s3.example.org")
    });
}

/// The identity provider authenticates users, so it must be reached over TLS or loopback.
pub(super) fn oidc(config: &OidcSection, problems: &mut ConfigProblems) {
    let Some(issuer) = &config.issuer else { return };
    for problem in config.problems() {
        problems.require(false, || problem);
    }
    let url = url::Url::parse(issuer).ok().filter(|url| url.query().is_none() && url.fragment().is_none());
    let is_loopback = |host: Option<Host<&str>>| match host {
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        Some(Host::Domain(name)) => name == "localhost",
        None => false,
    };
    let safe = url.is_some_and(|url| url.scheme() == "https" || (url.scheme() == "http" && is_loopback(url.host())));
    problems.require(safe, || {
        format!(
            "`oidc.issuer` is \"{issuer}\": use the identity provider's issuer URL, which must start with https:// \
             unless it is on this machine"
        )
    });
    problems.require(!config.client_id.is_empty(), || {
        "`oidc.issuer` is set and `oidc.client_id` is not: set it to this cluster's client id at the identity provider".into()
    });
    problems.require(!config.username_claim.is_empty(), || {
        "`oidc.username_claim` is empty: new accounts would have no name; the default is \"preferred_username\"".into()
    });
}
