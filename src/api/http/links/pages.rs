//! The HTML pages of links. Scripts only add previews of text and PDF files, and the upload form.
//!
//! A file's bytes never become part of a page: images and media are loaded by elements that run no script, text is
//! inserted as text, and a PDF is handed to the browser's viewer under that type.

use std::fmt::Write as _;

use axum::http::{HeaderValue, header};
use axum::response::{Html, IntoResponse, Response};
use percent_encoding::utf8_percent_encode;

use crate::http::tickets::URL_ENCODE_SET;
use crate::http::view;
use crate::http::zip::name_of;
use crate::markup::escaped;
use crate::media_type;
use ringmaster_domain::query::StatPage;
use ringmaster_domain::response::Stat;
use ringmaster_domain::rows::{LinkTerms, UploadTerms};
use ringmaster_protocol::escape::escape_name;

const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; media-src 'self'; \
                      connect-src 'self'; frame-src blob:; base-uri 'none'; form-action 'self'; frame-ancestors 'none'";

/// The largest image or PDF that is previewed automatically. The browser holds all of it in memory.
const MAX_PREVIEW_BYTES: u64 = 50_000_000;

/// The data common to all pages of a download link.
#[derive(Clone, Copy)]
pub(super) struct LinkPageContext<'a> {
    pub(super) sender: &'a str,
    /// The number of components in the path of the link's item. Visitors never see these.
    pub(super) depth: usize,
}

impl LinkPageContext<'_> {
    /// The path of an entry within the link, percent-encoded. Empty for the link's own item.
    fn path_of(self, stat: &Stat) -> String {
        let names = stat.path.components().iter().skip(self.depth);
        names.map(|name| format!("/{}", utf8_percent_encode(name, URL_ENCODE_SET))).collect()
    }

    /// A hyperlink to the folder that contains an entry, if that is within the link.
    fn parent_of(self, stat: &Stat) -> String {
        let path = self.path_of(stat);
        path.rsplit_once('/').map_or_else(String::new, |(parent, _)| {
            format!("<a href=\"?path={}\">Parent folder</a>", if parent.is_empty() { "/" } else { parent })
        })
    }
}

pub(super) fn page(text: String) -> Response {
    let mut response = Html(text).into_response();
    let headers = response.headers_mut();
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("private, no-store"));
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(CONTENT_SECURITY_POLICY));
    response
}

pub(super) fn error(detail: &str, offer_retry: bool) -> String {
    let back = if offer_retry { "<nav><a href=\"?\">Try again</a></nav>" } else { "" };
    document("Cannot open this link", &format!("{}{back}", sentence(detail)))
}

/// The form in front of a link with a password or a download limit. Without the password it reveals nothing of the
/// link.
pub(super) fn access_form(stat: &Stat, sender: &str, terms: &LinkTerms, visitor: &str) -> String {
    let mut fields = format!("<input type=\"hidden\" name=\"visitor\" value=\"{visitor}\">");
    let (title, about, label) = if terms.password_hash.is_some() {
        fields.push_str(
            "<label class=\"field\"><span>Password</span>\
             <input type=\"password\" name=\"password\" autocomplete=\"off\" required autofocus></label>",
        );
        ("Protected link".to_owned(), String::new(), "Open")
    } else {
        (title_of(stat), about(stat, sender), if stat.content.is_some() { "Download" } else { "Open" })
    };
    let note = if let Some(limit) = terms.downloads {
        let left = limit.saturating_sub(terms.downloaded);
        format!("<p class=\"about\">Downloads left: {left} of {limit}. Choosing {label} uses one.</p>")
    } else {
        // The link has no download limit, so show the file's page after the form instead of starting the download.
        fields.push_str("<input type=\"hidden\" name=\"then\" value=\"page\">");
        String::new()
    };
    let form = format!("<form method=\"post\">{fields}<button class=\"main\">{label}</button></form>");
    document(&title, &format!("{about}{form}{note}"))
}

/// The landing page of a file.
pub(super) fn file(stat: &Stat, context: LinkPageContext<'_>) -> String {
    let (title, path) = (title_of(stat), context.path_of(stat));
    let url = if path.is_empty() { "?".to_owned() } else { format!("?path={path}&amp;") };
    let download = utf8_percent_encode(name_of(stat), URL_ENCODE_SET);
    let body = format!(
        "{}<nav><a class=\"button\" href=\"{url}download={download}\">Download</a>{}</nav>{}",
        about(stat, context.sender),
        context.parent_of(stat),
        preview(stat, &title, &format!("{url}raw=true")),
    );
    document(&title, &body)
}

/// Builds the preview element. `title` and `source` must already be escaped.
fn preview(stat: &Stat, title: &str, source: &str) -> String {
    let bytes = stat.content.as_ref().map_or(0, |content| content.size);
    let media_type = media_type::of(stat).unwrap_or_default().to_ascii_lowercase();
    let essence = media_type.split(';').next().unwrap_or_default().trim();
    let script_preview = |kind: &str| format!("<div data-{kind}=\"{source}\"></div>");
    let is_small = bytes <= MAX_PREVIEW_BYTES;
    let element = match essence.split_once('/').filter(|_| bytes > 0) {
        Some(("image", _)) if is_small => format!("<img src=\"{source}\" alt=\"{title}\">"),
        Some((tag @ ("video" | "audio"), _)) => {
            format!("<{tag} src=\"{source}\" controls preload=\"metadata\" aria-label=\"{title}\"></{tag}>")
        }
        Some(("application", "pdf")) if is_small => script_preview("pdf"),
        Some(("text", _) | ("application", "json" | "xml" | "javascript" | "yaml" | "toml")) => script_preview("text"),
        _ => return "<p class=\"about\">No preview is available for this file.</p>".to_owned(),
    };
    format!("<div class=\"public-preview\">{element}</div>{}", script("preview"))
}

