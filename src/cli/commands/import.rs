use std::fs::File;
use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use indicatif::ProgressBar;
use url::Url;

use super::link;
use crate::error::{CliError, CliExitCode};
use crate::output::Output;
use crate::password::read_secret_file;
use crate::session::{CLEANUP_TIMEOUT, CliSession, parse_url};
use crate::table::human_size;
use ringmaster_client::DirectoryClient;
use ringmaster_domain::Schema;
use ringmaster_import::{
    ImportEndpoint, ImportError, ImportFinding, ImportOptions, ImportProgress, ImportSide, ImportSummary, ImportTarget,
    KEEPABLE, SigV4Credentials, import_bucket, list_buckets,
};
use ringmaster_platform::hashing::sha256;
use ringmaster_platform::local;
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::escape::escape_name;
use ringmaster_protocol::keys::{CreateKeyRequest, CreateKeyResponse, KeyRequest};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::sharing::SharePermission;

/// The lifetime of the access key that the command creates for writing to this cluster. It limits the duration of one
/// run.
const KEY_TTL: Duration = Duration::from_secs(30 * 24 * 60 * 60);
const TERMINAL_REFRESH: Duration = Duration::from_millis(200);
const LOG_REFRESH: Duration = Duration::from_secs(5);

/// Import buckets from MinIO or another S3 store
///
/// Copies versions, delete markers, dates, ETags, metadata, tags, object locks and bucket settings into your account,
/// and then compares both sides. The source is only read, with the key in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
///
/// Repeat the command to resume or to catch up. It never replaces, deletes or revives what was changed here. It lists
/// everything that it leaves, and then fails.
#[derive(Debug, clap::Args)]
pub(crate) struct ImportArgs {
    /// The S3 endpoint of the source, such as http://minio:9000
    #[arg(value_name = "SOURCE", value_parser = parse_url)]
    source: Url,
    /// The buckets to import; by default, all
    #[arg(value_name = "BUCKET")]
    buckets: Vec<String>,
    /// Import nothing; list what cannot move or needs confirmation
    #[arg(long)]
    check: bool,
    /// Also download every version from both sides, and compare content, metadata, tags and locks
    #[arg(long, conflicts_with = "check")]
    verify: bool,
    /// Confirm locks in compliance mode, which nobody can lift or shorten
    #[arg(long)]
    compliance_locks: bool,
    /// Confirm the lifecycle rules; they are set once the objects are equal
    #[arg(long)]
    lifecycle: bool,
    /// Confirm the user or group that replaces a principal of a policy or ACL
    #[arg(long, value_name = "PRINCIPAL=USER", value_parser = parse_mapping)]
    map_principal: Vec<(String, String)>,
    /// Confirm that objects which the source encrypts are stored unencrypted
    #[arg(long)]
    unencrypted: bool,
    /// Import into a bucket that already has objects; they are never replaced
    #[arg(long)]
    merge: bool,
    /// Delete imported versions that the source no longer has, unless they were changed here
    #[arg(long)]
    delete: bool,
    /// Leave these settings as they are here, even if they grant more than the source does
    #[arg(long, value_name = "SETTING", value_delimiter = ',', value_parser = KEEPABLE)]
    keep: Vec<String>,
    /// Ignore the keys that match this pattern on both sides; `*` also matches a slash
    #[arg(long, value_name = "GLOB")]
    exclude: Vec<glob::Pattern>,
    /// How many keys are copied at once
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..=256))]
    jobs: u16,
    /// The source's access key
    #[arg(long, value_name = "ID", env = "AWS_ACCESS_KEY_ID", hide_env_values = true)]
    access_key: Option<String>,
    /// The file that contains the source's secret key, instead of AWS_SECRET_ACCESS_KEY
    #[arg(long, value_name = "FILE")]
    secret_key_file: Option<PathBuf>,
    /// The source's region
    #[arg(long, env = "AWS_DEFAULT_REGION", hide_env_values = true, default_value = "us-east-1")]
    region: String,
    /// CA certificate (PEM) to trust for the source, in addition to the system's
    #[arg(long, value_name = "FILE")]
    source_ca_file: Option<PathBuf>,
    /// This cluster's S3 endpoint; by default, the one that it announces
    #[arg(long, value_name = "URL", value_parser = parse_url)]
    s3_url: Option<Url>,
    /// The folder for the journals of imports; by default, ~/.local/state/ringmaster/import
    #[arg(long, value_name = "DIR")]
    state_dir: Option<PathBuf>,
}

