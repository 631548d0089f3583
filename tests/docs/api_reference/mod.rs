//! Checks that `docs/openapi.json` and `docs/use/http-api.md` list exactly the code's routes and error codes, and that
//! the schemas match its types.

mod parsing;
mod requests;
mod schema;
mod shapes;

use std::collections::{BTreeMap, BTreeSet};

use ringmaster::doors;
use ringmaster::protocol::problem::Code;
use ringmaster_protocol::changes::CURSOR_EXPIRED;
use serde_json::Value;

use parsing::{Route, document, operations, page, source};
use schema::{SchemaChecker, texts};

/// Routes that only file servers call. They are in the manual, but not in the OpenAPI document.
const FILE_SERVER_CALLS: [&str; 5] = ["/join", "/register", "/heartbeat", "/inventory", "/inventory/sum"];

/// The routes of a directory node, without HEAD, which accompanies every GET.
fn routed() -> BTreeSet<Route> {
    let calls = doors::http::calls().into_iter().chain(doors::members::calls());
    calls
        .flat_map(|(path, allow)| allow.split(", ").map(|method| Route::new(method, path)).collect::<Vec<_>>())
        .filter(|call| call.method != "HEAD")
        .collect()
}

#[track_caller]
fn assert_same<T: Ord + std::fmt::Debug>(what: &str, in_docs: &BTreeSet<T>, real: &BTreeSet<T>) {
    let missing: Vec<_> = real.difference(in_docs).collect();
    let wrong: Vec<_> = in_docs.difference(real).collect();
    assert!(
        missing.is_empty() && wrong.is_empty(),
        "{what} lacks {missing:#?}, and has {wrong:#?}, which are not there"
    );
}

#[test]
fn openapi_lists_exactly_the_routes() {
    let document = document();
    let documented: Vec<Route> = operations(&document).into_iter().map(|(call, _)| call).collect();
    let heads: Vec<&Route> = documented.iter().filter(|call| call.method == "HEAD").collect();
    let own = [&Route::new("HEAD", "/read"), &Route::new("HEAD", "/uploads/{upload_id}")];
    assert_eq!(heads, own, "of HEAD only what says something of its own is told");
    let in_docs = documented.iter().filter(|call| call.method != "HEAD").cloned().collect();
    let real = routed().into_iter().filter(|call| !FILE_SERVER_CALLS.contains(&call.path.as_str())).collect();
    assert_same("docs/openapi.json", &in_docs, &real);
}

#[test]
fn manual_lists_exactly_the_routes() {
    let rows = page();
    let is_served_by =
        |row: &&parsing::DocumentedRoute, service: &str| row.service == service && row.call.method != "HEAD";
    let of = |service: &str| rows.iter().filter(|row| is_served_by(row, service)).map(|row| row.call.clone()).collect();
    assert_same("docs/use/http-api.md", &of("directory node"), &routed());
    let inner = rows.iter().filter(|row| row.is_internal && row.service == "directory node");
    let inner: BTreeSet<&str> = inner.map(|row| row.call.path.as_str()).collect();
    assert_eq!(inner, BTreeSet::from(FILE_SERVER_CALLS), "of the calls between the parts of a cluster");

    // A file server's routes are read from its router's source.
    let mut real = BTreeSet::new();
    let router = source("src/fileserver/http/mod.rs");
    for route in router.split(".route(\"").skip(1) {
        let (path, rest) = route.split_once('"').expect("a path ends");
        let responses = rest.lines().next().unwrap_or_default();
        for method in ["get", "post", "put", "delete"] {
            if responses.contains(&format!("{method}(")) {
                real.insert(Route::new(method, path));
            }
        }
    }
    assert_same("docs/use/http-api.md, of a file server's calls,", &of("file server"), &real);
}