/// The entries of a folder.
pub(super) fn folder(stat: &Stat, context: LinkPageContext<'_>, page: &StatPage) -> String {
    let mut rows = String::new();
    for entry in &page.stats {
        let size = entry.content.as_ref().map_or_else(String::new, |content| size(content.size));
        let slash = if entry.content.is_some() { "" } else { "/" };
        // Writing to a string does not fail.
        let _ = write!(
            rows,
            "<li><a href=\"?path={}\">{}{slash}</a><span>{size}</span><time>{}</time></li>",
            context.path_of(entry),
            html_name(name_of(entry)),
            day(entry)
        );
    }
    let (here, name) = (context.path_of(stat), utf8_percent_encode(name_of(stat), URL_ENCODE_SET));
    let mut nav = format!("<a class=\"button\" href=\"?path={here}&amp;download={name}.zip\">Download all</a>");
    nav.push_str(&context.parent_of(stat));
    if let Some(next) = &page.next {
        let _ = write!(
            nav,
            "<a href=\"?path={here}&amp;cursor={}\">Next page</a>",
            utf8_percent_encode(next, URL_ENCODE_SET)
        );
    }
    let list = if rows.is_empty() && page.next.is_none() {
        "<p class=\"about\">This folder is empty.</p>".to_owned()
    } else {
        format!("<ul class=\"entries\">{rows}</ul>")
    };
    document(&title_of(stat), &format!("{}<nav>{nav}</nav>{list}", about(stat, context.sender)))
}

/// The page of an upload link. It shows the folder's name and nothing of its contents.
pub(super) fn upload(stat: &Stat, sender: &str, limits: &UploadTerms, has_password: bool) -> String {
    let command = if has_password {
        "curl -c cookies -d password=PASSWORD <var>URL</var><br>curl -b cookies -T FILE <var>URL</var>/"
    } else {
        "curl -T FILE <var>URL</var>/"
    };
    let title = format!("Upload to {}", title_of(stat));
    let about =
        format!("<p class=\"about\">Requested by {}. You cannot see the files in this folder.</p>", html_name(sender));
    let body = match limits.refusal(1) {
        Some(detail) => sentence(&detail),
        None => format!(
            "<label class=\"public-drop\"><strong>Drop files here, or choose files</strong>\
             <small>Limits of this link: {} {}, {} in total</small><input type=\"file\" multiple></label>\
             <noscript><p>Uploading from this page needs JavaScript.</p></noscript>\
             <p role=\"status\"></p><ul class=\"sent\" aria-label=\"Uploads\"></ul>\
             <details><summary>Upload from the command line</summary><code>{command}</code></details>{}",
            limits.max_files,
            if limits.max_files == 1 { "file" } else { "files" },
            size(limits.max_bytes),
            script("upload"),
        ),
    };
    document(&title, &format!("{about}{body}"))
}

fn script(name: &str) -> String {
    format!("<script type=\"module\" src=\"/web/link/{name}.js\"></script>")
}

/// The sender, and the size of a file.
fn about(stat: &Stat, sender: &str) -> String {
    let size = stat.content.as_ref().map_or_else(String::new, |content| format!("{} · ", size(content.size)));
    format!("<p class=\"about\">{size}Shared by {}</p>", html_name(sender))
}

/// An error's detail as a paragraph.
fn sentence(detail: &str) -> String {
    let mut letters = detail.chars();
    let text: String = letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect();
    format!("<p class=\"message\">{}.</p>", escaped(&text))
}

/// The escaped name of an entry. A user's root directory has the user's name.
fn title_of(stat: &Stat) -> String {
    let name = name_of(stat);
    html_name(if name.is_empty() { &stat.owner } else { name })
}

/// A name as HTML text, with invisible characters written out.
fn html_name(name: &str) -> String {
    escaped(&escape_name(name)).into_owned()
}

/// Wraps `body` in an HTML document. `title` must already be escaped.
fn document(title: &str, body: &str) -> String {
    format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <meta name=\"robots\" content=\"noindex\">\n<title>{title}</title>\n\
         <link rel=\"icon\" href=\"/web/app/ring.svg\">\n<link rel=\"stylesheet\" href=\"/web/style/base.css\">\n\
         <link rel=\"stylesheet\" href=\"/web/style/link.css\">\n\
         <main class=\"linked\">\n<h1>{title}</h1>\n{body}\n</main>\n"
    )
}

/// In decimal units with at most one decimal place, as in the web interface.
fn size(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["B", "kB", "MB", "GB", "TB", "PB"];
    let unit = (bytes.max(1).ilog10() / 3).min(5);
    let tenths = u128::from(bytes) * 10 / 1000_u128.pow(unit);
    let fraction =
        if tenths < 1000 && !tenths.is_multiple_of(10) { format!(".{}", tenths % 10) } else { String::new() };
    format!("{}{fraction} {}", tenths / 10, UNITS[unit as usize])
}

/// The file's own modification date if its client sent one, otherwise the date of its upload.
fn day(stat: &Stat) -> String {
    let mtime = stat.content.as_ref().and_then(|content| content.attributes.as_ref()?.mtime);
    view::time(mtime.unwrap_or(stat.modified_at)).split('T').next().unwrap_or_default().to_owned()
}
