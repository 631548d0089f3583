//! The keys for single sign-on with an OpenID Connect identity provider.

use super::DefaultValue::{Absent, Value};
use super::Takes::{Boolean, Choice, Path, Text, Texts, Url};
use super::{Key, key};

pub(super) const ISSUER: Key = key(
    "oidc.issuer",
    Text,
    Absent("none: users log in with passwords"),
    "issuer URL of an OpenID Connect identity provider, exactly as its discovery document has it. Give all nodes the same `[oidc]` section. See docs/operate/sso.md",
);
pub(super) const CLIENT_ID: Key = key(
    "oidc.client_id",
    Text,
    Value(""),
    "client id of this cluster at the provider; a token's audience must include it",
);
pub(super) const CLIENT_SECRET_FILE: Key = key(
    "oidc.client_secret_file",
    Path,
    Absent("none: a public client"),
    "file with the client secret, readable only by its owner",
);
pub(super) const PUBLIC_URL: Key = key(
    "oidc.public_url",
    Url,
    Absent("`node.advertise`"),
    "base URL that browsers return to; register it at the provider with `/oidc/callback` appended. Set it if users reach all nodes by one name",
);
pub(super) const USERNAME_CLAIM: Key = key(
    "oidc.username_claim",
    Text,
    Value("preferred_username"),
    "claim from which the name of a new account is derived",
);
pub(super) const ADMIN_CLAIM: Key = key(
    "oidc.admin_claim",
    Text,
    Value(""),
    "claim that decides at each login whether the user is an admin, such as `roles` or the nested `realm_access.roles`",
);
pub(super) const ADMIN_VALUE: Key =
    key("oidc.admin_value", Text, Value("true"), "value that this claim has, or lists, for an admin");
pub(super) const GROUPS_CLAIM: Key =
    key("oidc.groups_claim", Text, Value(""), "claim that lists the user's groups at each login, such as `groups`");
pub(super) const GROUP_MAP: Key = key(
    "oidc.group_map",
    Texts,
    Absent("none: groups match by name"),
    "pairs such as `Domain Users=staff`: a group's exact name at the provider, and the group of this cluster that it alone fills",
);
pub(super) const SIGNUP: Key = key(
    "oidc.signup",
    Choice(&["policy", "open"]),
    Value("policy"),
    "who gets an account at the first login: with `policy`, everybody if the policy's `signup_mode` is `open` and otherwise nobody; with `open`, everybody whom the provider authenticates",
);
pub(super) const SCOPES: Key = key(
    "oidc.scopes",
    Texts,
    Absent("`openid`, `profile`, and supported scopes named like a configured claim"),
    "the exact scopes to request; must include `openid`",
);
pub(super) const USERINFO: Key = key(
    "oidc.userinfo",
    Boolean,
    Value("true"),
    "whether to ask the provider's UserInfo endpoint for configured claims that the ID token lacks",
);
pub(super) const ACCEPTED_CLIENTS: Key = key(
    "oidc.accepted_clients",
    Texts,
    Absent("none: only `oidc.client_id`"),
    "other client ids (`azp`) whose tokens programs may exchange at `/oidc/login`; each of these clients can log in as any of its users",
);
pub(super) const CA_FILE: Key = key(
    "oidc.ca_file",
    Path,
    Absent("only the system's CAs"),
    "PEM file with additional CA certificates to trust for the provider",
);
pub(super) const PROXY: Key = key(
    "oidc.proxy",
    Text,
    Absent("none: direct connections"),
    "HTTP proxy for `https` requests to the provider, such as `http://proxy.example.org:3128`; `HTTPS_PROXY` is not read",
);
