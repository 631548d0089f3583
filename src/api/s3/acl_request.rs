//! Reads the ACL that a request states in its headers or its body.

use http::HeaderMap;
use s3s::dto::{AccessControlPolicy, Grant, Type};
use s3s::{S3Result, s3_error};

use super::error::{S3ResourceKind, to_s3};
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::UserId;
use ringmaster_domain::iam::{AclRequest, CannedAcl, MAX_ACL_GRANTS};
use ringmaster_domain::query::PrincipalRef;
use ringmaster_domain::rows::{AclGrant, AclGrantee, AclPermission};

pub(super) const ALL_USERS: &str = "http://acs.amazonaws.com/groups/global/AllUsers";
pub(super) const AUTHENTICATED_USERS: &str = "http://acs.amazonaws.com/groups/global/AuthenticatedUsers";

const GRANT_HEADERS: [(&str, AclPermission); 5] = [
    ("x-amz-grant-read", AclPermission::Read),
    ("x-amz-grant-write", AclPermission::Write),
    ("x-amz-grant-read-acp", AclPermission::ReadAcp),
    ("x-amz-grant-write-acp", AclPermission::WriteAcp),
    ("x-amz-grant-full-control", AclPermission::FullControl),
];

/// A grantee as the request names it.
enum GranteeName {
    Group(AclGrantee),
    /// An id or a name.
    Id(String),
    /// Treated as a user name, because accounts have no email addresses.
    Email(String),
}

/// An ACL whose grantees are not yet looked up.
pub(super) struct UnresolvedAcl(UnresolvedAclKind);

enum UnresolvedAclKind {
    Canned(CannedAcl),
    Grants(Vec<(GranteeName, AclPermission)>),
}

impl UnresolvedAcl {
    /// `None` if the request has no ACL headers.
    pub(super) fn in_headers(headers: &HeaderMap) -> S3Result<Option<Self>> {
        let mut grants = Vec::new();
        for (header, permission) in GRANT_HEADERS {
            for line in headers.get_all(header) {
                for item in String::from_utf8_lossy(line.as_bytes()).split(',') {
                    grants.push((header_grantee(header, item)?, permission));
                }
            }
        }
        let mut values = headers.get_all("x-amz-acl").iter().filter(|value| !value.is_empty());
        let Some(value) = values.next() else {
            return Ok((!grants.is_empty()).then_some(Self(UnresolvedAclKind::Grants(grants))));
        };
        if !grants.is_empty() {
            return Err(s3_error!(
                InvalidRequest,
                "x-amz-acl cannot be combined with x-amz-grant headers: send only one"
            ));
        }
        let canned = value.to_str().ok().and_then(CannedAcl::named).filter(|_| values.all(|other| other == value));
        let canned = canned.ok_or_else(|| {
            s3_error!(InvalidArgument, "x-amz-acl must be one of {}", CannedAcl::ALL.map(CannedAcl::name).join(", "))
        })?;
        Ok(Some(Self(UnresolvedAclKind::Canned(canned))))
    }

    /// The ACL of `PutBucketAcl` or `PutObjectAcl`, for a bucket or object that belongs to `owner`.
    pub(super) fn in_request(headers: &HeaderMap, body: Option<AccessControlPolicy>, owner: UserId) -> S3Result<Self> {
        match (Self::in_headers(headers)?, body) {
            (Some(acl), None) => Ok(acl),
            (None, Some(body)) => {
                if body.owner.and_then(|named| named.id).is_some_and(|id| id != owner.to_string()) {
                    return Err(s3_error!(AccessDenied, "an ACL cannot change the owner, whose ID is {owner}"));
                }
                let grants = body.grants.into_iter().flatten().map(body_grant).collect::<S3Result<_>>()?;
                Ok(Self(UnresolvedAclKind::Grants(grants)))
            }
            (Some(_), Some(_)) => {
                Err(s3_error!(UnexpectedContent, "send the ACL in headers or in the body, not in both"))
            }
            (None, None) => {
                Err(s3_error!(MissingSecurityHeader, "send an ACL in x-amz-acl, x-amz-grant-* or the body"))
            }
        }
    }

