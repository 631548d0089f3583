//! Accounts, signups and invitations.

use super::*;
use crate::AccessKey;
use crate::rows::{
    AccessKeyRow, AccountRemoval, AuditRow, AuditState, Invite, LinkTerms, NO_PASSWORD, OidcIdentity, OneTimeCode,
};
use crate::terms::{PasswordProof, SignupAdmission, SignupMode};

/// A session in the older format, without details of the client.
pub(super) fn session() -> SessionRow {
    SessionRow {
        user: UserId(1),
        expires_at: ClusterTime(2),
        wall_expires_at: WallTime(3),
        wall_created_at: WallTime(0),
        seen_at: ClusterTime(0),
        wall_seen_at: WallTime(0),
        from: String::new(),
        agent: String::new(),
    }
}

fn identity() -> OidcIdentity {
    OidcIdentity { issuer: "https://login.example.org".to_owned(), subject: "24400320".to_owned() }
}

pub(super) fn ada() -> User {
    User {
        user_id: UserId(1),
        username: "ada".to_owned(),
        password_hash: "$argon2id$v=19$".to_owned(),
        admin: true,
        root: FileId(2),
        created_at: WallTime(7),
        disabled: false,
        code: None,
        identity: None,
        admin_by_issuer: false,
        asks_first: false,
        unused_until: None,
    }
}

pub(super) fn rows(golden: &mut GoldenRecords) {
    let code = Some(OneTimeCode { hash: digest(7), expires_at: ClusterTime(2) });
    let user = User {
        user_id: UserId(2),
        username: "bob".to_owned(),
        password_hash: NO_PASSWORD.to_owned(),
        admin: false,
        root: FileId(3),
        created_at: WallTime(7),
        disabled: true,
        code,
        identity: None,
        admin_by_issuer: false,
        asks_first: true,
        unused_until: None,
    };
    golden.add("row.user.disabled", &user);
    let user =
        User { identity: Some(identity()), admin: true, admin_by_issuer: true, disabled: false, code: None, ..user };
    golden.add("row.user.identified", &user);
    golden.add("row.user.unused", &User { unused_until: Some(ClusterTime(9)), ..user });
    let removal = AccountRemoval { heir: UserId(1), root: FileId(3), files: 4, through: None, walked: false };
    golden.add("row.removal", &removal);
    golden.add("row.removal.through", &AccountRemoval { through: Some(vec![1, 2]), walked: true, ..removal });
    let audited = AuditRow {
        at: ClusterTime(1),
        wall: WallTime(2),
        actor: UserId(1),
        what: "share".to_owned(),
        on: "/a".to_owned(),
        detail: "read bob".to_owned(),
        from: "10.0.0.1".to_owned(),
        before: digest(8),
        key: None,
    };
    golden.add("row.audit", &audited);
    golden.add("row.audit.key", &AuditRow { key: Some(AccessKey(1 << 100)), ..audited });
    golden.add("row.audit.state", &AuditState { first: 1, next: 2, bytes: 3, head: digest(8) });
    let with_client = SessionRow {
        wall_created_at: WallTime(4),
        seen_at: ClusterTime(5),
        wall_seen_at: WallTime(6),
        from: "10.0.0.1".to_owned(),
        agent: "curl".to_owned(),
        ..session()
    };
    golden.add("row.session.told", &with_client);
    let key = AccessKeyRow {
        user: UserId(1),
        name: "backup of the laptop".to_owned(),
        bound_to: Some(FileId(12)),
        permission: Permission::Write,
        sealed: vec![1, 2, 3],
        wall_created_at: WallTime(4),
        expires_at: Some(ClusterTime(5)),
        wall_expires_at: Some(WallTime(6)),
        wall_seen_at: Some(WallTime(7)),
        terms: None,
        manage: false,
        imported_id: None,
        bound_deletions: 0,
    };
    golden.add("row.access_key", &key);
    golden.add("row.access_key.revived", &AccessKeyRow { bound_deletions: 1, ..key.clone() });
    let imported = AccessKeyRow { manage: true, imported_id: Some("minio".to_owned()), ..key.clone() };
    golden.add("row.access_key.imported", &imported);
    let terms =
        LinkTerms { password_hash: Some("$argon2id$".to_owned()), downloads: Some(3), downloaded: 1, uploads: None };
    golden.add("row.access_key.link", &AccessKeyRow { terms: Some(terms), ..key.clone() });
    let uploads = Some(crate::rows::UploadTerms { max_files: 4, max_bytes: 5, files: 1, bytes: 2 });
    let terms = Some(LinkTerms { uploads, ..LinkTerms::default() });
    golden.add("row.access_key.upload_link", &AccessKeyRow { terms, permission: Permission::Write, ..key.clone() });
    let (expires_at, wall_expires_at) = (None, None);
    let bare = AccessKeyRow { bound_to: None, expires_at, wall_expires_at, wall_seen_at: None, ..key };
    golden.add("row.access_key.bare", &bare);
    let (expires_at, wall_expires_at) = (ClusterTime(2), WallTime(3));
    golden.add("row.invite", &Invite { made_by: UserId(1), expires_at, wall_expires_at });
    for (name, mode) in [("open", SignupMode::Open), ("invite", SignupMode::Invite), ("closed", SignupMode::Closed)] {
        golden.add(&format!("row.policy.signup.{name}"), &Policy { signup_mode: Some(mode), ..old_policy() });
    }
}

