//! Repairs one extent: verifies reusable copies, creates the missing ones, and updates the record.

use std::time::Duration;

use bytes::BytesMut;
use futures_util::TryStreamExt;
use tokio::time::{Instant, timeout};

use super::assess::RepairAssessor;
use super::commit::{RepairCommitOutcome, RepairCommitter};
use super::limits::{RepairLimiter, RepairPermit, RepairPriority};
use crate::health::monitor::address;
use crate::hooks::{DirectoryBug, DirectoryRarePath, tuned, tuned_delay};
use crate::node::SharedNode;
use ringmaster_client::blobs::{BlobClient, BlobError, ServerAddress, ServerCopyRequest, StoredCopy};
use ringmaster_domain::plan::{ClusterView, ExtentRepair, PendingExtent};
use ringmaster_domain::terms::{Receipt, ReplicaSetChange, ReplicaSlot};
use ringmaster_domain::{Command, CopyAt, CopyId, Proposal, ServerId, command};
use ringmaster_protocol::batch::{BatchedCopy, small_copy_bytes};

/// The part of the timeout of a copy or verification that does not depend on size.
const BASE_TIMEOUT: Duration = Duration::from_secs(20);
/// The bounds of the rate, in bytes per second, from which the size-dependent part of the timeout is computed.
const MAX_ASSUMED_RATE: u64 = 4 * 1024 * 1024;
const MIN_ASSUMED_RATE: u64 = 64 * 1024;
/// A receipt is a file server's confirmation that it stores a copy. Receipts older than this are renewed before the
/// commit, so that they are still valid if the commit is delayed.
const MAX_RECEIPT_AGE: Duration = Duration::from_secs(60);
/// How long after a server's return the repair waits for it to become able to verify copies.
const SETTLING_MS: u64 = 60_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RepairOutcome {
    /// The extent has its new copies, or needs none.
    Done,
    /// The repair failed or was partial; the next round retries.
    Incomplete,
}

/// Repairs one extent, using components that all workers share.
#[derive(Clone)]
pub(super) struct RepairWorker {
    pub(super) node: SharedNode,
    pub(super) limiter: RepairLimiter,
    pub(super) assessor: RepairAssessor,
    pub(super) committer: RepairCommitter,
}

/// The copies verified and created so far in one repair.
#[derive(Default)]
struct RepairFindings {
    /// Receipts of good copies that the record may reference.
    receipts: Vec<Receipt>,
    /// Copies created by this repair, which are unreferenced until the commit.
    created: Vec<CopyAt>,
    /// Servers whose recorded copy is damaged or missing, and can be replaced in place.
    bad: Vec<ServerId>,
    /// The servers in `bad` whose copy fails its checksums, but may still have good chunks.
    damaged: Vec<ServerId>,
    /// Copies that pass their own checksums but do not match the blob. Their servers replace them only when told to.
    mismatched: Vec<CopyId>,
    /// Servers whose copies were read in full and matched the digest while a new copy was made.
    read: Vec<ServerId>,
    /// A server that has just returned could not verify its copy yet.
    unsettled: bool,
}

impl RepairWorker {
    pub(super) async fn run(self, candidate: PendingExtent) -> RepairOutcome {
        match self.repair(&candidate).await {
            Ok(outcome) => outcome,
            Err(error) => {
                tracing::warn!(extent = %candidate.at, %error, "cannot check an extent: it is left for the next round");
                RepairOutcome::Incomplete
            }
        }
    }

