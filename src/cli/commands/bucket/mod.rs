//! `ringmaster bucket`: the S3 settings of top-level directories. The server validates every value.

mod listing;
mod settings;

use serde_json::{Value, json};

use crate::error::CliError;
use crate::remote::RemoteArg;
use crate::session::CliSession;
use ringmaster_protocol::buckets::{BucketNameRequest, BucketSettingName, PublicAccessBlockConfig};
use settings::{BucketDocumentArgs, BucketTagsArgs, ObjectLockArgs};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum BucketCommand {
    /// List your buckets, and mark those that are public
    ///
    /// PUBLIC is `yes` if the bucket's policy or ACL admits everybody, `objects` if single objects have been given a
    /// public ACL (`ls -l` marks them), and `limited` if the policy or ACL may admit particular users or networks.
    #[command(visible_alias = "ls")]
    List,
    /// Show all settings of a bucket
    Show(BucketArgs),
    /// Show or set versioning, which keeps every version, also of deleted files
    ///
    /// Versions stay until a lifecycle rule or an explicit delete removes them. Versioning can be suspended, but not
    /// turned off.
    Versioning {
        #[command(flatten)]
        bucket: BucketArgs,
        /// The new state
        #[arg(value_parser = ["enable", "suspend"])]
        state: Option<String>,
    },
    /// Show or enable object lock, which protects versions from deletion
    ///
    /// Object lock needs versioning and cannot be turned off. The default period applies to new versions. In compliance
    /// mode, nobody can delete them before it ends, not even an admin.
    ObjectLock(ObjectLockArgs),
    /// Show or replace the lifecycle rules, which delete old files and versions
    ///
    /// FILE has the JSON of `aws s3api put-bucket-lifecycle-configuration`, such as
    /// {"Rules": [{"Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 30}}]}
    Lifecycle {
        #[command(flatten)]
        document: BucketDocumentArgs,
        /// Change nothing; list what the rules in FILE, or else the stored rules, would remove now
        #[arg(short = 'n', long, conflicts_with = "clear")]
        dry_run: bool,
    },
    /// Show or replace the bucket policy
    ///
    /// FILE has the JSON of `aws s3api put-bucket-policy`.
    Policy {
        #[command(flatten)]
        document: BucketDocumentArgs,
        /// Replace the policy by one that lets everybody download objects, but not list them
        #[arg(long, conflicts_with_all = ["file", "clear"])]
        public_read: bool,
    },
    /// Show or replace the bucket's access control list
    ///
    /// FILE has a list of grants, such as [{"Grantee": "bob", "Permission": "READ"}]. A grantee is a user, a group,
    /// group:AllUsers or group:AuthenticatedUsers.
    Acl {
        #[command(flatten)]
        document: BucketDocumentArgs,
        /// Use one of Amazon's predefined ACLs; public-read lets everybody list the bucket, but not download
        #[arg(long, conflicts_with_all = ["file", "clear"])]
        #[arg(value_parser = ["private", "public-read", "public-read-write", "authenticated-read"])]
        canned: Option<String>,
    },
    /// Show or set object ownership; BucketOwnerEnforced disables ACLs
    Ownership {
        #[command(flatten)]
        bucket: BucketArgs,
        /// The new setting
        #[arg(value_parser = ["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter", "none"])]
        ownership: Option<String>,
    },
    /// Show or set whether public policies and ACLs are allowed, in one bucket or in all
    PublicAccess {
        /// The bucket
        #[arg(required_unless_present = "cluster")]
        bucket: Option<RemoteArg>,
        /// Apply to every bucket of the cluster (admins only)
        #[arg(long, conflicts_with = "bucket")]
        cluster: bool,
        /// Refuse new public policies and ACLs, and ignore existing ones
        #[arg(long)]
        block: bool,
        /// Remove the block; existing public policies and ACLs apply again
        #[arg(long, conflicts_with = "block")]
        unblock: bool,
    },
    /// Show or replace the CORS rules, which let web applications on other sites send requests
    ///
    /// FILE has the JSON of `aws s3api put-bucket-cors`, such as
    /// {"CORSRules": [{"AllowedOrigins": ["*"], "AllowedMethods": ["GET"]}]}
    Cors(BucketDocumentArgs),
    /// Show or replace the bucket's tags
    Tags(BucketTagsArgs),
    /// Claim the bucket's name cluster-wide, so that others can address it; this grants no access
    Publish(BucketArgs),
    /// Give up the bucket's cluster-wide name
    Unpublish(BucketArgs),
    /// Use a bucket that another user has shared with you through S3, under its published name
    Attach(PublishedNameArgs),
    /// Stop using an attached bucket through S3
    Detach(PublishedNameArgs),
    /// List the published and reserved names of the cluster (admins only)
    Names,
    /// Free a published or reserved name for other buckets (admins only)
    ///
    /// Existing public URLs with this name then lead to whichever bucket publishes it next.
    Free(PublishedNameArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct BucketArgs {
    /// The bucket: one of your top-level directories
    bucket: RemoteArg,
}

#[derive(Debug, clap::Args)]
pub(crate) struct PublishedNameArgs {
    /// The published name of the bucket
    name: String,
}

pub(super) async fn run(command: BucketCommand, session: &CliSession) -> Result<(), CliError> {
    let node = session.directory()?;
    let done = |()| session.out.result(&json!({}), |_| String::new());
    let (bucket, setting, value) = match command {
        BucketCommand::List => return listing::buckets(session).await,
        BucketCommand::Names => return listing::names(session).await,
        BucketCommand::Lifecycle { document, dry_run: true } => return listing::removals(session, &document).await,
        BucketCommand::Show(BucketArgs { bucket }) => return settings::show(session, &bucket).await,
        BucketCommand::Attach(PublishedNameArgs { name }) => {
            return Ok(node.attach_bucket(&BucketNameRequest { name }, true).await.map(done)?);
        }
        BucketCommand::Detach(PublishedNameArgs { name }) => {
            return Ok(node.attach_bucket(&BucketNameRequest { name }, false).await.map(done)?);
        }
        BucketCommand::Free(PublishedNameArgs { name }) => {
            return Ok(node.free_bucket_name(&BucketNameRequest { name }).await.map(done)?);
        }
        BucketCommand::PublicAccess { bucket, block, unblock, .. } => {
            let change = (block || unblock).then_some(PublicAccessBlockConfig::all(block));
            let Some(bucket) = bucket else { return settings::cluster_block(session, change).await };
            (bucket, BucketSettingName::PublicAccessBlock, change.map(|all| json!(block.then_some(all))))
        }
        BucketCommand::Versioning { bucket: BucketArgs { bucket }, state } => {
            let state = state.map(|state| if state == "enable" { "Enabled" } else { "Suspended" });
            (bucket, BucketSettingName::Versioning, state.map(Value::from))
        }
        BucketCommand::Ownership { bucket: BucketArgs { bucket }, ownership } => {
            (bucket, BucketSettingName::Ownership, ownership.map(|word| json!((word != "none").then_some(word))))
        }
        BucketCommand::ObjectLock(lock) => lock.request(),
        BucketCommand::Tags(tags) => tags.request()?,
        BucketCommand::Policy { document, public_read: true } => document.public_read(session).await?,
        BucketCommand::Policy { document, .. } => document.request(BucketSettingName::Policy)?,
        BucketCommand::Lifecycle { document, .. } => document.request(BucketSettingName::Lifecycle)?,
        BucketCommand::Acl { document, canned: Some(name) } => {
            (document.bucket, BucketSettingName::Acl, Some(name.into()))
        }
        BucketCommand::Acl { document, .. } => document.request(BucketSettingName::Acl)?,
        BucketCommand::Cors(document) => document.request(BucketSettingName::Cors)?,
        BucketCommand::Publish(BucketArgs { bucket }) => (bucket, BucketSettingName::Published, Some(true.into())),
        BucketCommand::Unpublish(BucketArgs { bucket }) => (bucket, BucketSettingName::Published, Some(false.into())),
    };
    match value {
        Some(value) => settings::change(session, &bucket, setting, value).await,
        None => settings::show_one(session, &bucket, setting).await,
    }
}
