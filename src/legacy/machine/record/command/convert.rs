use super::super::Record;
use super::super::scalar::*;
use super::*;
use crate::machine::command::{
    FileRef, LockProof, NewContent, Operation, PathRef, Policy, Precondition, Proposal, Receipt, Stamped,
};
use crate::machine::{
    BlobId, ClusterId, ClusterTime, Command, CopyId, Epoch, Fault, Fence, FileId, Incarnation, ServerId, ServerUuid,
    UserId, Version, WallTime,
};

pub(crate) fn decode_entry(bytes: &[u8]) -> Result<Stamped, Fault> {
    let fields = need(bytes.strip_prefix(&[super::super::ENVELOPE]), "envelope")?;
    let wire = <StampedWire as prost::Message>::decode(fields).map_err(|_| bad("log entry"))?;
    let proposal = need(wire.proposal, "proposal")?;
    let operation = proposal.operation.map(|operation| {
        Ok::<_, Fault>(Operation {
            user: UserId(operation.user),
            id: operation.id,
            fingerprint: read_digest(&operation.fingerprint, "fingerprint")?,
        })
    });
    let command = proposal.command.ok_or_else(|| Fault("it is part of a restore, or of an unknown kind".to_owned()))?;
    let proposal = Proposal { operation: operation.transpose()?, command: command_from_wire(command)? };
    Ok(Stamped { at: ClusterTime(wire.at), wall: WallTime(wire.wall), proposal })
}

fn read_path_ref(wire: Option<PathRefWire>) -> Result<PathRef, Fault> {
    let wire = need(wire, "path")?;
    Ok(PathRef { owner: wire.owner, path: read_path(&wire.path)? })
}

fn read_file_ref(wire: Option<FileRefWire>) -> Result<FileRef, Fault> {
    Ok(match need(wire.and_then(|wire| wire.kind), "file")? {
        FileRefKind::Id(id) => FileRef::Id(FileId(id)),
        FileRefKind::Path(at) => FileRef::Path(read_path_ref(Some(at))?),
    })
}

fn read_lock_proof(wire: LockProofWire) -> Result<LockProof, Fault> {
    Ok(LockProof { fence: Fence(wire.fence), mac_hash: read_digest(&wire.mac_hash, "token hash")? })
}

fn read_precondition(wire: PreconditionWire) -> Precondition {
    if wire.exists {
        Precondition::Exists
    } else {
        let etags = wire.one_of.into_iter().map(|etag| (FileId(etag.file_id), Version(etag.version)));
        Precondition::OneOf(etags.collect())
    }
}

pub(super) fn read_receipt(wire: &ReceiptWire) -> Result<Receipt, Fault> {
    Ok(Receipt {
        server_id: ServerId(wire.server_id),
        epoch: Epoch(wire.epoch),
        copy_id: CopyId(read_wide(&wire.copy_id, "copy id")?),
        received_at: ClusterTime(wire.received_at),
    })
}

pub(super) fn read_content(wire: Option<NewContentWire>) -> Result<NewContent, Fault> {
    let wire = need(wire, "content")?;
    Ok(NewContent {
        blob_id: BlobId(read_wide(&wire.blob_id, "blob id")?),
        size: wire.size,
        sha256: read_digest(&wire.sha256, "SHA-256")?,
        content_type: wire.content_type,
        receipts: wire.receipts.iter().map(read_receipt).collect::<Result<_, Fault>>()?,
    })
}

