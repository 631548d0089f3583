//! The HTTP API as its OpenAPI document describes it. Other tests keep that document equal to the server's behaviour.
//!
//! References are resolved, so components may be renamed. A schema is judged by its direction: requests may accept
//! more, and responses may gain fields and enumeration values.

use serde_json::{Value, json};

use super::contract::{Contract, Demand, fields, violations_after};
use crate::release::{Release, read, repository};

const METHODS: [&str; 7] = ["get", "head", "post", "put", "patch", "delete", "options"];

#[derive(Clone, Copy, PartialEq)]
enum Direction {
    Request,
    Response,
}

struct OpenApiWalker<'a> {
    document: &'a Value,
    contract: Contract,
    /// The schemas being visited, which ends the recursion of a schema that contains itself.
    ancestors: Vec<&'a Value>,
}

fn contract(document: &Value) -> Contract {
    let mut walker = OpenApiWalker { document, contract: Contract::default(), ancestors: Vec::new() };
    for (path, item) in fields(&document["paths"]) {
        for (method, operation) in fields(item).filter(|(method, _)| METHODS.contains(&method.as_str())) {
            walker.operation(&format!("{} {path}", method.to_uppercase()), operation, &item["parameters"]);
        }
    }
    walker.contract
}

fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

impl<'a> OpenApiWalker<'a> {
    fn resolve(&self, value: &'a Value) -> &'a Value {
        match value["$ref"].as_str() {
            Some(reference) => self.resolve(self.document.pointer(&reference[1..]).expect("a local reference")),
            None => value,
        }
    }

    fn operation(&mut self, name: &str, operation: &'a Value, shared_parameters: &'a Value) {
        self.contract.offers(name);
        // Generated clients name their methods after `operationId`.
        self.contract.offers_value(name, "operationId", &operation["operationId"]);
        let security = operation.get("security").unwrap_or(&self.document["security"]);
        for (scheme, _) in elements(security).flat_map(fields) {
            let scheme = &self.document["components"]["securitySchemes"][scheme];
            self.contract.offers(&format!("{name} authentication {} {}", scheme["type"], scheme["scheme"]));
        }
        if elements(security).next().is_some() && !elements(security).any(|option| *option == json!({})) {
            self.contract.requires(name, "authentication");
        }

        for parameter in elements(shared_parameters).chain(elements(&operation["parameters"])) {
            let parameter = self.resolve(parameter);
            let label = ["in", "name"].map(|key| parameter[key].as_str().expect("a string")).join(" ");
            self.schema(&format!("{name} {label}"), &parameter["schema"], Direction::Request);
            if parameter["required"] == true {
                self.contract.requires(name, &label);
            }
        }
        let body = self.resolve(&operation["requestBody"]);
        self.content(&format!("{name} request"), body, Direction::Request);
        if body["required"] == true {
            self.contract.requires(name, "a body");
        }

        for (status, response) in fields(&operation["responses"]) {
            let (name, response) = (format!("{name} {status}"), self.resolve(response));
            self.contract.offers(&name);
            self.content(&name, response, Direction::Response);
            for (header, described) in fields(&response["headers"]) {
                self.schema(
                    &format!("{name} header {header}"),
                    &self.resolve(described)["schema"],
                    Direction::Response,
                );
            }
        }
    }

    fn content(&mut self, name: &str, body: &'a Value, direction: Direction) {
        for (media_type, content) in fields(&body["content"]) {
            self.schema(&format!("{name} {media_type}"), &content["schema"], direction);
        }
    }

    fn schema(&mut self, name: &str, schema: &'a Value, direction: Direction) {
        self.contract.offers(name);
        // Keywords next to a reference apply in addition to its target.
        if let Some(reference) = schema["$ref"].as_str() {
            self.schema(name, self.document.pointer(&reference[1..]).expect("a local reference"), direction);
        }
        if self.ancestors.iter().any(|ancestor| std::ptr::eq(*ancestor, schema)) {
            return;
        }
        self.ancestors.push(schema);

        let types = match &schema["type"] {
            Value::String(single) => json!([single]),
            list => list.clone(),
        };
        self.contract.offers_each(&format!("{name} value"), &schema["enum"]);
        for keyword in ["default", "format", "const", "contentEncoding"] {
            self.contract.offers_value(name, keyword, &schema[keyword]);
        }
        match direction {
            Direction::Request => self.request_constraints(name, schema, &types),
            Direction::Response => self.response_guarantees(name, schema, &types),
        }

        for (field, described) in fields(&schema["properties"]) {
            self.schema(&format!("{name} .{field}"), described, direction);
        }
        for keyword in ["items", "additionalProperties"].into_iter().filter(|keyword| schema[keyword].is_object()) {
            self.schema(&format!("{name} {keyword}"), &schema[keyword], direction);
        }
        for part in elements(&schema["allOf"]) {
            self.schema(name, part, direction);
        }
        for (index, alternative) in elements(&schema["oneOf"]).chain(elements(&schema["anyOf"])).enumerate() {
            self.schema(&format!("{name} alternative {index}"), alternative, direction);
        }
        self.ancestors.pop();
    }

    fn request_constraints(&mut self, name: &str, schema: &Value, types: &Value) {
        self.contract.offers_each(&format!("{name} type"), types);
        for field in elements(&schema["required"]) {
            self.contract.requires(name, &field.to_string());
        }
        for (keyword, value) in fields(schema) {
            let demand = match (keyword.as_str(), value.as_f64()) {
                ("minimum" | "exclusiveMinimum" | "minLength" | "minItems", Some(bound)) => Demand::AtLeast(bound),
                ("maximum" | "exclusiveMaximum" | "maxLength" | "maxItems", Some(bound)) => Demand::AtMost(bound),
                ("pattern" | "const" | "multipleOf", _) => Demand::Exactly(value.clone()),
                ("additionalProperties", _) if *value == false => Demand::Exactly(Value::Null),
                // Their members are compared one by one, but introducing the keyword is a restriction too.
                ("type" | "enum" | "oneOf" | "anyOf", _) => Demand::Exactly(Value::Null),
                _ => continue,
            };
            self.contract.demands(name, keyword, demand);
        }
    }

    fn response_guarantees(&mut self, name: &str, schema: &Value, types: &Value) {
        self.contract.offers_each(&format!("{name} always has"), &schema["required"]);
        self.contract.offers_value(name, "pattern", &schema["pattern"]);
        // A client must handle every type and alternative, so a new one, such as null, breaks it.
        self.contract.offers_each(&format!("{name} type"), types);
        for kind in elements(types) {
            self.contract.demands(name, &format!("may be {kind}"), Demand::Exactly(Value::Null));
        }
        for index in 0..elements(&schema["oneOf"]).chain(elements(&schema["anyOf"])).count() {
            self.contract.demands(name, &format!("may be alternative {index}"), Demand::Exactly(Value::Null));
        }
    }
}

#[test]
fn http_api_is_compatible() {
    let current = serde_json::from_str(&read(&repository().join("docs/openapi.json"))).expect("JSON");
    for release in Release::all() {
        contract(&release.json("openapi.json")).assert_kept_by(&contract(&current), &release);
    }
}

/// Edits a document with one operation, whose request is the schema `In` and whose response is `Out`.
fn after(pointer: &str, value: Value) -> Vec<String> {
    let body = |name: &str| json!({"content": {"json": {"schema": {"$ref": format!("#/schemas/{name}")}}}});
    let document = json!({
        "paths": {"a": {"post": {"requestBody": body("In"), "responses": {"200": body("Out")}}}},
        "schemas": {
            "In": {"required": ["path"], "properties": {"path": {"type": "string"}, "ttl": {"maximum": 60}}},
            "Out": {"required": ["size"], "properties": {"size": {"type": "integer"}, "kind": {"enum": ["file"]}}},
        },
    });
    violations_after(contract, &document, pointer, value)
}

#[test]
fn rejects_removed_operations_and_fields() {
    assert_eq!(after("/paths/a/post", Value::Null), ["removed: POST a"]);
    assert_eq!(after("/schemas/In/properties/ttl", Value::Null), ["removed: POST a request json .ttl"]);
    assert_eq!(after("/schemas/Out/properties/kind", Value::Null), ["removed: POST a 200 json .kind"]);
    assert_eq!(after("/schemas/Out/required", json!([])), [r#"removed: POST a 200 json always has "size""#]);
}

#[test]
fn rejects_stricter_requests_and_wider_response_types() {
    assert_eq!(
        after("/schemas/In/required", json!(["path", "ttl"])),
        [r#"new restriction: POST a request json: "ttl" is required"#]
    );
    assert_eq!(
        after("/schemas/In/properties/ttl/maximum", json!(30)),
        ["changed: POST a request json .ttl maximum was AtMost(60.0), is AtMost(30.0)"]
    );
    assert_eq!(
        after("/paths/a/post/parameters", json!([{"in": "query", "name": "q", "required": true}])),
        ["new restriction: POST a: query q is required"]
    );
    assert_eq!(
        after("/schemas/Out/properties/size/type", json!(["integer", "null"])),
        [r#"new restriction: POST a 200 json .size: may be "null""#]
    );
}

#[test]
fn accepts_additions_relaxed_requests_and_new_wording() {
    for (pointer, value) in [
        ("/paths/b", json!({"get": {"parameters": [{"in": "query", "name": "q", "required": true}]}})),
        ("/schemas/In/properties/options", json!({"type": "object", "required": ["mode"]})),
        ("/schemas/In/properties/ttl/maximum", json!(120)),
        ("/schemas/In/required", json!([])),
        ("/schemas/Out/properties/owner", json!({"type": "string"})),
        ("/schemas/Out/properties/kind/enum", json!(["file", "link"])),
        ("/schemas/Out/description", json!("Reworded.")),
    ] {
        assert_eq!(after(pointer, value), [""; 0], "{pointer}");
    }
}
