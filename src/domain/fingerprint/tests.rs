//! Compares the bytes of each request's fingerprint with `src/domain/tests/golden/requests.txt`. If a line changes,
//! retries of that request across an upgrade are refused. `UPDATE_GOLDEN=1` rewrites the file.

use std::fmt::Write as _;
use std::path::Path;

use super::*;
use crate::rows::SweepKind;
use crate::terms::{Etag, FileRef, LockProof, NewLock, PathRef, Precondition, Receipt};
use crate::{ClusterTime, CopyId, Epoch, Fence, FileId, FilePath, Permission, ServerId, UserId, Version, command};

const USER: UserId = UserId(1);

fn path(owner: Option<&str>, path: &str) -> PathRef {
    PathRef { owner: owner.map(str::to_owned), path: FilePath::parse(path).expect("the path is valid") }
}

/// A content whose blob id and receipt differ for each attempt.
fn content(attempt: u8) -> NewContent {
    let (server_id, epoch, received_at) = (ServerId(attempt.into()), Epoch(1), ClusterTime(attempt.into()));
    NewContent {
        blob_id: BlobId(attempt.into()),
        size: 77,
        sha256: Sha256([1; 32]),
        content_type: "text/plain".to_owned(),
        receipts: vec![Receipt { server_id, epoch, copy_id: CopyId(attempt.into()), received_at }],
        attributes: None,
    }
}

fn update(attempt: u8) -> Command {
    let one_of = vec![Etag { file_id: FileId(12), version: Version(3) }];
    let precondition = Some(Precondition { exists: false, one_of });
    let (file, content, lock) = (FileRef::Id(FileId(12)), content(attempt), Some(proof()));
    command::Update { user: USER, file, content, precondition, lock }.into()
}

fn write(attempt: u8) -> Command {
    command::Write::new(USER, path(Some("ada"), "/docs/plan"), content(attempt)).into()
}

fn proof() -> LockProof {
    LockProof { fence: Fence(9), mac_hash: Sha256([9; 32]) }
}

fn all() -> Vec<(&'static str, FingerprintInput)> {
    let user = USER;
    let by_id = || FileRef::Id(FileId(12));
    let (from, to) = (FileRef::Path(path(None, "/a")), path(None, "/b"));
    let mac_hash = Sha256([4; 32]);
    let server_id = ServerId(1);
    let commands: Vec<(&'static str, Command)> = vec![
        ("write", write(1)),
        ("update", update(1)),
        ("mkdir", command::Mkdir { user, at: path(None, "/a"), keeps_nothing: false }.into()),
        ("move", command::Move { lock: Some(proof()), ..command::Move::new(user, from, to) }.into()),
        (
            "delete",
            command::Delete {
                user,
                file: by_id(),
                recursive: true,
                precondition: None,
                lock: None,
                permanently: false,
                break_locks: false,
            }
            .into(),
        ),
        ("share", command::Share { user, file: by_id(), with: "bob".to_owned(), permission: Permission::Write }.into()),
        ("unshare", command::Unshare { user, file: by_id(), with: "bob".to_owned() }.into()),
        ("lock", command::Lock { user, file: by_id(), lock: NewLock::plain(60_000, mac_hash) }.into()),
        ("renew", command::Renew { user, lock: proof(), ttl_ms: 60_000 }.into()),
        ("unlock", command::Unlock { user, lock: proof() }.into()),
        ("drain", command::Drain { server_id }.into()),
        ("undrain", command::Undrain { server_id }.into()),
        ("restart", command::AwaitReturn { server_id, within_ms: 60_000 }.into()),
        ("rebalance", command::StartSweep { kind: SweepKind::Balance }.into()),
        ("rebalance.stop", command::StopSweep { kind: SweepKind::Balance }.into()),
    ];
    let mut all: Vec<_> =
        commands.into_iter().map(|(name, command)| (name, FingerprintInput::change(command))).collect();
    all.push(("write.refused", FingerprintInput::refused(write(1))));
    all.push(("update.refused", FingerprintInput::refused(update(1))));
    all.push(("policy", FingerprintInput::Policy(PolicyUpdate { copies: Some(3), ..PolicyUpdate::default() })));
    all.push(("policy.nothing", FingerprintInput::Policy(PolicyUpdate::default())));
    all.push((
        "policy.min_copies",
        FingerprintInput::Policy(PolicyUpdate { min_copies: Some(2), ..PolicyUpdate::default() }),
    ));
    all.push(("upload", FingerprintInput::change(begin_upload(1))));
    all.push(("upload.parts", FingerprintInput::change(begin_parts(1))));
    let (username, password) = ("ada".to_owned(), "correct horse".to_owned());
    let code = |text: &str| Some(text.to_owned());
    let signup = |setup_code, invite| {
        let (username, password) = (username.clone(), password.clone());
        FingerprintInput::Signup { username, password, setup_code, invite }
    };
    all.push(("signup", signup(None, None)));
    all.push(("signup.first", signup(code("ABCDE"), None)));
    all.push(("password", FingerprintInput::Password { old: password.clone(), new: "another horse".to_owned() }));
    let key = |bound_to, expires_at| FingerprintInput::Key {
        name: "backup".to_owned(),
        bound_to,
        permission: Permission::Write,
        expires_at,
        password: None,
        downloads: None,
        manage: false,
        imported_id: None,
        imported_secret: None,
    };
    all.push(("key", key(None, None)));
    all.push(("key.bound", key(Some(by_id()), Some(WallTime(5)))));
    let (name, password) = ("link".to_owned(), Some(password.clone()));
    let (bound_to, permission, downloads) = (Some(by_id()), Permission::Read, Some(3));
    let (expires_at, manage, imported_id, imported_secret) = (None, false, None, None);
    let link = FingerprintInput::Key {
        name,
        bound_to,
        permission,
        expires_at,
        password,
        downloads,
        manage,
        imported_id,
        imported_secret,
    };
    all.push(("key.link", link));
    let (name, folder, expires_at, password) = ("link".to_owned(), Some(by_id()), Some(WallTime(5)), code("secret"));
    all.push((
        "key.upload_link",
        FingerprintInput::UploadLink { name, folder, expires_at, password, max_files: 2, max_bytes: 3 },
    ));
    all.push(("signup.invited", signup(None, code("abcde"))));
    all
}