    async fn repair(&self, candidate: &PendingExtent) -> anyhow::Result<RepairOutcome> {
        let Some((view, repair)) = self.assessor.assess(candidate.clone()).await? else {
            // Nothing can be done now, but the extent may still need repair.
            return Ok(if candidate.goal.is_some() { RepairOutcome::Done } else { RepairOutcome::Incomplete });
        };

        let began = Instant::now();
        let mut findings = RepairFindings::default();
        self.verify(&view, &repair, &mut findings).await;
        if findings.unsettled && repair.counted > 0 {
            return Ok(RepairOutcome::Incomplete);
        }
        if repair.counted == 0 && findings.receipts.is_empty() {
            self.merge_damaged(&view, &repair, &mut findings).await;
        }
        let complete = self.copy(&view, &repair, &mut findings).await?;
        if began.elapsed() > tuned_delay("age of a fresh receipt", MAX_RECEIPT_AGE, 500..=10_000) {
            self.renew_receipts(&view, &repair, &mut findings).await;
        }
        let Some(change) = repair.settle(&findings.receipts) else {
            self.condemn(findings.created).await?;
            return Ok(RepairOutcome::Incomplete);
        };
        if !DirectoryBug::KeptCopiesNotVerified.is_injected()
            && !self.verify_kept(&view, &repair, &change, &findings.read).await?
        {
            self.condemn(findings.created).await?;
            return Ok(RepairOutcome::Incomplete);
        }
        let referenced: Vec<_> = change.slots.iter().filter_map(new_copy_of).collect();
        match self.committer.commit(change, priority(&repair)).await {
            RepairCommitOutcome::Done => {
                if repair.is_move() { DirectoryRarePath::ExtentMoved } else { DirectoryRarePath::ExtentRepaired }
                    .reached();
                self.node.progress.repaired.inc();
                findings.created.retain(|copy| !referenced.contains(&(copy.server_id, copy.copy_id)));
                self.condemn(findings.created).await?;
                Ok(if complete { RepairOutcome::Done } else { RepairOutcome::Incomplete })
            }
            refused => {
                tracing::debug!(extent = %repair.at, ?refused, "an extent changed while it was being repaired");
                self.condemn(findings.created).await?;
                Ok(RepairOutcome::Incomplete)
            }
        }
    }

    /// Verifies the copies on servers that have returned.
    async fn verify(&self, view: &ClusterView, repair: &ExtentRepair, findings: &mut RepairFindings) {
        for (server_id, copy_id) in &repair.verify {
            let Some(at) = view.servers.get(server_id).map(address) else { continue };
            let permit = self.limiter.acquire(priority(repair), &[*server_id]).await;
            let verified = match self.verify_one(repair, &at, *copy_id, &permit).await {
                // Another copy may be there: an earlier repair's, whose commit was lost.
                Err(BlobError::Missing { .. }) => self.adopt(repair, &at, &permit).await,
                result => result,
            };
            match verified {
                Ok(copy) if copy.sha256 == repair.sha256 && copy.size == repair.size => {
                    DirectoryRarePath::CopyVerifiedInPlace.reached();
                    self.node.progress.verified.inc();
                    findings.receipts.push(self.receipt(&copy));
                }
                Ok(copy) => {
                    findings.bad.push(*server_id);
                    findings.mismatched.push(copy.copy_id);
                }
                Err(error @ (BlobError::Missing { .. } | BlobError::Corrupt { .. })) => {
                    tracing::info!(
                        extent = %repair.at,
                        blob_id = %repair.blob_id,
                        %error,
                        "a copy that was a candidate for reuse is damaged or missing"
                    );
                    findings.bad.push(*server_id);
                    findings.damaged.extend(matches!(error, BlobError::Corrupt { .. }).then_some(*server_id));
                }
                Err(error) => {
                    self.record_failure(repair, "verified", &error);
                    let now = self.node.handle().cluster_time();
                    let settling_ms = tuned("settling time of a server", SETTLING_MS, 2_000..=15_000);
                    findings.unsettled |= view.servers[server_id].changed_at.plus_ms(settling_ms) > now;
                }
            }
        }
    }

    /// Whether every copy that `change` keeps in place of a dropped one is good. A bad one is reported.
    async fn verify_kept(
        &self,
        view: &ClusterView,
        repair: &ExtentRepair,
        change: &ReplicaSetChange,
        read: &[ServerId],
    ) -> anyhow::Result<bool> {
        for (server_id, copy_id) in repair.relied_on(change).into_iter().filter(|(id, _)| !read.contains(id)) {
            let Some(at) = view.servers.get(&server_id).map(address) else { return Ok(false) };
            let permit = self.limiter.acquire(priority(repair), &[server_id]).await;
            let error = match self.verify_one(repair, &at, copy_id, &permit).await {
                Ok(copy) if (copy.size, copy.sha256) == (repair.size, repair.sha256) => continue,
                Ok(_) => BlobError::Corrupt { server_id },
                Err(error) => error,
            };
            self.record_failure(repair, "verified", &error);
            self.report(repair, server_id, &error).await?;
            return Ok(false);
        }
        Ok(true)
    }

