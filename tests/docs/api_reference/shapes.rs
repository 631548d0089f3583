//! A full and a minimal example of each response type, spelled out as in `requests`.

use ringmaster::protocol::problem::{Code, Problem};
use ringmaster::protocol::{accounts, api, groups, keys, properties, retention, sharing, uploads, versions};
use ringmaster_protocol::buckets::EntryInfoWithAcl;
use ringmaster_protocol::fs::{PosixInfo, WithPosix};
use ringmaster_protocol::keys::KeyList;

use super::schema::SchemaChecker;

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

pub(crate) fn check(shapes: &mut SchemaChecker<'_>) {
    let problem = Problem::new(Code::Locked, "wait", "1");
    shapes.response("Problem", &problem, &problem);
    check_accounts(shapes);
    check_files(shapes);
    check_versions(shapes);
    check_uploads(shapes);
    mount::check(shapes);
    check_locks(shapes);
    buckets::check(shapes);
    cluster::check(shapes);
    lost::check(shapes);
    links::check(shapes);
}

fn check_accounts(shapes: &mut SchemaChecker<'_>) {
    let caller =
        accounts::CallerInfo { user_id: 1, username: text(), admin: true, asks_first: true, expires_at: time() };
    shapes.response("CallerInfo", &caller, &caller);
    let (invite_id, expires_at) = ("00".repeat(32), time());
    let created = accounts::MadeInvite { invite: text(), invite_id: invite_id.clone(), expires_at: time() };
    shapes.response("MadeInvite", &created, &created);
    let invite = accounts::InviteInfo { invite_id, made_by: text(), expires_at };
    shapes.response("InviteInfo", &invite, &invite);
    let code = accounts::UserCode { username: text(), code: text(), expires_at: time() };
    shapes.response("UserCode", &code, &code);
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
    shapes.response("AuditEntry", &entry, &accounts::AuditEntry { by: None, ..entry.clone() });
    let audit = accounts::Audit { entries: vec![entry], next: Some(1) };
    let report = |audit| ringmaster_protocol::accounts::AuditReport::new(audit, [(text(), text())].into());
    shapes.response("Audit", &report(audit), &report(accounts::Audit { entries: Vec::new(), next: None }));
    let endpoints = ringmaster_protocol::accounts::Endpoints::new;
    shapes.response("Endpoints", &endpoints(Some(text())), &endpoints(None));
    let session = accounts::SessionInfo {
        session_id: text(),
        created_at: time(),
        seen_at: time(),
        expires_at: time(),
        from: text(),
        agent: text(),
        current: true,
    };
    shapes.response("SessionInfo", &session, &session);
    let sessions = accounts::Sessions { sessions: vec![session] };
    shapes.response("Sessions", &sessions, &accounts::Sessions { sessions: Vec::new() });
    let created =
        keys::MadeKey { access_key: text(), secret_key: text(), expires_at: Some(time()), link: Some(text()) };
    shapes.response("MadeKey", &created, &keys::MadeKey { expires_at: None, link: None, ..created.clone() });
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
    shapes.response("KeyInfo", &listed.keys[0], &listed.keys[1]);
    shapes.response("Keys", &listed, &KeyList::default());
    let methods = accounts::WaysIn { password: true, issuer: Some(text()), subject: Some(text()) };
    shapes.response("WaysIn", &methods, &accounts::WaysIn { password: false, issuer: None, subject: None });
    let group = groups::GroupInfo { name: text(), created_at: time(), members: 1, manager: true };
    shapes.response("GroupInfo", &group, &group);
    let some = groups::Groups { groups: vec![group], next_cursor: Some(text()) };
    shapes.response("Groups", &some, &groups::Groups { groups: Vec::new(), next_cursor: None });
    let member = groups::GroupMember { username: text(), manager: true, by_issuer: true };
    shapes.response("GroupMember", &member, &member);
    let members = groups::GroupMembers { members: vec![member] };
    shapes.response("GroupMembers", &members, &groups::GroupMembers { members: Vec::new() });
    let invites = accounts::Invites { invites: vec![invite] };
    shapes.response("Invites", &invites, &accounts::Invites { invites: Vec::new() });
}

fn check_files(shapes: &mut SchemaChecker<'_>) {
    let account = api::Account { user_id: 1, username: text() };
    shapes.response("Account", &account, &account);
    let login = api::Login { token: text(), user_id: 1, expires_at: time() };
    shapes.response("Login", &login, &login);
    check_parts(shapes);
    let replica = api::ReplicaInfo { server_id: 1, role: api::ReplicaRole::Primary, counts: true };
    shapes.response("ReplicaInfo", &replica, &replica);
    let lock = api::LockInfo { owner: text(), fence: 7, expires_at: time(), depth: Some(api::LockDepth::Infinity) };
    shapes.response("LockInfo", &lock, &lock);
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
    let marked = |stat: &api::Stat, public_acl| EntryInfoWithAcl { stat: stat.clone(), public_acl };
    let full = WithPosix { entry: marked(&file, true), posix: Some(PosixInfo::default()) };
    shapes.response("Stat", &full, &WithPosix { entry: marked(&directory, false), posix: None });
    let listing = api::Listing { files: vec![directory], next_cursor: Some(text()) };
    shapes.response("Listing", &listing, &api::Listing { files: Vec::new(), next_cursor: None });
    let granted =
        sharing::Granted { file_id: 2, username: text(), group: true, permission: sharing::SharePermission::Write };
    shapes.response("Granted", &granted, &granted);
    let permission = sharing::SharePermission::Write;
    let (name, size) = (text(), Some(1));
    let waiting = sharing::WaitingShare { file_id: 2, owner: text(), name, size, permission };
    shapes.response("WaitingShare", &waiting, &sharing::WaitingShare { size: None, ..waiting.clone() });
    let all = sharing::WaitingShares { shares: vec![waiting] };
    shapes.response("WaitingShares", &all, &sharing::WaitingShares { shares: Vec::new() });
    let share = sharing::ShareInfo { username: text(), group: true, permission, file_id: 2, path: text(), waits: true };
    shapes.response("ShareInfo", &share, &share);
    shapes.response("Shares", &sharing::Shares { shares: vec![share] }, &sharing::Shares { shares: Vec::new() });
    let ticket = versions::ReadTicket { url: text(), expires_at: time() };
    shapes.response("ReadTicket", &ticket, &ticket);
    shapes.variants::<api::Kind>("Kind");
    shapes.variants::<api::PermissionName>("PermissionName");
    shapes.variants::<api::LockDepth>("LockDepth");
    shapes.variants::<api::ReplicaRole>("ReplicaRole");
}

