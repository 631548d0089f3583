//! A full and a minimal example of each response type, spelled out as in `requests`.

use ringmaster::protocol::problem::{Code, Problem};
use ringmaster::protocol::{accounts, api, groups, keys, properties, retention, sharing, uploads, versions};
use ringmaster_protocol::buckets::MarkedStat;
use ringmaster_protocol::fs::{Posix, WithPosix};
use ringmaster_protocol::keys::KeyList;

use super::schema::Shapes;

mod buckets;
mod cluster;
mod links;
mod lost;
mod mount;

const TIME: &str = "2026-11-23T05:00:00.000Z";

fn time() -> String {
    TIME.to_owned()
}

fn text() -> String {
    "text".to_owned()
}

pub(crate) fn check(shapes: &mut Shapes<'_>) {
    let problem = Problem::new(Code::Locked, "wait", "1");
    shapes.answer("Problem", &problem, &problem);
    of_accounts(shapes);
    of_files(shapes);
    of_versions(shapes);
    of_uploads(shapes);
    mount::check(shapes);
    of_locks(shapes);
    buckets::check(shapes);
    cluster::check(shapes);
    lost::check(shapes);
    links::check(shapes);
}

fn of_accounts(shapes: &mut Shapes<'_>) {
    let caller =
        accounts::CallerInfo { user_id: 1, username: text(), admin: true, asks_first: true, expires_at: time() };
    shapes.answer("CallerInfo", &caller, &caller);
    let (invite_id, expires_at) = ("00".repeat(32), time());
    let made = accounts::MadeInvite { invite: text(), invite_id: invite_id.clone(), expires_at: time() };
    shapes.answer("MadeInvite", &made, &made);
    let invite = accounts::InviteInfo { invite_id, made_by: text(), expires_at };
    shapes.answer("InviteInfo", &invite, &invite);
    let code = accounts::UserCode { username: text(), code: text(), expires_at: time() };
    shapes.answer("UserCode", &code, &code);
    let entry = accounts::AuditEntry {
        number: 1,
        at: time(),
        by: Some(text()),
        what: text(),
        on: text(),
        detail: text(),
        from: text(),
        hash: "00".repeat(32),
    };
    shapes.answer("AuditEntry", &entry, &accounts::AuditEntry { by: None, ..entry.clone() });
    let audit = accounts::Audit { entries: vec![entry], next: Some(1) };
    let report = |audit| ringmaster_protocol::accounts::AuditReport::new(audit, [(text(), text())].into());
    shapes.answer("Audit", &report(audit), &report(accounts::Audit { entries: Vec::new(), next: None }));
    let endpoints = ringmaster_protocol::accounts::Endpoints::new;
    shapes.answer("Endpoints", &endpoints(Some(text())), &endpoints(None));
    let session = accounts::SessionInfo {
        session_id: text(),
        created_at: time(),
        seen_at: time(),
        expires_at: time(),
        from: text(),
        agent: text(),
        current: true,
    };
    shapes.answer("SessionInfo", &session, &session);
    let sessions = accounts::Sessions { sessions: vec![session] };
    shapes.answer("Sessions", &sessions, &accounts::Sessions { sessions: Vec::new() });
    let made = keys::MadeKey { access_key: text(), secret_key: text(), expires_at: Some(time()), link: Some(text()) };
    shapes.answer("MadeKey", &made, &keys::MadeKey { expires_at: None, link: None, ..made.clone() });
    let key = keys::KeyInfo {
        access_key: text(),
        name: text(),
        permission: sharing::SharePermission::Read,
        file_id: Some(2),
        path: Some(text()),
        owner: Some(text()),
        created_at: time(),
        seen_at: Some(time()),
        expires_at: Some(time()),
        password: true,
        downloads: Some(3),
        downloaded: 1,
    };
    let bare = keys::KeyInfo {
        file_id: None,
        path: None,
        owner: None,
        seen_at: None,
        expires_at: None,
        downloads: None,
        ..key.clone()
    };
    let mut listed = KeyList::default();
    listed.keys = vec![key.into(), bare.into()];
    shapes.answer("KeyInfo", &listed.keys[0], &listed.keys[1]);
    shapes.answer("Keys", &listed, &KeyList::default());
    let ways = accounts::WaysIn { password: true, issuer: Some(text()), subject: Some(text()) };
    shapes.answer("WaysIn", &ways, &accounts::WaysIn { password: false, issuer: None, subject: None });
    let group = groups::GroupInfo { name: text(), created_at: time(), members: 1, manager: true };
    shapes.answer("GroupInfo", &group, &group);
    let some = groups::Groups { groups: vec![group], next_cursor: Some(text()) };
    shapes.answer("Groups", &some, &groups::Groups { groups: Vec::new(), next_cursor: None });
    let member = groups::GroupMember { username: text(), manager: true, by_issuer: true };
    shapes.answer("GroupMember", &member, &member);
    let members = groups::GroupMembers { members: vec![member] };
    shapes.answer("GroupMembers", &members, &groups::GroupMembers { members: Vec::new() });
    let invites = accounts::Invites { invites: vec![invite] };
    shapes.answer("Invites", &invites, &accounts::Invites { invites: Vec::new() });
}

