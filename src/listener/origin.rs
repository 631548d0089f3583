//! Determines a client's address behind proxies.
//!
//! Forwarding headers are trusted only from the configured proxies. Each hop appends the address of its caller, so the
//! list is read from the end. The first address that is not a trusted proxy is the client's; the client may have forged
//! the entries before it.

use std::net::{IpAddr, SocketAddr};

use http::HeaderMap;
use ipnet::IpNet;

const FORWARDED_FOR: &str = "x-forwarded-for";
const FORWARDED_PROTO: &str = "x-forwarded-proto";
/// Limit on the hops that are examined, longer than any real chain of proxies.
const MAX_HOPS: usize = 32;

/// The client's address and scheme. Every request has this in its extensions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientOrigin {
    /// The address of the client, or of the last known hop.
    pub address: IpAddr,
    /// Whether the client used HTTPS, if a trusted proxy has reported it.
    pub https: Option<bool>,
}

/// The proxies whose forwarding headers are trusted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrustedProxies(Vec<IpNet>);

impl TrustedProxies {
    pub fn new(trusted: &[IpNet]) -> Self {
        Self(trusted.to_vec())
    }

    pub(super) fn trusts(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.0.iter().any(|net| net.contains(&address))
    }

    pub(super) fn origin(&self, peer: IpAddr, headers: &HeaderMap) -> ClientOrigin {
        let peer = peer.to_canonical();
        let mut origin = ClientOrigin { address: peer, https: None };
        if !self.trusts(peer) {
            return origin;
        }
        let from_xff = self.client(peer, x_forwarded_for(headers));
        let (hops, protos) = forwarded(headers);
        let from_forwarded = self.client(peer, hops);
        origin.address = match (from_xff, from_forwarded) {
            // A proxy that sets only one of the two headers passes the other on from the client. It is unknown which
            // one is forged.
            (Some(from_xff), Some(from_forwarded)) if from_xff != from_forwarded => peer,
            (from_xff, from_forwarded) => from_xff.or(from_forwarded).unwrap_or(peer),
        };
        let proto = headers.get_all(FORWARDED_PROTO).iter().next_back().and_then(|value| value.to_str().ok());
        let proto = proto.and_then(|list| list.rsplit(',').next()).map(str::trim).or(protos.last().map(String::as_str));
        origin.https = match proto {
            Some(proto) if proto.eq_ignore_ascii_case("https") => Some(true),
            Some(proto) if proto.eq_ignore_ascii_case("http") => Some(false),
            _ => None,
        };
        origin
    }

    /// Returns the rightmost hop that is not a trusted proxy, or the leftmost if all are trusted. At a hop without an
    /// address, returns the next hop towards this server. Returns `None` for an empty list.
    fn client(&self, peer: IpAddr, hops: Vec<Option<IpAddr>>) -> Option<IpAddr> {
        if hops.is_empty() {
            return None;
        }
        let mut last = peer;
        for hop in hops.into_iter().rev().take(MAX_HOPS) {
            let Some(hop) = hop else { break };
            last = hop.to_canonical();
            if !self.trusts(last) {
                break;
            }
        }
        Some(last)
    }
}

/// Returns the hops in order, with `None` for an invalid address.
fn x_forwarded_for(headers: &HeaderMap) -> Vec<Option<IpAddr>> {
    let values = headers.get_all(FORWARDED_FOR).iter();
    values.flat_map(|value| value.to_str().unwrap_or("?").split(',').map(address).collect::<Vec<_>>()).collect()
}

/// The hops and the protocols of RFC 7239.
fn forwarded(headers: &HeaderMap) -> (Vec<Option<IpAddr>>, Vec<String>) {
    let (mut hops, mut protos) = (Vec::new(), Vec::new());
    for value in headers.get_all(http::header::FORWARDED) {
        for element in value.to_str().unwrap_or("for=?").split(',') {
            let pairs = element.split(';').filter_map(|pair| pair.split_once('='));
            let mut hop = None;
            for (name, value) in pairs.map(|(name, value)| (name.trim(), value.trim().trim_matches('"'))) {
                if name.eq_ignore_ascii_case("for") {
                    hop = Some(address(value));
                } else if name.eq_ignore_ascii_case("proto") {
                    protos.push(value.to_owned());
                }
            }
            // An element without `for` hides its client.
            hops.push(hop.flatten());
        }
    }
    (hops, protos)
}