#[test]
fn manual_and_openapi_agree_on_access_and_idempotency() {
    let document = document();
    let operations: BTreeMap<Route, &Value> = operations(&document).into_iter().collect();
    let mut wrong = Vec::new();
    for row in page().iter().filter(|row| !row.is_internal) {
        let Some(operation) = operations.get(&row.call) else { continue };
        let scheme = operation["security"][0].as_object().and_then(|scheme| scheme.keys().next().cloned());
        let expected = match row.callers.as_str() {
            "anyone" => None,
            "lock service" => Some("lockService"),
            "operator" => Some("operator"),
            _ => Some("login"),
        };
        if scheme.as_deref() != expected {
            wrong.push(format!("{:?}: {:?} on the page, {scheme:?} in the document", row.call, row.callers));
        }
        let refused = operation["responses"]["403"]["description"].as_str().unwrap_or_default();
        if (row.callers == "admin") != refused.contains("not an admin") {
            wrong.push(format!("{:?}: {:?} on the page, and 403 is {refused:?}", row.call, row.callers));
        }
        let parameters = operation["parameters"].as_array().cloned().unwrap_or_default();
        let takes_key =
            parameters.iter().any(|parameter| parameter["$ref"] == "#/components/parameters/IdempotencyKey");
        if row.takes_key != takes_key {
            wrong.push(format!("{:?}: is it sent under a key or not?", row.call));
        }
        // A route that accepts an idempotency key must also document the `key_reused` error.
        if takes_key != operation["responses"]["422"]["description"].as_str().unwrap_or("").contains("key_reused") {
            wrong.push(format!("{:?}: a key goes with `idempotency_key_reused`", row.call));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn documents_exactly_the_error_codes() {
    let document = document();
    // `Code` is exhaustive in a release, so later codes are constants.
    let codes: Vec<_> =
        Code::ALL.iter().map(|code| (code.as_str(), code.status())).chain([(CURSOR_EXPIRED, 410)]).collect();
    let known: Vec<&str> = codes.iter().map(|(code, _)| *code).collect();
    let listed = texts(&document["components"]["schemas"]["Problem"]["properties"]["code"]["enum"]);
    assert_eq!(listed, known, "docs/openapi.json, schema Problem");

    let rows = source("docs/use/http-api.md");
    let rows = rows.split_once("\n## Errors\n").expect("the page has the errors").1;
    let rows = rows.split("\n## ").next().expect("a part");
    let in_docs: Vec<(String, u16)> = parsing::cells(rows)
        .into_iter()
        .filter_map(|row| Some((row[0].strip_prefix('`')?.strip_suffix('`')?.to_owned(), row[1].parse().ok()?)))
        .collect();
    let real: Vec<(String, u16)> = codes.iter().map(|(code, status)| ((*code).to_owned(), *status)).collect();
    assert_eq!(in_docs, real, "docs/use/http-api.md, the table of the errors");

    let mut used = BTreeSet::new();
    for (call, operation) in operations(&document) {
        for (status, answer) in operation["responses"].as_object().expect("answers") {
            if answer["$ref"] != "#/components/responses/Problem" {
                assert!(status.as_str() < "400", "{call:?}: {status} is an error, and no problem document");
                continue;
            }
            let description = answer["description"].as_str().expect("an error says which");
            for part in description.split("; `") {
                let name = part.trim_start_matches('`').split('`').next().unwrap_or_default();
                let found = codes.iter().find(|(code, _)| *code == name);
                let (code, expected) = *found.unwrap_or_else(|| panic!("{call:?}: {status} names no code: {part}"));
                // tus prescribes this status, and the set of codes is closed.
                let by_tus = code == "invalid_request" && call.method == "PATCH" && status == "415";
                assert!(by_tus || expected.to_string() == *status, "{call:?}: {name} under {status}");
                used.insert(code);
            }
        }
    }
    assert_same("docs/openapi.json, of the codes,", &used, &known.into_iter().collect());
}

#[test]
fn openapi_references_and_examples_are_valid() {
    let document = document();
    let mut references = BTreeSet::new();
    schema::references(&document, &mut references);
    for reference in &references {
        let pointer = reference.strip_prefix('#').expect("within the document");
        assert!(document.pointer(pointer).is_some(), "{reference} leads nowhere");
    }
    for (kind, parts) in document["components"].as_object().expect("components") {
        for name in parts.as_object().expect("named parts").keys().filter(|_| kind != "securitySchemes") {
            let reference = format!("#/components/{kind}/{name}");
            assert!(references.contains(&reference), "nothing uses {reference}: leave it out");
        }
    }
    let schemes = &document["components"]["securitySchemes"];
    let mut names = BTreeSet::new();
    for (call, operation) in operations(&document) {
        assert!(operation["summary"].as_str().is_some_and(|text| !text.is_empty()), "{call:?}: what does it do?");
        let name = operation["operationId"].as_str().unwrap_or_else(|| panic!("{call:?} has no operationId"));
        assert!(names.insert(name.to_owned()), "{name} is there twice");
        let responses = operation["responses"].as_object().unwrap_or_else(|| panic!("{call:?} has no answers"));
        assert!(responses.keys().any(|status| status.starts_with(['2', '3'])), "{call:?}: how does it end well?");
        for scheme in operation["security"].as_array().expect("it says who may") {
            assert!(scheme.as_object().expect("a scheme").keys().all(|name| schemes.get(name).is_some()), "{call:?}");
            assert!(responses.contains_key("401"), "{call:?}: not everybody may");
        }
        // Each example must match its request schema.
        let body = &operation["requestBody"]["content"]["application/json"];
        if !body.is_null() {
            let problems = schema::schema_errors(&document, &body["schema"], &body["example"], "example");
            assert!(problems.is_empty(), "{call:?}: {}", problems.join("\n"));
        }
    }
    assert_eq!(document["info"]["version"], env!("CARGO_PKG_VERSION"), "the document is of this version");
}

#[test]
fn schemas_match_the_rust_types() {
    let document = document();
    let mut shapes = SchemaChecker::new(&document);
    requests::check(&mut shapes);
    shapes::check(&mut shapes);
    shapes.finish();
}