pub(super) fn commands(golden: &mut GoldenRecords) {
    let (user, hash) = (UserId(1), digest(6));
    let (username, password_hash) = ("ada".to_owned(), "$argon2id$".to_owned());
    for (name, by) in
        [("setup", SignupAdmission::Setup), ("open", SignupAdmission::Open), ("invite", SignupAdmission::Invite(hash))]
    {
        let (username, password_hash) = (username.clone(), password_hash.clone());
        golden.command(&format!("enroll.{name}"), command::Enroll { username, password_hash, by }.into());
    }
    let begin = command::BeginSession {
        user,
        token_hash: hash,
        password_hash: password_hash.clone(),
        from: "10.0.0.1".to_owned(),
        agent: "curl".to_owned(),
    };
    golden.command("begin_session", begin.into());
    let (from, agent) = ("10.0.0.1".to_owned(), "curl".to_owned());
    let begin = command::BeginIdentifiedSession { identity: identity(), token_hash: hash, from, agent };
    golden.command("begin_identified_session", begin.into());
    let enroll = command::EnrollIdentity { identity: identity(), username: username.clone(), vouched: true };
    golden.command("enroll_identity", enroll.into());
    golden.command(
        "heed_issuer",
        command::HeedIssuer { identity: identity(), admin: true, groups: vec!["editors".to_owned()] }.into(),
    );
    golden.command("link_identity", command::LinkIdentity { user, identity: identity() }.into());
    golden.command("unlink_identity", command::UnlinkIdentity { user }.into());
    golden.command("touch_session", command::TouchSession { token_hash: hash }.into());
    for (name, proof) in [("known", PasswordProof::Known(password_hash.clone())), ("code", PasswordProof::Code(hash))] {
        let (password_hash, keep) = (password_hash.clone(), Some(hash));
        golden
            .command(&format!("set_password.{name}"), command::SetPassword { user, password_hash, proof, keep }.into());
    }
    golden.command("end_sessions", command::EndSessions { user, keep: None }.into());
    let add = command::AddAccount { user, username: username.clone(), code_hash: hash, ttl_ms: 60_000 };
    golden.command("add_account", add.into());
    let set = command::SetAccount { user, username: username.clone(), disabled: Some(true), admin: Some(false) };
    golden.command("set_account", set.into());
    let reset = command::ResetPassword { user, username: username.clone(), code_hash: hash, ttl_ms: 60_000 };
    golden.command("reset_password", reset.into());
    let remove = command::RemoveAccount { user, username: username.clone(), heir: Some("bob".to_owned()) };
    golden.command("remove_account", remove.into());
    let file = crate::terms::FileRef::Id(FileId(3));
    golden.command("leave_share", command::LeaveShare { user, file: file.clone(), group: None }.into());
    let group = Some("editors".to_owned());
    golden.command("leave_share.group", command::LeaveShare { user, file, group }.into());
    golden.command("set_asks_first", command::SetAsksFirst { user, asks_first: true }.into());
    golden.command("answer_share", command::AnswerShare { user, file_id: FileId(3), accept: true }.into());
    golden.command("hand_over", command::HandOver { limit: 250 }.into());
    golden.command("make_invite", command::MakeInvite { user, hash, ttl_ms: 60_000 }.into());
    golden.command("revoke_invite", command::RevokeInvite { user, hash }.into());
    let access_key = AccessKey(1 << 100);
    let make = command::MakeKey {
        user,
        access_key,
        name: "backup".to_owned(),
        bound_to: Some(crate::terms::FileRef::Path(at())),
        permission: Permission::Write,
        sealed: vec![1, 2, 3],
        ttl_ms: Some(60_000),
        terms: None,
        manage: false,
        imported_id: None,
    };
    golden.command("make_key", make.clone().into());
    let imported = command::MakeKey { manage: true, imported_id: Some("minio".to_owned()), ..make.clone() };
    golden.command("make_key.imported", imported.into());
    let terms = Some(LinkTerms { downloads: Some(3), ..LinkTerms::default() });
    golden.command("make_key.link", command::MakeKey { terms, ..make.clone() }.into());
    golden.command("count_download", command::CountDownload { access_key }.into());
    golden.command("make_key.bare", command::MakeKey { bound_to: None, ttl_ms: None, ..make }.into());
    golden.command("revoke_key", command::RevokeKey { user, access_key }.into());
    golden.command("touch_key", command::TouchKey { access_key }.into());
    let by_key = Proposal {
        operation: None,
        key: Some(access_key),
        session: None,
        permit: None,
        client: None,
        command: command::Mkdir { user, at: at(), keeps_nothing: false }.into(),
    };
    golden.add("command.by_key", &by_key);
    let permit = crate::Permit {
        bucket: crate::FileId(7),
        owner: user,
        key: Some("a/b".to_owned()),
        version: Some(crate::rows::VersionId::Null),
        actions: vec![crate::iam::Action::PutObject],
        context: Some(crate::iam::ConditionContext::without_connection()),
        is_delegated: true,
    };
    golden.add("command.by_permit", &Proposal { key: None, permit: Some(Box::new(permit)), ..by_key });
    golden.result("key", Ok(Outcome::Key { access_key, expires_at: Some(WallTime(5)) }));
    golden.command("reset_admin", command::ResetAdmin { username, password_hash }.into());
}