/// Parses an address with an optional port. Brackets around an IPv6 address are optional.
fn address(text: &str) -> Option<IpAddr> {
    let text = text.trim().trim_matches('"');
    let plain = text.parse().or_else(|_| text.parse::<SocketAddr>().map(|address| address.ip()));
    plain.ok().or_else(|| text.strip_prefix('[')?.strip_suffix(']')?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_testkit::fuzz::try_bytes;

    fn proxies() -> TrustedProxies {
        TrustedProxies::new(&["10.0.0.0/8".parse().expect("a net"), "fd00::1/128".parse().expect("a net")])
    }

    fn origin(peer: &str, headers: &[(&'static str, &'static str)]) -> String {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(*name, value.parse().expect("a value"));
        }
        proxies().origin(peer.parse().expect("an address"), &map).address.to_string()
    }

    const XFF: &str = FORWARDED_FOR;
    const FWD: &str = "forwarded";

    #[test]
    fn uses_rightmost_untrusted_address() {
        for (peer, headers, from) in [
            ("192.0.2.7", &[(XFF, "203.0.113.9")][..], "192.0.2.7"),
            ("10.0.0.1", &[], "10.0.0.1"),
            ("10.0.0.1", &[(XFF, "203.0.113.9")], "203.0.113.9"),
            ("::ffff:10.0.0.1", &[(XFF, "::ffff:203.0.113.9")], "203.0.113.9"),
            ("10.0.0.1", &[(XFF, "1.1.1.1, 203.0.113.9")], "203.0.113.9"),
            ("10.0.0.1", &[(XFF, "1.1.1.1, 203.0.113.9, 10.2.2.2")], "203.0.113.9"),
            ("10.0.0.1", &[(XFF, "1.1.1.1"), (XFF, "203.0.113.9:4711")], "203.0.113.9"),
            ("10.0.0.1", &[(XFF, "10.3.3.3,10.2.2.2")], "10.3.3.3"),
            ("10.0.0.1", &[(XFF, "1.1.1.1, unknown")], "10.0.0.1"),
            ("10.0.0.1", &[(XFF, "1.1.1.1, unknown, 10.2.2.2")], "10.2.2.2"),
            ("10.0.0.1", &[(XFF, "")], "10.0.0.1"),
            ("fd00::1", &[(XFF, "2001:db8::5")], "2001:db8::5"),
            ("fd00::1", &[(XFF, "[2001:db8::5]:80")], "2001:db8::5"),
            ("fd00::2", &[(XFF, "2001:db8::5")], "fd00::2"),
            ("10.0.0.1", &[(FWD, "for=1.1.1.1, for=203.0.113.9;proto=https;by=10.0.0.1")], "203.0.113.9"),
            ("10.0.0.1", &[(FWD, "For=\"[2001:db8::5]:4711\"")], "2001:db8::5"),
            ("10.0.0.1", &[(FWD, "for=1.1.1.1, for=_hidden")], "10.0.0.1"),
            ("10.0.0.1", &[(FWD, "for=1.1.1.1, proto=https")], "10.0.0.1"),
            // The client has supplied one of the two headers.
            ("10.0.0.1", &[(FWD, "for=1.1.1.1"), (XFF, "203.0.113.9")], "10.0.0.1"),
            ("10.0.0.1", &[(FWD, "for=203.0.113.9"), (XFF, "203.0.113.9")], "203.0.113.9"),
        ] {
            assert_eq!(origin(peer, headers), from, "{peer} {headers:?}");
        }
        let many = "10.9.9.9,".repeat(100) + "10.8.8.8";
        let mut map = HeaderMap::new();
        map.append(XFF, many.parse().expect("a value"));
        assert_eq!(proxies().origin([10, 0, 0, 1].into(), &map).address, IpAddr::from([10, 9, 9, 9]));
    }

    #[test]
    fn takes_scheme_only_from_trusted_proxy() {
        let https = |peer: [u8; 4], name: &'static str, value: &'static str| {
            let map = HeaderMap::from_iter([(name.parse().expect("a name"), value.parse().expect("a value"))]);
            proxies().origin(peer.into(), &map).https
        };
        assert_eq!(https([10, 0, 0, 1], FORWARDED_PROTO, "https"), Some(true));
        assert_eq!(https([10, 0, 0, 1], FORWARDED_PROTO, "https, http"), Some(false));
        assert_eq!(https([10, 0, 0, 1], FORWARDED_PROTO, "gopher"), None);
        assert_eq!(https([10, 0, 0, 1], FWD, "for=1.1.1.1;proto=HTTPS"), Some(true));
        assert_eq!(https([192, 0, 2, 1], FORWARDED_PROTO, "https"), None);
    }

    #[test]
    fn fuzz_headers() {
        let valid = ["203.0.113.9, 10.0.0.1", "for=203.0.113.9;proto=https, for=\"[fd00::1]:80\"", "[fd00::1]:80"];
        let proxies = proxies();
        try_bytes(&valid, |bytes| {
            let Ok(value) = http::HeaderValue::from_bytes(bytes) else { return };
            for name in [XFF, FWD, FORWARDED_PROTO] {
                let map = HeaderMap::from_iter([(http::HeaderName::from_static(name), value.clone())]);
                proxies.origin("10.0.0.1".parse().expect("an address"), &map);
            }
        });
    }
}
