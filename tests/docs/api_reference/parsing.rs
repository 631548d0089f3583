//! Parses the routes in the OpenAPI document and in the manual.

use std::path::Path;

use serde_json::Value;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Route {
    pub(crate) path: String,
    pub(crate) method: String,
}

impl Route {
    pub(crate) fn new(method: &str, path: &str) -> Self {
        Self { path: path.to_owned(), method: method.to_uppercase() }
    }
}

pub(crate) fn source(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

pub(crate) fn document() -> Value {
    serde_json::from_str(&source("docs/openapi.json")).expect("docs/openapi.json is JSON")
}

pub(crate) fn operations(document: &Value) -> Vec<(Route, &Value)> {
    let paths = document["paths"].as_object().expect("the document has paths");
    let each = paths.iter().flat_map(|(path, item)| {
        let operations = item.as_object().expect("a path has operations");
        operations.iter().map(|(method, operation)| (Route::new(method, path), operation))
    });
    each.collect()
}

/// A route in one of the tables of `docs/use/http-api.md`.
pub(crate) struct DocumentedRoute {
    pub(crate) call: Route,
    pub(crate) service: String,
    pub(crate) callers: String,
    pub(crate) takes_key: bool,
    pub(crate) is_internal: bool,
}

/// The routes in the manual. Public rows have the columns route, callers, `K` (idempotency key) and description.
/// Internal rows have route, service and purpose.
pub(crate) fn page() -> Vec<DocumentedRoute> {
    let page = source("docs/use/http-api.md");
    let (open, internal) = page.split_once("\n## Internal calls\n").expect("the page has the calls between the parts");
    let mut rows = Vec::new();
    for (text, is_internal) in [(open, false), (internal, true)] {
        for cells in cells(text) {
            for quoted in cells[0].split('`').skip(1).step_by(2) {
                let Some((method, path)) = quoted.split_once(' ') else { continue };
                rows.push(DocumentedRoute {
                    call: Route::new(method, path),
                    service: if is_internal { cells[1].clone() } else { "directory node".to_owned() },
                    callers: cells[1].clone(),
                    takes_key: !is_internal && cells[2] == "K",
                    is_internal,
                });
            }
        }
    }
    assert!(rows.len() > 40, "the tables of docs/use/http-api.md were not found");
    rows
}

/// The cells of each Markdown table row in `text`.
pub(crate) fn cells(text: &str) -> Vec<Vec<String>> {
    let rows = text.lines().filter_map(|line| line.strip_prefix("| ")?.strip_suffix(" |"));
    rows.map(|row| row.split('|').map(|cell| cell.trim().to_owned()).collect()).collect()
}
