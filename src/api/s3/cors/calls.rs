//! `GetBucketCors`, `PutBucketCors` and `DeleteBucketCors`. The state machine validates the rules.

use s3s::dto::*;
use s3s::{S3Result, s3_error};

use crate::s3::session::S3Session;
use crate::s3::settings;
use ringmaster_domain::rows::{BucketChange, Cors, CorsRule};

pub(in crate::s3) async fn get(session: &S3Session, input: GetBucketCorsInput) -> S3Result<GetBucketCorsOutput> {
    let cors = settings::read(session, &input.bucket).await?.cors;
    let cors = cors.ok_or_else(|| s3_error!(NoSuchCORSConfiguration, "the bucket has no CORS rules"))?;
    let listed = |names: Vec<String>| (!names.is_empty()).then_some(names);
    let rules = cors.rules.into_iter().map(|rule| CORSRule {
        id: rule.id,
        allowed_origins: rule.origins,
        allowed_methods: rule.methods,
        allowed_headers: listed(rule.allowed_headers),
        expose_headers: listed(rule.exposed_headers),
        max_age_seconds: rule.max_age_seconds.map(|seconds| i32::try_from(seconds).unwrap_or(i32::MAX)),
    });
    Ok(GetBucketCorsOutput { cors_rules: Some(rules.collect()) })
}

pub(in crate::s3) async fn put(session: &S3Session, input: PutBucketCorsInput) -> S3Result<PutBucketCorsOutput> {
    let rule = |rule: CORSRule| {
        let max_age_seconds = rule.max_age_seconds.map(u32::try_from).transpose();
        Ok(CorsRule {
            id: rule.id,
            origins: rule.allowed_origins,
            methods: rule.allowed_methods,
            allowed_headers: rule.allowed_headers.unwrap_or_default(),
            exposed_headers: rule.expose_headers.unwrap_or_default(),
            max_age_seconds: max_age_seconds.map_err(|_| s3_error!(MalformedXML, "MaxAgeSeconds is negative"))?,
        })
    };
    let rules = input.cors_configuration.cors_rules.into_iter().map(rule).collect::<S3Result<_>>()?;
    settings::change(session, &input.bucket, BucketChange::Cors { to: Some(Cors { rules }) }).await?;
    Ok(PutBucketCorsOutput::default())
}

pub(in crate::s3) async fn delete(
    session: &S3Session,
    input: DeleteBucketCorsInput,
) -> S3Result<DeleteBucketCorsOutput> {
    settings::change(session, &input.bucket, BucketChange::Cors { to: None }).await?;
    Ok(DeleteBucketCorsOutput::default())
}
