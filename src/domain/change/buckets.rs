//! Changes of a bucket's settings, and of its cluster-wide name. A bucket's name is local to its owner until it is
//! *published*, which lets others address the bucket by that name.

use super::StateChange;
use crate::rows::{
    Bucket, BucketChange, BucketDocument, DocumentKind, Entry, ObjectLockSettings, Ownership, PublishedName, Versioning,
};
use crate::rule_error::{RuleError, reject, require, split_rejection};
use crate::rules::{self, MAX_BUCKET_NAMES};
use crate::terms::SignupMode;
use crate::{Fault, FileId, RejectionKind, Schema, iam, tables};

impl StateChange<'_> {
    /// Validates and stores one setting. The caller has checked that the user may manage the bucket.
    pub(crate) fn set_bucket(&mut self, bucket: &Entry, setting: &BucketChange) -> Result<(), RuleError> {
        let mut row = self.bucket_row(bucket)?;
        self.put_setting(bucket, &mut row, setting)?;
        if !row.is_empty() {
            rules::check_bucket_row(self.store, bucket.file_id, bucket.owner, 1)?;
        }
        row.revision = row.revision.saturating_add(1).max(self.now.0);
        Ok(tables::put_bucket(self.store, bucket.file_id, &row)?)
    }

    fn bucket_row(&self, bucket: &Entry) -> Result<Bucket, Fault> {
        let row = tables::bucket(self.store, bucket.file_id)?;
        Ok(row.unwrap_or_else(|| Bucket { owner: bucket.owner, ..Bucket::default() }))
    }

    fn put_setting(&mut self, bucket: &Entry, row: &mut Bucket, setting: &BucketChange) -> Result<(), RuleError> {
        let (id, invalid) = (bucket.file_id, RejectionKind::InvalidRequest);
        let block = rules::public_access_block(self.store, Some(row))?;
        match setting {
            BucketChange::Versioning(versioning) => {
                let detail = "versioning cannot be suspended, because the bucket has object lock";
                require(*versioning == Versioning::Enabled || row.object_lock.is_none(), invalid, detail)?;
                row.versioning = Some(*versioning);
            }
            BucketChange::ObjectLock(settings) => enable_object_lock(row, *settings)?,
            BucketChange::Ownership { to } => {
                let detail = "BucketOwnerEnforced disables ACLs: set the bucket's ACL to private first";
                require(*to != Some(Ownership::BucketOwnerEnforced) || row.acl.is_none(), invalid, detail)?;
                row.ownership = *to;
            }
            BucketChange::PublicAccessBlock { to } => row.public_access_block = *to,
            BucketChange::Acl { to: Some(acl) } => {
                let detail = "the bucket's ownership controls disable ACLs: use a bucket policy";
                require(row.ownership != Some(Ownership::BucketOwnerEnforced), invalid, detail)?;
                iam::check_acl(acl)?;
                require(acl.owner == bucket.owner, invalid, "a bucket's ACL cannot change its owner")?;
                let detail = "a public access block of the bucket or the cluster forbids public ACLs";
                require(!(acl.is_public() && block.block_public_acls), RejectionKind::Forbidden, detail)?;
                self.publish(bucket, row, acl.is_public())?;
                row.acl = Some(acl.clone());
            }
            BucketChange::Acl { to: None } => {
                row.acl = None;
                // A private ACL does not need a published name, so the change succeeds even if another user has taken
                // the name.
                self.try_publish(bucket, row)?;
            }
            BucketChange::Policy { to } => {
                if row.has_policy {
                    tables::note_access_loss(self.store, bucket.owner)?;
                }
                self.put_document(id, row, DocumentKind::Policy, to.clone().map(BucketDocument::Policy))?;
                if let Some(policy) = to {
                    let detail = "a public access block of the bucket or the cluster forbids public policies";
                    require(!(policy.is_public() && block.block_public_policy), RejectionKind::Forbidden, detail)?;
                    self.publish(bucket, row, false)?;
                }
            }
            BucketChange::Cors { to } => {
                self.put_document(id, row, DocumentKind::Cors, to.clone().map(BucketDocument::Cors))?;
                if to.is_some() {
                    self.publish(bucket, row, false)?;
                }
            }
            BucketChange::Lifecycle { to } => {
                self.put_document(id, row, DocumentKind::Lifecycle, to.clone().map(BucketDocument::Lifecycle))?;
                tables::restart_lifecycle(self.store, id, self.now, self.wall)?;
            }
            BucketChange::Tags { to } => {
                let tags = to.clone().filter(|tags| !tags.0.is_empty());
                self.put_document(id, row, DocumentKind::Tags, tags.map(BucketDocument::Tags))?;
            }
            BucketChange::Publish => self.publish(bucket, row, false)?,
            BucketChange::Unpublish => {
                let detail = "the bucket's policy, ACL or CORS rules need its published name: remove them first";
                require(!row.needs_name(), invalid, detail)?;
                self.unpublish(row)?;
            }
        }
        Ok(())
    }

    fn put_document(
        &mut self,
        id: FileId,
        row: &mut Bucket,
        kind: DocumentKind,
        document: Option<BucketDocument>,
    ) -> Result<(), RuleError> {
        row.note(kind, document.as_ref());
        let Some(document) = document else { return Ok(tables::delete_bucket_document(self.store, id, kind)?) };
        rules::check_bucket_document(&document)?;
        Ok(tables::put_bucket_document(self.store, id, &document)?)
    }

    /// Gives the bucket its name cluster-wide, unless it has it already. A refusal changes nothing. The caller writes
    /// `row`.
    fn publish(&mut self, bucket: &Entry, row: &mut Bucket, is_public: bool) -> Result<(), RuleError> {
        let before = tables::published(self.store, &bucket.name)?;
        if row.published.is_none() {
            self.check_may_publish(bucket, before.as_ref())?;
            // A previous bucket of this name may still hold it, although it is in the trash or is being deleted.
            before.map_or(Ok(()), |name| self.take_name(&name))?;
            row.published = Some(bucket.name.clone());
        }
        if is_public && !before.is_some_and(|name| name.was_public) {
            // Check the right to manage the bucket even if the name is already published. An ordinary share publishes
            // it too, so that does not show that the owner wants public access.
            rules::check_manage(self.store)?;
        }
        // A name that was once public stays marked, and thus reserved for its owner, because links to a previous bucket
        // of this name may still exist.
        let was_public = is_public || row.has_public_setting() || before.is_some_and(|name| name.was_public);
        let name = PublishedName { owner: bucket.owner, bucket: Some(bucket.file_id), was_public };
        if before != Some(name) {
            tables::put_published(self.store, &bucket.name, &name)?;
        }
        Ok(())
    }

    fn check_may_publish(&self, bucket: &Entry, before: Option<&PublishedName>) -> Result<(), RuleError> {
        rules::check_manage(self.store)?;
        let is_admin = tables::user(self.store, bucket.owner)?.is_some_and(|owner| owner.admin);
        let detail = "signup is open on this cluster, so only admins can publish a bucket's name, which policies, ACLs \
             and CORS rules need: ask an admin";
        require(is_admin || self.policy.signup() != SignupMode::Open, RejectionKind::Forbidden, detail)?;
        let Some(before) = before else {
            let detail = "the cluster already has the maximum of 100,000 bucket names: ask an admin to free some";
            let has_space = tables::number_of_published(self.store)? < MAX_BUCKET_NAMES;
            return require(has_space, RejectionKind::QuotaExceeded, detail);
        };
        let is_reserved = before.was_public && before.owner != bucket.owner;
        let is_free = !is_reserved && rules::published_bucket(self.store, &bucket.name)?.is_none();
        let detail = "another user has published this bucket name: rename the bucket, or ask an admin to free the name";
        require(is_free, RejectionKind::AlreadyExists, detail)
    }

    /// Publishes the name if that is possible, and ignores a refusal. It may use only half of the limits on bucket
    /// rows, so that ordinary shares do not use up the rows that bucket settings need.
    fn try_publish(&mut self, bucket: &Entry, row: &mut Bucket) -> Result<(), Fault> {
        let has_space = split_rejection(rules::check_bucket_row(self.store, bucket.file_id, bucket.owner, 2))?.is_ok();
        if has_space {
            split_rejection(self.publish(bucket, row, false)).map(drop)?;
        }
        Ok(())
    }

    fn unpublish(&mut self, row: &mut Bucket) -> Result<(), Fault> {
        row.attached.clear();
        row.published.take().map_or(Ok(()), |name| tables::release_bucket_name(self.store, &name))
    }

    /// Called after an entry has been shared. If the entry is a bucket, its name is published if possible.
    pub(crate) fn publish_shared(&mut self, entry: &Entry) -> Result<(), Fault> {
        if tables::schema(self.store)? < Some(Schema::SECOND)
            || !rules::is_bucket_name(&entry.name)
            || !rules::is_top_level(self.store, entry)?
        {
            return Ok(());
        }
        let mut row = self.bucket_row(entry)?;
        if row.published.is_none() {
            self.try_publish(entry, &mut row)?;
            if row.published.is_some() {
                tables::put_bucket(self.store, entry.file_id, &row)?;
            }
        }
        Ok(())
    }

    /// Publishes a bucket's name when one of its objects gets an ACL that grants access to others, because they need
    /// the name to find the object.
    pub(crate) fn expose_bucket(&mut self, id: FileId, is_public: bool) -> Result<(), RuleError> {
        let bucket = tables::require_entry(self.store, id)?;
        let is_bucket = rules::is_bucket_name(&bucket.name) && rules::is_top_level(self.store, &bucket)?;
        require(is_bucket, RejectionKind::InvalidRequest, "only an object in a bucket can have an ACL")?;
        let mut row = self.bucket_row(&bucket)?;
        let was_published = row.published.is_some();
        self.publish(&bucket, &mut row, is_public)?;
        if !was_published || (is_public && !row.has_public_objects) {
            row.has_public_objects |= is_public;
            rules::check_bucket_row(self.store, id, bucket.owner, 1)?;
            tables::put_bucket(self.store, id, &row)?;
        }
        Ok(())
    }

    /// A directory has been linked at a new place; its name was `old_name`. A renamed bucket keeps its settings, but
    /// not its published name.
    pub(crate) fn bucket_moved(&mut self, entry: &Entry, old_name: &str) -> Result<(), RuleError> {
        let Some(mut row) = tables::bucket(self.store, entry.file_id)? else { return Ok(()) };
        let is_bucket = rules::is_bucket_name(&entry.name) && rules::is_top_level(self.store, entry)?;
        if is_bucket && entry.name == old_name {
            return Ok(());
        }
        let detail = "a bucket with settings must stay a top-level directory with a valid bucket name: move its \
             contents instead";
        require(is_bucket || !row.has_settings(), RejectionKind::InvalidRequest, detail)?;
        let detail = "a bucket with a policy, an ACL or CORS rules cannot be renamed: remove them first";
        require(!row.needs_name(), RejectionKind::InvalidRequest, detail)?;
        // Renaming a bucket that has settings or was public needs the `manage` right. Otherwise any access key could
        // move the bucket aside and create a new one without the settings. Ownership controls are exempt, because every
        // key may set them, and so is a directory that is merely shared.
        let name = row.published.as_deref().map(|name| tables::published(self.store, name)).transpose()?.flatten();
        let managed = Bucket { ownership: None, ..row.clone() };
        if managed.has_settings() || name.is_some_and(|name| name.was_public) {
            rules::check_manage(self.store)?;
        }
        self.unpublish(&mut row)?;
        Ok(tables::put_bucket(self.store, entry.file_id, &row)?)
    }

    /// Takes a name from its bucket, or ends its reservation. The bucket keeps its settings.
    pub(crate) fn free_bucket_name(&mut self, name: &str) -> Result<(), RuleError> {
        let unknown = || reject(RejectionKind::NotFound, "this bucket name is neither published nor reserved");
        let before = tables::published(self.store, name)?.ok_or_else(unknown)?;
        self.take_name(&before)?;
        Ok(tables::delete_published(self.store, name)?)
    }

    /// Removes a name from the row of the bucket that has it. The caller rewrites the name's own row.
    fn take_name(&mut self, name: &PublishedName) -> Result<(), Fault> {
        let Some(id) = name.bucket else { return Ok(()) };
        let Some(row) = tables::bucket(self.store, id)? else { return Ok(()) };
        tables::put_bucket(self.store, id, &Bucket { published: None, attached: Vec::new(), ..row })
    }
}

fn enable_object_lock(row: &mut Bucket, settings: ObjectLockSettings) -> Result<(), RuleError> {
    rules::check_object_lock_settings(&settings)?;
    let detail = "object lock needs versioning: enable versioning for the bucket first";
    require(row.versioning == Some(Versioning::Enabled), RejectionKind::InvalidRequest, detail)?;
    row.object_lock = Some(settings);
    Ok(())
}
