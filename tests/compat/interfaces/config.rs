//! The configuration keys of directory nodes and file servers: value types, defaults and environment variables.

use ringmaster::config::{DefaultValue, Role, Takes};
use serde_json::{Value, json};

use super::contract::{Contract, fields, violations_after};
use crate::release::Release;

/// The current keys in the form of `config.json`.
fn current_keys() -> Value {
    let mut keys = json!({});
    for role in [Role::Directory, Role::FileServer] {
        for key in role.keys() {
            let mut described = match key.takes {
                Takes::Choice(values) => json!({"takes": "Choice", "values": values}),
                other => json!({"takes": format!("{other:?}")}),
            };
            described["env"] = json!(key.variable());
            if let DefaultValue::Value(default) = key.default {
                described["default"] = json!(default);
            } else if key.default == DefaultValue::Required {
                described["required"] = json!(true);
            }
            keys[format!("{} {}", role.command(), key.name)] = described;
        }
    }
    keys
}

fn contract(keys: &Value) -> Contract {
    let mut contract = Contract::default();
    for (name, described) in fields(keys) {
        let (role, key) = name.split_once(' ').expect("a role and a key");
        contract.offers(role);
        contract.offers(name);
        for property in ["takes", "default", "env"] {
            contract.offers_value(name, property, &described[property]);
        }
        contract.offers_each(&format!("{name} value"), &described["values"]);
        if described["required"] == true {
            contract.requires(role, key);
        }
    }
    contract
}

#[test]
fn configuration_is_compatible() {
    let current = contract(&current_keys());
    for release in Release::all() {
        contract(&release.json("config.json")).assert_kept_by(&current, &release);
    }
}

fn after(pointer: &str, value: Value) -> Vec<String> {
    violations_after(contract, &current_keys(), pointer, value)
}

#[test]
fn rejects_removed_changed_or_newly_required_keys() {
    assert_eq!(after("/directory log.level", Value::Null), ["removed: directory log.level"]);
    assert_eq!(
        after("/directory log.level/default", json!("warn")),
        [r#"changed: directory log.level default was "info", is "warn""#]
    );
    assert_eq!(after("/directory new", json!({"required": true})), ["new restriction: directory: new is required"]);
}

#[test]
fn accepts_new_optional_keys() {
    assert_eq!(after("/directory new", json!({"takes": "Size", "default": "1MiB"})), [""; 0]);
}