    /// Makes one good copy out of two damaged ones: a server that replaces its copy keeps its own chunks where the
    /// source's are bad. It changes nothing unless the result has the extent's SHA-256.
    async fn merge_damaged(&self, view: &ClusterView, repair: &ExtentRepair, findings: &mut RepairFindings) {
        let damaged: Vec<_> = findings.damaged.iter().filter_map(|id| view.servers.get(id).map(address)).collect();
        for to in damaged.iter().filter(|to| view.can_replace(to.server_id)) {
            for from in damaged.iter().filter(|from| from.server_id != to.server_id) {
                match self.copy_one(repair, to, from.clone(), &[]).await {
                    Ok(copy) => {
                        DirectoryRarePath::DamagedCopiesMerged.reached();
                        // Do not add the copy to `created`, whose copies become garbage if the commit fails. It is the
                        // only good copy, and the next round would add it to the record.
                        findings.receipts.push(self.receipt(&copy));
                        findings.bad.retain(|id| *id != copy.server_id);
                        return;
                    }
                    Err(error) => self.record_failure(repair, "merged from two damaged copies", &error),
                }
            }
        }
    }

    /// Creates the missing copies. Returns whether all were created.
    async fn copy(
        &self,
        view: &ClusterView,
        repair: &ExtentRepair,
        findings: &mut RepairFindings,
    ) -> anyhow::Result<bool> {
        let mut missing = repair.still_missing(view, &findings.receipts);
        let in_place = findings.bad.iter().copied().filter(|id| view.can_replace(*id));
        let targets: Vec<ServerId> = in_place.chain(repair.targets.iter().copied()).collect();
        let verified = findings.receipts.iter().map(|receipt| receipt.server_id);
        let mut sources: Vec<ServerId> = verified.chain(repair.sources.iter().copied()).collect();
        sources.retain(|id| !findings.bad.contains(id));
        let mut targets = targets.into_iter();
        while missing > 0 {
            let Some(target) = targets.next() else { return Ok(false) };
            let Some(to) = view.servers.get(&target).map(address) else { continue };
            let mut own_disk = repair.has_released_copy(target).then_some(target);
            while let Some(source) = own_disk.take().or_else(|| sources.iter().copied().find(|id| *id != target)) {
                let Some(from) = view.servers.get(&source).map(address) else { break };
                match self.copy_one(repair, &to, from, &findings.mismatched).await {
                    Ok(copy) => {
                        findings.receipts.push(self.receipt(&copy));
                        let (server_id, copy_id) = (copy.server_id, copy.copy_id);
                        findings.created.push(CopyAt { server_id, blob_id: repair.blob_id, copy_id });
                        findings.read.push(source);
                        if source == target {
                            self.node.counters.adopted.inc();
                        }
                        missing -= 1;
                        break;
                    }
                    Err(error) if source == target => {
                        self.record_failure(repair, "rebuilt from a released copy", &error)
                    }
                    Err(error) => {
                        self.record_failure(repair, "copied", &error);
                        if failed_server(&error) != source {
                            break;
                        }
                        // The source failed, so try another.
                        sources.retain(|id| *id != source);
                        self.report(repair, source, &error).await?;
                    }
                }
            }
        }
        Ok(true)
    }

    /// The client for copying. An extent with at most one valid copy uses the client whose calls file servers protect
    /// from being starved by user traffic, unless the operator has fixed the repair bandwidth.
    fn blobs(&self, repair: &ExtentRepair) -> &dyn BlobClient {
        let is_reserved = priority(repair).is_last_copy() && !self.node.settings.replication.limits_idle_servers;
        if is_reserved { &*self.node.last_copy_blobs } else { &*self.node.repair_blobs }
    }