fn new_version() -> crate::terms::UploadPurpose {
    crate::terms::UploadPurpose::Update { file: FileRef::Id(FileId(12)), precondition: None, lock: None }
}

fn begin_upload(attempt: u8) -> Command {
    Command::BeginUpload(command::BeginUpload {
        user: UserId(1),
        upload_id: ContentId(attempt.into()),
        content_type: "text/plain".to_owned(),
        length: Some(5),
        idle_ms: attempt.into(),
        hash: vec![attempt],
        attributes: None,
        purpose: new_version(),
    })
}

fn begin_parts(attempt: u8) -> Command {
    Command::BeginParts(command::BeginParts {
        user: UserId(1),
        upload_id: ContentId(attempt.into()),
        content_type: "text/plain".to_owned(),
        idle_ms: attempt.into(),
        attributes: None,
        purpose: new_version(),
    })
}

#[test]
fn the_bytes_of_a_request_never_change() {
    let mut lines = String::new();
    for (name, request) in all() {
        writeln!(lines, "{name} {}", hex::encode(request.bytes())).expect("a string takes all");
    }
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/requests.txt");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&file, &lines).expect("the golden file can be written");
    }
    let known = std::fs::read_to_string(&file).expect("the golden file can be read");
    assert_eq!(lines, known, "a fingerprint changed: repeats of what is remembered would be refused");
}

#[test]
fn retries_share_a_fingerprint_and_different_requests_do_not() {
    assert!(FingerprintInput::change(write(1)) == FingerprintInput::change(write(2)));
    assert!(FingerprintInput::change(begin_upload(1)) == FingerprintInput::change(begin_upload(2)));
    assert!(FingerprintInput::change(begin_parts(1)) == FingerprintInput::change(begin_parts(2)));
    assert!(FingerprintInput::refused(update(1)) == FingerprintInput::refused(update(2)));
    let mut bytes: Vec<_> = all().iter().map(|(_, request)| request.bytes()).collect();
    bytes.sort();
    bytes.dedup();
    assert_eq!(bytes.len(), all().len());
}
