//! Path-style and virtual-hosted-style bucket addressing.

use http::Extensions;
use http::header::HOST;
use http::request::Parts;
use percent_encoding::percent_decode_str;
use s3s::S3Result;
use s3s::host::{S3Host, VirtualHost};

use ringmaster_directory::node::SharedNode;
use ringmaster_listener::ClientOrigin;

/// Finds the bucket in a subdomain of `domain`. Any other host is an alias of this server and uses path style, whereas
/// s3s's own parsers would take a bucket name from it.
pub(super) struct BucketHostParser {
    /// In lower case, without a port. Empty if virtual-hosted style is disabled.
    pub(super) domain: String,
}

/// The bucket that a URL names, and whether it has a key, for the steps that run before s3s parses it. Nothing is
/// validated.
pub(super) struct S3UrlTarget {
    pub(super) bucket: Option<String>,
    /// The bucket is in the host name, so the whole path is the key.
    pub(super) is_in_host: bool,
    pub(super) has_key: bool,
}

/// The host that a request was sent to. HTTP/2 has it in the URL.
pub(super) fn of(head: &Parts) -> Option<&str> {
    let host = head.headers.get(HOST).and_then(|host| host.to_str().ok());
    host.or_else(|| head.uri.authority().map(http::uri::Authority::as_str))
}

/// Whether the client used TLS, to a trusted proxy or else to this node.
pub(super) fn is_secure(node: &SharedNode, extensions: &Extensions) -> bool {
    let proxied = extensions.get::<ClientOrigin>().and_then(|origin| origin.https);
    proxied.unwrap_or_else(|| node.s3_url.as_ref().is_some_and(|url| url.as_str().starts_with("https:")))
}

impl BucketHostParser {
    pub(super) fn target(&self, head: &Parts) -> S3UrlTarget {
        let path = percent_decode_str(head.uri.path().strip_prefix('/').unwrap_or_default()).decode_utf8_lossy();
        let host = self.parse_host_header(of(head).unwrap_or_default());
        if let Some(bucket) = host.ok().and_then(|host| host.bucket().map(str::to_owned)) {
            return S3UrlTarget { bucket: Some(bucket), is_in_host: true, has_key: !path.is_empty() };
        }
        let (bucket, key) = path.split_once('/').unwrap_or((&path, ""));
        S3UrlTarget {
            bucket: (!bucket.is_empty()).then(|| bucket.to_owned()),
            is_in_host: false,
            has_key: !key.is_empty(),
        }
    }
}

impl S3Host for BucketHostParser {
    fn parse_host_header<'a>(&'a self, host: &'a str) -> S3Result<VirtualHost<'a>> {
        let name = host.rsplit_once(':').map_or(host, |(name, _)| name).to_ascii_lowercase();
        let bucket = Some(&self.domain).filter(|domain| !domain.is_empty());
        let bucket = bucket.and_then(|domain| name.strip_suffix(domain.as_str())?.strip_suffix('.'));
        Ok(match bucket {
            Some(bucket) => VirtualHost::new(self.domain.as_str()).with_bucket(bucket.to_owned()),
            None => VirtualHost::new(host),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_subdomains_name_a_bucket() {
        let bucket = |domain: &str, host: &str| {
            let hosts = BucketHostParser { domain: domain.to_owned() };
            hosts.parse_host_header(host).expect("any host is taken").bucket().map(str::to_owned)
        };
        let domain = "s3.example.org";
        assert_eq!(bucket(domain, "photos.s3.example.org").as_deref(), Some("photos"));
        assert_eq!(bucket(domain, "Photos.S3.example.org:3061").as_deref(), Some("photos"));
        assert_eq!(bucket(domain, "a.b.s3.example.org").as_deref(), Some("a.b"));
        for host in
            ["s3.example.org", "node-1.example.org:3061", "localhost", "s3.example.org.elsewhere", "xs3.example.org"]
        {
            assert_eq!(bucket(domain, host), None, "{host}");
        }
        assert_eq!(bucket("", "photos.s3.example.org"), None);
    }
}
