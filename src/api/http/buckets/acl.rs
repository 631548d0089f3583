//! A bucket's ACL as JSON: the name of a canned ACL, or a list of grants by name.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::json::parse;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::UserId;
use ringmaster_domain::iam::{CannedAcl, MAX_ACL_GRANTS};
use ringmaster_domain::rows::{Acl, AclGrant, AclGrantee, AclPermission};

/// The grantee names of S3's predefined groups. They cannot collide with usernames, which have no colon.
const ALL_USERS: &str = "group:AllUsers";
const AUTHENTICATED_USERS: &str = "group:AuthenticatedUsers";

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct GrantJson {
    grantee: String,
    permission: String,
}

/// Converts an ACL from JSON to its stored form. Returns `None` for the private ACL.
pub(super) async fn row(caller: &Caller, owner: UserId, value: Value) -> ApiResult<Option<Acl>> {
    if let Some(name) = value.as_str() {
        let unknown = || {
            ApiError::invalid("unknown canned ACL: use private, public-read, public-read-write or authenticated-read")
        };
        return Ok(CannedAcl::named(name).ok_or_else(unknown)?.acl(owner, owner).stored(owner));
    }
    let Some(given) = parse::<Vec<GrantJson>>(value)? else { return Ok(None) };
    if given.len() > MAX_ACL_GRANTS {
        return Err(ApiError::invalid(format!("an ACL has at most {MAX_ACL_GRANTS} grants")));
    }
    let accounts = caller.account_ids(given.iter().map(|grant| grant.grantee.clone()).collect()).await?;
    let mut grants = Vec::new();
    for (GrantJson { grantee, permission }, account) in given.into_iter().zip(accounts) {
        let grantee = match (grantee.as_str(), account) {
            (ALL_USERS, _) => AclGrantee::AllUsers,
            (AUTHENTICATED_USERS, _) => AclGrantee::AuthenticatedUsers,
            (_, Some(id)) => AclGrantee::Account(id),
            (name, None) => return Err(ApiError::invalid(format!("there is no user or group `{name:.64}`"))),
        };
        let permission = AclPermission::named(&permission)
            .ok_or_else(|| ApiError::invalid("Permission must be READ, WRITE, READ_ACP, WRITE_ACP or FULL_CONTROL"))?;
        grants.push(AclGrant { grantee, permission });
    }
    Ok(Acl { owner, grants }.stored(owner))
}

/// Grants to removed accounts have no effect, and are left out.
pub(super) async fn json(caller: &Caller, acl: &Acl) -> ApiResult<Value> {
    let account = |grant: &AclGrant| if let AclGrantee::Account(id) = grant.grantee { Some(id) } else { None };
    let mut names = caller.account_names(acl.grants.iter().filter_map(account).collect()).await?.into_iter();
    let named = |grant: &AclGrant| {
        let grantee = match grant.grantee {
            AclGrantee::Account(_) => names.next().flatten()?,
            AclGrantee::AllUsers => ALL_USERS.to_owned(),
            AclGrantee::AuthenticatedUsers => AUTHENTICATED_USERS.to_owned(),
        };
        Some(json!(GrantJson { grantee, permission: grant.permission.name().to_owned() }))
    };
    Ok(acl.grants.iter().filter_map(named).collect())
}
