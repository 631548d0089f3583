//! Repairs one extent: verifies reusable copies, creates the missing ones, and updates the record.

use std::time::Duration;

use bytes::BytesMut;
use futures_util::TryStreamExt;
use tokio::time::{Instant, timeout};

use super::assess::Assessor;
use super::commit::{Committed, Committer};
use super::limits::{Limits, Place, Urgency};
use crate::health::monitor::address;
use crate::hooks::{Bug, RarePath, tuned, tuned_delay};
use crate::node::App;
use ringmaster_client::blobs::{BlobError, Blobs, CopyOrder, ServerAddress, StoredCopy};
use ringmaster_domain::plan::{ClusterView, ExtentRepair, OwedExtent};
use ringmaster_domain::terms::{NewHome, Receipt, Slot};
use ringmaster_domain::{Command, CopyAt, CopyId, Proposal, ServerId, command};
use ringmaster_protocol::batch::{BatchedCopy, small_copy_bytes};

/// The part of the timeout of a copy or verification that does not depend on size.
const BASE: Duration = Duration::from_secs(20);
/// The bounds of the rate, in bytes per second, from which the size-dependent part of the timeout is computed.
const SLOWEST_BYTES_PER_SECOND: u64 = 4 * 1024 * 1024;
const SLOWEST_PACE: u64 = 64 * 1024;
/// Older receipts are renewed before the commit, which may itself be delayed.
const FRESH: Duration = Duration::from_secs(60);
/// How long after a server's return the repair waits for it to become able to verify copies.
const SETTLING_MS: u64 = 60_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Repaired {
    /// The extent has its new copies, or needs none.
    Done,
    /// The repair failed or was partial; the next round retries.
    Not,
}

/// Repairs one extent, using components that all workers share.
#[derive(Clone)]
pub(super) struct Worker {
    pub(super) node: App,
    pub(super) limits: Limits,
    pub(super) looker: Assessor,
    pub(super) committer: Committer,
}

/// The copies verified and created so far in one repair.
#[derive(Default)]
struct Found {
    /// Receipts of good copies that the record may reference.
    receipts: Vec<Receipt>,
    /// Copies created by this repair, which are unreferenced until the commit.
    made: Vec<CopyAt>,
    /// Servers whose recorded copy is damaged or missing, and can be replaced in place.
    bad: Vec<ServerId>,
    /// The servers in `bad` whose copy fails its checksums, but may still have good chunks.
    damaged: Vec<ServerId>,
    /// Copies that pass their own checksums but do not match the blob. Their servers replace them only when told to.
    wrong: Vec<CopyId>,
    /// Servers whose copies were read in full and matched the digest while a new copy was made.
    read: Vec<ServerId>,
    /// A server that has just returned could not verify its copy yet.
    unsettled: bool,
}

impl Worker {
    pub(super) async fn run(self, candidate: OwedExtent) -> Repaired {
        match self.mend(&candidate).await {
            Ok(mended) => mended,
            Err(error) => {
                tracing::warn!(extent = %candidate.at, %error, "cannot check an extent: it is left for the next round");
                Repaired::Not
            }
        }
    }

    async fn mend(&self, candidate: &OwedExtent) -> anyhow::Result<Repaired> {
        let Some((scene, mend)) = self.looker.needs(candidate.clone()).await? else {
            // Nothing can be done now, but the extent may still need repair.
            return Ok(if candidate.goal.is_some() { Repaired::Done } else { Repaired::Not });
        };

        let began = Instant::now();
        let mut found = Found::default();
        self.verify(&scene, &mend, &mut found).await;
        if found.unsettled && mend.counted > 0 {
            return Ok(Repaired::Not);
        }
        if mend.counted == 0 && found.receipts.is_empty() {
            self.merge_damaged(&scene, &mend, &mut found).await;
        }
        let complete = self.copy(&scene, &mend, &mut found).await?;
        if began.elapsed() > tuned_delay("age of a fresh receipt", FRESH, 500..=10_000) {
            self.renew(&scene, &mend, &mut found).await;
        }
        let Some(change) = mend.settle(&found.receipts) else {
            self.condemn(found.made).await?;
            return Ok(Repaired::Not);
        };
        if !Bug::KeptCopiesNotVerified.is_injected() && !self.verify_kept(&scene, &mend, &change, &found.read).await? {
            self.condemn(found.made).await?;
            return Ok(Repaired::Not);
        }
        let named: Vec<_> = change.slots.iter().filter_map(made_at).collect();
        match self.committer.commit(change, urgency(&mend)).await {
            Committed::Done => {
                if mend.is_move() { RarePath::ExtentMoved } else { RarePath::ExtentRepaired }.reached();
                self.node.progress.mended.inc();
                found.made.retain(|copy| !named.contains(&(copy.server_id, copy.copy_id)));
                self.condemn(found.made).await?;
                Ok(if complete { Repaired::Done } else { Repaired::Not })
            }
            refused => {
                tracing::debug!(extent = %mend.at, ?refused, "an extent changed while it was being repaired");
                self.condemn(found.made).await?;
                Ok(Repaired::Not)
            }
        }
    }

