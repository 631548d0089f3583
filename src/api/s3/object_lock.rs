//! The retain-until date and the legal hold of a version: their operations and their headers.

use http::{HeaderMap, StatusCode};
use s3s::dto::*;
use s3s::{S3Error, S3Result, s3_error};

use super::error::custom;
use super::metadata::text;
use super::session::S3Session;
use super::time::{timestamp, wall_time};
use super::versions;
use ringmaster_domain::attributes::{RetainUntil, VersionAttributes};
use ringmaster_domain::iam::Action;
use ringmaster_domain::rows::ObjectLockMode as Mode;
use ringmaster_domain::terms::VersionChange;

const MODE: &str = "x-amz-object-lock-mode";
const DATE: &str = "x-amz-object-lock-retain-until-date";
const LEGAL_HOLD: &str = "x-amz-object-lock-legal-hold";

const fn mode_name(mode: Mode) -> &'static str {
    match mode {
        Mode::Governance => ObjectLockMode::GOVERNANCE,
        Mode::Compliance => ObjectLockMode::COMPLIANCE,
    }
}

fn parse_mode(name: &str) -> Option<Mode> {
    [Mode::Governance, Mode::Compliance].into_iter().find(|mode| mode_name(*mode) == name)
}

fn hold_status(is_on: bool) -> ObjectLockLegalHoldStatus {
    let status = if is_on { ObjectLockLegalHoldStatus::ON } else { ObjectLockLegalHoldStatus::OFF };
    ObjectLockLegalHoldStatus::from_static(status)
}

fn parse_hold(status: &str) -> Option<bool> {
    [true, false].into_iter().find(|is_on| hold_status(*is_on).as_str() == status)
}

fn retain_until(session: &S3Session, mode: Mode, date: &Timestamp) -> S3Result<RetainUntil> {
    let now = session.caller.node().clock.agreed_ms();
    let past = || s3_error!(InvalidArgument, "the retain-until date must be in the future");
    let date = wall_time(date).filter(|date| date.0 > now).ok_or_else(past)?;
    session.caller.check_lock_period(date.0 - now).map_err(|error| s3_error!(InvalidArgument, "{}", error.detail))?;
    Ok(RetainUntil::new(mode, date))
}

/// The retain-until date and the legal hold that the headers of a write ask for.
pub(super) fn from_headers(session: &S3Session, headers: &HeaderMap) -> S3Result<(Option<RetainUntil>, Option<bool>)> {
    let invalid = |name: &str, values: &str| s3_error!(InvalidArgument, "{name} must be {values}");
    let given = |name| text(headers, name).filter(|value| !value.is_empty());
    let retain = match (given(MODE), given(DATE)) {
        (None, None) => None,
        (Some(mode), Some(date)) => {
            let mode = parse_mode(&mode).ok_or_else(|| invalid(MODE, "GOVERNANCE or COMPLIANCE"))?;
            let date = Timestamp::parse(TimestampFormat::DateTime, &date);
            Some(retain_until(session, mode, &date.map_err(|_| invalid(DATE, "an ISO 8601 date"))?)?)
        }
        _ => return Err(s3_error!(InvalidArgument, "{MODE} and {DATE} must be sent together")),
    };
    let hold = given(LEGAL_HOLD).map(|status| parse_hold(&status).ok_or_else(|| invalid(LEGAL_HOLD, "ON or OFF")));
    Ok((retain, hold.transpose()?))
}

/// Adds to the response of a read as much of the object lock as the requester may see.
pub(super) async fn describe(session: &S3Session, attributes: &VersionAttributes, output: &mut GetObjectOutput) {
    if let Some(retain) = attributes.retain_until
        && session.may(Action::GetObjectRetention).await
    {
        output.object_lock_mode = Some(ObjectLockMode::from_static(mode_name(retain.mode)));
        output.object_lock_retain_until_date = Some(timestamp(retain.date));
    }
    if let Some(is_on) = attributes.legal_hold
        && session.may(Action::GetObjectLegalHold).await
    {
        output.object_lock_legal_hold_status = Some(hold_status(is_on));
    }
}

async fn attributes(
    session: &S3Session,
    bucket: &str,
    key: &str,
    version: Option<&str>,
) -> S3Result<Box<VersionAttributes>> {
    let found = versions::find(session, bucket, key, version).await?;
    Ok(found.stat.content.and_then(|content| content.attributes).unwrap_or_default())
}

fn not_set(session: &S3Session, setting: &str) -> S3Error {
    if session.bucket().is_ok_and(|bucket| bucket.settings.object_lock.is_none()) {
        return s3_error!(InvalidRequest, "the bucket has no object lock configuration: enable object lock first");
    }
    custom("NoSuchObjectLockConfiguration", StatusCode::NOT_FOUND, format!("this version has no {setting}"))
}

pub(super) async fn retention(
    session: &S3Session,
    input: GetObjectRetentionInput,
) -> S3Result<GetObjectRetentionOutput> {
    let attributes = attributes(session, &input.bucket, &input.key, input.version_id.as_deref()).await?;
    let retain = attributes.retain_until.ok_or_else(|| not_set(session, "retain-until date"))?;
    let mode = Some(ObjectLockRetentionMode::from_static(mode_name(retain.mode)));
    let retention = ObjectLockRetention { mode, retain_until_date: Some(timestamp(retain.date)) };
    Ok(GetObjectRetentionOutput { retention: Some(retention) })
}

/// `PutObjectRetention`. An empty `Retention` element removes the date.
pub(super) async fn put_retention(
    session: &S3Session,
    input: PutObjectRetentionInput,
) -> S3Result<PutObjectRetentionOutput> {
    let malformed = || {
        s3_error!(MalformedXML, "Retention needs a RetainUntilDate and the Mode GOVERNANCE or COMPLIANCE, or neither")
    };
    let ObjectLockRetention { mode, retain_until_date } = input.retention.ok_or_else(malformed)?;
    let retain = match (mode, retain_until_date) {
        (None, None) => None,
        (Some(mode), Some(date)) => {
            Some(retain_until(session, parse_mode(mode.as_str()).ok_or_else(malformed)?, &date)?)
        }
        _ => return Err(malformed()),
    };
    let bypass_governance = input.bypass_governance_retention == Some(true);
    let change = VersionChange::RetainUntil { retain, bypass_governance };
    versions::change(session, &input.bucket, &input.key, input.version_id.as_deref(), change).await?;
    Ok(PutObjectRetentionOutput::default())
}

pub(super) async fn legal_hold(
    session: &S3Session,
    input: GetObjectLegalHoldInput,
) -> S3Result<GetObjectLegalHoldOutput> {
    let attributes = attributes(session, &input.bucket, &input.key, input.version_id.as_deref()).await?;
    let is_on = attributes.legal_hold.ok_or_else(|| not_set(session, "legal hold"))?;
    Ok(GetObjectLegalHoldOutput { legal_hold: Some(ObjectLockLegalHold { status: Some(hold_status(is_on)) }) })
}

pub(super) async fn put_legal_hold(
    session: &S3Session,
    input: PutObjectLegalHoldInput,
) -> S3Result<PutObjectLegalHoldOutput> {
    let is_on = input.legal_hold.and_then(|hold| parse_hold(hold.status?.as_str()));
    let is_on = is_on.ok_or_else(|| s3_error!(MalformedXML, "LegalHold needs the Status ON or OFF"))?;
    let change = VersionChange::LegalHold(is_on);
    versions::change(session, &input.bucket, &input.key, input.version_id.as_deref(), change).await?;
    Ok(PutObjectLegalHoldOutput::default())
}
