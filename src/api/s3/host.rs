//! Whether a bucket stands in the path of a url or in the name of its host.

use s3s::S3Result;
use s3s::host::{S3Host, VirtualHost};

/// A host that is not below `domain` is one of ours under another name, and buckets stand in the path. The hosts that s3s
/// brings take its first label for a bucket's then.
pub(super) struct Hosts {
    /// In small letters, without a port; empty where buckets have no names of their own.
    pub(super) domain: String,
}

impl S3Host for Hosts {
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
    fn a_bucket_is_in_the_name_below_the_domain_alone() {
        let bucket = |domain: &str, host: &str| {
            let hosts = Hosts { domain: domain.to_owned() };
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