    /// Verifies the copies on servers that have returned.
    async fn verify(&self, scene: &ClusterView, mend: &ExtentRepair, found: &mut Found) {
        for (server_id, copy_id) in &mend.verify {
            let Some(at) = scene.servers.get(server_id).map(address) else { continue };
            let place = self.limits.place(urgency(mend), &[*server_id]).await;
            let verified = match self.verify_one(mend, &at, *copy_id, &place).await {
                // Another copy may be there: an earlier repair's, whose commit was lost.
                Err(BlobError::Missing { .. }) => self.adopt(mend, &at, &place).await,
                answer => answer,
            };
            match verified {
                Ok(copy) if copy.sha256 == mend.sha256 && copy.size == mend.size => {
                    RarePath::CopyVerifiedInPlace.reached();
                    self.node.progress.verified.inc();
                    found.receipts.push(self.receipt(&copy));
                }
                Ok(copy) => {
                    found.bad.push(*server_id);
                    found.wrong.push(copy.copy_id);
                }
                Err(error @ (BlobError::Missing { .. } | BlobError::Corrupt { .. })) => {
                    tracing::info!(
                        extent = %mend.at,
                        blob_id = %mend.blob_id,
                        %error,
                        "a copy that was a candidate for reuse is damaged or missing"
                    );
                    found.bad.push(*server_id);
                    found.damaged.extend(matches!(error, BlobError::Corrupt { .. }).then_some(*server_id));
                }
                Err(error) => {
                    self.note(mend, "verified", &error);
                    let now = self.node.handle().cluster_time();
                    let settling_ms = tuned("settling time of a server", SETTLING_MS, 2_000..=15_000);
                    found.unsettled |= scene.servers[server_id].changed_at.plus_ms(settling_ms) > now;
                }
            }
        }
    }

    /// Whether every copy that `change` keeps in place of a dropped one is good. A bad one is reported.
    async fn verify_kept(
        &self,
        scene: &ClusterView,
        mend: &ExtentRepair,
        change: &NewHome,
        read: &[ServerId],
    ) -> anyhow::Result<bool> {
        for (server_id, copy_id) in mend.relied_on(change).into_iter().filter(|(id, _)| !read.contains(id)) {
            let Some(at) = scene.servers.get(&server_id).map(address) else { return Ok(false) };
            let place = self.limits.place(urgency(mend), &[server_id]).await;
            let error = match self.verify_one(mend, &at, copy_id, &place).await {
                Ok(copy) if (copy.size, copy.sha256) == (mend.size, mend.sha256) => continue,
                Ok(_) => BlobError::Corrupt { server_id },
                Err(error) => error,
            };
            self.note(mend, "verified", &error);
            self.report(mend, server_id, &error).await?;
            return Ok(false);
        }
        Ok(true)
    }

    /// Makes one good copy out of two damaged ones: a server that replaces its copy keeps its own chunks where the source's are
    /// bad. It changes nothing unless the result has the extent's SHA-256.
    async fn merge_damaged(&self, scene: &ClusterView, mend: &ExtentRepair, found: &mut Found) {
        let damaged: Vec<_> = found.damaged.iter().filter_map(|id| scene.servers.get(id).map(address)).collect();
        for to in damaged.iter().filter(|to| scene.can_replace(to.server_id)) {
            for from in damaged.iter().filter(|from| from.server_id != to.server_id) {
                match self.copy_one(mend, to, from.clone(), &[]).await {
                    Ok(copy) => {
                        RarePath::DamagedCopiesMerged.reached();
                        // The copy is not listed in `created`, which is condemned if the commit fails: it is the only
                        // good copy, and the next round adopts it.
                        found.receipts.push(self.receipt(&copy));
                        found.bad.retain(|id| *id != copy.server_id);
                        return;
                    }
                    Err(error) => self.note(mend, "merged from two damaged copies", &error),
                }
            }
        }
    }