fn parse_mapping(text: &str) -> Result<(String, String), String> {
    let pair = text.rsplit_once('=').filter(|(from, to)| ![*from, *to].iter().any(|name| matches!(*name, "" | "*")));
    pair.map(|(from, to)| (from.to_owned(), to.to_owned())).ok_or_else(|| "expected PRINCIPAL=USER".to_owned())
}

fn env_var(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn http(ca_file: Option<&Path>) -> anyhow::Result<reqwest::Client> {
    Ok(ringmaster_trust::user_client_builder(ca_file)?.build()?)
}

impl ImportArgs {
    fn source(&self, timeout: Duration) -> Result<ImportEndpoint, CliError> {
        let from_file = self.secret_key_file.as_deref().map(read_secret_file).transpose()?;
        let session_token = env_var("AWS_SESSION_TOKEN").filter(|_| from_file.is_none());
        let key = self.access_key.clone().zip(from_file.or_else(|| env_var("AWS_SECRET_ACCESS_KEY")));
        let (access_key, secret_key) = key.ok_or_else(|| {
            CliError::usage("the source's credentials are missing")
                .hint("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use --access-key and --secret-key-file")
        })?;
        let credentials = SigV4Credentials { access_key, secret_key, session_token, region: self.region.clone() };
        let http = http(self.source_ca_file.as_deref())?;
        Ok(ImportEndpoint { side: ImportSide::Source, url: self.source.clone(), credentials, http, timeout })
    }

    fn options(&self) -> ImportOptions {
        let Self { check, verify, merge, delete, compliance_locks, lifecycle, unencrypted, .. } = *self;
        let (keep, exclude) = (self.keep.clone(), self.exclude.clone());
        let (principals, jobs) = (self.map_principal.iter().cloned().collect(), self.jobs.into());
        ImportOptions {
            check,
            verify,
            merge,
            delete,
            compliance_locks,
            lifecycle,
            unencrypted,
            principals,
            keep,
            exclude,
            jobs,
        }
    }
}

fn by_path(path: String) -> FileSelector {
    FileSelector { path: Some(path), ..FileSelector::default() }
}

/// The folder with the journals of one source and one account. A journal records the versions and settings that have
/// been imported into one bucket. The folder is locked while the command runs.
struct ImportStateDir {
    folder: PathBuf,
    _lock: File,
}

impl ImportStateDir {
    async fn open(args: &ImportArgs, node: &DirectoryClient) -> Result<Self, CliError> {
        let default = env_var("XDG_STATE_HOME").or_else(|| Some(env_var("HOME")? + "/.local/state"));
        let base = args.state_dir.clone().or(default.map(|state| Path::new(&state).join("ringmaster/import")));
        let base = base.ok_or_else(|| CliError::usage("the home directory is unknown").hint("use --state-dir"))?;
        // The owner id and the creation time of the root directory identify the account, whichever node responds, and
        // also after a restore.
        let root = node.stat(&by_path("/".to_owned())).await?;
        let digest = sha256(format!("{} {} {}", args.source, root.owner_id, root.created_at)).to_string();
        let folder = base.join(&digest[..16]);
        let failed = |error: io::Error| CliError::local(format_args!("cannot use {}", folder.display()), &error);
        local::make_folders(&folder, 0o700).map_err(failed)?;
        let lock = local::private().create(true).truncate(false).open(folder.join("lock")).map_err(failed)?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { folder, _lock: lock }),
            Err(std::fs::TryLockError::Error(error)) => Err(failed(error)),
            Err(std::fs::TryLockError::WouldBlock) => {
                Err(CliError::refused("another import from this source is running").hint("wait until it has ended"))
            }
        }
    }

    /// Creates this run's key, and revokes that of a killed run. The secret is never saved.
    async fn create_key(&self, node: &DirectoryClient) -> Result<CreateKeyResponse, CliError> {
        let file = self.folder.join("access-key");
        if let Ok(previous) = std::fs::read_to_string(&file) {
            drop(node.revoke_key(&previous).await);
        }
        let mut request = KeyRequest::from(CreateKeyRequest {
            name: "ringmaster import".to_owned(),
            file_id: None,
            path: None,
            owner: None,
            permission: SharePermission::Write,
            expires_at: Some(link::expiry_after(KEY_TTL)),
            password: None,
            downloads: None,
        });
        request.manage = true;
        let key = node.create_key(&request).await?;
        // Without this file, the key of a killed run merely stays until it expires.
        drop(std::fs::write(&file, &key.access_key));
        Ok(key)
    }
}

