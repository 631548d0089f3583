use super::{CommandHandler, Mkdir, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::BucketChange;
use crate::rule_error::{RuleError, reject, require};
use crate::terms::{FileRef, PathRef};
use crate::{FilePath, Outcome, RejectionKind, UserId, rules, tables};

/// Maximum settings per command. It exceeds the number of kinds of settings.
const MAX_SETTINGS: usize = 16;

record! {
    /// Creates a top-level directory together with its settings, so that it never exists without them.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct CreateBucket as "new bucket" {
        pub user: UserId = 1,
        pub name: String = 2,
        /// Disables old versions and the trash in the bucket, as in `Mkdir`.
        pub keeps_nothing: bool = 3,
        /// Applied in this order; at most 16.
        pub settings: Vec<BucketChange> = 4,
    }
}

impl CommandHandler for CreateBucket {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let Self { user, name, keeps_nothing, settings } = self;
        let path = FilePath::parse(name).ok().filter(|_| rules::is_bucket_name(name));
        let detail = "a bucket name can have only letters, digits, dots, dashes and underscores";
        let at = PathRef { owner: None, path: path.ok_or_else(|| reject(RejectionKind::InvalidPath, detail))? };
        let detail = "a new bucket can have at most 16 settings";
        require(settings.len() <= MAX_SETTINGS, RejectionKind::InvalidRequest, detail)?;
        // The ownership controls and tags of a new bucket grant no access and retain no data, so every key may set
        // them.
        let schema = tables::schema(change.store)?;
        let needs_manage = |setting: &BucketChange| match setting {
            BucketChange::Ownership { .. } => false,
            BucketChange::Tags { .. } => schema < Some(Schema::THIRD),
            _ => true,
        };
        if settings.iter().any(needs_manage) {
            rules::check_manage(change.store)?;
        }
        // Only other users' buckets are checked here. `Mkdir` refuses a name that exists in the user's own tree,
        // without revealing names outside an access key's scope.
        let is_foreign = rules::resolve_bucket(change.store, Some(*user), name)?.is_some_and(|it| it.owner != *user);
        let detail = "another user has a bucket with this name: choose another name";
        require(!is_foreign, RejectionKind::AlreadyExists, detail)?;
        let mkdir = Mkdir {
            user: *user,
            at: at.clone(),
            #[cfg(feature = "next-schema")]
            label: None,
            keeps_nothing: *keeps_nothing,
        };
        let outcome = mkdir.act(change)?;
        let bucket = rules::own_bucket(change.store, *user, &FileRef::Path(at))?.entry;
        for setting in settings {
            change.set_bucket(&bucket, setting)?;
        }
        Ok(outcome)
    }
}
