//! The claims about one user: lookup by name or path, and whether the absence of a claim means anything.

use serde_json::{Map, Value};

/// The verified claims about a user, from a token and from the UserInfo endpoint.
///
/// Methods take the name of a claim or a path such as `realm_access.roles`. A claim whose own name contains the dots
/// takes precedence over a nested one, and the token takes precedence over UserInfo.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OidcClaims {
    /// The provider's id for the user, which it never reassigns.
    pub subject: String,
    token: Map<String, Value>,
    user_info: UserInfoClaims,
}

/// Claims from the UserInfo endpoint, or the reason why there are none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum UserInfoClaims {
    /// A program presented the token. It may have requested fewer scopes than a browser login does.
    Unavailable,
    /// The UserInfo response. It is empty if no request was needed, or if the provider has no UserInfo endpoint.
    Complete(Map<String, Value>),
    Failed,
}

impl OidcClaims {
    pub(super) const fn of_token(subject: String, token: Map<String, Value>) -> Self {
        Self { subject, token, user_info: UserInfoClaims::Unavailable }
    }

    pub(super) fn with(self, user_info: UserInfoClaims) -> Self {
        Self { user_info, ..self }
    }

    /// The value of a claim that is a string.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.as_str()
    }

    /// The strings of a claim that is a list or a single string.
    pub fn texts(&self, name: &str) -> Vec<&str> {
        match self.get(name) {
            Some(Value::Array(list)) => list.iter().filter_map(Value::as_str).collect(),
            Some(claim) => claim.as_str().into_iter().collect(),
            None => Vec::new(),
        }
    }

    /// Whether a claim equals `value` or is a list that contains it. Booleans match `true` and `false`.
    pub fn has(&self, name: &str, value: &str) -> bool {
        let is = |claim: &Value| match claim {
            Value::String(text) => text == value,
            Value::Bool(flag) => flag.to_string() == value,
            _ => false,
        };
        match self.get(name) {
            Some(Value::Array(list)) => list.iter().any(is),
            Some(claim) => is(claim),
            None => false,
        }
    }

    /// Whether the claim is present and not `null`.
    pub fn contains(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// Whether a UserInfo request was needed and failed.
    pub fn user_info_failed(&self) -> bool {
        self.user_info == UserInfoClaims::Failed
    }

    /// Why the value of a claim is unknown, or `None` if it is known.
    ///
    /// A claim that is absent from a complete browser login is known to be empty: Keycloak and others omit an empty
    /// list, so this is how they report that a user has left the last group.
    pub fn why_unknown(&self, name: &str) -> Option<&'static str> {
        match (self.get(name), &self.user_info) {
            (Some(Value::Object(_) | Value::Number(_)), _) => Some("it is not a string, a boolean or a list"),
            (Some(_), _) => None,
            (None, _) if self.is_withheld(name) => Some("the provider sent an overage marker in its place"),
            (None, UserInfoClaims::Unavailable) => Some("the token that the client presented lacks it"),
            (None, UserInfoClaims::Failed) => Some("the UserInfo request failed"),
            (None, UserInfoClaims::Complete(_)) => None,
        }
    }

    /// Whether the provider says that the claim exists elsewhere: as a distributed claim (OpenID Connect Core 5.6.2),
    /// which Entra ID uses for users in too many groups, or with Entra ID's shorter marker `hasgroups`.
    fn is_withheld(&self, name: &str) -> bool {
        let covers = |key: &String| name.strip_prefix(key).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
        let mut distributed = self.sources().filter_map(|source| source.get("_claim_names")?.as_object());
        distributed.any(|names| names.keys().any(covers)) || (name == "groups" && self.has("hasgroups", "true"))
    }

    fn get(&self, name: &str) -> Option<&Value> {
        self.sources().find_map(|source| lookup(source, name))
    }

    fn sources(&self) -> impl Iterator<Item = &Map<String, Value>> {
        let user_info = match &self.user_info {
            UserInfoClaims::Complete(claims) => Some(claims),
            UserInfoClaims::Unavailable | UserInfoClaims::Failed => None,
        };
        std::iter::once(&self.token).chain(user_info)
    }
}

/// Tries the longest key first at each level, because keys may contain dots: URLs and client ids do.
fn lookup<'a>(object: &'a Map<String, Value>, path: &str) -> Option<&'a Value> {
    object.get(path).filter(|value| !value.is_null()).or_else(|| {
        path.rmatch_indices('.').find_map(|(dot, _)| lookup(object.get(&path[..dot])?.as_object()?, &path[dot + 1..]))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn object(value: Value) -> Map<String, Value> {
        serde_json::from_value(value).expect("an object")
    }

    fn browser_login(token: Value, user_info: Value) -> OidcClaims {
        OidcClaims::of_token("1".to_owned(), object(token)).with(UserInfoClaims::Complete(object(user_info)))
    }

    #[test]
    fn finds_nested_claims_and_names_with_dots() {
        let token = json!({
            "https://example.org/roles": ["url"],
            "a.b": "flat",
            "a": {"b": "nested"},
            "resource_access": {"files.example.org": {"roles": ["client"]}},
            "name": "token",
            "groups": null,
        });
        let user_info = json!({"name": "userinfo", "groups": ["staff"], "a": {"c": "beside"}});
        let claims = browser_login(token, user_info);
        for (name, expected) in [
            ("https://example.org/roles", "url"),
            ("a.b", "flat"),
            ("a.c", "beside"),
            ("resource_access.files.example.org.roles", "client"),
            ("name", "token"),
            ("groups", "staff"),
        ] {
            assert_eq!(claims.texts(name), [expected], "{name}");
        }
        for name in ["", ".", "a.", "a.b.c", "name.first", "resource_access.files"] {
            assert!(!claims.contains(name), "{name}");
        }
    }

    #[test]
    fn distinguishes_empty_from_unknown_claims() {
        let is_unknown = |token: Value, name: &str| browser_login(token, json!({})).why_unknown(name).is_some();
        let overage = json!({"_claim_names": {"groups": "src1"}});
        assert!(is_unknown(overage.clone(), "groups") && is_unknown(overage.clone(), "groups.names"));
        assert!(!is_unknown(overage.clone(), "roles") && !is_unknown(overage, "groupset"));
        assert!(is_unknown(json!({"hasgroups": true}), "groups") && !is_unknown(json!({"hasgroups": true}), "roles"));
        assert!(is_unknown(json!({"groups": {"staff": 1}}), "groups"));
        assert!(!is_unknown(json!({}), "groups") && !is_unknown(json!({"hasgroups": true, "groups": []}), "groups"));
        for user_info in [UserInfoClaims::Unavailable, UserInfoClaims::Failed] {
            let claims = OidcClaims::of_token("1".to_owned(), object(json!({"roles": []}))).with(user_info);
            assert!(claims.why_unknown("groups").is_some() && claims.why_unknown("roles").is_none());
        }
    }
}
