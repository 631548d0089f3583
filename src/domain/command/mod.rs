//! The commands of the Raft log. Each has a file with its encoding and its effect, and a line in the list below. The
//! meaning of a released command never changes: add a new one instead.

mod classes;

use super::Fault;
use std::fmt;

use super::change::StateChange;
use super::record::{FieldReader, RecordEnum, RecordValue, RecordWriter, Schema, bad, write_present};
use super::response::Outcome;
use super::rule_error::RuleError;

/// The properties and the effect of a command. Each does bounded work (at most about a thousand rows), because the
/// whole cluster waits while it is applied.
pub(crate) trait CommandHandler: RecordValue {
    /// The minimum cluster schema at which the command may be proposed.
    const SINCE: Schema;
    /// Whether the command is idempotent without an idempotency key. Most user commands are not: a repetition would be
    /// rejected.
    const REPEATABLE: bool;
    /// Whether the command is accepted during a restore from a backup.
    const WHILE_RESTORING: bool;
    /// Whether the command is accepted while the directory's disks are nearly full, because it frees space, needs none,
    /// or takes priority.
    const WHILE_FULL: bool;
    /// Whether an access key with write permission may run the command. Commands that affect accounts, permissions,
    /// recoverability or the cluster need a login.
    const BY_KEY: bool;

    /// Validates and applies the command. A rejection discards its changes.
    ///
    /// # Errors
    /// A rejection is an ordinary result; a fault stops the process.
    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError>;
}

