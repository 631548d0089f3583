//! Readable messages for connection errors.

use rustls::CertificateError;

use super::identity::MemberIdentity;

/// Formats the causes of a failed call as one sentence. For a rejected certificate, the message says what to check.
pub fn describe_http_error(error: &reqwest::Error) -> String {
    // The outermost error only repeats the URL, which the caller knows.
    causes(std::error::Error::source(error).unwrap_or(error))
}

/// As [`describe_http_error`], for any error.
pub fn causes(error: &(dyn std::error::Error + 'static)) -> String {
    let mut causes: Vec<String> = Vec::new();
    let mut next = Some(error);
    while let Some(cause) = next {
        if let Some(text) = describe_certificate_error(cause) {
            return text;
        }
        let text = cause.to_string();
        // A wrapper may repeat the message of its source.
        if causes.last() != Some(&text) {
            causes.push(text);
        }
        next = cause.source();
    }
    causes.join(": ")
}

/// Returns a message if `cause` is a certificate error, possibly wrapped in I/O errors.
fn describe_certificate_error(cause: &(dyn std::error::Error + 'static)) -> Option<String> {
    let mut cause = cause;
    // `io::Error::source` skips the error that it wraps.
    while let Some(inner) = cause.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref) {
        cause = inner;
    }
    let error = cause.downcast_ref::<rustls::Error>()?;
    let rustls::Error::InvalidCertificate(reason) = error else { return None };
    Some(match reason {
        CertificateError::BadSignature | CertificateError::UnknownIssuer => {
            "it has another cluster secret, or this is not its peer port: check the address, give all directory \
             nodes the same secret_file, and give file servers a join token of this cluster"
                .to_owned()
        }
        CertificateError::NotValidForNameContext { presented, .. } => {
            let peer = presented.first().and_then(|name| MemberIdentity::parse(name));
            let peer = peer.map_or_else(|| "another member".to_owned(), |identity| identity.describe());
            format!("the address belongs to {peer} of this cluster: correct the address")
        }
        CertificateError::Expired
        | CertificateError::ExpiredContext { .. }
        | CertificateError::NotValidYet
        | CertificateError::NotValidYetContext { .. } => {
            "its certificate has expired or is not valid yet: compare the clocks of the two machines".to_owned()
        }
        other => format!("its certificate was rejected: {other}"),
    })
}