    /// Creates the missing copies. Returns whether all were created.
    async fn copy(&self, scene: &ClusterView, mend: &ExtentRepair, found: &mut Found) -> anyhow::Result<bool> {
        let mut missing = mend.still_missing(scene, &found.receipts);
        let in_place = found.bad.iter().copied().filter(|id| scene.can_replace(*id));
        let targets: Vec<ServerId> = in_place.chain(mend.targets.iter().copied()).collect();
        let verified = found.receipts.iter().map(|receipt| receipt.server_id);
        let mut sources: Vec<ServerId> = verified.chain(mend.sources.iter().copied()).collect();
        sources.retain(|id| !found.bad.contains(id));
        let mut targets = targets.into_iter();
        while missing > 0 {
            let Some(target) = targets.next() else { return Ok(false) };
            let Some(to) = scene.servers.get(&target).map(address) else { continue };
            let mut own_disk = mend.has_released_copy(target).then_some(target);
            while let Some(source) = own_disk.take().or_else(|| sources.iter().copied().find(|id| *id != target)) {
                let Some(from) = scene.servers.get(&source).map(address) else { break };
                match self.copy_one(mend, &to, from, &found.wrong).await {
                    Ok(copy) => {
                        found.receipts.push(self.receipt(&copy));
                        let (server_id, copy_id) = (copy.server_id, copy.copy_id);
                        found.made.push(CopyAt { server_id, blob_id: mend.blob_id, copy_id });
                        found.read.push(source);
                        if source == target {
                            self.node.counters.adopted.inc();
                        }
                        missing -= 1;
                        break;
                    }
                    Err(error) if source == target => self.note(mend, "rebuilt from a released copy", &error),
                    Err(error) => {
                        self.note(mend, "copied", &error);
                        if blamed(&error) != source {
                            break;
                        }
                        // The source failed, so try another.
                        sources.retain(|id| *id != source);
                        self.report(mend, source, &error).await?;
                    }
                }
            }
        }
        Ok(true)
    }

    /// The client for copying. File servers reserve time for last copies, unless the operator has fixed the rate.
    fn blobs(&self, mend: &ExtentRepair) -> &dyn Blobs {
        let is_reserved = urgency(mend).is_last_copy() && !self.node.settings.replication.limits_idle_servers;
        if is_reserved { &*self.node.last_copy_blobs } else { &*self.node.repair_blobs }
    }

    async fn copy_one(
        &self,
        mend: &ExtentRepair,
        to: &ServerAddress,
        source: ServerAddress,
        wrong: &[CopyId],
    ) -> Result<StoredCopy, BlobError> {
        // Only an individual copy request can replace a damaged or garbage copy; a batch cannot.
        let is_free = mend.listed_at(to.server_id).is_empty() && mend.copy_at(to.server_id).is_none();
        let is_batched = is_free && (1..=small_copy_bytes()).contains(&mend.size);
        let mut servers = vec![to.server_id, source.server_id];
        servers.dedup();
        let place = if is_batched {
            self.limits.place_in_batch(urgency(mend), &servers).await
        } else {
            self.limits.place(urgency(mend), &servers).await
        };
        let mut order = CopyOrder {
            blob_id: mend.blob_id,
            copy_id: CopyId(self.node.clock.random_u128()),
            source,
            size: mend.size,
            sha256: mend.sha256,
            bytes_per_second: Some(place.bytes_per_second),
            replaces: [mend.listed_at(to.server_id), wrong].concat(),
        };
        let mut copied = if is_batched {
            self.carry(mend, to, &order, &place).await
        } else {
            in_time(to.server_id, mend.size, &place, self.blobs(mend).copy(to, order.clone())).await
        };
        if let Err(BlobError::Refused { .. }) = copied
            && mend.copy_at(to.server_id).is_none()
            && let Ok(there) = self.node.blobs.head(to, mend.blob_id).await
        {
            // The server has an unreferenced copy from a failed upload or an uncommitted repair. Replace it instead of
            // adopting it, because its creator may still delete it by id.
            order.replaces.push(there.copy_id);
            copied = in_time(to.server_id, mend.size, &place, self.blobs(mend).copy(to, order)).await;
        }
        if copied.is_ok() {
            self.node.progress.copied(mend.size);
        }
        copied
    }

    /// Relays a small copy through this node, which batches the copies per server. An individual copy request would
    /// cost several times as much as the data.
    async fn carry(
        &self,
        mend: &ExtentRepair,
        to: &ServerAddress,
        order: &CopyOrder,
        place: &Place,
    ) -> Result<StoredCopy, BlobError> {
        let CopyOrder { blob_id, copy_id, ref source, size, sha256, .. } = *order;
        let read = async { self.blobs(mend).get(source, blob_id, Some(0..size)).await?.body.try_collect().await };
        let bytes: BytesMut = in_time(source.server_id, size, place, read).await?;
        if ringmaster_platform::hashing::sha256(&bytes) != sha256 {
            return Err(BlobError::Corrupt { server_id: source.server_id });
        }
        let put = self.blobs(mend).put_small(to, BatchedCopy { blob_id, copy_id, bytes: bytes.freeze() });
        let copy = in_time(to.server_id, size, place, put).await?;
        // The digest is that of the stored bytes. A mismatching copy stays unreferenced, and the next inventory finds
        // it.
        if copy.sha256 == sha256 { Ok(copy) } else { Err(BlobError::Corrupt { server_id: to.server_id }) }
    }

