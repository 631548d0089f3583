//! User groups, which let an item be shared with many users at once.

use super::check_name;
use crate::error::ApiResult;
use crate::service::caller::Caller;
use crate::service::files::{PageParams, check_name_length};
use ringmaster_domain::command;
use ringmaster_domain::query::{self, GroupMemberStat, GroupPage, GroupStat};

impl Caller {
    /// The groups that the caller is in.
    ///
    /// # Errors
    /// When the caller uses an access key.
    pub async fn groups(&self) -> ApiResult<Vec<GroupStat>> {
        Ok(self.read(|store, principal| query::groups_of(store, principal.user)).await??)
    }

    /// All groups.
    ///
    /// # Errors
    /// When the caller is not an admin.
    pub async fn all_groups(&self, PageParams { cursor, limit }: PageParams) -> ApiResult<GroupPage> {
        Ok(self
            .read_many(move |store, principal| query::groups(store, principal.user, cursor.as_deref(), limit))
            .await??)
    }

    /// The members of a group.
    ///
    /// # Errors
    /// When the caller is neither a member nor an admin.
    pub async fn group_members(&self, group: String) -> ApiResult<Vec<GroupMemberStat>> {
        check_name_length(&group)?;
        Ok(self.read_many(move |store, principal| query::group_members(store, principal.user, &group)).await??)
    }

    /// Creates an empty group.
    ///
    /// # Errors
    /// When the caller is not an admin, or a user or group already has the name.
    pub async fn add_group(&self, name: String) -> ApiResult<()> {
        check_name(&name)?;
        self.change_as_admin(|user| command::AddGroup { user, name }.into()).await.map(drop)
    }

    /// Removes a group. Its members lose the access that they had only through it.
    ///
    /// # Errors
    /// When the caller is not an admin, or there is no such group.
    pub async fn remove_group(&self, name: String) -> ApiResult<()> {
        check_name_length(&name)?;
        self.change_as_admin(|user| command::RemoveGroup { user, name }.into()).await.map(drop)
    }

    /// Adds a user to a group, or changes whether a member is a manager.
    ///
    /// # Errors
    /// When the caller does not manage the group, or there is no such user.
    pub async fn set_group_member(&self, group: String, username: String, manager: bool) -> ApiResult<()> {
        check_name_length(&group)?;
        check_name_length(&username)?;
        self.change(|user| command::SetGroupMember { user, group, username, manager }.into()).await.map(drop)
    }

    /// Removes a user from a group. Users may remove themselves.
    ///
    /// # Errors
    /// When the caller does not manage the group, or the user is not in it.
    pub async fn drop_group_member(&self, group: String, username: String) -> ApiResult<()> {
        check_name_length(&group)?;
        check_name_length(&username)?;
        self.change(|user| command::DropGroupMember { user, group, username }.into()).await.map(drop)
    }
}
