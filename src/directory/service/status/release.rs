//! Decides whether an empty file server may be reported as drained, or be removed.
//!
//! The operator may then erase its disk, so both need the same confirmation by a quorum of directory nodes as deleting
//! stored data. A *blocker* is a reason why the server must be kept.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use crate::error::ApiResult;
use crate::node::DirectoryNode;
use crate::repair::deletion::DeletionIntent;
use ringmaster_consensus::QueryKind;
use ringmaster_domain::{ServerId, query};

const BACKUP: &str = "a running backup may still read from the file server: wait until it has finished";
const LAST_COPIES: &str = "the file server still has the last copies of files whose other servers have failed: wait for \
    their repair, or cancel the drain if no other server can take them";
const UNCONFIRMED: &str = "no quorum of directory nodes has confirmed that the file server is empty: if this lasts, run \
    `ringmaster cluster check`";
/// How long a status report waits for a confirmation.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long status reports repeat a blocker without checking it again.
const BLOCKER_LIFETIME: Duration = Duration::from_secs(1);

impl DirectoryNode {
    /// [`Self::release_blockers`] at a bounded cost, for a report that any user can request. Only blockers are
    /// remembered, so a server may be reported as drained a little late, but never without a new confirmation.
    pub(super) async fn reported_blockers(&self, empty: Vec<ServerId>) -> ApiResult<BTreeMap<ServerId, &'static str>> {
        let (mut blockers, mut unknown) = (BTreeMap::new(), Vec::new());
        for id in empty {
            let known = self.recent_blockers.lock().get(&id).copied();
            if let Some((_, reason)) = known.filter(|(since, _)| since.elapsed() < BLOCKER_LIFETIME) {
                blockers.insert(id, reason);
            } else {
                unknown.push(id);
            }
        }
        let found = match timeout(REPORT_TIMEOUT, self.release_blockers(unknown.clone())).await {
            Ok(found) => found?,
            Err(_) => unknown.into_iter().map(|id| (id, UNCONFIRMED)).collect(),
        };
        let mut recent = self.recent_blockers.lock();
        recent.retain(|_, (since, _)| since.elapsed() < BLOCKER_LIFETIME);
        for (id, reason) in found {
            recent.insert(id, (Instant::now(), reason));
            blockers.insert(id, reason);
        }
        Ok(blockers)
    }

    /// The servers in `empty` that must be kept, each with the reason. `empty` comes from a linearizable read.
    pub(crate) async fn release_blockers(&self, empty: Vec<ServerId>) -> ApiResult<BTreeMap<ServerId, &'static str>> {
        if empty.is_empty() {
            return Ok(BTreeMap::new());
        }
        let reading = self.handle().read_local_as(QueryKind::Job, move |store| {
            let (mut blockers, mut unneeded) = (BTreeMap::new(), Vec::new());
            for &id in &empty {
                if query::is_needed_by_backup(store, id)? {
                    blockers.insert(id, BACKUP);
                } else if query::holds_last_copies(store, id)? {
                    blockers.insert(id, LAST_COPIES);
                } else {
                    unneeded.push(id);
                }
            }
            Ok((blockers, unneeded))
        });
        let (mut blockers, unneeded) = reading.await?;
        let server_ids = unneeded.iter().map(|id| id.0).collect();
        if !unneeded.is_empty()
            && let Err(error) = self.confirm_deletion(DeletionIntent::Servers { server_ids }).await
        {
            tracing::debug!(%error, "cannot release an empty file server");
            blockers.extend(unneeded.into_iter().map(|id| (id, UNCONFIRMED)));
        }
        Ok(blockers)
    }
}
