//! The ACL calls of buckets and objects, and the ACLs that new buckets and objects get from their headers.

use http::HeaderMap;
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Result};

use super::acl_request::{ALL_USERS, AUTHENTICATED_USERS, UnresolvedAcl};
use super::error::{S3ResourceKind, to_s3};
use super::session::S3Session;
use super::{settings, versions};
use ringmaster_domain::UserId;
use ringmaster_domain::attributes::VersionAttributes;
use ringmaster_domain::iam::{self, AclRefusal, AclRequest};
use ringmaster_domain::query::ResolvedBucket;
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::{Acl, AclGrantee, BucketChange, Ownership};
use ringmaster_domain::terms::VersionChange;

/// The ACL to store with a new object. A request without ACL headers may need one too, to record who owns the object.
pub(super) async fn from_headers(session: &S3Session, headers: &HeaderMap) -> S3Result<Option<Acl>> {
    let requested = requested(session, headers).await?;
    let bucket = session.bucket()?;
    // The writer can own the object only if a policy or an ACL admitted the request. An object written through a share
    // belongs to the bucket's owner, so that ending the share ends all of the writer's access.
    let writer = session.guest().unwrap_or(bucket.owner_id);
    let acl = iam::new_object_acl(requested, writer, bucket.owner_id, bucket.settings.ownership);
    acl.as_ref().map_or(Ok(()), |acl| check(acl, bucket))?;
    Ok(acl)
}

/// The ACL to store with a new bucket.
pub(super) async fn for_new_bucket(session: &S3Session, headers: &HeaderMap, owner: UserId) -> S3Result<Option<Acl>> {
    Ok(requested(session, headers).await?.and_then(|requested| requested.acl(owner, owner).stored(owner)))
}

async fn requested(session: &S3Session, headers: &HeaderMap) -> S3Result<Option<AclRequest>> {
    match UnresolvedAcl::in_headers(headers)? {
        Some(unresolved) => unresolved.resolve(&session.caller).await.map(Some),
        None => Ok(None),
    }
}

pub(super) async fn get_bucket(session: &S3Session, bucket: String) -> S3Result<GetBucketAclOutput> {
    let bucket = settings::read(session, &bucket).await?.bucket;
    let (owner, grants) = describe(session, effective_acl(bucket.settings.acl.as_ref(), &bucket)).await?;
    Ok(GetBucketAclOutput { grants: Some(grants), owner: Some(owner) })
}

pub(super) async fn put_bucket(
    session: &S3Session,
    request: S3Request<PutBucketAclInput>,
) -> S3Result<PutBucketAclOutput> {
    let S3Request { input, headers, .. } = request;
    let bucket = settings::read(session, &input.bucket).await?.bucket;
    let to = replacement(session, &headers, input.access_control_policy, bucket.owner_id, &bucket).await?;
    let is_unchanged = to == bucket.settings.acl;
    let changed = settings::change(session, &input.bucket, BucketChange::Acl { to }).await;
    // An unchanged ACL is still committed, because that makes the bucket's name reachable by other users where
    // possible. A failure is then ignored, because programs also resend the ACL with keys that may not change settings.
    if !is_unchanged {
        changed?;
    }
    Ok(PutBucketAclOutput::default())
}

pub(super) async fn get_object(session: &S3Session, input: GetObjectAclInput) -> S3Result<GetObjectAclOutput> {
    let found = versions::find(session, &input.bucket, &input.key, input.version_id.as_deref()).await?;
    let bucket = session.bucket()?;
    let stored = attributes(&found.stat).and_then(|attributes| attributes.acl_in(bucket.file_id));
    let (owner, grants) = describe(session, effective_acl(stored, bucket)).await?;
    Ok(GetObjectAclOutput { grants: Some(grants), owner: Some(owner), request_charged: None })
}