pub(super) async fn run(args: ImportArgs, session: &CliSession) -> Result<(), CliError> {
    let timeout = session.limits().retry_for;
    let (source, node) = (args.source(timeout)?, session.directory()?);
    let schema = node.cluster().await?.schema;
    if schema < Schema::THIRD.0 {
        return Err(CliError::refused(format!("an import needs schema 3, but the cluster is at schema {schema}"))
            .hint("upgrade every directory node to release 0.3.0 or later; the schema then rises by itself"));
    }
    let endpoints = node.endpoints().await?;
    let url = args.s3_url.clone().or_else(|| endpoints.s3_url.as_deref()?.parse().ok());
    let url = url.ok_or_else(|| CliError::refused("S3 is not enabled on this node").hint("set `s3.listen`"))?;
    if url == source.url {
        return Err(CliError::usage("the source is this cluster").hint("give the S3 endpoint of the other store"));
    }
    let buckets = match args.buckets.is_empty() {
        true => list_buckets(&source).await.map_err(|error| explain(&error))?,
        false => args.buckets.clone(),
    };
    if let Some(name) = buckets.iter().find(|name| !ringmaster_domain::is_bucket_name(name)) {
        return Err(CliError::usage(format!("{name:?} is not a bucket name")).hint("name the buckets to import"));
    }
    let (state, http) = (ImportStateDir::open(&args, &node).await?, http(session.ca_file()?.as_deref())?);
    let CreateKeyResponse { access_key, secret_key, .. } = state.create_key(&node).await?;
    let (revoker, revoked) = (node.clone(), access_key.clone());
    session
        .on_interrupt(async move { drop(tokio::time::timeout(CLEANUP_TIMEOUT, revoker.revoke_key(&revoked)).await) });
    let credentials = SigV4Credentials { access_key, secret_key, session_token: None, region: endpoints.s3_region };
    let destination = ImportEndpoint { side: ImportSide::Destination, url, credentials, http, timeout };
    let result = import_all((&source, &destination), &buckets, &args.options(), &state, &node, &session.out).await;
    session.run_cleanup().await;
    result
}

async fn import_all(
    sides: (&ImportEndpoint, &ImportEndpoint),
    buckets: &[String],
    options: &ImportOptions,
    state: &ImportStateDir,
    node: &DirectoryClient,
    out: &Output,
) -> Result<(), CliError> {
    let (shared, mut left, mut bytes, mut failure) = (shared_paths(node).await?, 0, 0, None);
    let owner = node.stat(&by_path("/".to_owned())).await?.owner;
    let usage = node.usage().await?;
    // Only `--check` compares the size with the quota. In a real run, the server enforces it.
    let free =
        if options.check && usage.max_bytes > 0 { usage.max_bytes.saturating_sub(usage.bytes) } else { u64::MAX };
    for (index, bucket) in buckets.iter().enumerate() {
        let is_shared = shared.iter().any(|path| path == "/" || path.split('/').nth(1) == Some(bucket.as_str()));
        check_own_name(node, sides.1, bucket).await?;
        let target = ImportTarget {
            bucket: bucket.clone(),
            owner: owner.clone(),
            journal: state.folder.join(format!("{bucket}.journal")),
            is_shared,
        };
        let (summary, stopped) = import_with_progress(sides, &target, options, out).await;
        (left, bytes) = (left + summary.left, summary.bytes.saturating_add(bytes));
        out.success(&summary, |summary| describe(summary, options.check, bytes <= free));
        if let Some(error) = &summary.unavailable {
            failure = Some(explain(error).about(bucket).hint("repeat the command to copy the listed keys"));
        }
        match stopped {
            Some(error @ ImportError::Unavailable(..)) => {
                return Err(
                    explain(&error).hint(format!("repeat the command to finish: {}", buckets[index..].join(", ")))
                );
            }
            Some(error @ (ImportError::Refused { .. } | ImportError::Journal(_))) => {
                failure = Some(explain(&error).about(bucket))
            }
            _ => {}
        }
    }
    if bytes > free {
        let message = format!("the import needs {}, but your quota has {} left", human_size(bytes), human_size(free));
        return Err(CliError::refused(message).hint("an admin can raise it with `ringmaster quota`"));
    }
    let verdict = if options.check { "the import would be incomplete" } else { "the import is incomplete" };
    let incomplete = || CliError::refused(verdict).hint("resolve or exclude the listed items, and repeat the command");
    failure.or((left > 0).then(incomplete)).map_or(Ok(()), Err)
}

