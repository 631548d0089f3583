//! Generates every command, with arbitrary field values.

mod buckets;
mod history;
mod indexes;
mod lifecycle;
mod mounts;

use ringmaster_domain::rows::{FolderMetadata, LinkTerms, SecretRotation, SweepKind, UploadTerms, WrappedKey};
use ringmaster_domain::safe_mode::SafeModeReason;
use ringmaster_domain::terms::{NewContent, NewPiece, RestoredRow};
use ringmaster_domain::{
    ClusterId, ClusterTime, Command, HoldId, PublicKey, Schema, SecretId, ServerUuid, Sha256, Table, TokenId, Version,
    WallTime, command,
};

pub(crate) use self::indexes::{COMMAND_COUNT, command_index};
pub(crate) use self::lifecycle::bucket_with_rules;
pub(crate) use self::mounts::with_live_handles;
use crate::faults::source::Source;

fn kind(s: &mut Source<'_>) -> SweepKind {
    if s.flag() { SweepKind::Copies } else { SweepKind::Balance }
}

pub(crate) fn command(s: &mut Source<'_>) -> Command {
    match s.byte() as usize % COMMAND_COUNT {
        0 => command::Bootstrap { cluster_id: ClusterId(1), name: s.text(), policy: s.policy() }.into(),
        1 => command::SetPolicy(s.policy()).into(),
        2 => command::Signup { username: s.text(), password_hash: s.text() }.into(),
        3 => command::OpenSession { user: s.user(), token_hash: s.sha256() }.into(),
        4 => command::CloseSession { token_hash: s.sha256() }.into(),
        5 => command::Mkdir { user: s.user(), at: s.at(), keeps_nothing: false }.into(),
        6 => command::Write {
            user: s.user(),
            at: s.at(),
            content: s.content(),
            replace: s.replace(),
            locked: s.maybe(Source::new_lock),
        }
        .into(),
        7 => command::Update {
            user: s.user(),
            file: s.file_ref(),
            content: s.content(),
            precondition: s.precondition(),
            lock: s.lock_proof(),
        }
        .into(),
        8 => command::Move {
            lock: s.lock_proof(),
            break_locks: s.flag(),
            precondition: s.precondition(),
            replace: s.replace(),
            replace_directory: s.flag(),
            as_version: s.flag(),
            ..command::Move::new(s.user(), s.file_ref(), s.at())
        }
        .into(),
        9 => command::Delete {
            user: s.user(),
            file: s.file_ref(),
            recursive: s.flag(),
            precondition: s.precondition(),
            lock: s.lock_proof(),
            permanently: s.flag(),
            break_locks: s.flag(),
        }
        .into(),
        10 => {
            command::Share { user: s.user(), file: s.file_ref(), with: grantee(s), permission: s.permission() }.into()
        }
        11 => command::Unshare { user: s.user(), file: s.file_ref(), with: grantee(s) }.into(),
        12 => command::Lock { user: s.user(), file: s.file_ref(), lock: s.new_lock() }.into(),
        13 => command::Renew { user: s.user(), lock: s.proof(), ttl_ms: s.ttl() }.into(),
        14 => command::Unlock { user: s.user(), lock: s.proof() }.into(),
        15 => command::Expire { limit: s.small() }.into(),
        16 => command::Reap { limit: s.small(), unread_before: if s.one_in(4) { s.time() } else { ClusterTime(0) } }
            .into(),
        17 => registration(s).into(),
        93 => command::ChangePolicy { admin: s.user(), values: policy_values(s) }.into(),
        94 => command::RegisterOnMachine { server: registration(s), machine: s.text() }.into(),
        95 => command::SetMachine { server_id: s.server(), machine: s.text() }.into(),
        18 => {
            command::ServerDown { server_id: s.server(), epoch: s.epoch(), incarnation: s.maybe(Source::incarnation) }
                .into()
        }
        19 => command::ServerFull { server_id: s.server(), epoch: s.epoch(), full: s.flag() }.into(),
        20 => command::Rehome { changes: s.many(Source::placement_change) }.into(),
        21 => command::Condemn { copies: s.many(Source::copy) }.into(),
        22 => command::Deleted { copies: s.many(Source::copy) }.into(),
        23 => command::Report { copies: s.many(Source::copy) }.into(),
        128 => command::WriteOff { extents: s.many(Source::extent_at), grace_ms: s.number() }.into(),
        24 => command::Drain { server_id: s.server() }.into(),
        25 => command::Undrain { server_id: s.server() }.into(),
        26 => command::RemoveServer { server_id: s.server() }.into(),
        27 => command::StartSweep { kind: kind(s) }.into(),
        28 => command::StopSweep { kind: kind(s) }.into(),
        29 => command::AdvanceSweep {
            kind: kind(s),
            since: ClusterTime(s.number()),
            through: s.maybe(Source::extent_at),
            done: s.flag(),
            short: s.flag(),
            owed: s.many(Source::extent_at),
        }
        .into(),
        30 => command::Hold { hold_id: HoldId(s.pick(20).into()), ttl_ms: s.ttl(), renew: s.flag() }.into(),
        31 => command::Release { hold_id: HoldId(s.pick(20).into()) }.into(),
        32 => command::Restore { backup: s.sha256(), rows: s.many(garbage_row), taken_at: s.time() }.into(),
        33 => {
            let (backup, content_id) = (s.sha256(), s.content_id());
            command::RestoreContent { backup, content_id, row: bytes(s), content: s.content() }.into()
        }
        34 => {
            let (entries, users, grants) = (s.number(), s.number(), s.number());
            let (contents, versions, trash, retentions) = (s.number(), s.number(), s.number(), s.number());
            let (backup, properties, keys, groups) = (s.sha256(), s.number(), s.number(), s.number());
            command::RestoreDone {
                backup,
                entries,
                users,
                grants,
                contents,
                versions,
                trash,
                retentions,
                properties,
                keys,
                groups,
            }
            .into()
        }
        35 => command::Recount { server_id: s.server() }.into(),
        37 => command::CopyFile {
            described: s.description(),
            tags: s.tags(),
            precondition: s.precondition(),
            replace: s.replace(),
            replace_directory: s.flag(),
            version: s.version_id(),
            ..command::CopyFile::new(s.user(), s.file_ref(), s.at())
        }
        .into(),
        38 => command::RestoreVersion {
            user: s.user(),
            file: s.file_ref(),
            version: Version(if s.one_in(8) { s.number() } else { 1 + s.pick(4) }),
            precondition: s.precondition(),
            lock: s.lock_proof(),
        }
        .into(),
        39 => {
            let to = s.one_in(4).then(|| s.path());
            command::RestoreTrashed { user: s.user(), file_id: s.file(), to }.into()
        }
        40 => {
            let file_id = s.flag().then(|| s.file());
            command::EmptyTrash { user: s.user(), file_id }.into()
        }
        41 => {
            let (max_bytes, max_files) = (s.one_in(4).then(|| s.number()), s.one_in(4).then(|| s.number()));
            command::SetQuota { user: s.user(), max_bytes, max_files }.into()
        }
        42 => command::BreakLock { user: s.user(), file: s.file_ref() }.into(),
        43 => command::BeginUpload {
            user: s.user(),
            upload_id: s.content_id(),
            content_type: if s.one_in(8) { s.text() } else { String::new() },
            length: s.one_in(4).then(|| s.number()),
            idle_ms: s.ttl(),
            hash: s.hash_state(),
            purpose: s.purpose(),
            attributes: s.attributes(),
        }
        .into(),
        44 => command::AddExtents {
            user: s.user(),
            upload_id: s.content_id(),
            at: s.offset(),
            had: if s.one_in(4) { s.pick(64) } else { 0 },
            extents: s.many(Source::extent),
            hash: s.hash_state(),
            tail: if s.one_in(4) { bytes(s) } else { Vec::new() },
            length: s.one_in(16).then(|| s.number()),
        }
        .into(),
        45 => command::FinishUpload {
            user: s.user(),
            upload_id: s.content_id(),
            size: s.offset(),
            sha256: s.maybe(Source::sha256),
            losses: if s.one_in(4) { s.number() } else { s.pick(3) },
            purpose: s.one_in(4).then(|| s.purpose()),
            attributes: s.attributes(),
        }
        .into(),
        46 => command::EndUpload { user: s.user(), upload_id: s.content_id() }.into(),
        47 => command::PinContent { user: s.user(), content_id: s.content_id(), ttl_ms: s.ttl() }.into(),
        48 => command::SetRetention {
            user: s.user(),
            directory: s.file_ref(),
            versions_keep: s.maybe(Source::small),
            versions_ms: s.maybe(Source::number),
            trash_ms: s.maybe(Source::number),
        }
        .into(),
        49 => command::SetProperties {
            user: s.user(),
            file: s.file_ref(),
            set: s.many(Source::property),
            remove: s.many(Source::name),
            precondition: s.precondition(),
            lock: s.lock_proof(),
        }
        .into(),
        50 => command::BeginParts {
            user: s.user(),
            upload_id: s.content_id(),
            content_type: if s.one_in(8) { s.text() } else { String::new() },
            idle_ms: s.ttl(),
            purpose: s.purpose(),
            attributes: s.attributes(),
        }
        .into(),
        51 => {
            let content = NewContent { content_type: String::new(), ..s.content() };
            command::PutPart { user: s.user(), upload_id: s.content_id(), number: part_number(s), content }.into()
        }
        52 => command::CompleteParts {
            user: s.user(),
            upload_id: s.content_id(),
            revision: s.pick(4),
            digest: Sha256([s.pick(2) as u8; 32]),
            pieces: s.pick(4),
            size: if s.one_in(4) { s.number() } else { s.pick(200) },
            purpose: s.one_in(4).then(|| s.purpose()),
            attributes: s.attributes(),
        }
        .into(),
        53 => command::AddPieces {
            user: s.user(),
            upload_id: s.content_id(),
            digest: Sha256([s.pick(2) as u8; 32]),
            pieces: s.many(|s| NewPiece { number: part_number(s), content_id: s.content_id() }),
        }
        .into(),
        54 => command::AdmitKey {
            token: TokenId(s.pick(6).into()),
            ttl_ms: if s.one_in(6) { s.number() } else { s.pick(100_000) },
            uuid: ServerUuid(s.pick(5).into()),
            key: PublicKey([s.pick(3) as u8; 32]),
            replaces: s.flag(),
        }
        .into(),
        55 => command::Enroll { username: s.text(), password_hash: s.text(), by: s.admission() }.into(),
        56 => {
            command::MakeInvite { user: s.user(), hash: s.sha256(), ttl_ms: s.number().saturating_mul(60_000) }.into()
        }
        57 => command::RevokeInvite { user: s.user(), hash: s.sha256() }.into(),
        58 => command::ResetAdmin { username: s.text(), password_hash: s.text() }.into(),
        59 => command::BeginSession {
            user: s.user(),
            token_hash: s.sha256(),
            password_hash: if s.one_in(4) { s.text() } else { "hash".to_owned() },
            from: s.text(),
            agent: s.text(),
        }
        .into(),
        60 => command::TouchSession { token_hash: s.sha256() }.into(),
        61 => {
            let (user, proof, keep) = (s.user(), s.password_proof(), s.maybe(Source::sha256));
            // Usually keep the same hash, so that commands that depend on it still succeed.
            let password_hash = if s.one_in(4) { s.text() } else { "hash".to_owned() };
            command::SetPassword { user, password_hash, proof, keep }.into()
        }
        62 => command::EndSessions { user: s.user(), keep: s.maybe(Source::sha256) }.into(),
        63 => {
            let (user, username, code_hash) = (s.user(), s.text(), s.sha256());
            command::AddAccount { user, username, code_hash, ttl_ms: s.ttl() }.into()
        }
        64 => {
            let (user, username) = (s.user(), s.text());
            // Rarely disable an account, because most other commands need an enabled user.
            let disabled = s.one_in(4).then(|| s.one_in(4));
            command::SetAccount { user, username, disabled, admin: s.maybe(Source::flag) }.into()
        }
        65 => {
            let (user, username, code_hash) = (s.user(), s.text(), s.sha256());
            command::ResetPassword { user, username, code_hash, ttl_ms: s.ttl() }.into()
        }
        66 => command::RemoveAccount { user: s.user(), username: s.text(), heir: s.maybe(Source::text) }.into(),
        67 => command::HandOver { limit: s.small() }.into(),
        68 => command::LeaveShare { user: s.user(), file: s.file_ref(), group: s.one_in(4).then(|| group(s)) }.into(),
        69 => command::MakeKey {
            user: s.user(),
            access_key: s.access_key(),
            name: s.text(),
            bound_to: s.maybe(Source::file_ref),
            permission: s.permission(),
            sealed: bytes(s),
            ttl_ms: s.maybe(Source::ttl),
            manage: s.one_in(4),
            imported_id: s.one_in(16).then(|| s.text()),
            terms: s.one_in(4).then(|| match s.small() {
                limit if limit % 2 == 1 => LinkTerms { downloads: Some(limit), ..LinkTerms::default() },
                max_files => {
                    let uploads = Some(UploadTerms { max_files, max_bytes: 1 << 20, files: 0, bytes: 0 });
                    LinkTerms { uploads, ..LinkTerms::default() }
                }
            }),
        }
        .into(),
        70 => command::RevokeKey { user: s.user(), access_key: s.access_key() }.into(),
        71 => command::TouchKey { access_key: s.access_key() }.into(),
        74 => command::EnrollIdentity { identity: s.identity(), username: s.text(), vouched: s.flag() }.into(),
        75 => command::HeedIssuer { identity: s.identity(), admin: s.flag(), groups: vec![s.text()] }.into(),
        76 => {
            let (identity, token_hash) = (s.identity(), s.sha256());
            command::BeginIdentifiedSession { identity, token_hash, from: s.text(), agent: s.text() }.into()
        }
        77 => command::LinkIdentity { user: s.user(), identity: s.identity() }.into(),
        78 => command::UnlinkIdentity { user: s.user() }.into(),
        90 => command::Confirm { server_id: s.server(), epoch: s.epoch() }.into(),
        73 => command::AwaitReturn { server_id: s.server(), within_ms: s.ttl() }.into(),
        79 => command::AddGroup { user: s.user(), name: group(s) }.into(),
        80 => command::RemoveGroup { user: s.user(), name: group(s) }.into(),
        81 => command::SetGroupMember { user: s.user(), group: group(s), username: s.text(), manager: s.flag() }.into(),
        82 => command::DropGroupMember { user: s.user(), group: group(s), username: s.text() }.into(),
        83 => command::WrapKey { before: s.maybe(wrapped_key), next: wrapped_key(s) }.into(),
        84 => command::RotateSecret { user: s.user() }.into(),
        85 => command::FollowRotation { before: rotation(s), next: s.maybe(rotation) }.into(),
        86 => command::EndCredentials { users: s.many(Source::user) }.into(),
        87 => command::CountDownload { access_key: s.access_key() }.into(),
        88 => command::SetAsksFirst { user: s.user(), asks_first: s.flag() }.into(),
        89 => command::AnswerShare { user: s.user(), file_id: s.file(), accept: s.flag() }.into(),
        91 => command::CheckState {}.into(),
        92 => command::SetSafeMode { reason: SafeModeReason::Operator, detail: s.text(), admin: s.maybe(Source::user) }
            .into(),
        96 => {
            let all = [SafeModeReason::Operator, SafeModeReason::DirectoryBehind, SafeModeReason::TooManyOrphans];
            command::LeaveSafeMode { admin: s.user(), accepted: all[s.pick(2) as usize..].to_vec() }.into()
        }
        97 => {
            let (server_id, era) = (s.server(), s.pick(2));
            command::ReportRewind { server_id, era, index: s.number(), seen_era: s.number(), seen_index: s.number() }
                .into()
        }
        126 => command::NotePositions { era: s.pick(2), index: s.number(), servers: s.many(Source::server) }.into(),
        127 => command::NoteBackup {}.into(),
        98 => command::Quarantine { server_id: s.server(), orphans: s.many(orphan), needs_confirmation: false }.into(),
        99 => {
            let metadata = FolderMetadata { content_type: s.text(), attributes: s.attributes() };
            command::PutFolder { user: s.user(), at: s.at(), metadata, exists: s.maybe(Source::flag) }.into()
        }
        107 => lifecycle::apply_lifecycle(s),
        108 => command::NoteClock {}.into(),
        102 => buckets::set_bucket(s),
        103 => buckets::create_bucket(s),
        104 => command::AttachBucket { user: s.user(), name: s.text(), attach: s.flag() }.into(),
        105 => command::FreeBucketName { user: s.user(), name: s.text() }.into(),
        106 => command::SetPublicAccessBlock { user: s.user(), block: buckets::block(s) }.into(),
        100 => history::set_version(s),
        index @ 110..=125 => mounts::command(index, s),
        109 => history::delete_object(s),
        101 => {
            let modified_at = s.maybe(|s| WallTime(s.number()));
            command::DeleteFolder { user: s.user(), directory: s.file_ref(), modified_at, bypass_governance: false }
                .into()
        }
        72 => command::SetTags {
            user: s.user(),
            file: s.file_ref(),
            tags: s.many(Source::named_text),
            precondition: s.precondition(),
            lock: s.lock_proof(),
        }
        .into(),
        // In a real log, the frame of a schema beyond the newest would stop this program.
        _ => command::RaiseSchema { to: command::TargetSchema(Schema(s.number() % (Schema::NEWEST.0 + 2))) }.into(),
    }
}