pub(super) async fn put_object(
    session: &S3Session,
    request: S3Request<PutObjectAclInput>,
) -> S3Result<PutObjectAclOutput> {
    let S3Request { input, headers, .. } = request;
    let version = input.version_id.as_deref();
    let found = versions::find(session, &input.bucket, &input.key, version).await?;
    let (attributes, bucket) = (attributes(&found.stat), session.bucket()?);
    let current = attributes.and_then(|attributes| attributes.acl_in(bucket.file_id));
    let owner = current.map_or(bucket.owner_id, |acl| acl.owner);
    let acl = replacement(session, &headers, input.access_control_policy, owner, bucket).await?;
    // Also overwrite an ACL that was set in another bucket. It has no effect here, but would apply again if the object
    // were moved back.
    if acl.is_some() || attributes.is_some_and(|attributes| attributes.acl.is_some()) {
        versions::change(session, &input.bucket, &input.key, version, VersionChange::Acl { acl }).await?;
    }
    Ok(PutObjectAclOutput::default())
}

fn attributes(stat: &Stat) -> Option<&VersionAttributes> {
    stat.content.as_ref()?.attributes.as_deref()
}

fn acls_disabled(bucket: &ResolvedBucket) -> bool {
    bucket.settings.ownership == Some(Ownership::BucketOwnerEnforced)
}

fn effective_acl(stored: Option<&Acl>, bucket: &ResolvedBucket) -> Acl {
    stored.filter(|_| !acls_disabled(bucket)).cloned().unwrap_or_else(|| Acl::private(bucket.owner_id))
}

/// The ACL that a `Put` call asks for, in its stored form.
async fn replacement(
    session: &S3Session,
    headers: &HeaderMap,
    body: Option<AccessControlPolicy>,
    owner: UserId,
    bucket: &ResolvedBucket,
) -> S3Result<Option<Acl>> {
    if acls_disabled(bucket) {
        return Err(to_s3_error(AclRefusal::Disabled));
    }
    let unresolved = UnresolvedAcl::in_request(headers, body, owner)?;
    let acl = unresolved.resolve(&session.caller).await?.acl(owner, bucket.owner_id);
    check(&acl, bucket)?;
    Ok(acl.stored(bucket.owner_id))
}

/// The commit repeats this check. Here it refuses an upload before its body is read, and with Amazon's code.
pub(super) fn check(acl: &Acl, bucket: &ResolvedBucket) -> S3Result<()> {
    let refusal = iam::refusal_of_acl(acl, bucket.owner_id, bucket.settings.ownership, bucket.block);
    refusal.map_or(Ok(()), |refusal| Err(to_s3_error(refusal)))
}

fn to_s3_error(refusal: AclRefusal) -> S3Error {
    let code = match refusal {
        AclRefusal::Disabled => S3ErrorCode::AccessControlListNotSupported,
        AclRefusal::Public => S3ErrorCode::AccessDenied,
    };
    S3Error::with_message(code, refusal.message())
}

/// Grants to removed accounts are left out, so that a client can send the ACL back.
async fn describe(session: &S3Session, acl: Acl) -> S3Result<(Owner, Vec<Grant>)> {
    let Acl { owner, mut grants } = acl;
    let account = |grantee| if let AclGrantee::Account(id) = grantee { Some(id) } else { None };
    grants.sort_by_key(|grant| account(grant.grantee).is_some());
    let ids: Vec<UserId> =
        std::iter::once(owner).chain(grants.iter().filter_map(|grant| account(grant.grantee))).collect();
    let mut names =
        session.caller.account_names(ids).await.map_err(|error| to_s3(error, S3ResourceKind::Bucket))?.into_iter();
    let owner = Owner { display_name: names.next().flatten(), id: Some(owner.to_string()) };
    let described = grants.into_iter().filter_map(|grant| {
        let (kind, id, display_name, uri) = match grant.grantee {
            AclGrantee::Account(id) => {
                (Type::CANONICAL_USER, Some(id.to_string()), Some(names.next().flatten()?), None)
            }
            AclGrantee::AllUsers => (Type::GROUP, None, None, Some(ALL_USERS.to_owned())),
            AclGrantee::AuthenticatedUsers => (Type::GROUP, None, None, Some(AUTHENTICATED_USERS.to_owned())),
        };
        let grantee = Grantee { display_name, email_address: None, id, type_: Type::from_static(kind), uri };
        Some(Grant { grantee: Some(grantee), permission: Some(Permission::from_static(grant.permission.name())) })
    });
    Ok((owner, described.collect()))
}
