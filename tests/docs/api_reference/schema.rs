//! Compares Rust types with their schemas, using the subset of JSON Schema that the OpenAPI document needs.

use std::collections::BTreeSet;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

pub(crate) fn texts(list: &Value) -> Vec<&str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

/// Every `$ref` below a value.
pub(crate) fn references(value: &Value, into: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) => {
            into.extend(fields.get("$ref").and_then(Value::as_str).map(str::to_owned));
            fields.values().for_each(|field| references(field, into));
        }
        Value::Array(items) => items.iter().for_each(|item| references(item, into)),
        _ => {}
    }
}

/// Lists the violations of `schema` by `value`, including undocumented fields.
pub(crate) fn schema_errors(document: &Value, schema: &Value, value: &Value, at: &str) -> Vec<String> {
    if let Some(reference) = schema["$ref"].as_str() {
        let target = document.pointer(reference.trim_start_matches('#'));
        return schema_errors(document, target.unwrap_or_else(|| panic!("{reference} leads nowhere")), value, at);
    }
    let mut found = Vec::new();
    // The empty schema allows any value.
    if schema.as_object().is_some_and(Map::is_empty) {
        return found;
    }
    if let Some(choices) = schema["oneOf"].as_array().filter(|_| schema["type"].is_null()) {
        if !choices.iter().any(|choice| schema_errors(document, choice, value, at).is_empty()) {
            found.push(format!("{at}: {value} is none of the choices"));
        }
        return found;
    }
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let allowed =
        if schema["type"].is_string() { vec![schema["type"].as_str().unwrap_or("")] } else { texts(&schema["type"]) };
    if !allowed.contains(&kind) {
        found.push(format!("{at}: {value} is no {}", allowed.join(" or ")));
    }
    if !schema["enum"].is_null() && !schema["enum"].as_array().is_some_and(|list| list.contains(value)) {
        found.push(format!("{at}: {value} is not in the list"));
    }
    for item in value.as_array().into_iter().flatten() {
        found.extend(schema_errors(document, &schema["items"], item, &format!("{at}[]")));
    }
    if let Some(fields) = value.as_object() {
        for name in texts(&schema["required"]).into_iter().filter(|name| !fields.contains_key(*name)) {
            found.push(format!("{at}: {name} is required, and not there"));
        }
        for (name, field) in fields {
            match schema["properties"].get(name).or(schema.get("additionalProperties").filter(|of| of.is_object())) {
                Some(property) => found.extend(schema_errors(document, property, field, &format!("{at}.{name}"))),
                None => found.push(format!("{at}: {name} is not told")),
            }
        }
    }
    found
}

/// Compares types with the document's schemas, and tracks which schemas were covered.
pub(crate) struct SchemaChecker<'a> {
    document: &'a Value,
    compared: BTreeSet<String>,
    problems: Vec<String>,
}

impl<'a> SchemaChecker<'a> {
    pub(crate) fn new(document: &'a Value) -> Self {
        Self { document, compared: BTreeSet::new(), problems: Vec::new() }
    }

    fn schema(&mut self, name: &str) -> &'a Value {
        self.compared.insert(name.to_owned());
        &self.document["components"]["schemas"][name]
    }

    /// Checks that a value matches its schema and has every documented field.
    fn check_all_fields(&mut self, name: &str, full: &impl Serialize) -> Map<String, Value> {
        let schema = self.schema(name);
        let value = serde_json::to_value(full).expect("it serializes");
        self.problems.extend(schema_errors(self.document, schema, &value, name));
        let fields = value.as_object().cloned().unwrap_or_default();
        for documented in schema["properties"].as_object().into_iter().flat_map(Map::keys) {
            if !fields.contains_key(documented) {
                self.problems.push(format!("{name}: {documented} is told, and the program does not have it"));
            }
        }
        fields
    }

    /// Checks a response type, given examples with all fields and with the fewest possible.
    pub(crate) fn response<T: Serialize>(&mut self, name: &str, full: &T, minimal: &T) {
        self.check_all_fields(name, full);
        let minimal = serde_json::to_value(minimal).expect("it serializes");
        let schema = self.schema(name);
        self.problems.extend(schema_errors(self.document, schema, &minimal, name));
    }

    /// Checks a request type. The schema must agree with serde on required fields and on rejecting unknown fields.
    pub(crate) fn request<T: Serialize + DeserializeOwned>(&mut self, name: &str, full: &T) {
        let fields = self.check_all_fields(name, full);
        let schema = self.schema(name);
        let parses = |fields: &Map<String, Value>| serde_json::from_value::<T>(Value::Object(fields.clone())).is_ok();
        assert!(parses(&fields), "{name} is read as it is written");
        for field in fields.keys() {
            let mut without = fields.clone();
            without.remove(field);
            if parses(&without) == texts(&schema["required"]).contains(&field.as_str()) {
                self.problems.push(format!("{name}: is {field} required or not?"));
            }
        }
        let mut more = fields;
        more.insert("not_a_field".to_owned(), json!(1));
        if parses(&more) == (schema["additionalProperties"] == false) {
            self.problems.push(format!("{name}: are other fields refused or not?"));
        }
    }

    /// Checks an enum's variants, which are read from serde's error for an unknown variant.
    pub(crate) fn variants<T: DeserializeOwned + std::fmt::Debug>(&mut self, name: &str) {
        let error = serde_json::from_value::<T>(json!("not a word")).expect_err("no such word").to_string();
        let known: Vec<&str> = error.split("expected").nth(1).unwrap_or("").split('`').skip(1).step_by(2).collect();
        let documented = texts(&self.schema(name)["enum"]);
        if documented != known {
            self.problems.push(format!("{name}: {documented:?} are told, the program knows {known:?}"));
        }
    }

    /// Checks a route's query parameters.
    pub(crate) fn query(&mut self, path: &str, method: &str, full: &impl Serialize) {
        let value = serde_json::to_value(full).expect("it serializes");
        let fields: BTreeSet<&str> = value.as_object().into_iter().flat_map(Map::keys).map(String::as_str).collect();
        let parameters = self.document["paths"][path][method]["parameters"].as_array().into_iter().flatten();
        let documented: BTreeSet<&str> = parameters
            .map(|parameter| match parameter["$ref"].as_str() {
                Some(reference) => self.document.pointer(reference.trim_start_matches('#')).expect("it is there"),
                None => parameter,
            })
            .filter(|parameter| parameter["in"] == "query")
            .filter_map(|parameter| parameter["name"].as_str())
            .collect();
        if documented != fields {
            self.problems.push(format!("{path}: its query takes {fields:?}, and {documented:?} are told"));
        }
    }

    #[track_caller]
    pub(crate) fn finish(self) {
        assert!(self.problems.is_empty(), "{}", self.problems.join("\n"));
        // These schemas describe single fields and have no Rust type.
        let plain = ["FileId", "Path", "Owner"];
        let schemas = self.document["components"]["schemas"].as_object().expect("schemas").keys();
        let unchecked: Vec<_> =
            schemas.filter(|name| !self.compared.contains(*name) && !plain.contains(&name.as_str())).collect();
        assert!(unchecked.is_empty(), "compare these with their types: {unchecked:?}");
    }
}