/// Refuses a name that S3 resolves to another user's bucket.
async fn check_own_name(node: &DirectoryClient, destination: &ImportEndpoint, bucket: &String) -> Result<(), CliError> {
    match node.stat(&by_path(format!("/{bucket}"))).await {
        Err(error) if error.code() == Some(Code::NotFound) => {}
        found => return Ok(found.map(drop)?),
    }
    if list_buckets(destination).await.map_err(|error| explain(&error))?.contains(bucket) {
        return Err(CliError::refused(format!("the bucket {bucket} here belongs to another user"))
            .hint(format!("log in as that user, or create your own with: ringmaster mkdir /{bucket}")));
    }
    Ok(())
}

/// The paths that other users or visitors of links can read.
async fn shared_paths(node: &DirectoryClient) -> Result<Vec<String>, CliError> {
    let links = link::list(node, None).await?.into_iter().filter(|link| link.uploads.is_none());
    let (mut paths, mut cursor): (Vec<String>, _) = (links.filter_map(|link| link.path).collect(), None);
    loop {
        let page = node.given_shares(cursor).await?;
        paths.extend(page.shares.into_iter().map(|share| share.path));
        cursor = page.next_cursor;
        if cursor.is_none() {
            return Ok(paths);
        }
    }
}

async fn import_with_progress(
    sides: (&ImportEndpoint, &ImportEndpoint),
    target: &ImportTarget,
    options: &ImportOptions,
    out: &Output,
) -> (ImportSummary, Option<ImportError>) {
    let is_terminal = out.shows_progress() && io::stderr().is_terminal();
    let (bar, refresh) =
        if is_terminal { (ProgressBar::new_spinner(), TERMINAL_REFRESH) } else { (ProgressBar::hidden(), LOG_REFRESH) };
    let progress = ImportProgress::default();
    let on_finding = |finding: &ImportFinding<'_>| bar.suspend(|| out.result(finding, describe_finding));
    let mut work = Box::pin(import_bucket(sides, target, options, &progress, &on_finding));
    loop {
        if let Ok(outcome) = tokio::time::timeout(refresh, &mut work).await {
            bar.finish_and_clear();
            return outcome;
        }
        let counts = match (progress.done.get(), progress.total.get()) {
            (0, 0) => String::new(),
            (done, 0) => format!(", {done} versions"),
            (done, total) => format!(", {done} of {total} keys, {} sent", human_size(progress.bytes.get())),
        };
        let line = format!("{}: {}{counts}", target.bucket, progress.stage.get());
        if is_terminal {
            bar.set_message(line);
        } else if out.shows_progress() {
            Output::note(line);
        }
    }
}

fn describe_finding(finding: &ImportFinding<'_>) -> String {
    let subject = match (finding.key, finding.setting) {
        (Some(key), _) => format!("/{}", escape_name(key)),
        (None, setting) => setting.map(|setting| format!(" ({setting})")).unwrap_or_default(),
    };
    let kind = format!("{:?}", finding.kind).to_lowercase();
    format!("{kind}: {}{subject}: {}\n", finding.bucket, escape_name(&finding.reason))
}

fn describe(summary: &ImportSummary, is_check: bool, fits_quota: bool) -> String {
    let ImportSummary { bucket, versions, copied, bytes, updated, deleted, only_here, left, .. } = summary;
    let [copy, update, delete] =
        if is_check { ["to copy", "to update", "to delete"] } else { ["copied", "updated", "deleted"] };
    let mut text = format!("{bucket}: {copied} of {versions} versions {copy} ({})", human_size(*bytes));
    let problems = if *left == 1 { "problem" } else { "problems" };
    for (count, label) in [(updated, update), (deleted, delete), (only_here, "only here"), (left, problems)] {
        if *count > 0 {
            text.push_str(&format!(", {count} {label}"));
        }
    }
    text + match (*left, is_check) {
        (0, true) if fits_quota => ". Everything can move.\n",
        (0, false) => ". The comparison passed.\n",
        _ => ".\n",
    }
}

fn explain(error: &ImportError) -> CliError {
    let exit =
        if matches!(error, ImportError::Unavailable(..)) { CliExitCode::Unavailable } else { CliExitCode::Refused };
    let failure = CliError::new(exit, escape_name(&error.to_string()));
    match error {
        ImportError::Refused { side: ImportSide::Source, status: 400..=403, .. } => failure
            .hint("check the source's access key, secret key and --region; the key must also read bucket settings"),
        ImportError::Refused { status: 507, .. } => {
            failure.hint("free space or raise the quota, and repeat the command to resume")
        }
        ImportError::Unavailable(ImportSide::Source, _) => {
            failure.hint("for a source that throttles, lower --jobs or raise --timeout")
        }
        ImportError::Unavailable(ImportSide::Destination, _) => {
            failure.hint("check `ringmaster status`, or name the endpoint with --s3-url")
        }
        _ => failure,
    }
}
