//! The pages of links: without a script, and without a word of whose the files are.

use std::fmt::Write as _;

use axum::http::{HeaderValue, header};
use axum::response::{Html, IntoResponse, Response};
use percent_encoding::utf8_percent_encode;

use crate::http::tickets::PLAIN;
use crate::http::view;
use crate::http::zip::name_of;
use crate::markup::escaped;
use ringmaster_domain::WallTime;
use ringmaster_domain::query::Page;
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::LinkTerms;
use ringmaster_protocol::shown::shown;

/// Its style, its form, and nothing else.
const POLICY: &str =
    "default-src 'none'; style-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'";

pub(super) fn page(text: String) -> Response {
    let mut response = Html(text).into_response();
    let headers = response.headers_mut();
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("private, no-store"));
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    response
}

pub(super) fn refusal(detail: &str, again: bool) -> String {
    let back = if again { "<nav><a href=\"?\">Try again</a></nav>" } else { "" };
    document("Ringmaster", &format!("<p>{}</p>{back}", escaped(detail)))
}

/// What comes before a link that asks for something. Who has no password is not told what it opens.
pub(super) fn gate(stat: &Stat, terms: &LinkTerms, visitor: &str) -> String {
    let mut fields = format!("<input type=\"hidden\" name=\"visitor\" value=\"{visitor}\">");
    let (title, label) = if terms.password_hash.is_some() {
        fields.push_str(
            "<label class=\"field\"><span>Password</span>\
             <input type=\"password\" name=\"password\" autocomplete=\"off\" required autofocus></label>",
        );
        ("Ringmaster".to_owned(), "Open")
    } else {
        (title_of(stat), if stat.content.is_some() { "Download" } else { "Open" })
    };
    let about = match &stat.content {
        Some(content) if terms.password_hash.is_none() => format!("<p>{}</p>", size(content.size)),
        _ => String::new(),
    };
    document(&title, &format!("{about}<form method=\"post\">{fields}<button class=\"main\">{label}</button></form>"))
}

/// The name of an entry. A whole tree is called as its owner is.
fn title_of(stat: &Stat) -> String {
    let name = name_of(stat);
    written(if name.is_empty() { &stat.owner } else { name })
}

/// A name as it stands on a page.
fn written(name: &str) -> String {
    escaped(&shown(name)).into_owned()
}

/// What is in a folder. `depth` is how deep the top of the link is in its owner's tree.
pub(super) fn folder(stat: &Stat, depth: usize, page: &Page) -> String {
    let name = title_of(stat);
    let inside = |stat: &Stat| {
        let names = &stat.path.components()[depth.min(stat.path.components().len())..];
        names.iter().map(|name| format!("/{}", utf8_percent_encode(name, PLAIN))).collect::<String>()
    };
    let here = inside(stat);
    let mut rows = String::new();
    for entry in &page.stats {
        let size = entry.content.as_ref().map_or_else(String::new, |content| size(content.size));
        let slash = if entry.content.is_some() { "" } else { "/" };
        // Writing to a text does not fail.
        let _ = write!(
            rows,
            "<li><a href=\"?path={}\">{}{slash}</a><span>{size}</span><time>{}</time></li>",
            inside(entry),
            written(name_of(entry)),
            day(entry.modified_at)
        );
    }
    let mut ways = format!(
        "<a href=\"?path={here}&amp;download={}.zip\">Download all</a>",
        utf8_percent_encode(name_of(stat), PLAIN)
    );
    if stat.path.components().len() > depth {
        let above = here.rsplit_once('/').map(|(above, _)| above).filter(|above| !above.is_empty());
        let _ = write!(ways, "<a href=\"?path={}\">One level up</a>", above.unwrap_or("/"));
    }
    if let Some(next) = &page.next {
        let _ = write!(ways, "<a href=\"?path={here}&amp;cursor={}\">More</a>", utf8_percent_encode(next, PLAIN));
    }
    document(&name, &format!("<nav>{ways}</nav><ul>{rows}</ul>"))
}

/// `title` is escaped.
fn document(title: &str, body: &str) -> String {
    format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width\">\n<meta name=\"robots\" content=\"noindex\">\n\
         <title>{title}</title>\n<link rel=\"stylesheet\" href=\"/web/style/base.css\">\n\
         <link rel=\"stylesheet\" href=\"/web/style/link.css\">\n<main class=\"linked\">\n<h1>{title}</h1>\n{body}\n</main>\n"
    )
}

/// In decimal units, as the page of the node's own users has them.
fn size(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["B", "kB", "MB", "GB", "TB", "PB"];
    let unit = (bytes.max(1).ilog10() / 3).min(5);
    format!("{} {}", bytes / 1000_u64.pow(unit), UNITS[unit as usize])
}

fn day(at: WallTime) -> String {
    view::time(at).split('T').next().unwrap_or_default().to_owned()
}
