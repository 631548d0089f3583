//! Groups and their members.

use super::*;
use crate::GroupId;
use crate::rows::{Group, GroupList, GroupMember};

pub(super) fn rows(golden: &mut GoldenRecords) {
    let member = |user, manager, by_issuer| GroupMember { user: UserId(user), manager, by_issuer };
    let members = vec![member(1, true, false), member(2, false, false), member(5, false, true)];
    let group = Group { name: "editors".to_owned(), created_at: WallTime(7), members };
    golden.add("row.group", &group);
    golden.add("row.group.empty", &Group { members: Vec::new(), ..group });
    golden.add("row.groups_of", &GroupList(vec![GroupId(3), GroupId(300)]));
}

pub(super) fn commands(golden: &mut GoldenRecords) {
    let (user, group, username) = (UserId(1), "editors".to_owned(), "bob".to_owned());
    golden.command("add_group", command::AddGroup { user, name: group.clone() }.into());
    golden.command("remove_group", command::RemoveGroup { user, name: group.clone() }.into());
    let set = command::SetGroupMember { user, group: group.clone(), username: username.clone(), manager: true };
    golden.command("set_group_member", set.into());
    golden.command("drop_group_member", command::DropGroupMember { user, group, username }.into());
    let (file_id, username, permission) = (FileId(12), "editors".to_owned(), Permission::Write);
    golden.result("granted.group", Ok(Outcome::Granted { file_id, username, permission, group: true }));
}
