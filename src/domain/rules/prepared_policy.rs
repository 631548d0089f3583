//! Decodes a bucket's policy once per command and user. A rename consults it more than ten times.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::iam::SearchCache;
use crate::rows::{BucketPolicy, DocumentKind, PolicyEffect, PolicyStatement};
use crate::{Fault, FileId, ReadStore, Table, UserId, tables};

/// The `Deny` statements of a policy, with a cache of their wildcard matches for one user.
#[derive(Clone)]
pub(super) struct PreparedPolicy {
    pub(super) document: Rc<BucketPolicy>,
    pub(super) searches: Rc<SearchCache>,
}

/// The cache key includes the encoded policy, so a command that changes the policy never gets the old one from the
/// cache.
type Cache = RefCell<BTreeMap<(UserId, Option<Vec<u8>>), Option<PreparedPolicy>>>;

impl PreparedPolicy {
    pub(super) fn load(store: &dyn ReadStore, user: UserId, bucket: FileId) -> Result<Option<Self>, Fault> {
        let cache = store.work().map(|work| work.policies.get_or_init(|| Box::new(Cache::default())));
        let Some(cache) = cache.and_then(|cache| cache.downcast_ref::<Cache>()) else {
            return Self::decode(store, bucket);
        };
        if !tables::bucket(store, bucket)?.is_some_and(|row| row.has_policy) {
            return Ok(None);
        }
        let key =
            (user, store.get(Table::BucketDocuments, &tables::bucket_document_key(bucket, DocumentKind::Policy))?);
        if let Some(known) = cache.borrow().get(&key) {
            return Ok(known.clone());
        }
        let policy = Self::decode(store, bucket)?;
        cache.borrow_mut().insert(key, policy.clone());
        Ok(policy)
    }

    fn decode(store: &dyn ReadStore, bucket: FileId) -> Result<Option<Self>, Fault> {
        let Some(mut policy) = tables::bucket_policy(store, bucket)? else { return Ok(None) };
        policy.statements.retain(|statement| statement.effect == PolicyEffect::Deny);
        Ok(Some(Self { document: Rc::new(policy), searches: Rc::default() }))
    }

    /// Returns the statements for modification, after copying them if they are shared. The cache of wildcard matches is
    /// reset, because it identifies patterns by their memory address.
    pub(super) fn statements_mut(&mut self) -> &mut Vec<PolicyStatement> {
        self.searches = Rc::default();
        &mut Rc::make_mut(&mut self.document).statements
    }
}
