//! The paged lists of `ringmaster bucket`. Pages are printed as they arrive.

use serde::Serialize;

use super::settings::{self, BucketDocumentArgs};
use crate::error::CliError;
use crate::output::Output;
use crate::session::CliSession;
use crate::table::{TextTable, counted, human_size, or_dash};
use ringmaster_protocol::buckets::{BucketSettingName, LifecycleDryRunRequest};

/// Prints pages as tables, with titles above the first row.
struct PagePrinter<'a> {
    out: &'a Output,
    titles: Option<&'static [&'static str]>,
}

impl PagePrinter<'_> {
    fn print(&mut self, page: &impl Serialize, rows: impl ExactSizeIterator<Item = Vec<String>>) {
        self.out.result(page, |_| {
            let titles = self.titles.take_if(|_| rows.len() > 0);
            let mut table = titles.map_or_else(|| TextTable::new(&[]), |titles| TextTable::with_titles(&[], titles));
            rows.for_each(|row| table.row(row));
            table.render()
        });
    }
}

fn yes_or_no(value: bool) -> String {
    if value { "yes" } else { "no" }.to_owned()
}

pub(super) async fn buckets(session: &CliSession) -> Result<(), CliError> {
    let titles = &["BUCKET", "OWNER", "PUBLIC", "PUBLISHED", "VERSIONING", "OBJECT LOCK"];
    let (node, mut pages, mut cursor) =
        (session.directory()?, PagePrinter { out: &session.out, titles: Some(titles) }, None);
    loop {
        let page = node.buckets(cursor.as_deref()).await?;
        let rows = page.buckets.iter().map(|bucket| {
            vec![
                bucket.name.clone(),
                bucket.owner.clone(),
                settings::visibility(bucket).0.to_owned(),
                yes_or_no(bucket.published.is_some()),
                or_dash(bucket.versioning.as_ref()),
                or_dash(bucket.object_lock.then_some("Enabled")),
            ]
        });
        pages.print(&page, rows);
        cursor = page.next_cursor;
        if cursor.is_none() || session.out.is_closed() {
            return Ok(());
        }
    }
}

pub(super) async fn names(session: &CliSession) -> Result<(), CliError> {
    let titles = &["NAME", "OWNER", "IN USE", "HAS BEEN PUBLIC"];
    let (node, mut pages, mut cursor) =
        (session.directory()?, PagePrinter { out: &session.out, titles: Some(titles) }, None);
    loop {
        let page = node.bucket_names(cursor.as_deref()).await?;
        let rows = page.names.iter();
        let rows =
            rows.map(|row| vec![row.name.clone(), row.owner.clone(), yes_or_no(row.in_use), yes_or_no(row.was_public)]);
        pages.print(&page, rows);
        cursor = page.next_cursor;
        if cursor.is_none() || session.out.is_closed() {
            return Ok(());
        }
    }
}

pub(super) async fn removals(session: &CliSession, document: &BucketDocumentArgs) -> Result<(), CliError> {
    let lifecycle = document.value(BucketSettingName::Lifecycle)?;
    let file_id = Some(settings::load(session, &document.bucket).await?.bucket.file_id);
    let mut request = LifecycleDryRunRequest { file_id, lifecycle, ..LifecycleDryRunRequest::default() };
    let mut pages = PagePrinter { out: &session.out, titles: Some(&["ACTION", "VERSION", "SIZE", "RULE", "KEY"]) };
    let (node, mut count, mut bytes) = (session.directory()?, 0, 0_u64);
    loop {
        let page = node.lifecycle_dry_run(&request).await?;
        let rows = page.removals.iter();
        let rows = rows.map(|row| {
            vec![
                row.action.clone(),
                or_dash(row.version_id.as_ref()),
                human_size(row.size),
                row.rule.clone(),
                row.key.clone(),
            ]
        });
        pages.print(&page, rows);
        count += page.removals.len() as u64;
        bytes = page.removals.iter().fold(bytes, |sum, row| sum.saturating_add(row.size));
        request.cursor = page.next_cursor;
        if request.cursor.is_none() || session.out.is_closed() {
            break;
        }
    }
    if request.cursor.is_none() && session.out.shows_progress() {
        Output::note(format!(
            "Would remove {} ({}). Nothing was changed.",
            counted(count, "item", "items"),
            human_size(bytes)
        ));
    }
    Ok(())
}