    /// Whether the ACL may grant access to anyone other than `users`.
    pub(super) fn may_grant_beyond(&self, users: &[UserId]) -> bool {
        let is_listed = |id: &str| id.parse().is_ok_and(|id| users.contains(&UserId(id)));
        match &self.0 {
            UnresolvedAclKind::Canned(canned) => users.iter().any(|user| canned.acl(*user, *user).is_public()),
            UnresolvedAclKind::Grants(grants) => {
                !grants.iter().all(|(named, _)| matches!(named, GranteeName::Id(id) if is_listed(id)))
            }
        }
    }

    /// Looks up the grantees. A canned ACL needs no read.
    pub(super) async fn resolve(self, caller: &Caller) -> S3Result<AclRequest> {
        let grants = match self.0 {
            UnresolvedAclKind::Canned(canned) => return Ok(AclRequest::Canned(canned)),
            UnresolvedAclKind::Grants(grants) => grants,
        };
        if grants.len() > MAX_ACL_GRANTS {
            return Err(s3_error!(MalformedACLError, "an ACL may have at most {MAX_ACL_GRANTS} grants"));
        }
        let references = grants.iter().filter_map(|(named, _)| match named {
            GranteeName::Group(_) => None,
            GranteeName::Id(id) => Some(PrincipalRef::parse(id)),
            GranteeName::Email(name) => Some(PrincipalRef::Name(name.clone())),
        });
        let references: Vec<PrincipalRef> = references.collect();
        let mut found =
            caller.principals(references).await.map_err(|error| to_s3(error, S3ResourceKind::Bucket))?.into_iter();
        let mut next = || found.next().flatten().map(|principal| AclGrantee::Account(principal.id));
        let resolved = grants.into_iter().map(|(named, permission)| -> S3Result<AclGrant> {
            let grantee = match named {
                GranteeName::Group(group) => group,
                GranteeName::Id(_) => {
                    next().ok_or_else(|| s3_error!(InvalidArgument, "a grantee's ID is not a user or group"))?
                }
                GranteeName::Email(_) => next().ok_or_else(|| {
                    s3_error!(
                        UnresolvableGrantByEmailAddress,
                        "users have no email addresses: give a user name or an ID"
                    )
                })?,
            };
            Ok(AclGrant { grantee, permission })
        });
        resolved.collect::<S3Result<_>>().map(AclRequest::Grants)
    }
}

fn group(uri: &str) -> S3Result<GranteeName> {
    match uri {
        ALL_USERS => Ok(GranteeName::Group(AclGrantee::AllUsers)),
        AUTHENTICATED_USERS => Ok(GranteeName::Group(AclGrantee::AuthenticatedUsers)),
        _ => Err(s3_error!(InvalidArgument, "a grantee's URI must be {ALL_USERS} or {AUTHENTICATED_USERS}")),
    }
}

/// Reads an item such as `id="7"`.
fn header_grantee(header: &str, item: &str) -> S3Result<GranteeName> {
    let (kind, value) = item.split_once('=').unwrap_or_default();
    let value = value.trim().trim_matches('"');
    match kind.trim().to_ascii_lowercase().as_str() {
        "id" => Ok(GranteeName::Id(value.to_owned())),
        "emailaddress" => Ok(GranteeName::Email(value.to_owned())),
        "uri" => group(value),
        _ => Err(s3_error!(InvalidArgument, "{header} must list grantees as id=..., uri=... or emailAddress=...")),
    }
}

fn body_grant(grant: Grant) -> S3Result<(GranteeName, AclPermission)> {
    let malformed = || s3_error!(MalformedACLError, "each grant needs a valid Grantee and a valid Permission");
    let permission = grant.permission.and_then(|name| AclPermission::named(name.as_str())).ok_or_else(malformed)?;
    let grantee = grant.grantee.ok_or_else(malformed)?;
    let named = match grantee.type_.as_str() {
        Type::CANONICAL_USER => grantee.id.map(GranteeName::Id),
        Type::AMAZON_CUSTOMER_BY_EMAIL => grantee.email_address.map(GranteeName::Email),
        Type::GROUP => grantee.uri.as_deref().map(group).transpose()?,
        _ => None,
    };
    Ok((named.ok_or_else(malformed)?, permission))
}
