//! Access control lists of buckets and object versions. `iam` evaluates them.

use crate::UserId;
use crate::record::declare::{choice, numbered, record};

record! {
    /// A bucket or version without an ACL belongs to the bucket's owner and is private.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Acl as "ACL" {
        /// The bucket's owner, or the user who wrote the object. This user may always read and replace the ACL.
        pub owner: UserId = 1,
        pub grants: Vec<AclGrant> = 2,
    }
}

record! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct AclGrant as "ACL grant" {
        pub grantee: AclGrantee = 1,
        pub permission: AclPermission = 2,
    }
}

choice! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum AclGrantee as "ACL grantee" {
        /// A user, or a group by `GroupId::grantee`.
        Account(UserId) = 1,
        /// Includes anonymous requests.
        AllUsers = 2,
        AuthenticatedUsers = 3,
    }
}

numbered! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum AclPermission as "ACL permission" {
        Read = 1,
        Write = 2,
        ReadAcp = 3,
        WriteAcp = 4,
        FullControl = 5,
    }
}

impl Acl {
    pub fn private(owner: UserId) -> Self {
        Self { owner, grants: vec![AclGrant::full_control(owner)] }
    }

    /// Whether it grants something to everybody or to every user.
    pub fn is_public(&self) -> bool {
        self.grants.iter().any(|grant| !matches!(grant.grantee, AclGrantee::Account(_)))
    }

    /// Whether it gives any access to somebody other than the bucket's owner.
    pub fn admits_others(&self, bucket_owner: UserId) -> bool {
        self.owner != bucket_owner || self.is_shared(bucket_owner)
    }

    /// Whether it has a grant to somebody other than its own owner and the bucket's owner.
    pub fn is_shared(&self, bucket_owner: UserId) -> bool {
        let owners = [self.owner, bucket_owner].map(AclGrantee::Account);
        self.grants.iter().any(|grant| !owners.contains(&grant.grantee))
    }

    /// The form in which it is stored: `None` for the default.
    pub fn stored(self, bucket_owner: UserId) -> Option<Self> {
        (self != Self::private(bucket_owner)).then_some(self)
    }
}

impl AclGrant {
    pub const fn full_control(user: UserId) -> Self {
        Self { grantee: AclGrantee::Account(user), permission: AclPermission::FullControl }
    }
}

impl AclPermission {
    pub const ALL: [Self; 5] = [Self::Read, Self::Write, Self::ReadAcp, Self::WriteAcp, Self::FullControl];

    /// Amazon's name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Read => "READ",
            Self::Write => "WRITE",
            Self::ReadAcp => "READ_ACP",
            Self::WriteAcp => "WRITE_ACP",
            Self::FullControl => "FULL_CONTROL",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|permission| permission.name() == name)
    }
}
