//! The subcommands, one per file.

mod admin_reset;
mod audit;
mod backup;
mod bench;
mod bucket;
mod cat;
mod certificate;
mod changes;
mod cluster;
mod completions;
mod cp;
mod doctor;
mod du;
mod edit;
mod find;
mod get;
mod groups;
mod health;
mod history;
mod import;
mod invite;
mod join_token;
mod key;
mod key_rotate;
mod leave;
mod link;
mod lock;
mod locks;
mod login;
mod logout;
mod lost;
mod ls;
mod manual;
mod mkdir;
mod mount;
mod mv;
mod passwd;
mod policy;
mod profiles;
mod prop;
mod put;
mod quota;
mod recover;
mod release_segment;
mod renew;
mod replication;
mod restore;
mod retention;
mod ring;
mod rm;
mod safe_mode;
mod secret;
#[cfg(feature = "server")]
mod serve;
mod server_args;
mod sessions;
mod setup_code;
mod share;
mod shares;
mod signup;
mod stat;
mod status;
#[cfg(feature = "server")]
mod survey;
mod sync;
mod trash;
mod tree;
mod unlock;
mod unshare;
mod upgrade;
mod uploads;
mod users;
mod verify;
mod watch;
mod whoami;

use clap::Subcommand;

use super::error::{CliError, CliExitCode};
use super::output::Output;
use super::session::CliSession;
pub(super) use mount::fstab::arguments;

#[derive(Debug, Subcommand)]
pub(super) enum CliCommand {
    Serve(server_args::ServeArgs),
    Status(status::StatusArgs),
    Doctor(doctor::DoctorArgs),
    Signup(signup::SignupArgs),
    Login(login::LoginArgs),
    Logout(logout::LogoutArgs),
    Profiles(profiles::ProfilesArgs),
    Whoami(whoami::WhoamiArgs),
    Passwd(passwd::PasswdArgs),
    Sessions(sessions::SessionsArgs),
    #[command(visible_alias = "upload")]
    Put(put::PutArgs),
    #[command(visible_alias = "download")]
    Get(get::GetArgs),
    Cat(cat::CatArgs),
    Sync(sync::SyncArgs),
    Mount(mount::MountArgs),
    Changes(changes::ChangesArgs),
    Edit(edit::EditArgs),
    #[command(visible_alias = "list")]
    Ls(ls::LsArgs),
    Tree(tree::TreeArgs),
    Find(find::FindArgs),
    Stat(stat::StatArgs),
    Mkdir(mkdir::MkdirArgs),
    #[command(visible_alias = "move", visible_alias = "rename")]
    Mv(mv::MvArgs),
    #[command(visible_alias = "copy")]
    Cp(cp::CpArgs),
    #[command(visible_alias = "delete", visible_alias = "remove")]
    Rm(rm::RmArgs),
    Trash(trash::TrashArgs),
    Uploads(uploads::UploadsArgs),
    #[command(visible_alias = "versions")]
    History(history::HistoryArgs),
    Retention(retention::RetentionArgs),
    /// Manage custom metadata of a file or directory
    #[command(subcommand, visible_alias = "metadata")]
    Prop(prop::PropCommand),
    /// Show or change the S3 settings of top-level directories
    #[command(subcommand, visible_alias = "buckets")]
    Bucket(bucket::BucketCommand),
    Import(Box<import::ImportArgs>),
    Du(du::DuArgs),
    Share(share::ShareArgs),
    Unshare(unshare::UnshareArgs),
    Shares(shares::SharesArgs),
    Leave(leave::LeaveArgs),
    Link(link::LinkArgs),
    Lock(lock::LockArgs),
    Renew(renew::RenewArgs),
    Unlock(unlock::UnlockArgs),
    Locks(locks::LocksArgs),
    /// Show, add or remove directory nodes
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Show, drain or remove file servers
    #[command(subcommand, visible_alias = "servers")]
    Ring(ring::RingCommand),
    Watch(watch::WatchArgs),
    /// Show the repair of files that have too few copies
    #[command(subcommand)]
    Replication(replication::ReplicationCommand),
    /// Show which failures the cluster survives now, and what to do
    Health,
    /// Stop or resume the deletion of stored data
    #[command(subcommand)]
    SafeMode(safe_mode::SafeModeCommand),
    #[command(visible_alias = "user")]
    Users(users::UsersArgs),
    #[command(visible_alias = "group")]
    Groups(groups::GroupsArgs),
    Audit(audit::AuditArgs),
    /// Manage invitations to sign up
    #[command(subcommand, visible_alias = "invites")]
    Invite(invite::InviteCommand),
    /// Manage access keys for S3, WebDAV and scripts
    #[command(subcommand, visible_alias = "keys")]
    Key(key::KeyCommand),
    #[command(
        visible_alias = "rotate-secret",
        about = "Rotate the cluster secret (for access keys, see `key`)",
        after_help = "This command does not manage access keys: see `ringmaster key`."
    )]
    KeyRotate(key_rotate::KeyRotateArgs),
    Quota(quota::QuotaArgs),
    JoinToken(join_token::JoinTokenArgs),
    Certificate(certificate::CertificateArgs),
    Backup(backup::BackupArgs),
    #[command(
        visible_alias = "restore-backup",
        about = "Restore a whole cluster (for one file, see `trash` and `history`)",
        after_help = "This command does not restore single files. For a deleted file, use `ringmaster trash restore`; \
                      for an earlier version, use `ringmaster history PATH --restore VERSION`."
    )]
    Restore(restore::RestoreArgs),
    Verify(verify::VerifyArgs),
    /// List, refill or write off files that have no usable copy (admins)
    #[command(subcommand)]
    Lost(lost::LostCommand),
    ReleaseSegment(release_segment::ReleaseSegmentArgs),
    Upgrade(upgrade::UpgradeArgs),
    Bench(bench::BenchArgs),
    /// Show or change cluster-wide settings
    #[command(subcommand, visible_alias = "settings")]
    Policy(policy::PolicyCommand),
    SetupCode(setup_code::SetupCodeArgs),
    AdminReset(admin_reset::AdminResetArgs),
    Completions(completions::CompletionsArgs),
    Manual(manual::ManualArgs),
    /// Run a directory node
    Directory(server_args::ConfigArgs),
    /// Run a file server
    Fileserver(server_args::ConfigArgs),
}

