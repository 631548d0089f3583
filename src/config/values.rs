//! Values that TOML has no type for: base URLs, sizes, durations and paths.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use figment::value::magic::RelativePathBuf;
use ipnet::IpNet;
use serde::de::{Deserializer, Error, Visitor};
use serde::{Deserialize, Serialize};

use super::home::expand_home;
use super::units::{parse_duration, parse_size};
use ringmaster_domain::placement::BalanceMetric;
use ringmaster_types::injected_bug::{self, InjectedBug};

/// An advertised `http://host:port` or `https://host:port`, without a path. It is normalized, so equivalent spellings
/// compare equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(transparent)]
pub struct BaseUrl(String);

impl BaseUrl {
    /// The URL without a trailing slash.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The url of a socket on this machine.
    pub fn of(address: SocketAddr, tls: bool) -> Self {
        Self(format!("http{}://{address}", if tls { "s" } else { "" }))
    }

    pub fn is_https(&self) -> bool {
        self.0.starts_with("https://")
    }

    /// Whether the host is a wildcard address, which clients cannot connect to.
    pub(super) fn is_unspecified(&self) -> bool {
        let host = self.0.split_once("://").map_or("", |(_, host)| host);
        host.starts_with("0.0.0.0:") || host.starts_with("[::]:")
    }
}

impl fmt::Display for BaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for BaseUrl {
    type Err = String;

    /// # Errors
    /// When the text is anything else than `http://host` or `https://host`, an optional port and an optional slash.
    fn from_str(text: &str) -> Result<Self, String> {
        let (scheme, address) = parse_url(text, "http:// or https://")
            .map_err(|why| format!("\"{text}\" {why}; write it as http://HOST:PORT or https://HOST:PORT"))?;
        Ok(Self(format!("{scheme}://{address}")))
    }
}

/// Splits an HTTP or HTTPS URL without a path into its scheme and `host:port`. An error completes a sentence whose
/// subject is the URL; `schemes` is how it names the expected schemes.
pub(super) fn parse_url(text: &str, schemes: &str) -> Result<(String, String), String> {
    let url = url::Url::parse(text.trim()).map_err(|error| format!("is not a URL ({error})"))?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(format!("does not start with {schemes}"));
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err("contains a username or password, which is not supported".into());
    }
    if url.path() != "/" || url.query().is_some() || url.fragment().is_some() {
        return Err("has a path, query or fragment after the port".into());
    }
    if url.port() == Some(0) {
        return Err("has port 0, which cannot be connected to".into());
    }
    let (host, port) = url.host_str().zip(url.port_or_known_default()).ok_or("has no host")?;
    Ok((url.scheme().to_owned(), format!("{host}:{port}")))
}

impl<'de> Deserialize<'de> for BaseUrl {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

pub(super) fn duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    parse_duration(&String::deserialize(deserializer)?).map_err(D::Error::custom)
}

struct SizeVisitor;

impl Visitor<'_> for SizeVisitor {
    type Value = u64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a size")
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<u64, E> {
        Ok(value)
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<u64, E> {
        u64::try_from(value).map_err(|_| E::custom(format!("{value} is negative")))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<u64, E> {
        parse_size(text).map_err(E::custom)
    }
}

pub(super) fn size<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    deserializer.deserialize_any(SizeVisitor)
}

pub(super) fn optional_size<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    size(deserializer).map(Some)
}

/// Parses the name of an injected bug. An empty string means none.
pub(super) fn injected_bug_name<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<InjectedBug>, D::Error> {
    let name = String::deserialize(deserializer)?;
    if name.is_empty() {
        return Ok(None);
    }
    if !injected_bug::is_possible() {
        return Err(D::Error::custom("bug injection is available only in test builds"));
    }
    name.parse().map(Some).map_err(D::Error::custom)
}

/// Parses the measure by which file servers are balanced.
pub(super) fn level_by<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BalanceMetric, D::Error> {
    match String::deserialize(deserializer)?.as_str() {
        "files" => Ok(BalanceMetric::Files),
        "room" => Ok(BalanceMetric::Room),
        other => Err(D::Error::custom(format!("\"{other}\" is neither \"files\" nor \"room\""))),
    }
}

/// Parses IP networks. A bare address is a network of one host.
pub(super) fn networks<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<IpNet>, D::Error> {
    let texts = Vec::<String>::deserialize(deserializer)?;
    let networks = texts.iter().map(|text| {
        let text = text.trim();
        let found = text.parse::<IpNet>().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from));
        let network =
            found.ok_or_else(|| D::Error::custom(format!("\"{text}\" is neither an address nor a network")))?;
        if network.prefix_len() == 0 {
            let why = format!("\"{text}\" matches every address, so any client could forge its own address");
            return Err(D::Error::custom(why));
        }
        Ok(network.trunc())
    });
    networks.collect()
}

/// Parses a path. A path in a configuration file is relative to that file; `~` is the home directory.
pub(super) fn path<'de, D: Deserializer<'de>>(deserializer: D) -> Result<PathBuf, D::Error> {
    let path = RelativePathBuf::deserialize(deserializer)?;
    if path.original().as_os_str().is_empty() {
        return Err(D::Error::custom("the path is empty"));
    }
    expand_home(path.original(), path.relative()).map_err(D::Error::custom)
}

/// A list of paths, each as [`path`].
pub(super) fn paths<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<PathBuf>, D::Error> {
    struct ConfigPath(PathBuf);

    impl<'de> Deserialize<'de> for ConfigPath {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            path(deserializer).map(Self)
        }
    }

    Ok(Vec::<ConfigPath>::deserialize(deserializer)?.into_iter().map(|entry| entry.0).collect())
}

pub(super) fn optional_path<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<PathBuf>, D::Error> {
    path(deserializer).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_base_urls() {
        let parse = |text: &str| text.parse::<BaseUrl>().map(|url| url.to_string());
        assert_eq!(parse("http://127.0.0.1:3041/"), Ok("http://127.0.0.1:3041".into()));
        assert_eq!(parse("http://Node-1"), Ok("http://node-1:80".into()));
        assert_eq!(parse("http://[::1]:5"), Ok("http://[::1]:5".into()));
        assert_eq!(parse("https://files.example/"), Ok("https://files.example:443".into()));
        for text in ["", "127.0.0.1:3041", "ftp://a:1", "http://a:1/x", "http://a:1?x", "http://u@a:1", "http://a:0"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
