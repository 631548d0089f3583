//! The calls by which groups of users are kept.

use super::calls::Page;
use super::directory::Directory;
use super::error::ClientError;
use super::request::Request;
use ringmaster_protocol::groups::{GroupMembers, GroupName, Groups, RemoveGroupMember, SetGroupMember};

impl Directory {
    /// The groups that the caller is in.
    ///
    /// # Errors
    /// As every call.
    pub async fn groups(&self) -> Result<Groups, ClientError> {
        self.call_json(&Request::get("/groups")).await
    }

    /// One page of all groups.
    ///
    /// # Errors
    /// Refused with `forbidden` where the caller is no admin, as the next two.
    pub async fn all_groups(&self, page: &Page) -> Result<Groups, ClientError> {
        self.call_json(&Request::get("/admin/groups").page(page)).await
    }

    /// Makes a group without members.
    ///
    /// # Errors
    /// Refused with `already_exists` where a user or a group has the name.
    pub async fn add_group(&self, name: &str) -> Result<(), ClientError> {
        self.nothing("/admin/groups", &GroupName { name: name.to_owned() }).await
    }

    /// Removes a group, whose members lose what they reached by it alone.
    ///
    /// # Errors
    /// Refused with `not_found` where there is no such group.
    pub async fn remove_group(&self, name: &str) -> Result<(), ClientError> {
        self.nothing("/admin/groups/remove", &GroupName { name: name.to_owned() }).await
    }

    /// Who is in a group.
    ///
    /// # Errors
    /// Refused with `not_found` where the caller is neither in it nor an admin.
    pub async fn group_members(&self, group: &str) -> Result<GroupMembers, ClientError> {
        self.call_json(&Request::get("/groups/members").query("group", group)).await
    }

    /// Takes a user into a group, or says anew whether a member manages it.
    ///
    /// # Errors
    /// Refused with `forbidden` where the caller does not manage the group, `not_found` where there is no such user.
    pub async fn set_group_member(&self, set: &SetGroupMember) -> Result<(), ClientError> {
        self.nothing("/groups/members", set).await
    }

    /// Takes a user out of a group.
    ///
    /// # Errors
    /// Refused with `forbidden` where the caller neither manages the group nor is that user, `not_found` where the user is
    /// not in it.
    pub async fn remove_group_member(&self, remove: &RemoveGroupMember) -> Result<(), ClientError> {
        self.nothing("/groups/members/remove", remove).await
    }
}
