//! `/admin/audit`: the audit log.

use axum::Json as Body;

use super::request::Query;
use super::view;
use crate::error::HttpResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::query;
use ringmaster_protocol::accounts::{AuditEntry, AuditEntryList, AuditQuery, AuditReport};

const DEFAULT_PAGE: u32 = 100;

pub(crate) async fn audit(caller: Caller, Query(params): Query<AuditQuery>) -> HttpResult<Body<AuditReport>> {
    let limit = usize::try_from(params.limit.unwrap_or(DEFAULT_PAGE)).unwrap_or(usize::MAX);
    let page = caller.audit(params.from.unwrap_or_default(), limit).await?;
    let entry = |stat: query::AuditStat| AuditEntry {
        number: stat.number,
        at: view::time(stat.row.wall),
        by: stat.by,
        what: stat.row.what,
        on: stat.row.on,
        detail: stat.row.detail,
        from: stat.row.from,
        hash: stat.hash.to_string(),
    };
    let audit = AuditEntryList { entries: page.rows.into_iter().map(entry).collect(), next: page.next };
    Ok(Body(AuditReport::new(audit, page.paths)))
}