fn of_files(shapes: &mut Shapes<'_>) {
    let account = api::Account { user_id: 1, username: text() };
    shapes.answer("Account", &account, &account);
    let login = api::Login { token: text(), user_id: 1, expires_at: time() };
    shapes.answer("Login", &login, &login);
    of_parts(shapes);
    let replica = api::ReplicaInfo { server_id: 1, role: api::ReplicaRole::Primary, counts: true };
    shapes.answer("ReplicaInfo", &replica, &replica);
    let lock = api::LockInfo { owner: text(), fence: 7, expires_at: time(), depth: Some(api::LockDepth::Infinity) };
    shapes.answer("LockInfo", &lock, &lock);
    let file = api::Stat {
        file_id: 2,
        path: text(),
        kind: api::Kind::File,
        owner: text(),
        owner_id: 1,
        permission: api::PermissionName::Owner,
        version: Some(1),
        size: Some(0),
        sha256: Some("00".repeat(32)),
        content_type: Some(text()),
        created_at: time(),
        modified_at: time(),
        mtime: Some(time()),
        replicas: Some(vec![replica]),
        lock: Some(lock),
    };
    let directory = api::Stat {
        kind: api::Kind::Directory,
        version: None,
        size: None,
        sha256: None,
        content_type: None,
        mtime: None,
        replicas: None,
        lock: None,
        ..file.clone()
    };
    let marked = |stat: &api::Stat, public_acl| MarkedStat { stat: stat.clone(), public_acl };
    let full = WithPosix { entry: marked(&file, true), posix: Some(Posix::default()) };
    shapes.answer("Stat", &full, &WithPosix { entry: marked(&directory, false), posix: None });
    let listing = api::Listing { files: vec![directory], next_cursor: Some(text()) };
    shapes.answer("Listing", &listing, &api::Listing { files: Vec::new(), next_cursor: None });
    let granted =
        sharing::Granted { file_id: 2, username: text(), group: true, permission: sharing::SharePermission::Write };
    shapes.answer("Granted", &granted, &granted);
    let permission = sharing::SharePermission::Write;
    let (name, size) = (text(), Some(1));
    let waiting = sharing::WaitingShare { file_id: 2, owner: text(), name, size, permission };
    shapes.answer("WaitingShare", &waiting, &sharing::WaitingShare { size: None, ..waiting.clone() });
    let all = sharing::WaitingShares { shares: vec![waiting] };
    shapes.answer("WaitingShares", &all, &sharing::WaitingShares { shares: Vec::new() });
    let share = sharing::ShareInfo { username: text(), group: true, permission, file_id: 2, path: text(), waits: true };
    shapes.answer("ShareInfo", &share, &share);
    shapes.answer("Shares", &sharing::Shares { shares: vec![share] }, &sharing::Shares { shares: Vec::new() });
    let ticket = versions::ReadTicket { url: text(), expires_at: time() };
    shapes.answer("ReadTicket", &ticket, &ticket);
    shapes.words::<api::Kind>("Kind");
    shapes.words::<api::PermissionName>("PermissionName");
    shapes.words::<api::LockDepth>("LockDepth");
    shapes.words::<api::ReplicaRole>("ReplicaRole");
}

fn of_uploads(shapes: &mut Shapes<'_>) {
    let upload = uploads::UploadInfo {
        upload_id: "00".repeat(16),
        offset: 1,
        length: Some(2),
        stored: 0,
        sha256: "00".repeat(32),
        content_type: text(),
        path: Some(text()),
        owner: Some(text()),
        file_id: Some(2),
        update: true,
        parts: Some(3),
        part_of: Some(text()),
        expires_at: time(),
    };
    let least = uploads::UploadInfo {
        length: None,
        path: None,
        owner: None,
        file_id: None,
        parts: None,
        part_of: None,
        ..upload.clone()
    };
    shapes.answer("UploadInfo", &upload, &least);
    let page = uploads::Uploads { uploads: vec![upload], next_cursor: Some(text()) };
    shapes.answer("Uploads", &page, &uploads::Uploads { uploads: Vec::new(), next_cursor: None });
    let replica = api::ReplicaInfo { server_id: 1, role: api::ReplicaRole::Primary, counts: true };
    let extent = uploads::ExtentInfo { offset: 0, size: 1, sha256: "00".repeat(32), replicas: vec![replica] };
    let bare = uploads::ExtentInfo { replicas: Vec::new(), ..extent.clone() };
    shapes.answer("ExtentInfo", &extent, &bare);
    let page = uploads::Extents { extents: vec![extent], next_cursor: Some(text()) };
    shapes.answer("Extents", &page, &uploads::Extents { extents: Vec::new(), next_cursor: None });
}

