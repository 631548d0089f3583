//! Error messages for connections to servers outside the cluster, such as an identity provider.

use std::error::Error;

use rustls::CertificateError;

/// As [`describe_http_error`](crate::describe_http_error), for a server that has no certificate of this cluster.
/// `ca_setting` names the setting that adds a trusted CA.
pub fn describe_external_error(error: &reqwest::Error, ca_setting: &str) -> String {
    match certificate_error(error) {
        Some(CertificateError::UnknownIssuer | CertificateError::BadSignature) => format!(
            "its certificate is not trusted: set {ca_setting} to the certificate of its CA or, for a public CA, install \
             the package ca-certificates"
        ),
        Some(other) => format!("its certificate is not valid: {other}"),
        None => crate::describe_http_error(error),
    }
}

fn certificate_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a CertificateError> {
    if let Some(rustls::Error::InvalidCertificate(found)) = error.downcast_ref::<rustls::Error>() {
        return Some(found);
    }
    // `io::Error::source` skips the error that it wraps.
    match error.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref) {
        Some(inner) => certificate_error(inner),
        None => certificate_error(error.source()?),
    }
}
