//! The URL at which other cluster members reach a member.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

use serde::de::{Deserializer, Error};
use serde::{Deserialize, Serialize};

use super::values::parse_url;

/// A normalized `https://host:port` without a path. Connections between members always use TLS, so `http` is read as
/// `https`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(transparent)]
pub struct MemberUrl(String);

impl MemberUrl {
    /// The URL, without a trailing slash.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The url of a socket on this machine.
    pub fn of(address: SocketAddr) -> Self {
        Self(format!("https://{address}"))
    }

    /// Whether the host is a wildcard address, which other machines cannot connect to.
    pub(super) fn is_unspecified(&self) -> bool {
        self.0.starts_with("https://0.0.0.0") || self.0.starts_with("https://[::]")
    }
}

impl fmt::Display for MemberUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for MemberUrl {
    type Err = String;

    /// # Errors
    /// Unless the text is a scheme and a host, with a port and an optional slash.
    fn from_str(text: &str) -> Result<Self, String> {
        let (_, address) =
            parse_url(text, "https://").map_err(|why| format!("\"{text}\" {why}; write it as https://HOST:PORT"))?;
        Ok(Self(format!("https://{address}")))
    }
}

impl<'de> Deserialize<'de> for MemberUrl {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn normalizes_equivalent_urls() {
        let parse = |text: &str| text.parse::<MemberUrl>().map(|url| url.0);
        assert_eq!(parse("http://127.0.0.1:4041/"), Ok("https://127.0.0.1:4041".into()));
        assert_eq!(parse("https://Node-1:5"), Ok("https://node-1:5".into()));
        assert_eq!(parse("https://[::1]:5"), Ok("https://[::1]:5".into()));
        for text in
            ["", "127.0.0.1:4041", "ftp://a:1", "https://a:1/x", "https://a:1?x", "https://u@a:1", "https://a:0"]
        {
            let error = parse(text).expect_err(text);
            assert!(error.contains("https://HOST:PORT"), "{error}");
        }
    }
}