    async fn copy_one(
        &self,
        repair: &ExtentRepair,
        to: &ServerAddress,
        source: ServerAddress,
        mismatched: &[CopyId],
    ) -> Result<StoredCopy, BlobError> {
        // Only an individual copy request can replace a damaged or garbage copy; a batch cannot.
        let is_free = repair.listed_at(to.server_id).is_empty() && repair.copy_at(to.server_id).is_none();
        let is_batched = is_free && (1..=small_copy_bytes()).contains(&repair.size);
        let mut servers = vec![to.server_id, source.server_id];
        servers.dedup();
        let permit = if is_batched {
            self.limiter.acquire_batched(priority(repair), &servers).await
        } else {
            self.limiter.acquire(priority(repair), &servers).await
        };
        let mut order = ServerCopyRequest {
            blob_id: repair.blob_id,
            copy_id: CopyId(self.node.clock.random_u128()),
            source,
            size: repair.size,
            sha256: repair.sha256,
            bytes_per_second: Some(permit.bytes_per_second),
            replaces: [repair.listed_at(to.server_id), mismatched].concat(),
        };
        let mut copied = if is_batched {
            self.relay_small_copy(repair, to, &order, &permit).await
        } else {
            with_transfer_timeout(to.server_id, repair.size, &permit, self.blobs(repair).copy(to, order.clone())).await
        };
        if let Err(BlobError::Refused { .. }) = copied
            && repair.copy_at(to.server_id).is_none()
            && let Ok(existing) = self.node.blobs.head(to, repair.blob_id).await
        {
            // The server has an unreferenced copy from a failed upload or an uncommitted repair. Replace it instead of
            // adopting it, because its creator may still delete it by id.
            order.replaces.push(existing.copy_id);
            copied =
                with_transfer_timeout(to.server_id, repair.size, &permit, self.blobs(repair).copy(to, order)).await;
        }
        if copied.is_ok() {
            self.node.progress.record_copy(repair.size);
        }
        copied
    }

    /// Relays a small copy through this node, which batches the copies per server. An individual copy request would
    /// cost several times as much as the data.
    async fn relay_small_copy(
        &self,
        repair: &ExtentRepair,
        to: &ServerAddress,
        order: &ServerCopyRequest,
        permit: &RepairPermit,
    ) -> Result<StoredCopy, BlobError> {
        let ServerCopyRequest { blob_id, copy_id, ref source, size, sha256, .. } = *order;
        let read = async { self.blobs(repair).get(source, blob_id, Some(0..size)).await?.body.try_collect().await };
        let bytes: BytesMut = with_transfer_timeout(source.server_id, size, permit, read).await?;
        if ringmaster_platform::hashing::sha256(&bytes) != sha256 {
            return Err(BlobError::Corrupt { server_id: source.server_id });
        }
        let put = self.blobs(repair).put_small(to, BatchedCopy { blob_id, copy_id, bytes: bytes.freeze() });
        let copy = with_transfer_timeout(to.server_id, size, permit, put).await?;
        // The digest is that of the stored bytes. A mismatching copy stays unreferenced, and the next inventory finds
        // it.
        if copy.sha256 == sha256 { Ok(copy) } else { Err(BlobError::Corrupt { server_id: to.server_id }) }
    }

    async fn verify_one(
        &self,
        repair: &ExtentRepair,
        at: &ServerAddress,
        copy_id: CopyId,
        permit: &RepairPermit,
    ) -> Result<StoredCopy, BlobError> {
        let call = self.node.blobs.verify(at, repair.blob_id, copy_id, repair.size, Some(permit.bytes_per_second));
        with_transfer_timeout(at.server_id, repair.size, permit, call).await
    }

    /// Renews the receipts, and drops those whose copy the server does not confirm.
    async fn renew_receipts(&self, view: &ClusterView, repair: &ExtentRepair, findings: &mut RepairFindings) {
        let mut renewed = Vec::with_capacity(findings.receipts.len());
        for receipt in &findings.receipts {
            let Some(at) = view.servers.get(&receipt.server_id).map(address) else { continue };
            match self.node.blobs.head(&at, repair.blob_id).await {
                Ok(copy) if copy.copy_id == receipt.copy_id => renewed.push(self.receipt(&copy)),
                Ok(_) => {}
                Err(error) => self.record_failure(repair, "verified again", &error),
            }
        }
        findings.receipts = renewed;
    }

