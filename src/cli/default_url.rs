//! Chooses the cluster for a command that names none with `--url`, `RINGMASTER_URL` or a profile.
//!
//! The cluster of the last login is preferred to a local `ringmaster serve`. The development cluster of
//! `scripts/cluster` comes before both whenever the command can use it, because it is the default value of `--url` and
//! scripts rely on that.

use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use url::{Host, Url};

use super::credentials::SavedLogin;

/// The local cluster of `scripts/cluster`.
pub(super) const LOCAL_CLUSTER: &str = "http://127.0.0.1:3041,http://127.0.0.1:3042,http://127.0.0.1:3043";
/// `ringmaster serve` without options.
pub(super) const LOCAL_SERVE: &str = "http://127.0.0.1:7400";
/// A loopback connection is accepted or refused at once, unless the listener's queue is full.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// How the command authenticates.
#[derive(Clone, Copy)]
pub(super) enum CommandCredential<'a> {
    SavedLogin,
    /// The value of `RINGMASTER_TOKEN`.
    Token(&'a str),
    /// `login` and `signup`.
    Anonymous,
}

/// The URLs to use, or `None` if there is no candidate. `logins` are the saved ones, oldest first.
pub(super) fn choose(
    credential: CommandCredential<'_>,
    logins: &[SavedLogin],
    listens: impl Fn(&Url) -> bool,
) -> Option<Vec<Url>> {
    let running = |list: &str| Some(parse(list)).filter(|urls| urls.iter().any(&listens));
    let mut unnamed = logins.iter().filter(|login| login.profile.is_none());
    let last = unnamed.clone().next_back().map(|login| login.urls.clone());
    match credential {
        CommandCredential::SavedLogin => {
            let has_local_login = unnamed.any(|login| login.is_default_for(&parse(LOCAL_CLUSTER)));
            // This applies even while the local cluster is down: a script that is meant for it must not change another
            // cluster.
            has_local_login.then(|| parse(LOCAL_CLUSTER)).or(last)
        }
        // An unknown token does not identify its cluster, so it is not sent to the cluster of the last login.
        CommandCredential::Token(token) => match logins.iter().find(|login| login.token == token) {
            Some(login) => Some(login.urls.clone()),
            None => running(LOCAL_CLUSTER).or_else(|| running(LOCAL_SERVE)),
        },
        CommandCredential::Anonymous => {
            let may_run = |url: &Url| loopback_address(url).is_none() || listens(url);
            running(LOCAL_CLUSTER)
                .or_else(|| last.filter(|urls| urls.iter().any(may_run)))
                .or_else(|| running(LOCAL_SERVE))
        }
    }
}

/// Returns the saved tokens to delete after a `login` without a URL has used `chosen`. If `chosen` is not the local
/// development cluster, that cluster is stopped. Its saved logins are deleted, because they would take precedence over
/// the new login.
pub(super) fn superseded<'a>(chosen: &[Url], logins: &'a [SavedLogin]) -> Vec<&'a str> {
    let local = parse(LOCAL_CLUSTER);
    let is_superseded =
        |login: &&SavedLogin| !chosen.iter().any(|url| local.contains(url)) && login.is_default_for(&local);
    logins.iter().filter(is_superseded).map(|login| login.token.as_str()).collect()
}

/// Whether a password for `chosen` could instead be meant for a local `serve`.
pub(super) fn is_ambiguous(chosen: &[Url], listens: impl Fn(&Url) -> bool) -> bool {
    let serve = parse(LOCAL_SERVE);
    chosen != parse(LOCAL_CLUSTER) && !chosen.contains(&serve[0]) && listens(&serve[0])
}

/// Whether a process accepts connections at a loopback URL. Nothing is sent to it.
pub(super) fn listens(url: &Url) -> bool {
    loopback_address(url).is_some_and(|address| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).is_ok())
}

fn loopback_address(url: &Url) -> Option<SocketAddr> {
    let address = match url.host()? {
        Host::Ipv4(address) => IpAddr::V4(address),
        Host::Ipv6(address) => IpAddr::V6(address),
        Host::Domain(_) => return None,
    };
    address.is_loopback().then_some(SocketAddr::new(address, url.port_or_known_default()?))
}

fn parse(list: &str) -> Vec<Url> {
    list.split(',').filter_map(|url| url.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const REMOTE: &str = "https://files.example:7400";

    fn login(urls: &str, token: &str) -> SavedLogin {
        let stored = serde_json::json!({"urls": parse(urls), "username": "ann", "token": token, "expires_at": "2027"});
        serde_json::from_value(stored).expect("a login")
    }

    #[track_caller]
    fn expect(credential: CommandCredential<'_>, logins: &[SavedLogin], open_ports: &[u16], expected: Option<&str>) {
        let listens = |url: &Url| url.port().is_some_and(|port| open_ports.contains(&port));
        assert_eq!(choose(credential, logins, listens), expected.map(parse));
    }

    #[test]
    fn the_last_login_comes_before_a_local_serve() {
        let profile = SavedLogin { profile: Some("work".to_owned()), ..login("https://work.example", "c") };
        let logins = [login(LOCAL_SERVE, "a"), login(REMOTE, "b"), profile];
        for credential in [CommandCredential::SavedLogin, CommandCredential::Anonymous] {
            expect(credential, &logins, &[7400], Some(REMOTE));
            expect(credential, &[], &[], None);
        }
        expect(CommandCredential::Anonymous, &[], &[7400], Some(LOCAL_SERVE));
        expect(CommandCredential::Anonymous, &[login(LOCAL_CLUSTER, "stopped")], &[7400], Some(LOCAL_SERVE));
    }

    #[test]
    fn commands_that_worked_at_the_declared_default_stay_there() {
        let logins = [login(LOCAL_CLUSTER, "a"), login(REMOTE, "b")];
        for credential in
            [CommandCredential::SavedLogin, CommandCredential::Token("other"), CommandCredential::Anonymous]
        {
            expect(credential, &logins, &[3043, 7400], Some(LOCAL_CLUSTER));
        }
        expect(CommandCredential::SavedLogin, &logins[..1], &[7400], Some(LOCAL_CLUSTER));
        expect(CommandCredential::SavedLogin, &logins, &[], Some(LOCAL_CLUSTER));
        expect(CommandCredential::SavedLogin, &logins[1..], &[3041], Some(REMOTE));
    }

    #[test]
    fn new_login_supersedes_login_to_stopped_local_cluster() {
        let logins = [login(LOCAL_CLUSTER, "a"), login(REMOTE, "b")];
        assert_eq!(superseded(&parse(LOCAL_SERVE), &logins), ["a"]);
        assert!(superseded(&parse(LOCAL_CLUSTER), &logins).is_empty());
    }

    #[test]
    fn a_password_is_not_sent_on_a_guess() {
        assert!(is_ambiguous(&parse(REMOTE), |_| true));
        assert!(!is_ambiguous(&parse(REMOTE), |_| false));
        assert!(!is_ambiguous(&parse(LOCAL_SERVE), |_| true) && !is_ambiguous(&parse(LOCAL_CLUSTER), |_| true));
    }

    #[test]
    fn a_token_never_goes_to_the_cluster_of_another_login() {
        let logins = [login(REMOTE, "a"), login("https://other.example", "b")];
        expect(CommandCredential::Token("a"), &logins, &[3041, 7400], Some(REMOTE));
        expect(CommandCredential::Token("unknown"), &logins, &[], None);
        expect(CommandCredential::Token("unknown"), &logins, &[7400], Some(LOCAL_SERVE));
    }
}
