//! The configuration of single sign-on with OpenID Connect.

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde::Deserialize;

use super::{BaseUrl, DirectoryConfig, values};

/// The longest group name that the directory accepts.
const MAX_NAME_BYTES: usize = 64;

/// An identity provider, and the mapping of its claims to accounts.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OidcSection {
    /// The issuer URL, exactly as the provider spells it; `None` disables OIDC.
    #[serde(default)]
    pub issuer: Option<String>,
    pub client_id: String,
    #[serde(default, deserialize_with = "values::optional_path")]
    pub client_secret_file: Option<PathBuf>,
    #[serde(default)]
    public_url: Option<BaseUrl>,
    /// The claim that names a new account.
    pub username_claim: String,
    /// The claim that grants the admin role; empty for none.
    pub admin_claim: String,
    pub admin_value: String,
    /// The claim that lists the user's groups; empty for none.
    pub groups_claim: String,
    pub signup: OidcSignupMode,
    #[serde(default)]
    pub group_map: Vec<GroupMapping>,
    /// The exact scopes to request; `None` derives them from the configured claims.
    #[serde(default)]
    pub scopes: Option<Vec<String>>,
    /// Whether claims that the ID token lacks are requested from the UserInfo endpoint.
    #[serde(default = "enabled")]
    pub userinfo: bool,
    /// Clients other than `client_id` whose tokens programs may exchange for a session.
    #[serde(default)]
    pub accepted_clients: Vec<String>,
    #[serde(default, deserialize_with = "values::optional_path")]
    pub ca_file: Option<PathBuf>,
    /// URL of an HTTP proxy. It may contain a password, so messages never repeat it.
    #[serde(default)]
    pub proxy: Option<String>,
}

const fn enabled() -> bool {
    true
}

/// One entry of `oidc.group_map`, written `PROVIDER=LOCAL`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
#[non_exhaustive]
pub struct GroupMapping {
    /// The group's exact name at the identity provider.
    pub provider: String,
    /// The name of a group of this cluster.
    pub local: String,
}

impl TryFrom<String> for GroupMapping {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let is_local_name = |name: &str| {
            name.len() <= MAX_NAME_BYTES
                && name.starts_with(|first: char| first.is_ascii_alphanumeric())
                && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-'))
        };
        // The provider's name may be an LDAP distinguished name, which contains `=`. A local name cannot.
        match text.rsplit_once('=') {
            Some((provider, local)) if !provider.is_empty() && is_local_name(local) => {
                Ok(Self { provider: provider.to_owned(), local: local.to_owned() })
            }
            _ => Err(format!(
                "{text:?} is not a group mapping: write the provider's name, `=` and the name of a group of this cluster \
                 (a-z, 0-9, dot, dash and underscore), as in \"Domain Users=staff\""
            )),
        }
    }
}

impl OidcSection {
    /// Describes each invalid setting among the scopes, the group map and the proxy.
    pub(super) fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if let Some(scopes) = &self.scopes {
            // RFC 6749, section 3.3.
            let is_scope = |scope: &String| {
                !scope.is_empty() && scope.bytes().all(|byte| byte.is_ascii_graphic() && !b"\"\\".contains(&byte))
            };
            if !scopes.iter().all(is_scope) || !scopes.iter().any(|scope| scope == "openid") {
                problems.push(format!(
                    "`oidc.scopes` is {scopes:?}: list each scope separately and include \"openid\", as in \
                     [\"openid\", \"profile\", \"groups\"]"
                ));
            }
        }
        if !self.group_map.is_empty() && self.groups_claim.is_empty() {
            problems
                .push("`oidc.group_map` has no effect without `oidc.groups_claim`: set both, or neither".to_owned());
        }
        let mut filled = BTreeSet::new();
        for GroupMapping { local, .. } in &self.group_map {
            if !filled.insert(local) {
                problems.push(format!("`oidc.group_map` maps two groups to \"{local}\": give each its own group"));
            }
        }
        let is_proxy = |text: &str| url::Url::parse(text).is_ok_and(|url| matches!(url.scheme(), "http" | "https"));
        if !self.proxy.as_deref().is_none_or(is_proxy) {
            problems
                .push("`oidc.proxy` is not an HTTP URL: write it as in \"http://proxy.example.org:3128\"".to_owned());
        }
        problems
    }
}

/// Whether a user's first OIDC login creates an account.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OidcSignupMode {
    /// Only if the cluster policy allows open signups.
    Policy,
    /// Always, because the identity provider controls access.
    Open,
}

impl DirectoryConfig {
    /// The base of the OIDC redirect URL, without a trailing slash.
    pub fn public_url(&self) -> String {
        without_default_port(&self.oidc.public_url.clone().unwrap_or_else(|| self.node.advertise()))
    }
}

/// Omits the scheme's default port, because the provider requires an exact match with the registered redirect URL.
fn without_default_port(url: &BaseUrl) -> String {
    let parsed = url::Url::parse(url.as_str());
    parsed.map_or_else(|_| url.to_string(), |url| url.as_str().trim_end_matches('/').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(settings: &str) -> Result<OidcSection, String> {
        use figment::providers::{Format as _, Toml};
        let required = "client_id = 'c'\nusername_claim = 'u'\nadmin_claim = ''\nadmin_value = ''\ngroups_claim = ''\n\
                        signup = 'open'";
        let figment = figment::Figment::from(Toml::string(required)).merge(Toml::string(settings));
        figment.extract().map_err(|error| error.to_string())
    }

    #[test]
    fn rejects_invalid_scopes_group_maps_and_proxies() {
        let valid = "scopes = ['openid', 'api://files/read']\nproxy = 'http://ann:secret@127.0.0.1:3128'\n\
                     groups_claim = 'groups'\ngroup_map = ['cn=Staff,dc=example=staff', 'cn=Staff,dc=example=all']";
        let valid = parse(valid).expect("valid settings");
        assert_eq!(valid.problems(), Vec::<String>::new());
        assert_eq!((&*valid.group_map[0].provider, &*valid.group_map[0].local), ("cn=Staff,dc=example", "staff"));
        for (settings, expected) in [
            ("scopes = []", "`oidc.scopes`"),
            ("scopes = ['profile']", "`oidc.scopes`"),
            ("scopes = ['openid', 'profile groups']", "`oidc.scopes`"),
            ("group_map = ['A=a']", "`oidc.groups_claim`"),
            ("groups_claim = 'g'\ngroup_map = ['A=a', 'B=a']", "two groups"),
            ("group_map = ['staff']", "not a group mapping"),
            ("group_map = ['=staff']", "not a group mapping"),
            ("group_map = ['staff=Domain Users']", "not a group mapping"),
            ("proxy = 'ann:secret@127.0.0.1:3128'", "`oidc.proxy`"),
        ] {
            let message = parse(settings).map_or_else(|error| error, |oidc| oidc.problems().join("\n"));
            assert!(message.contains(expected) && !message.contains("secret"), "{settings}: {message}");
        }
    }

    #[test]
    fn public_url_omits_default_port() {
        for (given, written) in [
            ("https://files.example.org", "https://files.example.org"),
            ("https://files.example.org:443/", "https://files.example.org"),
            ("https://files.example.org:7443", "https://files.example.org:7443"),
            ("http://127.0.0.1:3041", "http://127.0.0.1:3041"),
        ] {
            let url: BaseUrl = given.parse().expect("a url");
            assert_eq!(without_default_port(&url), written);
        }
    }
}