    /// Verifies whichever copy the server has, provided that it matches the blob and is not garbage.
    async fn adopt(
        &self,
        repair: &ExtentRepair,
        at: &ServerAddress,
        permit: &RepairPermit,
    ) -> Result<StoredCopy, BlobError> {
        let copy = self.node.blobs.head(at, repair.blob_id).await?;
        let listed = repair.listed_at(at.server_id).contains(&copy.copy_id);
        if listed || (copy.size, copy.sha256) != (repair.size, repair.sha256) {
            return Err(BlobError::Missing { server_id: at.server_id });
        }
        self.verify_one(repair, at, copy.copy_id, permit).await
    }

    /// A receipt for the copy, stamped with the current cluster time.
    fn receipt(&self, copy: &StoredCopy) -> Receipt {
        Receipt {
            server_id: copy.server_id,
            epoch: copy.epoch,
            copy_id: copy.copy_id,
            received_at: self.node.handle().cluster_time(),
        }
    }

    fn record_failure(&self, repair: &ExtentRepair, action: &str, error: &BlobError) {
        self.node.record_blob_error(error);
        self.node.progress.failed.inc();
        tracing::info!(extent = %repair.at, blob_id = %repair.blob_id, %error, "the extent could not be {action}");
    }

    /// Reports the source's copy if `error` shows that it is damaged or missing.
    async fn report(&self, repair: &ExtentRepair, source: ServerId, error: &BlobError) -> anyhow::Result<()> {
        let bad = matches!(error, BlobError::Missing { .. } | BlobError::Corrupt { .. });
        let Some(copy_id) = repair.copy_at(source).filter(|_| bad) else { return Ok(()) };
        let copy = CopyAt { server_id: source, blob_id: repair.blob_id, copy_id };
        self.node.report_copies(&[copy]).await.map_err(|error| anyhow::anyhow!("{error:?}"))?;
        Ok(())
    }

    /// Marks copies that were created but not committed as garbage.
    async fn condemn(&self, created: Vec<CopyAt>) -> anyhow::Result<()> {
        if created.is_empty() {
            return Ok(());
        }
        self.propose(Command::Condemn(command::Condemn { copies: created })).await
    }

    async fn propose(&self, command: Command) -> anyhow::Result<()> {
        match self.node.handle().propose(Proposal::new(command)).await? {
            Ok(_) => Ok(()),
            Err(rejection) => anyhow::bail!("refused: {}", rejection.detail),
        }
    }
}

const fn priority(repair: &ExtentRepair) -> RepairPriority {
    RepairPriority { is_move: repair.is_move(), valid_copies: repair.counted, size: repair.size }
}

/// Runs a copy or verification with a timeout that allows for half of the permit's rate.
async fn with_transfer_timeout<T>(
    server_id: ServerId,
    size: u64,
    permit: &RepairPermit,
    call: impl Future<Output = Result<T, BlobError>>,
) -> Result<T, BlobError> {
    let slowest = (permit.bytes_per_second / 2).clamp(MIN_ASSUMED_RATE, MAX_ASSUMED_RATE);
    let limit = BASE_TIMEOUT + Duration::from_secs(size / slowest);
    timeout(limit, call).await.unwrap_or_else(|_| {
        Err(BlobError::Unreachable { server_id, cause: format!("it did not finish within {} s", limit.as_secs()) })
    })
}

/// The server that caused the error; id 0 if there is none.
fn failed_server(error: &BlobError) -> ServerId {
    match error {
        BlobError::Unreachable { server_id, .. }
        | BlobError::Missing { server_id }
        | BlobError::Corrupt { server_id }
        | BlobError::Full { server_id }
        | BlobError::Unwritable { server_id, .. }
        | BlobError::Refused { server_id, .. } => *server_id,
        BlobError::BodyBroken(_) => ServerId(0),
    }
}

/// The copy that a slot adds to the record, if any.
fn new_copy_of(slot: &ReplicaSlot) -> Option<(ServerId, CopyId)> {
    match slot {
        ReplicaSlot::Made(receipt) => Some((receipt.server_id, receipt.copy_id)),
        ReplicaSlot::Kept(_) => None,
    }
}
