//! The JSON of the group endpoints. Unknown fields of requests are refused.

use serde::{Deserialize, Serialize};

/// `POST /admin/groups` and `POST /admin/groups/remove`. The response is 204.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GroupNameRequest {
    /// Follows the rules for usernames, and must differ from every username.
    pub name: String,
}

/// `POST /groups/members`: adds a user to a group, or changes a member's manager flag. The response is 204.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetGroupMemberRequest {
    pub group: String,
    pub username: String,
    /// The user may change the group's membership.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub manager: bool,
}

/// `POST /groups/members/remove`. The response is 204.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RemoveGroupMemberRequest {
    pub group: String,
    pub username: String,
}

/// The query of `GET /groups/members`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupMembersQuery {
    pub group: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupInfo {
    pub name: String,
    pub created_at: String,
    /// The number of members.
    pub members: u64,
    /// Whether the caller may change the membership.
    pub manager: bool,
}

/// `GET /groups`, which has no next page, and `GET /admin/groups`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupsResponse {
    pub groups: Vec<GroupInfo>,
    pub next_cursor: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupMemberInfo {
    pub username: String,
    pub manager: bool,
    /// The membership comes from an identity provider's claim, and ends with it.
    pub by_issuer: bool,
}

/// Sorted by username.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupMemberList {
    pub members: Vec<GroupMemberInfo>,
}
