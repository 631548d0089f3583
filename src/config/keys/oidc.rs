//! The keys for single sign-on with an OpenID Connect identity provider.

use super::ConfigDefault::{Absent, Value};
use super::ConfigValueType::{Boolean, Choice, Path, Text, Texts, Url};
use super::{ConfigKey, key};

pub(super) const ISSUER: ConfigKey = key(
    "oidc.issuer",
    Text,
    Absent("none: passwords only"),
    "exact issuer URL of the OpenID Connect identity provider",
);
pub(super) const CLIENT_ID: ConfigKey =
    key("oidc.client_id", Text, Value(""), "client id; must be in the token's audience");
pub(super) const CLIENT_SECRET_FILE: ConfigKey =
    key("oidc.client_secret_file", Path, Absent("none: public client"), "file with the client secret, mode 600");
pub(super) const PUBLIC_URL: ConfigKey =
    key("oidc.public_url", Url, Absent("`node.advertise`"), "base of the redirect URL, before `/oidc/callback`");
pub(super) const USERNAME_CLAIM: ConfigKey =
    key("oidc.username_claim", Text, Value("preferred_username"), "claim that names a new account");
pub(super) const ADMIN_CLAIM: ConfigKey =
    key("oidc.admin_claim", Text, Value(""), "claim that grants the admin role, such as `realm_access.roles`");
pub(super) const ADMIN_VALUE: ConfigKey =
    key("oidc.admin_value", Text, Value("true"), "value of that claim for an admin");
pub(super) const GROUPS_CLAIM: ConfigKey =
    key("oidc.groups_claim", Text, Value(""), "claim that lists the user's groups");
pub(super) const GROUP_MAP: ConfigKey = key(
    "oidc.group_map",
    Texts,
    Absent("none: match by name"),
    "pairs such as `Domain Users=staff`: a provider group, and the cluster group that only it fills",
);
pub(super) const SIGNUP: ConfigKey = key(
    "oidc.signup",
    Choice(&["policy", "open"]),
    Value("policy"),
    "who gets an account at first login: anyone if `signup_mode` is `open` (`policy`), or anyone (`open`)",
);
pub(super) const SCOPES: ConfigKey = key(
    "oidc.scopes",
    Texts,
    Absent("`openid`, `profile`, supported scopes named like a configured claim"),
    "scopes to request; must include `openid`",
);
pub(super) const USERINFO: ConfigKey =
    key("oidc.userinfo", Boolean, Value("true"), "fetch missing claims from the UserInfo endpoint");
pub(super) const ACCEPTED_CLIENTS: ConfigKey = key(
    "oidc.accepted_clients",
    Texts,
    Absent("none"),
    "other clients (`azp`) whose tokens `/oidc/login` accepts; each can log in as any of its users",
);
pub(super) const CA_FILE: ConfigKey =
    key("oidc.ca_file", Path, Absent("system CAs only"), "PEM file with additional trusted CAs");
pub(super) const PROXY: ConfigKey =
    key("oidc.proxy", Text, Absent("none"), "HTTP proxy for the provider; `HTTPS_PROXY` is ignored");
