//! The steps of `ringmaster restore`, into a new cluster of another shape, without faults.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use fastrand::Rng;

use super::take::FOLDER;
use crate::cluster::{SimCluster, happens_within};
use crate::disk::SimDisk;
use crate::machine::START_MS;
use crate::scenario::{Scenario, ScenarioStorage, WEEK, one_of};
use ringmaster_backup::{BackupFolder, BackupIndex, each_node, unused_contents};
use ringmaster_client::{ClientTimeouts, DirectoryClient as Client, UploadSource, restored_row};
use ringmaster_domain::restored::{self, BackupRow};
use ringmaster_domain::{ContentId, Sha256, Table, TokenId, query};
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::fs;
use ringmaster_protocol::join::JoinToken;
use ringmaster_protocol::restore::{EncodedRow, RestoreDoneRequest, RestoreRowsRequest};
use ringmaster_protocol::safe_mode::SafeModeChange;
use ringmaster_trust::{CertificateAuthority, MemberCredentials, MemberIdentity};

/// Everything that a restore sends.
struct RestorePayload {
    digest: Sha256,
    taken_at: u64,
    /// Each content with its row and its bytes.
    contents: Vec<(ContentId, Vec<u8>, Vec<u8>)>,
    rows: Vec<EncodedRow>,
    done: RestoreDoneRequest,
}

/// Restores the newest backup on `disk`, and logs the administrator in.
pub(super) async fn restore(old: &Scenario, disk: &SimDisk, random: &mut Rng) -> anyhow::Result<Arc<SimCluster>> {
    let backup = disk.inspect(read)?;
    // A new `serve` has one copy, whatever the backup's policy says.
    let copies = one_of(random, [1, 1, 2, old.storage.copies]);
    let scenario = Scenario {
        nodes: one_of(random, [1, 1, 3]),
        zones: one_of(random, [1, 1, 2]),
        storage: ScenarioStorage { copies, min_copies: 1, ..old.storage },
        has_faults: false,
        ..old.clone()
    };
    let cluster = SimCluster::form(scenario, random.fork());
    let ca = CertificateAuthority::new(&cluster.secret)?;
    add_machines(&cluster, random.usize(1..=2), random).await?;

    let urls = cluster.nodes().iter().map(|node| node.member().peer.as_str().parse().expect("a URL")).collect();
    let batch_rows = random.usize(3..=50);
    let sending = async move {
        let credentials = MemberCredentials::issued(&ca, MemberIdentity::Operator, &SharedClock::system())?;
        send(&Client::of_member(urls, credentials, ClientTimeouts::default())?, backup, batch_rows).await
    };
    cluster.admin.run(sending).await.context("the command has panicked")??;
    cluster.log_in().await.context("cannot log in with the restored password")?;
    Ok(cluster)
}

/// Adds the machines that the restored policy needs, and leaves the safe mode that restored lifecycle rules cause.
pub(super) async fn complete(cluster: &SimCluster, random: &mut Rng) -> anyhow::Result<()> {
    let copies = cluster.as_admin(|client| async move {
        let seen = client.safe_mode().await?;
        if seen.on {
            client.set_safe_mode(&SafeModeChange::off(&seen)).await?;
        }
        anyhow::Ok(client.full_policy().await?.base.copies as usize)
    });
    let machines: BTreeSet<_> = cluster.servers().iter().map(|server| server.chassis().address).collect();
    add_machines(cluster, copies.await?.saturating_sub(machines.len()), random).await
}

async fn add_machines(cluster: &SimCluster, count: usize, random: &mut Rng) -> anyhow::Result<()> {
    let ca = CertificateAuthority::new(&cluster.secret)?;
    let ends_ms = START_MS + WEEK.as_millis() as u64;
    for _ in 0..count {
        let token = JoinToken { authority: ca.public(), id: TokenId(random.u128(..)), ends_ms, replaces: None };
        cluster.new_server(token.sign(&cluster.secret), one_of(random, [1, 1, 2])).start();
    }
    let are_admitted = || cluster.servers().iter().all(|server| server.id().is_some());
    ensure!(happens_within(Duration::from_secs(30), are_admitted).await, "the new file servers are not admitted");
    Ok(())
}

async fn send(client: &Client, backup: RestorePayload, batch_rows: usize) -> anyhow::Result<()> {
    let RestorePayload { digest, taken_at, contents, rows, done } = backup;
    for (content_id, row, bytes) in contents {
        client
            .restore_content(&digest, content_id, &row, UploadSource::bytes(bytes))
            .await
            .context("cannot send a content")?;
    }
    for rows in rows.chunks(batch_rows) {
        let rows = RestoreRowsRequest { backup: digest.to_string(), rows: rows.to_vec(), taken_at };
        client.restore_rows(&rows).await.context("cannot send rows")?;
    }
    client.restore_done(&done).await.context("cannot finish the restore")
}

fn read() -> anyhow::Result<RestorePayload> {
    let folder = BackupFolder::open(Path::new(FOLDER))?;
    let index = BackupIndex::open(&folder.latest()?)?;
    let unused = unused_contents(&index, |_, _| false)?;
    let mut contents = Vec::new();
    index.each(Table::Contents, |key, value| {
        if let Some((content_id, blobs)) = restored::blobs(&index, key, value)?.filter(|(id, _)| !unused.contains(id)) {
            let parts = blobs.into_iter().map(|blob| fs::read(folder.blob_path(blob)));
            contents.push((content_id, value.to_vec(), parts.collect::<Result<Vec<_>, _>>()?.concat()));
        }
        Ok(())
    })?;
    let mut done = RestoreDoneRequest {
        backup: index.sha256.to_string(),
        contents: contents.len() as u64,
        entries: 0,
        users: 0,
        grants: 0,
        versions: 0,
        trash: 0,
        retentions: 0,
        properties: 0,
        keys: 0,
        groups: 0,
    };
    let mut rows = Vec::new();
    each_node(&index, &unused, |key, value| {
        done.contents += 1;
        rows.push(restored_row(Table::Contents.name(), key, value));
        Ok(())
    })?;
    // Access keys are left out, as they are without `--old-secret-file`.
    for table in restored::TABLES.into_iter().filter(|table| *table != Table::AccessKeys) {
        index.each(table, |key, value| {
            match restored::decode_row(table, key, value)? {
                BackupRow::Content(..) | BackupRow::Left => return Ok(()),
                BackupRow::Entry(_) => done.entries += 1,
                BackupRow::User(_) => done.users += 1,
                BackupRow::Group(..) => done.groups += 1,
                BackupRow::Grant(..) => done.grants += 1,
                BackupRow::Version(..) => done.versions += 1,
                BackupRow::Trash(..) => done.trash += 1,
                BackupRow::Retention(..) => done.retentions += 1,
                BackupRow::Property(..) => done.properties += 1,
                piece => done.retentions += u64::from(piece.is_of_buckets()),
            }
            rows.push(restored_row(table.name(), key, value));
            Ok(())
        })?;
    }
    Ok(RestorePayload { digest: index.sha256, taken_at: query::cluster_time(&index)?.0, contents, rows, done })
}
