//! Where `serve` listens: the address of `--at` and its ports, checked before anything is written.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use url::Host;

use crate::error::CliError;
use crate::listening;

const LIST_ADDRESSES: &str = "pass --at the address that other machines use for this one; `ip address` lists them";

/// An address of this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ServeAddress {
    pub(super) ip: IpAddr,
    /// The host name that URLs and the certificate use instead of `ip`.
    pub(super) name: Option<String>,
}

impl ServeAddress {
    pub(super) const LOOPBACK: Self = Self { ip: IpAddr::V4(Ipv4Addr::LOCALHOST), name: None };

    /// # Errors
    /// When `host` is not an address of this machine, or a name of one.
    pub(super) async fn resolve(host: &Host) -> Result<Self, CliError> {
        let name = match host {
            Host::Ipv4(ip) => return Self::from_ip((*ip).into()),
            Host::Ipv6(ip) => return Self::from_ip((*ip).into()),
            Host::Domain(name) => name,
        };
        let found = tokio::net::lookup_host((name.as_str(), 0)).await;
        let found =
            found.map_err(|error| CliError::usage(format!("cannot resolve {name}: {error}")).hint(LIST_ADDRESSES))?;
        Self::from_name(name, found.map(|found| found.ip()).collect(), |ip| Self::from_ip(ip).is_ok())
    }

    fn from_ip(ip: IpAddr) -> Result<Self, CliError> {
        let ip = ip.to_canonical();
        if ip.is_unspecified() || ip.is_multicast() || ip == Ipv4Addr::BROADCAST {
            let problem = format!("--at {ip} is not an address that other machines can connect to");
            return Err(CliError::usage(problem).hint(LIST_ADDRESSES));
        }
        match listening::reserve(SocketAddr::new(ip, 0)) {
            Ok(_) => Ok(Self { ip, name: None }),
            Err(_) => Err(CliError::usage(format!("{ip} is not an address of this machine")).hint(LIST_ADDRESSES)),
        }
    }

    fn from_name(name: &str, mut found: Vec<IpAddr>, is_local: impl Fn(IpAddr) -> bool) -> Result<Self, CliError> {
        found.sort_by_key(|ip| (ip.is_ipv6(), *ip));
        found.dedup();
        // Debian maps a machine's own name to 127.0.1.1, where no other machine could reach it.
        let is_usable = |ip: &&IpAddr| ip.is_loopback() == (name == "localhost") && is_local(**ip);
        if let Some(ip) = found.iter().find(is_usable) {
            return Ok(Self { ip: *ip, name: Some(name.to_owned()) });
        }
        let listed = found.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(", ");
        Err(CliError::usage(format!("{name} resolves to {listed}, which is not a network address of this machine"))
            .hint(LIST_ADDRESSES)
            .hint(format!("or correct the entry for {name} in /etc/hosts or in DNS")))
    }

    pub(super) fn is_loopback(&self) -> bool {
        self.ip.is_loopback()
    }

    /// The host in URL syntax.
    pub(super) fn host(&self) -> String {
        match (&self.name, self.ip) {
            (Some(name), _) => name.clone(),
            (None, IpAddr::V4(ip)) => ip.to_string(),
            (None, IpAddr::V6(ip)) => format!("[{ip}]"),
        }
    }
}

/// Checks that each of `sockets` is free. `setting` is how the user chooses other ports.
pub(super) fn check_ports(sockets: impl IntoIterator<Item = SocketAddr>, setting: &str) -> Result<(), CliError> {
    sockets.into_iter().try_for_each(|socket| {
        listening::reserve(socket).map(drop).map_err(|error| {
            let (problem, fix) = listening::explain(socket, setting, &error);
            CliError::refused(problem).hint(fix).hint("nothing was changed")
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolves_name_to_local_network_address() {
        let resolve = |name: &str, found: &[&str]| {
            let found = found.iter().map(|ip| ip.parse().expect("an address")).collect();
            let address = ServeAddress::from_name(name, found, |ip| ip.to_string() != "10.0.0.1");
            address.map(|address| address.ip.to_string()).map_err(|error| error.to_string())
        };
        assert_eq!(resolve("nas", &["127.0.1.1", "fd00::2", "10.0.0.1", "10.0.0.2"]).as_deref(), Ok("10.0.0.2"));
        assert_eq!(resolve("localhost", &["::1", "127.0.0.1"]).as_deref(), Ok("127.0.0.1"));
        assert!(resolve("nas", &["127.0.1.1"]).expect_err("only loopback").contains("/etc/hosts"));
        assert!(resolve("nas", &["10.0.0.1"]).expect_err("another machine").contains("10.0.0.1"));
    }
}