fn orphan(s: &mut Source<'_>) -> command::OrphanCopy {
    command::OrphanCopy { blob_id: s.blob(), copy_id: s.copy_id(), size: s.number() }
}

fn registration(s: &mut Source<'_>) -> command::RegisterServer {
    command::RegisterServer {
        uuid: ServerUuid(s.pick(8).into()),
        url: s.text(),
        zone: s.text(),
        capacity: s.number(),
        last: s.maybe(Source::incarnation),
        next: s.maybe(Source::incarnation),
        doubts: s.flag(),
    }
}

fn policy_values(s: &mut Source<'_>) -> ringmaster_domain::PolicyUpdate {
    let (copies, min_copies, trash_ms) = (s.maybe(Source::small), s.maybe(Source::small), s.maybe(Source::number));
    ringmaster_domain::PolicyUpdate { copies, min_copies, trash_ms, ..Default::default() }
}

/// Usually one of two data keys.
fn wrapped_key(s: &mut Source<'_>) -> WrappedKey {
    WrappedKey { by: SecretId(s.pick(2)), sealed: if s.one_in(4) { bytes(s) } else { vec![1] } }
}

fn rotation(s: &mut Source<'_>) -> SecretRotation {
    SecretRotation { to: s.flag().then(|| SecretId(s.pick(2))) }
}

/// Usually one of two names that no user has.
fn group(s: &mut Source<'_>) -> String {
    if s.one_in(4) { s.text() } else { format!("group{}", s.pick(2)) }
}

/// A user or a group.
fn grantee(s: &mut Source<'_>) -> String {
    if s.one_in(4) { group(s) } else { s.text() }
}

fn part_number(s: &mut Source<'_>) -> u32 {
    if s.one_in(16) { s.small() } else { 1 + s.pick(3) as u32 }
}

fn bytes(s: &mut Source<'_>) -> Vec<u8> {
    let count = s.pick(40);
    (0..count).map(|_| s.byte()).collect()
}

fn garbage_row(s: &mut Source<'_>) -> RestoredRow {
    RestoredRow { table: Table::KNOWN[s.pick(Table::KNOWN.len() as u64) as usize], key: bytes(s), value: bytes(s) }
}
