//! Turns arguments into the values of settings, and shows or changes them.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use serde_json::{Map, Value, json};

use crate::error::CliError;
use crate::output::Output;
use crate::remote::RemoteArg;
use crate::session::CliSession;
use crate::table::TextTable;
use ringmaster_protocol::api::MAX_JSON_BYTES;
use ringmaster_protocol::buckets::{
    BucketInfo, BucketSettingName, BucketSettingsResponse, PublicAccessBlockConfig, SetBucketRequest,
};

/// A bucket, one of its settings, and the new value. Without a value, the setting is only shown.
type BucketSettingRequest = (RemoteArg, BucketSettingName, Option<Value>);

#[derive(Debug, clap::Args)]
pub(crate) struct BucketDocumentArgs {
    /// The bucket: one of your top-level directories
    pub(super) bucket: RemoteArg,
    /// JSON file with the new setting, or - for standard input
    file: Option<PathBuf>,
    /// Remove the setting
    #[arg(long, conflicts_with = "file")]
    clear: bool,
}

impl BucketDocumentArgs {
    pub(super) fn request(self, setting: BucketSettingName) -> Result<BucketSettingRequest, CliError> {
        let value = self.value(setting)?;
        Ok((self.bucket, setting, value))
    }

    pub(super) fn value(&self, setting: BucketSettingName) -> Result<Option<Value>, CliError> {
        let Some(file) = &self.file else { return Ok(self.clear.then_some(Value::Null)) };
        let text = read(file).map_err(|error| CliError::local(format!("cannot read {}", file.display()), &error))?;
        if text.len() > MAX_JSON_BYTES {
            return Err(CliError::usage(format!("{} is larger than 1 MiB", file.display())));
        }
        match serde_json::from_str(&text) {
            Err(error) => Err(CliError::usage(format!("{} is not valid JSON: {error}", file.display()))),
            Ok(Value::Null) => {
                Err(CliError::usage(format!("{} has no setting; to remove it, use --clear", file.display())))
            }
            // A policy is stored as the text that was sent.
            Ok(_) if setting == BucketSettingName::Policy => Ok(Some(text.into())),
            Ok(value) => Ok(Some(value)),
        }
    }

    pub(super) async fn public_read(self, session: &CliSession) -> Result<BucketSettingRequest, CliError> {
        let name = load(session, &self.bucket).await?.bucket.name;
        let resource = format!("arn:aws:s3:::{name}/*");
        let statement = json!({"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": resource});
        let policy = json!({"Version": "2012-10-17", "Statement": [statement]});
        Ok((self.bucket, BucketSettingName::Policy, Some(format!("{policy:#}").into())))
    }
}

/// Reads at most one byte more than the request size limit, so that the caller can detect an oversized file.
fn read(file: &Path) -> io::Result<String> {
    let source: Box<dyn Read> =
        if file == Path::new("-") { Box::new(io::stdin()) } else { Box::new(File::open(file)?) };
    io::read_to_string(source.take(MAX_JSON_BYTES as u64 + 1))
}

#[derive(Debug, clap::Args)]
pub(crate) struct ObjectLockArgs {
    /// The bucket: one of your top-level directories
    bucket: RemoteArg,
    /// Enable object lock without a default period, or remove the default
    #[arg(long, conflicts_with = "mode")]
    no_default: bool,
    /// Enable object lock, with this mode for new versions
    #[arg(long, value_parser = ["governance", "compliance"], requires = "period")]
    mode: Option<String>,
    /// Protect new versions for this many days
    #[arg(long, group = "period", requires = "mode")]
    days: Option<u32>,
    /// Protect new versions for this many years
    #[arg(long, group = "period", requires = "mode")]
    years: Option<u32>,
}