/// Declares all commands. Each line has the form `module: Type = tag`, where the tag identifies the command in the log.
macro_rules! commands {
    ($($(#[$meta:meta])* $file:ident: $name:ident = $tag:literal,)*) => {
        $($(#[$meta])* mod $file; $(#[$meta])* pub use $file::$name;)*

        /// One change of the state machine.
        #[derive(Clone, PartialEq, Eq)]
        pub enum Command {
            $($(#[$meta])* $name($name),)*
        }

        $($(#[$meta])*
        impl From<$name> for Command {
            fn from(command: $name) -> Self {
                Self::$name(command)
            }
        })*

        impl fmt::Debug for Command {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self { $($(#[$meta])* Self::$name(command) => command.fmt(f),)* }
            }
        }

        impl Command {
            /// Whether the command is idempotent without an idempotency key.
            pub const fn is_repeatable(&self) -> bool {
                match self { $($(#[$meta])* Self::$name(_) => <$name as CommandHandler>::REPEATABLE,)* }
            }

            /// Whether the command is accepted during a restore.
            pub(crate) const fn is_taken_while_restoring(&self) -> bool {
                match self { $($(#[$meta])* Self::$name(_) => <$name as CommandHandler>::WHILE_RESTORING,)* }
            }

            /// Whether the command is accepted while the directory's disks are nearly full.
            pub const fn is_taken_while_full(&self) -> bool {
                match self { $($(#[$meta])* Self::$name(_) => <$name as CommandHandler>::WHILE_FULL,)* }
            }

            /// Whether an access key with write permission may run the command.
            pub const fn is_for_programs(&self) -> bool {
                match self { $($(#[$meta])* Self::$name(_) => <$name as CommandHandler>::BY_KEY,)* }
            }

            pub(crate) fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
                match self { $($(#[$meta])* Self::$name(command) => command.act(change),)* }
            }
        }

        impl RecordEnum for Command {
            const FIRST: u32 = super::record::declare::least(&[$($(#[$meta])* $tag),*]);

            fn write_choice(&self, out: &mut RecordWriter) {
                match self {
                    $($(#[$meta])* Self::$name(command) => {
                        out.needs(<$name as CommandHandler>::SINCE);
                        write_present(command, $tag, out);
                    })*
                }
            }

            fn read_choice(fields: &mut FieldReader<'_>) -> Result<Self, Fault> {
                let unknown = || {
                    Fault("a command that this release does not know: run the release that wrote it, or a newer one".to_owned())
                };
                match fields.peek() {
                    $($(#[$meta])* Some($tag) => {
                        fields.needs(<$name as CommandHandler>::SINCE);
                        let payload = fields.take($tag)?.ok_or_else(unknown)?;
                        Ok(Self::$name(<$name as RecordValue>::take(payload)?))
                    })*
                    Some(_) => Err(unknown()),
                    None => Err(bad("command")),
                }
            }
        }
    };
}

pub use await_return::MAX_RESTART_MS;
pub(crate) use classes::NewBlobs;
pub use end_credentials::MAX_REVOKED_USERS;
pub(crate) use expire::MAX_EXPIRIES;
#[cfg(feature = "next-schema")]
pub(crate) use label::of as label_of;
pub use quarantine::OrphanCopy;
pub use raise_schema::TargetSchema;

commands! {
    bootstrap: Bootstrap = 10,
    set_policy: SetPolicy = 11,
    change_policy: ChangePolicy = 210,
    signup: Signup = 12,
    open_session: OpenSession = 13,
    close_session: CloseSession = 14,
    mkdir: Mkdir = 15,
    write: Write = 16,
    update: Update = 17,
    moves: Move = 18,
    delete: Delete = 19,
    share: Share = 20,
    unshare: Unshare = 21,
    lock: Lock = 22,
    renew: Renew = 23,
    unlock: Unlock = 24,
    expire: Expire = 25,
    reap: Reap = 26,
    register_server: RegisterServer = 27,
    register_on_machine: RegisterOnMachine = 211,
    set_machine: SetMachine = 212,
    server_down: ServerDown = 28,
    server_full: ServerFull = 29,
    rehome: Rehome = 30,
    condemn: Condemn = 31,
    deleted: Deleted = 32,
    report: Report = 33,
    drain: Drain = 34,
    undrain: Undrain = 35,
    await_return: AwaitReturn = 160,
    confirm: Confirm = 161,
    remove_server: RemoveServer = 36,
    start_sweep: StartSweep = 37,
    stop_sweep: StopSweep = 38,
    advance_sweep: AdvanceSweep = 39,
    hold: Hold = 45,
    release: Release = 46,
    restore: Restore = 47,
    restore_content: RestoreContent = 48,
    restore_done: RestoreDone = 49,
    recount: Recount = 50,
    raise_schema: RaiseSchema = 51,
    copy_file: CopyFile = 52,
    restore_version: RestoreVersion = 53,
    restore_trashed: RestoreTrashed = 54,
    empty_trash: EmptyTrash = 55,
    set_quota: SetQuota = 56,
    break_lock: BreakLock = 57,
    begin_upload: BeginUpload = 58,
    add_extents: AddExtents = 59,
    finish_upload: FinishUpload = 60,
    end_upload: EndUpload = 61,
    pin: PinContent = 62,
    set_retention: SetRetention = 67,
    set_properties: SetProperties = 68,
    set_tags: SetTags = 69,
    put_folder: PutFolder = 220,

    delete_folder: DeleteFolder = 222,
    set_bucket: SetBucket = 230,
    create_bucket: CreateBucket = 231,
    attach_bucket: AttachBucket = 232,
    free_bucket_name: FreeBucketName = 233,
    set_public_access_block: SetPublicAccessBlock = 234,
    delete_object: DeleteObject = 240,
    set_version: SetVersion = 241,
    apply_lifecycle: ApplyLifecycle = 255,
    note_clock: NoteClock = 256,
    begin_parts: BeginParts = 80,
    put_part: PutPart = 81,
    complete_parts: CompleteParts = 82,
    add_pieces: AddPieces = 83,
    admit_key: AdmitKey = 130,
    enroll: Enroll = 100,
    invite: MakeInvite = 101,
    revoke_invite: RevokeInvite = 102,
    reset_admin: ResetAdmin = 103,
    begin_session: BeginSession = 104,
    touch_session: TouchSession = 105,
    set_password: SetPassword = 106,
    end_sessions: EndSessions = 107,
    add_account: AddAccount = 108,
    set_account: SetAccount = 109,
    reset_password: ResetPassword = 110,
    remove_account: RemoveAccount = 111,
    hand_over: HandOver = 112,
    leave_share: LeaveShare = 113,
    set_asks_first: SetAsksFirst = 196,
    answer_share: AnswerShare = 197,
    make_key: MakeKey = 140,
    revoke_key: RevokeKey = 141,
    touch_key: TouchKey = 142,
    count_download: CountDownload = 195,
    enroll_identity: EnrollIdentity = 170,
    heed_issuer: HeedIssuer = 171,
    begin_identified_session: BeginIdentifiedSession = 172,
    link_identity: LinkIdentity = 173,
    unlink_identity: UnlinkIdentity = 174,
    add_group: AddGroup = 180,
    remove_group: RemoveGroup = 181,
    set_group_member: SetGroupMember = 182,
    drop_group_member: DropGroupMember = 183,
    wrap_key: WrapKey = 190,
    rotate_secret: RotateSecret = 191,
    follow_rotation: FollowRotation = 192,
    end_credentials: EndCredentials = 193,
    check_state: CheckState = 200,
    set_safe_mode: SetSafeMode = 201,
    leave_safe_mode: LeaveSafeMode = 202,
    report_rewind: ReportRewind = 203,
    quarantine: Quarantine = 204,
    subscribe: Subscribe = 300,
    set_notifications: SetNotifications = 301,
    advance_notifications: AdvanceNotifications = 302,
    make_inode: MakeInode = 303,
    set_inode: SetInode = 304,
    unlink: Unlink = 305,
    rename: Rename = 306,
    patch: Patch = 307,
    open_draft: OpenDraft = 308,
    patch_draft: PatchDraft = 309,
    close_draft: CloseDraft = 310,
    compact: Compact = 311,
    settle_patches: SettlePatches = 312,
    renew_lease: RenewLease = 313,
    end_lease: EndLease = 314,
    set_range_lock: SetRangeLock = 315,
    note_positions: NotePositions = 440,
    note_backup: NoteBackup = 441,
    write_off: WriteOff = 420,
    #[cfg(feature = "next-schema")]
    label: Label = 1000,
}
