//! Evaluates ACLs, and builds the ACL that a request specifies.

use super::action::Action;
use super::context::{IamRequest, IamTarget};
use crate::UserId;
use crate::rows::{Acl, AclGrant, AclGrantee, AclPermission, Ownership, PublicAccessBlock};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CannedAcl {
    Private,
    PublicRead,
    PublicReadWrite,
    AuthenticatedRead,
    BucketOwnerRead,
    BucketOwnerFullControl,
}

impl CannedAcl {
    pub const ALL: [Self; 6] = [
        Self::Private,
        Self::PublicRead,
        Self::PublicReadWrite,
        Self::AuthenticatedRead,
        Self::BucketOwnerRead,
        Self::BucketOwnerFullControl,
    ];

    /// The value of `x-amz-acl`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Private => "private",
            Self::PublicRead => "public-read",
            Self::PublicReadWrite => "public-read-write",
            Self::AuthenticatedRead => "authenticated-read",
            Self::BucketOwnerRead => "bucket-owner-read",
            Self::BucketOwnerFullControl => "bucket-owner-full-control",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|canned| canned.name() == name)
    }

    /// The ACL of a bucket or object that belongs to `owner`.
    pub fn acl(self, owner: UserId, bucket_owner: UserId) -> Acl {
        use AclGrantee::{Account, AllUsers, AuthenticatedUsers};
        use AclPermission::{FullControl, Read, Write};
        let others: &[_] = match self {
            Self::PublicRead => &[(AllUsers, Read)],
            Self::PublicReadWrite => &[(AllUsers, Read), (AllUsers, Write)],
            Self::AuthenticatedRead => &[(AuthenticatedUsers, Read)],
            Self::BucketOwnerRead if owner != bucket_owner => &[(Account(bucket_owner), Read)],
            Self::BucketOwnerFullControl if owner != bucket_owner => &[(Account(bucket_owner), FullControl)],
            Self::Private | Self::BucketOwnerRead | Self::BucketOwnerFullControl => &[],
        };
        let mut acl = Acl::private(owner);
        acl.grants.extend(others.iter().map(|&(grantee, permission)| AclGrant { grantee, permission }));
        acl
    }
}

/// An ACL as a request states it, before its owner is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AclRequest {
    Canned(CannedAcl),
    Grants(Vec<AclGrant>),
}

impl AclRequest {
    pub fn acl(self, owner: UserId, bucket_owner: UserId) -> Acl {
        match self {
            Self::Canned(canned) => canned.acl(owner, bucket_owner),
            Self::Grants(grants) => Acl { owner, grants },
        }
    }
}

/// Why a bucket does not accept an ACL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclRefusal {
    Disabled,
    Public,
}

impl AclRefusal {
    pub const fn message(self) -> &'static str {
        match self {
            Self::Disabled => "the bucket's ownership controls disable ACLs: omit the ACL, or use a bucket policy",
            Self::Public => "a public access block forbids public ACLs: omit the ACL, or lift the block",
        }
    }
}

pub fn refusal_of_acl(
    acl: &Acl,
    bucket_owner: UserId,
    ownership: Option<Ownership>,
    block: PublicAccessBlock,
) -> Option<AclRefusal> {
    if ownership == Some(Ownership::BucketOwnerEnforced) && acl.admits_others(bucket_owner) {
        Some(AclRefusal::Disabled)
    } else {
        (block.block_public_acls && acl.is_public()).then_some(AclRefusal::Public)
    }
}

/// The ACL to store with a new object. `writer` owns the object unless the ownership controls give it to the bucket's
/// owner. Check the result with [`refusal_of_acl`].
pub fn new_object_acl(
    requested: Option<AclRequest>,
    writer: UserId,
    bucket_owner: UserId,
    ownership: Option<Ownership>,
) -> Option<Acl> {
    let is_handed_over = requested == Some(AclRequest::Canned(CannedAcl::BucketOwnerFullControl));
    let owner = match ownership {
        Some(Ownership::BucketOwnerEnforced) if is_handed_over || requested.is_none() => bucket_owner,
        Some(Ownership::BucketOwnerPreferred) if is_handed_over => bucket_owner,
        _ => writer,
    };
    requested.unwrap_or(AclRequest::Canned(CannedAcl::Private)).acl(owner, bucket_owner).stored(bucket_owner)
}

/// The ACL that governs an action and the permission that it must grant. `None` if ACLs do not apply.
pub(super) fn governing<'a>(action: Action, target: &IamTarget<'a>) -> Option<(&'a Acl, AclPermission)> {
    use Action as A;
    if target.ownership == Some(Ownership::BucketOwnerEnforced) {
        return None;
    }
    let (acl, permission) = match action {
        A::ListBucket | A::ListBucketVersions | A::ListBucketMultipartUploads => {
            (target.bucket_acl, AclPermission::Read)
        }
        A::PutObject
        | A::PutNewObjectAcl
        | A::PutNewObjectTagging
        | A::DeleteObject
        | A::AbortMultipartUpload
        | A::ListMultipartUploadParts => (target.bucket_acl, AclPermission::Write),
        A::GetBucketAcl => (target.bucket_acl, AclPermission::ReadAcp),
        A::PutBucketAcl => (target.bucket_acl, AclPermission::WriteAcp),
        A::GetObject | A::GetObjectVersion | A::GetObjectAttributes | A::GetObjectVersionAttributes => {
            (target.object_acl, AclPermission::Read)
        }
        A::GetObjectAcl | A::GetObjectVersionAcl => (target.object_acl, AclPermission::ReadAcp),
        A::PutObjectAcl | A::PutObjectVersionAcl => (target.object_acl, AclPermission::WriteAcp),
        _ => return None,
    };
    acl.map(|acl| (acl, permission))
}

pub(super) fn permits(acl: &Acl, needed: AclPermission, request: &IamRequest<'_>, block: PublicAccessBlock) -> bool {
    let is_grantee = |grantee| match grantee {
        AclGrantee::Account(account) => request.requester.is_some_and(|requester| requester.is(account)),
        AclGrantee::AllUsers => !block.ignore_public_acls,
        AclGrantee::AuthenticatedUsers => !block.ignore_public_acls && request.requester.is_some(),
    };
    let is_enough = |permission| permission == needed || permission == AclPermission::FullControl;
    request.requester.is_some_and(|requester| requester.user == acl.owner)
        || acl.grants.iter().any(|grant| is_enough(grant.permission) && is_grantee(grant.grantee))
}