fn of_parts(shapes: &mut Shapes<'_>) {
    let upload = uploads::PartsInfo {
        upload_id: "00".repeat(16),
        parts: 1,
        bytes: 2,
        completing: true,
        content_type: text(),
        path: Some(text()),
        owner: Some(text()),
        file_id: Some(2),
        update: true,
        expires_at: time(),
    };
    let least = uploads::PartsInfo { path: None, owner: None, file_id: None, ..upload.clone() };
    shapes.answer("PartsInfo", &upload, &least);
    let part = uploads::PartInfo { part: 1, size: 2, sha256: "00".repeat(32), put_at: Some(time()) };
    shapes.answer("PartInfo", &part, &uploads::PartInfo { put_at: None, ..part.clone() });
    let page = uploads::PartsPage { upload: least.clone(), parts: vec![part], next_cursor: Some(text()) };
    shapes.answer("PartsPage", &page, &uploads::PartsPage { upload: least, parts: Vec::new(), next_cursor: None });
}

fn of_versions(shapes: &mut Shapes<'_>) {
    let old = versions::VersionInfo {
        version: 1,
        size: 0,
        sha256: Some("00".repeat(32)),
        content_type: text(),
        made_by: text(),
        made_at: time(),
        kept_until: Some(time()),
    };
    let present = versions::VersionInfo { sha256: None, kept_until: None, ..old.clone() };
    shapes.answer("VersionInfo", &old, &present);
    let page = |versions, next_cursor| versions::Versions { versions, next_cursor };
    shapes.answer("Versions", &page(vec![present], Some(text())), &page(Vec::new(), None));
    let file = versions::TrashEntry {
        file_id: 2,
        path: text(),
        kind: api::Kind::File,
        size: Some(0),
        deleted_by: text(),
        deleted_at: time(),
        kept_until: time(),
    };
    let directory = versions::TrashEntry { kind: api::Kind::Directory, size: None, ..file.clone() };
    shapes.answer("TrashEntry", &file, &directory);
    let page = |entries, next_cursor| versions::Trash { entries, next_cursor };
    shapes.answer("Trash", &page(vec![directory], Some(text())), &page(Vec::new(), None));
    let emptied = versions::Emptied { removed: 100, more: true };
    shapes.answer("Emptied", &emptied, &emptied);
    let usage = versions::Usage { bytes: 1, files: 1, max_bytes: 0, max_files: 0 };
    shapes.answer("Usage", &usage, &usage);
    let user = |bound| versions::UserInfo {
        user_id: 1,
        username: text(),
        admin: true,
        created_at: time(),
        usage,
        max_bytes: bound,
        max_files: bound,
        disabled: true,
        heir: bound.map(|_| text()),
    };
    shapes.answer("UserInfo", &user(Some(1)), &user(None));
    let page = |users, next_cursor| versions::Users { users, next_cursor };
    let property = properties::Property { name: text(), value: text() };
    shapes.answer("Property", &property, &property);
    let list = |properties| properties::Properties { file_id: 2, properties };
    shapes.answer("Properties", &list(vec![property]), &list(Vec::new()));
    let own = retention::OwnRetention { versions_keep: Some(1), versions_ms: Some(1), trash_ms: Some(0) };
    shapes.answer("OwnRetention", &own, &retention::OwnRetention::default());
    let effective = retention::Retained { versions_keep: 1, versions_ms: 1, trash_ms: 1 };
    shapes.answer("Retained", &effective, &effective);
    let one = retention::Retention { file_id: 2, path: text(), own, effective };
    shapes.answer("Retention", &one, &one);
    let all = |directories| retention::Retentions { directories };
    shapes.answer("Retentions", &all(vec![one]), &all(Vec::new()));
    shapes.answer("Users", &page(vec![user(None)], Some(text())), &page(Vec::new(), None));
}

fn of_locks(shapes: &mut Shapes<'_>) {
    let locked = api::Locked { lock_token: text(), fence: 7, expires_at: time() };
    shapes.answer("Locked", &locked, &locked);
    let held = api::HeldLock { file_id: 2, path: text(), fence: 7, expires_at: time() };
    shapes.answer("HeldLock", &held, &held);
    shapes.answer("HeldLocks", &api::HeldLocks { locks: vec![held] }, &api::HeldLocks { locks: Vec::new() });
    let access = |version| api::AccessAnswer { allowed: true, reason: text(), version, fence: 7 };
    shapes.answer("AccessAnswer", &access(Some(1)), &access(None));
}