fn command_from_wire(wire: CommandWire) -> Result<Command, Fault> {
    Ok(match wire {
        CommandWire::Bootstrap(w) => Command::Bootstrap {
            cluster_id: ClusterId(read_wide(&w.cluster_id, "cluster id")?),
            name: w.name,
            policy: Policy::from_wire(need(w.policy, "policy")?)?,
        },
        CommandWire::SetPolicy(w) => Command::SetPolicy { policy: Policy::from_wire(w)? },
        CommandWire::Signup(w) => Command::Signup { username: w.username, password_hash: w.password_hash },
        CommandWire::OpenSession(w) => {
            Command::OpenSession { user: UserId(w.user), token_hash: read_digest(&w.token_hash, "token hash")? }
        }
        CommandWire::CloseSession(w) => Command::CloseSession { token_hash: read_digest(&w.token_hash, "token hash")? },
        CommandWire::Mkdir(w) => Command::Mkdir { user: UserId(w.user), at: read_path_ref(w.at)? },
        CommandWire::Write(w) => {
            Command::Write { user: UserId(w.user), at: read_path_ref(w.at)?, content: read_content(w.content)? }
        }
        CommandWire::Update(w) => Command::Update {
            user: UserId(w.user),
            file: read_file_ref(w.file)?,
            content: read_content(w.content)?,
            precondition: w.precondition.map(read_precondition),
            lock: w.lock.map(read_lock_proof).transpose()?,
        },
        CommandWire::Move(w) => Command::Move {
            user: UserId(w.user),
            from: read_file_ref(w.from)?,
            to: read_path_ref(w.to)?,
            lock: w.lock.map(read_lock_proof).transpose()?,
        },
        CommandWire::Delete(w) => Command::Delete {
            user: UserId(w.user),
            file: read_file_ref(w.file)?,
            recursive: w.recursive,
            precondition: w.precondition.map(read_precondition),
            lock: w.lock.map(read_lock_proof).transpose()?,
        },
        CommandWire::Share(w) => Command::Share {
            user: UserId(w.user),
            file: read_file_ref(w.file)?,
            with: w.with,
            permission: read_permission(w.permission)?,
        },
        CommandWire::Unshare(w) => {
            Command::Unshare { user: UserId(w.user), file: read_file_ref(w.file)?, with: w.with }
        }
        CommandWire::Lock(w) => Command::Lock {
            user: UserId(w.user),
            file: read_file_ref(w.file)?,
            ttl_ms: w.ttl_ms,
            mac_hash: read_digest(&w.mac_hash, "token hash")?,
        },
        CommandWire::Renew(w) => {
            Command::Renew { user: UserId(w.user), lock: read_lock_proof(need(w.lock, "lock")?)?, ttl_ms: w.ttl_ms }
        }
        CommandWire::Unlock(w) => {
            Command::Unlock { user: UserId(w.user), lock: read_lock_proof(need(w.lock, "lock")?)? }
        }
        CommandWire::Expire(w) => Command::Expire { limit: w.limit },
        CommandWire::Reap(w) => Command::Reap { limit: w.limit },
        CommandWire::RegisterServer(w) => Command::RegisterServer {
            uuid: ServerUuid(read_wide(&w.uuid, "server UUID")?),
            url: w.url,
            zone: w.zone,
            capacity: w.capacity,
            last: w.last.map(|bytes| read_wide(&bytes, "incarnation").map(Incarnation)).transpose()?,
            next: w.next.map(|bytes| read_wide(&bytes, "incarnation").map(Incarnation)).transpose()?,
        },
        CommandWire::ServerDown(w) => Command::ServerDown { server_id: ServerId(w.server_id), epoch: Epoch(w.epoch) },
        CommandWire::ServerFull(w) => {
            Command::ServerFull { server_id: ServerId(w.server_id), epoch: Epoch(w.epoch), full: w.full }
        }
        CommandWire::Rehome(w) => upkeep::read_rehome(w)?,
        CommandWire::Condemn(w) => Command::Condemn { copies: upkeep::read_copies(w)? },
        CommandWire::Deleted(w) => Command::Deleted { copies: upkeep::read_copies(w)? },
        CommandWire::Report(w) => Command::Report { copies: upkeep::read_copies(w)? },
        CommandWire::Drain(w) => Command::Drain { server_id: upkeep::read_server_id(&w) },
        CommandWire::Undrain(w) => Command::Undrain { server_id: upkeep::read_server_id(&w) },
        CommandWire::RemoveServer(w) => Command::RemoveServer { server_id: upkeep::read_server_id(&w) },
        CommandWire::StartSweep(w) => Command::StartSweep { kind: upkeep::read_kind(&w)? },
        CommandWire::StopSweep(w) => Command::StopSweep { kind: upkeep::read_kind(&w)? },
        CommandWire::AdvanceSweep(w) => upkeep::read_advance(w)?,
        CommandWire::Hold(w) => backup::read_hold(&w)?,
        CommandWire::Release(w) => backup::read_release(&w)?,
    })
}