fn check_uploads(shapes: &mut SchemaChecker<'_>) {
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
    let minimal = uploads::UploadInfo {
        length: None,
        path: None,
        owner: None,
        file_id: None,
        parts: None,
        part_of: None,
        ..upload.clone()
    };
    shapes.response("UploadInfo", &upload, &minimal);
    let page = uploads::Uploads { uploads: vec![upload], next_cursor: Some(text()) };
    shapes.response("Uploads", &page, &uploads::Uploads { uploads: Vec::new(), next_cursor: None });
    let replica = api::ReplicaInfo { server_id: 1, role: api::ReplicaRole::Primary, counts: true };
    let extent = uploads::ExtentInfo { offset: 0, size: 1, sha256: "00".repeat(32), replicas: vec![replica] };
    let bare = uploads::ExtentInfo { replicas: Vec::new(), ..extent.clone() };
    shapes.response("ExtentInfo", &extent, &bare);
    let page = uploads::Extents { extents: vec![extent], next_cursor: Some(text()) };
    shapes.response("Extents", &page, &uploads::Extents { extents: Vec::new(), next_cursor: None });
}

fn check_parts(shapes: &mut SchemaChecker<'_>) {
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
    let minimal = uploads::PartsInfo { path: None, owner: None, file_id: None, ..upload.clone() };
    shapes.response("PartsInfo", &upload, &minimal);
    let part = uploads::PartInfo { part: 1, size: 2, sha256: "00".repeat(32), put_at: Some(time()) };
    shapes.response("PartInfo", &part, &uploads::PartInfo { put_at: None, ..part.clone() });
    let page = uploads::PartsPage { upload: minimal.clone(), parts: vec![part], next_cursor: Some(text()) };
    shapes.response("PartsPage", &page, &uploads::PartsPage { upload: minimal, parts: Vec::new(), next_cursor: None });
}

fn check_versions(shapes: &mut SchemaChecker<'_>) {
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
    shapes.response("VersionInfo", &old, &present);
    let page = |versions, next_cursor| versions::Versions { versions, next_cursor };
    shapes.response("Versions", &page(vec![present], Some(text())), &page(Vec::new(), None));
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
    shapes.response("TrashEntry", &file, &directory);
    let page = |entries, next_cursor| versions::Trash { entries, next_cursor };
    shapes.response("Trash", &page(vec![directory], Some(text())), &page(Vec::new(), None));
    let emptied = versions::Emptied { removed: 100, more: true };
    shapes.response("Emptied", &emptied, &emptied);
    let usage = versions::Usage { bytes: 1, files: 1, max_bytes: 0, max_files: 0 };
    shapes.response("Usage", &usage, &usage);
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
    shapes.response("UserInfo", &user(Some(1)), &user(None));
    let page = |users, next_cursor| versions::Users { users, next_cursor };
    let property = properties::Property { name: text(), value: text() };
    shapes.response("Property", &property, &property);
    let list = |properties| properties::Properties { file_id: 2, properties };
    shapes.response("Properties", &list(vec![property]), &list(Vec::new()));
    let own = retention::OwnRetention { versions_keep: Some(1), versions_ms: Some(1), trash_ms: Some(0) };
    shapes.response("OwnRetention", &own, &retention::OwnRetention::default());
    let effective = retention::Retained { versions_keep: 1, versions_ms: 1, trash_ms: 1 };
    shapes.response("Retained", &effective, &effective);
    let one = retention::Retention { file_id: 2, path: text(), own, effective };
    shapes.response("Retention", &one, &one);
    let all = |directories| retention::Retentions { directories };
    shapes.response("Retentions", &all(vec![one]), &all(Vec::new()));
    shapes.response("Users", &page(vec![user(None)], Some(text())), &page(Vec::new(), None));
}

fn check_locks(shapes: &mut SchemaChecker<'_>) {
    let locked = api::Locked { lock_token: text(), fence: 7, expires_at: time() };
    shapes.response("Locked", &locked, &locked);
    let held = api::HeldLock { file_id: 2, path: text(), fence: 7, expires_at: time() };
    shapes.response("HeldLock", &held, &held);
    shapes.response("HeldLocks", &api::HeldLocks { locks: vec![held] }, &api::HeldLocks { locks: Vec::new() });
    let access = |version| api::AccessAnswer { allowed: true, reason: text(), version, fence: 7 };
    shapes.response("AccessAnswer", &access(Some(1)), &access(None));
}
