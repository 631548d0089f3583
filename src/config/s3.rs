//! The configuration of the S3 API.

use std::net::SocketAddr;
use std::num::NonZeroU32;

use serde::Deserialize;
use serde::de::{Deserializer, Error};

use super::webhooks::{self, Webhook};
use super::{BaseUrl, DirectoryConfig};

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct S3Section {
    #[serde(default)]
    pub listen: Option<SocketAddr>,
    /// The base domain for virtual-hosted-style buckets; empty for none.
    pub domain: String,
    #[serde(deserialize_with = "origins")]
    pub cors_origins: CorsOrigins,
    pub retention: BucketRetention,
    /// The longest object lock that can be requested; `None` for no limit.
    #[serde(default)]
    pub max_retention_days: Option<NonZeroU32>,
    /// Whether AWS Signature Version 2 is accepted.
    pub signature_v2: bool,
    #[serde(default, deserialize_with = "webhooks::list")]
    pub webhooks: Vec<Webhook>,
}

impl DirectoryConfig {
    /// Where clients reach the S3 API, or `None` without `s3.listen`.
    pub fn s3_url(&self) -> Option<BaseUrl> {
        Some(endpoint(self.s3.listen?, self.node.listen, &self.node.advertise(), self.tls().is_some()))
    }
}

/// Builds the S3 URL. It uses the node's advertised host if the S3 listener is reachable there too, because the TLS
/// certificate is issued for that host.
fn endpoint(s3: SocketAddr, http: SocketAddr, advertised: &BaseUrl, tls: bool) -> BaseUrl {
    let shares_host = s3.ip().is_unspecified() || s3.ip() == http.ip();
    let named = || {
        let url = url::Url::parse(advertised.as_str()).ok()?;
        format!("{}://{}:{}", if tls { "https" } else { "http" }, url.host_str()?, s3.port()).parse::<BaseUrl>().ok()
    };
    named().filter(|_| shares_host).unwrap_or_else(|| BaseUrl::of(s3, tls))
}

/// The retention of replaced and deleted objects in a bucket created through S3.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum BucketRetention {
    /// Nothing is retained, so the space is freed at once.
    None,
    /// The cluster policy applies.
    Inherit,
}

/// The origins that may make cross-origin requests from a browser.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CorsOrigins {
    All,
    Listed(Vec<BaseUrl>),
}

impl CorsOrigins {
    /// Whether the value of an `Origin` header is allowed.
    pub fn has(&self, origin: &str) -> bool {
        match self {
            Self::All => true,
            Self::Listed(listed) => origin.parse().is_ok_and(|origin: BaseUrl| listed.contains(&origin)),
        }
    }
}

fn origins<'de, D: Deserializer<'de>>(deserializer: D) -> Result<CorsOrigins, D::Error> {
    let texts = Vec::<String>::deserialize(deserializer)?;
    if texts.iter().any(|text| text.trim() == "*") {
        return Ok(CorsOrigins::All);
    }
    texts.iter().map(|text| text.parse().map_err(D::Error::custom)).collect::<Result<_, _>>().map(CorsOrigins::Listed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_endpoint_has_a_host_that_clients_can_reach() {
        for (s3, http, advertised, tls, expected) in [
            ("0.0.0.0:7401", "0.0.0.0:7400", "https://nas.example:7400", true, "https://nas.example:7401"),
            ("10.0.0.1:7401", "10.0.0.1:7400", "https://nas.example", false, "http://nas.example:7401"),
            ("[::]:7401", "[::]:7400", "http://[fd00::1]:7400", false, "http://[fd00::1]:7401"),
            ("10.0.1.1:9000", "10.0.0.1:7400", "https://nas.example:7400", true, "https://10.0.1.1:9000"),
        ] {
            let (s3, http) = (s3.parse().expect("an address"), http.parse().expect("an address"));
            assert_eq!(endpoint(s3, http, &advertised.parse().expect("a URL"), tls).as_str(), expected);
        }
    }
}
