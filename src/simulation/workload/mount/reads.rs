//! Reads that are compared with the model. No change may be in flight, but compaction may be.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use http::Method;
use serde::de::DeserializeOwned;
use tokio::time::sleep;

use super::call::MountFileName;
use super::model::MountModel;
use crate::workload::actor::ClientActor;
use crate::workload::audit::LIVENESS_BOUND;
use crate::workload::request::WorkloadRequest;
use crate::world;
use ringmaster_platform::hashing::sha256;
use ringmaster_protocol::api::EntryInfo;
use ringmaster_protocol::fs::{InodeKindName, InodeList};

/// The query that names each file and the draft, with its bytes.
fn contents(model: &MountModel) -> Vec<(String, &[u8])> {
    let files = model.files.values().map(|file| (format!("file_id={}", file.id), &file.bytes[..]));
    files.chain(model.draft.iter().map(|draft| (format!("draft={}", draft.id), &draft.bytes[..]))).collect()
}

/// False if no attempt got a response.
async fn read(
    actor: &mut ClientActor,
    name: &str,
    bytes: &[u8],
    range: Range<usize>,
    attempts: u32,
) -> anyhow::Result<bool> {
    let request =
        WorkloadRequest::new(Method::GET, format!("/fs/read?{name}&offset={}&length={}", range.start, range.len()));
    let Some(reply) = actor.send_until_decided(&request, attempts).await else { return Ok(false) };
    let found = reply.map_err(|code| anyhow!("{} is refused with {code:?}", request.uri))?.body;
    let expected = &bytes[range.start..range.end.min(bytes.len())];
    let same = found.iter().zip(expected).take_while(|(found, expected)| found == expected).count();
    ensure!(found == expected, "{} differs after {same} of {} bytes", request.uri, expected.len());
    actor.ledger().count("read inode", "done");
    Ok(true)
}

/// Reads a random range during the faults.
pub(super) async fn sample(actor: &mut ClientActor, model: &MountModel) -> anyhow::Result<()> {
    let Some((name, bytes)) = actor.random.choice(contents(model)) else { return Ok(()) };
    let start = actor.random.usize(..=bytes.len());
    let end = start + actor.random.usize(1..=bytes.len() + 1);
    read(actor, &name, bytes, start..end, 1).await.map(drop)
}

async fn get<T: DeserializeOwned>(actor: &mut ClientActor, uri: String) -> anyhow::Result<T> {
    let body = actor.send_unrecorded(WorkloadRequest::new(Method::GET, uri.clone())).await;
    serde_json::from_slice(&body.map_err(|code| anyhow!("{uri} is refused with {code:?}"))?).context(uri)
}

/// After the faults, lists and reads everything, before and after compaction.
pub(super) async fn audit(actor: &mut ClientActor, model: &MountModel, names: &[MountFileName]) -> anyhow::Result<()> {
    for parent in names.chunk_by(|one, next| one.parent == next.parent).map(|names| names[0].parent) {
        let InodeList { mut inodes, .. } = get(actor, format!("/fs/list?file_id={parent}")).await?;
        inodes.retain(|inode| inode.posix.kind == InodeKindName::File);
        let files = model.files.iter().filter(|(at, _)| at.parent == parent);
        let expected: Vec<_> = files.clone().map(|(at, _)| at.name).collect();
        ensure!(inodes.iter().map(|it| &it.name).eq(&expected), "{inodes:?} are listed instead of {expected:?}");
        files.zip(&inodes).try_for_each(|((_, file), inode)| file.compare(inode))?;
    }
    if actor.may_be_unreadable() {
        return Ok(());
    }
    read_all(actor, model).await?;
    // Compaction doubles its wait after each failure, so it may wait as long again as the faults have lasted.
    let deadline = 2 * world::now() + LIVENESS_BOUND;
    for (at, file) in &model.files {
        let digest = loop {
            if let Some(digest) = get::<EntryInfo>(actor, format!("/stat?file_id={}", file.id)).await?.sha256 {
                break digest;
            }
            ensure!(world::now() < deadline, "{} gets no digest", at.path());
            sleep(Duration::from_millis(500)).await;
        };
        ensure!(digest == sha256(&file.bytes).to_string(), "{} has the wrong digest", at.path());
    }
    read_all(actor, model).await
}

async fn read_all(actor: &mut ClientActor, model: &MountModel) -> anyhow::Result<()> {
    for (name, bytes) in contents(model) {
        actor.deadline = world::now() + LIVENESS_BOUND;
        ensure!(read(actor, &name, bytes, 0..bytes.len() + 1, u32::MAX).await?, "{name} stays unreadable");
    }
    Ok(())
}
