//! Calls that manage user groups.

use super::calls::PageOptions;
use super::directory::DirectoryClient;
use super::error::ClientError;
use super::request::DirectoryRequest;
use ringmaster_protocol::groups::{
    GroupMemberList, GroupNameRequest, GroupsResponse, RemoveGroupMemberRequest, SetGroupMemberRequest,
};

impl DirectoryClient {
    /// The groups that the caller is in.
    ///
    /// # Errors
    /// If the cluster rejects the request or cannot be reached in time.
    pub async fn groups(&self) -> Result<GroupsResponse, ClientError> {
        self.call_json(&DirectoryRequest::get("/groups")).await
    }

    /// One page of all groups.
    ///
    /// # Errors
    /// `forbidden` unless the caller is an admin, as for adding and removing groups.
    pub async fn all_groups(&self, page: &PageOptions) -> Result<GroupsResponse, ClientError> {
        self.call_json(&DirectoryRequest::get("/admin/groups").page(page)).await
    }

    /// Creates an empty group.
    ///
    /// # Errors
    /// `already_exists` if a user or a group has the name.
    pub async fn add_group(&self, name: &str) -> Result<(), ClientError> {
        self.post_no_content("/admin/groups", &GroupNameRequest { name: name.to_owned() }).await
    }

    /// Removes a group. Its members lose any access that only this group granted.
    ///
    /// # Errors
    /// `not_found` if the group does not exist.
    pub async fn remove_group(&self, name: &str) -> Result<(), ClientError> {
        self.post_no_content("/admin/groups/remove", &GroupNameRequest { name: name.to_owned() }).await
    }

    /// Lists the members of a group.
    ///
    /// # Errors
    /// `not_found` unless the caller is a member or an admin.
    pub async fn group_members(&self, group: &str) -> Result<GroupMemberList, ClientError> {
        self.call_json(&DirectoryRequest::get("/groups/members").query("group", group)).await
    }

    /// Adds a user to a group, or changes whether a member manages it.
    ///
    /// # Errors
    /// `forbidden` unless the caller manages the group, `not_found` if the user does not exist.
    pub async fn set_group_member(&self, set: &SetGroupMemberRequest) -> Result<(), ClientError> {
        self.post_no_content("/groups/members", set).await
    }

    /// Removes a user from a group.
    ///
    /// # Errors
    /// `forbidden` unless the caller manages the group or is that user, `not_found` if the user is not a member.
    pub async fn remove_group_member(&self, remove: &RemoveGroupMemberRequest) -> Result<(), ClientError> {
        self.post_no_content("/groups/members/remove", remove).await
    }
}