impl ObjectLockArgs {
    pub(super) fn request(self) -> BucketSettingRequest {
        let default =
            self.mode.map(|mode| json!({"Mode": mode.to_uppercase(), "Days": self.days, "Years": self.years}));
        (self.bucket, BucketSettingName::ObjectLock, default.or_else(|| self.no_default.then(|| json!({}))))
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct BucketTagsArgs {
    /// The bucket: one of your top-level directories
    bucket: RemoteArg,
    /// The new tags, which replace all existing ones
    #[arg(value_name = "NAME=VALUE")]
    tags: Vec<String>,
    /// Remove all tags
    #[arg(long, conflicts_with = "tags")]
    clear: bool,
}

impl BucketTagsArgs {
    pub(super) fn request(self) -> Result<BucketSettingRequest, CliError> {
        let mut tags = Map::new();
        for tag in &self.tags {
            let (name, value) =
                tag.split_once('=').ok_or_else(|| CliError::usage(format!("{tag}: expected NAME=VALUE")))?;
            if tags.insert(name.to_owned(), value.into()).is_some() {
                return Err(CliError::usage(format!("the tag {name} is given twice")));
            }
        }
        let value = if tags.is_empty() { self.clear.then_some(Value::Null) } else { Some(tags.into()) };
        Ok((self.bucket, BucketSettingName::Tags, value))
    }
}

pub(super) async fn load(session: &CliSession, bucket: &RemoteArg) -> Result<BucketSettingsResponse, CliError> {
    session.directory()?.bucket_settings(&bucket.name()).await.map_err(|error| CliError::from(error).about(bucket))
}

pub(super) async fn change(
    session: &CliSession,
    bucket: &RemoteArg,
    setting: BucketSettingName,
    value: Value,
) -> Result<(), CliError> {
    let file_id = Some(load(session, bucket).await?.bucket.file_id);
    let change = SetBucketRequest { file_id, path: None, setting, value };
    session.directory()?.set_bucket(&change).await.map_err(|error| CliError::from(error).about(bucket))?;
    session.out.success(&load(session, bucket).await?, describe);
    Ok(())
}

pub(super) async fn show(session: &CliSession, bucket: &RemoteArg) -> Result<(), CliError> {
    session.out.result(&load(session, bucket).await?, describe);
    Ok(())
}

/// Prints one setting. A JSON document is printed in the form that its command reads, so that it can be saved, edited
/// and set again.
pub(super) async fn show_one(
    session: &CliSession,
    bucket: &RemoteArg,
    setting: BucketSettingName,
) -> Result<(), CliError> {
    let value = load(session, bucket).await?.settings.remove(&setting).unwrap_or_default();
    session.out.result(&value, |value| match value {
        Value::Null => String::new(),
        // Tabs and carriage returns would be printed as escapes, which are not valid between JSON tokens.
        Value::String(text) => format!("{}\n", text.replace('\r', "").replace('\t', "  ").trim_end()),
        document => format!("{document:#}\n"),
    });
    if value.is_null() && session.out.shows_progress() {
        Output::note("not set");
    }
    Ok(())
}

pub(super) async fn cluster_block(
    session: &CliSession,
    change: Option<PublicAccessBlockConfig>,
) -> Result<(), CliError> {
    let node = session.directory()?;
    if let Some(block) = change {
        node.set_public_access_block(&block).await?;
    }
    session.out.result(&node.public_access_block().await?, |block| format!("{:#}\n", json!(block)));
    Ok(())
}

/// The widest access that the bucket gives through S3, as one word and as an explanation.
pub(super) const fn visibility(bucket: &BucketInfo) -> (&'static str, &'static str) {
    if bucket.public {
        ("yes", "YES: its policy or ACL gives everybody access")
    } else if bucket.public_objects {
        ("objects", "OBJECTS: some have been given a public ACL; `ringmaster ls -l` marks them")
    } else if bucket.limited_access {
        ("limited", "limited: its policy or ACL may admit particular users or networks")
    } else {
        ("no", "no")
    }
}

fn describe(response: &BucketSettingsResponse) -> String {
    let (bucket, mut table) = (&response.bucket, TextTable::new(&[]));
    let mut row = |name: &str, value: &str| table.row(vec![format!("{name}:"), value.to_owned()]);
    row("bucket", &bucket.name);
    row("public", visibility(bucket).1);
    row("published as", bucket.published.as_deref().unwrap_or("-"));
    for (setting, name) in [
        (BucketSettingName::Versioning, "versioning"),
        (BucketSettingName::ObjectLock, "object-lock"),
        (BucketSettingName::Lifecycle, "lifecycle"),
        (BucketSettingName::Policy, "policy"),
        (BucketSettingName::Acl, "acl"),
        (BucketSettingName::Ownership, "ownership"),
        (BucketSettingName::PublicAccessBlock, "public-access"),
        (BucketSettingName::Cors, "cors"),
        (BucketSettingName::Tags, "tags"),
    ] {
        let summary = match (setting, response.settings.get(&setting)) {
            (_, None) => "-".to_owned(),
            (
                BucketSettingName::Lifecycle
                | BucketSettingName::Policy
                | BucketSettingName::Acl
                | BucketSettingName::Cors,
                _,
            ) => "set".to_owned(),
            (BucketSettingName::ObjectLock, Some(lock)) if *lock == json!({}) => {
                "enabled, no default period".to_owned()
            }
            (_, Some(Value::String(word))) => word.clone(),
            (_, Some(value)) => value.to_string(),
        };
        row(name, &summary);
    }
    table.render()
}