    async fn verify_one(
        &self,
        mend: &ExtentRepair,
        at: &ServerAddress,
        copy_id: CopyId,
        place: &Place,
    ) -> Result<StoredCopy, BlobError> {
        let call = self.node.blobs.verify(at, mend.blob_id, copy_id, mend.size, Some(place.bytes_per_second));
        in_time(at.server_id, mend.size, place, call).await
    }

    /// Renews the receipts, and drops those whose copy the server does not confirm.
    async fn renew(&self, scene: &ClusterView, mend: &ExtentRepair, found: &mut Found) {
        let mut renewed = Vec::with_capacity(found.receipts.len());
        for receipt in &found.receipts {
            let Some(at) = scene.servers.get(&receipt.server_id).map(address) else { continue };
            match self.node.blobs.head(&at, mend.blob_id).await {
                Ok(copy) if copy.copy_id == receipt.copy_id => renewed.push(self.receipt(&copy)),
                Ok(_) => {}
                Err(error) => self.note(mend, "verified again", &error),
            }
        }
        found.receipts = renewed;
    }

    /// Verifies whichever copy the server has, provided that it matches the blob and is not garbage.
    async fn adopt(&self, mend: &ExtentRepair, at: &ServerAddress, place: &Place) -> Result<StoredCopy, BlobError> {
        let copy = self.node.blobs.head(at, mend.blob_id).await?;
        let listed = mend.listed_at(at.server_id).contains(&copy.copy_id);
        if listed || (copy.size, copy.sha256) != (mend.size, mend.sha256) {
            return Err(BlobError::Missing { server_id: at.server_id });
        }
        self.verify_one(mend, at, copy.copy_id, place).await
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

    fn note(&self, mend: &ExtentRepair, what: &str, error: &BlobError) {
        self.node.note_blob_error(error);
        self.node.progress.failed.inc();
        tracing::info!(extent = %mend.at, blob_id = %mend.blob_id, %error, "the extent could not be {what}");
    }

    /// Reports the source's copy if `error` shows that it is damaged or missing.
    async fn report(&self, mend: &ExtentRepair, source: ServerId, error: &BlobError) -> anyhow::Result<()> {
        let bad = matches!(error, BlobError::Missing { .. } | BlobError::Corrupt { .. });
        let Some(copy_id) = mend.copy_at(source).filter(|_| bad) else { return Ok(()) };
        let copy = CopyAt { server_id: source, blob_id: mend.blob_id, copy_id };
        self.node.report_copies(&[copy]).await.map_err(|error| anyhow::anyhow!("{error:?}"))?;
        Ok(())
    }

    /// Marks copies that were created but not committed as garbage.
    async fn condemn(&self, made: Vec<CopyAt>) -> anyhow::Result<()> {
        if made.is_empty() {
            return Ok(());
        }
        self.propose(Command::Condemn(command::Condemn { copies: made })).await
    }

    async fn propose(&self, command: Command) -> anyhow::Result<()> {
        match self.node.handle().propose(Proposal::new(command)).await? {
            Ok(_) => Ok(()),
            Err(rejection) => anyhow::bail!("refused: {}", rejection.detail),
        }
    }
}

const fn urgency(mend: &ExtentRepair) -> Urgency {
    Urgency { is_move: mend.is_move(), counted: mend.counted, size: mend.size }
}

/// Runs a copy or verification with a timeout that allows for half of the permit's rate.
async fn in_time<T>(
    server_id: ServerId,
    size: u64,
    place: &Place,
    call: impl Future<Output = Result<T, BlobError>>,
) -> Result<T, BlobError> {
    let slowest = (place.bytes_per_second / 2).clamp(SLOWEST_PACE, SLOWEST_BYTES_PER_SECOND);
    let limit = BASE + Duration::from_secs(size / slowest);
    timeout(limit, call).await.unwrap_or_else(|_| {
        Err(BlobError::Unreachable { server_id, cause: format!("it did not finish within {} s", limit.as_secs()) })
    })
}

/// The server that caused the error; id 0 if there is none.
fn blamed(error: &BlobError) -> ServerId {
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
fn made_at(slot: &Slot) -> Option<(ServerId, CopyId)> {
    match slot {
        Slot::Made(receipt) => Some((receipt.server_id, receipt.copy_id)),
        Slot::Kept(_) => None,
    }
}