impl CliCommand {
    /// Servers and mounts handle termination signals themselves.
    pub(super) const fn is_server(&self) -> bool {
        matches!(self, Self::Serve(_) | Self::Directory(_) | Self::Fileserver(_) | Self::Mount(_))
    }

    pub(super) const fn is_diagnostic(&self) -> bool {
        matches!(self, Self::Status(_) | Self::Doctor(_))
    }

    pub(super) async fn run(self, session: &CliSession) -> Result<(), CliError> {
        match self {
            Self::Status(args) => status::run(args, session).await,
            Self::Doctor(args) => doctor::run(args, session).await,
            Self::Signup(args) => signup::run(args, session).await,
            Self::Login(args) => login::run(args, session).await,
            Self::Logout(args) => logout::run(args, session).await,
            Self::Profiles(args) => profiles::run(&args, session),
            Self::Passwd(args) => passwd::run(args, session).await,
            Self::Sessions(args) => sessions::run(args, session).await,
            Self::Whoami(args) => whoami::run(args, session).await,
            Self::Put(args) => put::run(args, session).await,
            Self::Get(args) => get::run(args, session).await,
            Self::Cat(args) => cat::run(args, session).await,
            Self::Sync(args) => sync::run(args, session).await,
            #[cfg(target_os = "linux")]
            Self::Mount(args) => mount::process::run(args, session).await,
            #[cfg(not(target_os = "linux"))]
            Self::Mount(_) => Err(CliError::usage("mount works only on Linux").hint("use WebDAV or `ringmaster sync`")),
            Self::Changes(args) => changes::run(args, session).await,
            Self::Edit(args) => edit::run(args, session).await,
            Self::Tree(args) => tree::run(args, session).await,
            Self::Find(args) => find::run(args, session).await,
            Self::Watch(args) => watch::run(args, session).await,
            Self::Ls(args) => ls::run(args, session).await,
            Self::Stat(args) => stat::run(args, session).await,
            Self::Mkdir(args) => mkdir::run(args, session).await,
            Self::Mv(args) => mv::run(args, session).await,
            Self::Cp(args) => cp::run(args, session).await,
            Self::Rm(args) => rm::run(args, session).await,
            Self::Trash(args) => trash::run(args, session).await,
            Self::Uploads(args) => uploads::run(args, session).await,
            Self::History(args) => history::run(args, session).await,
            Self::Retention(args) => retention::run(args, session).await,
            Self::Prop(command) => prop::run(command, session).await,
            Self::Bucket(command) => bucket::run(command, session).await,
            Self::Import(args) => Box::pin(import::run(*args, session)).await,
            Self::Du(args) => du::run(args, session).await,
            Self::Share(args) => share::run(args, session).await,
            Self::Shares(args) => shares::run(args, session).await,
            Self::Unshare(args) => unshare::run(args, session).await,
            Self::Leave(args) => leave::run(args, session).await,
            Self::Link(args) => link::run(args, session).await,
            Self::Lock(args) => lock::run(args, session).await,
            Self::Renew(args) => renew::run(args, session).await,
            Self::Unlock(args) => unlock::run(args, session).await,
            Self::Locks(args) => locks::run(args, session).await,
            Self::Cluster(command) => cluster::run(command, session).await,
            Self::Ring(command) => ring::run(command, session).await,
            Self::Replication(command) => replication::run(command, session).await,
            Self::Health => health::run(session).await,
            Self::SafeMode(command) => safe_mode::run(command, session).await,
            Self::Audit(args) => audit::run(args, session).await,
            Self::Users(args) => users::run(args, session).await,
            Self::Groups(args) => groups::run(args, session).await,
            Self::Invite(command) => invite::run(command, session).await,
            Self::Key(command) => key::run(command, session).await,
            Self::KeyRotate(args) => key_rotate::run(args, session).await,
            Self::SetupCode(args) => setup_code::run(&args, session),
            Self::AdminReset(args) => admin_reset::run(args, session).await,
            Self::Quota(args) => quota::run(args, session).await,
            Self::JoinToken(args) => join_token::run(args, session).await,
            Self::Certificate(args) => certificate::run(args, session),
            Self::Backup(args) => backup::run(args, session).await,
            Self::Restore(args) => restore::run(args, session).await,
            Self::Lost(command) => lost::run(command, session).await,
            Self::Verify(args) => verify::run(args, session).await,
            Self::ReleaseSegment(args) => release_segment::run(&args, session),
            #[cfg(feature = "server")]
            Self::Upgrade(args) => upgrade::run(args, session).await,
            #[cfg(not(feature = "server"))]
            Self::Upgrade(_) => Err(CliError::client_only("upgrade a server's data")),
            Self::Bench(args) => bench::run(args, session).await,
            Self::Policy(command) => policy::run(command, session).await,
            Self::Completions(args) => {
                completions::run(&args, session);
                Ok(())
            }
            Self::Manual(args) => manual::run(&args),
            #[cfg(feature = "server")]
            Self::Serve(args) => serve::standalone::run(args, session).await,
            #[cfg(feature = "server")]
            Self::Directory(args) => serve::directory(args).await,
            #[cfg(feature = "server")]
            Self::Fileserver(args) => serve::file_server(args).await,
            #[cfg(not(feature = "server"))]
            Self::Serve(_) | Self::Directory(_) | Self::Fileserver(_) => Err(CliError::client_only("run a server")),
        }
    }
}

/// Counts the errors of a command that continues after an item fails.
#[derive(Debug, Default)]
struct ErrorTally {
    worst: Option<CliExitCode>,
    errors: usize,
}

impl ErrorTally {
    /// Reports an error and returns whether the command may continue. If the cluster is unavailable, the remaining
    /// items would only time out too.
    fn continues_after(&mut self, out: &Output, error: &CliError) -> bool {
        Output::error(out.json, error);
        self.errors += 1;
        self.worst = self.worst.max(Some(error.exit));
        error.exit < CliExitCode::Unavailable
    }

    fn result(&self) -> Result<(), CliError> {
        match self.worst {
            None => Ok(()),
            Some(exit) => Err(CliError::new(
                exit,
                match self.errors {
                    1 => "1 item failed".to_owned(),
                    errors => format!("{errors} items failed"),
                },
            )),
        }
    }
}
