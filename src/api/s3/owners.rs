//! The owners of listed objects and uploads. A user whose access comes only from a policy or an ACL owns the objects
//! they write.

use std::collections::{BTreeMap, BTreeSet};

use s3s::S3Result;
use s3s::dto::{Initiator, Owner};

use super::error::{S3ResourceKind, to_s3};
use super::session::S3Session;
use ringmaster_domain::UserId;
use ringmaster_domain::query::ResolvedBucket;
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::{Ownership, Upload};

/// The names of the owners on one page.
pub(super) struct ObjectOwners<'a> {
    bucket: &'a ResolvedBucket,
    /// The names of owners other than the bucket's owner. A removed account has no name.
    guests: BTreeMap<UserId, Option<String>>,
}

fn of_object(bucket: &ResolvedBucket, stat: &Stat) -> Option<UserId> {
    Some(stat.content.as_ref()?.attributes.as_ref()?.acl_in(bucket.file_id)?.owner)
}

fn of_upload(upload: &Upload) -> Option<UserId> {
    Some(upload.attributes.as_ref()?.acl.as_ref()?.owner)
}

impl<'a> ObjectOwners<'a> {
    pub(super) async fn of_objects(session: &'a S3Session, stats: Vec<&Stat>) -> S3Result<Self> {
        let bucket = session.bucket()?;
        Self::find(session, stats.into_iter().filter_map(|stat| of_object(bucket, stat)).collect()).await
    }

    pub(super) async fn of_uploads(session: &'a S3Session, uploads: Vec<&Upload>) -> S3Result<Self> {
        Self::find(session, uploads.into_iter().filter_map(of_upload).collect()).await
    }

    async fn find(session: &'a S3Session, mut ids: BTreeSet<UserId>) -> S3Result<Self> {
        let bucket = session.bucket()?;
        ids.remove(&bucket.owner_id);
        if ids.is_empty() || bucket.settings.ownership == Some(Ownership::BucketOwnerEnforced) {
            return Ok(Self { bucket, guests: BTreeMap::new() });
        }
        let names = session.caller.account_names(ids.iter().copied().collect()).await;
        let names = names.map_err(|error| to_s3(error, S3ResourceKind::Bucket))?;
        Ok(Self { bucket, guests: ids.into_iter().zip(names).collect() })
    }

    fn named(&self, id: Option<UserId>) -> Owner {
        match id.and_then(|id| self.guests.get_key_value(&id)) {
            Some((id, name)) => Owner { display_name: name.clone(), id: Some(id.to_string()) },
            None => Owner { display_name: Some(self.bucket.owner.clone()), id: Some(self.bucket.owner_id.to_string()) },
        }
    }

    pub(super) fn object(&self, stat: &Stat) -> Owner {
        self.named(of_object(self.bucket, stat))
    }

    /// Returns an upload's owner and initiator. They are the same, because no separate initiator is stored.
    pub(super) fn upload(&self, upload: &Upload) -> (Owner, Initiator) {
        let owner = self.named(of_upload(upload));
        let initiator = Initiator { display_name: owner.display_name.clone(), id: owner.id.clone() };
        (owner, initiator)
    }
}
