//! The command tree: commands and their aliases, flags, positional arguments, defaults and environment variables.

use serde_json::{Value, json};

use super::contract::{Contract, Demand, fields, violations_after};
use super::extract;
use crate::release::Release;

fn contract(tree: &Value) -> Contract {
    let mut contract = Contract::default();
    for (command, arguments) in fields(tree) {
        contract.offers(command);
        let options = fields(&arguments["options"]).map(|(flag, option)| (flag.clone(), option));
        let positionals = fields(&arguments["positionals"]).map(|(place, value)| (format!("<{place}>"), value));
        for (spelling, argument) in options.chain(positionals) {
            let name = format!("{command} {spelling}");
            // A required subcommand is only a restriction, so it may be dropped.
            if spelling != "<subcommand>" {
                contract.offers(&name);
            }
            for property in ["takes", "default", "env", "repeats"] {
                contract.offers_value(&name, property, &argument[property]);
            }
            contract.offers_each(&format!("{name} value"), &argument["values"]);
            if argument["values"].is_array() {
                contract.demands(&name, "takes only listed values", Demand::Exactly(Value::Null));
            }
            // A new spelling of a required option is harmless, so the count below detects new required options.
            if argument["required"] == true {
                contract.requires(if spelling.starts_with('-') { &name } else { command }, &spelling);
            }
        }
        let required = arguments["required_options"].as_f64().unwrap_or_default();
        contract.demands(command, "number of required options", Demand::AtLeast(required));
    }
    contract
}

#[test]
fn command_line_is_compatible() {
    let (binary, releases) = (ringmaster_harness::this_release(), Release::all());
    let frozen: Vec<_> = releases.iter().map(|release| release.path("cli.json")).collect();
    let mut arguments = vec!["cli".as_ref(), binary.as_os_str()];
    arguments.extend(frozen.iter().map(|path| path.as_os_str()));
    let current = extract(&arguments);
    for release in releases {
        contract(&release.json("cli.json")).assert_kept_by(&contract(&current), &release);
    }
}

fn after(pointer: &str, value: Value) -> Vec<String> {
    let tree = json!({"put": {
        "options": {"--mode": {"takes": "<VALUE>", "default": "a", "values": ["a", "b"]}, "-r": {"takes": ""}},
        "positionals": {"1": {"required": true}},
    }});
    violations_after(contract, &tree, pointer, value)
}

#[test]
fn rejects_removed_or_changed_commands_and_flags() {
    assert_eq!(after("/put", Value::Null), ["removed: put"]);
    assert_eq!(after("/put/options/-r", Value::Null), ["removed: put -r"]);
    assert_eq!(after("/put/options/--mode/values", json!(["a"])), [r#"removed: put --mode value "b""#]);
    assert_eq!(after("/put/options/--mode/default", json!("b")), [r#"changed: put --mode default was "a", is "b""#]);
    assert_eq!(after("/put/positionals/2", json!({"required": true})), ["new restriction: put: <2> is required"]);
    assert_eq!(after("/put/options/-r/required", json!(true)), ["new restriction: put -r: -r is required"]);
    assert_eq!(
        after("/put/required_options", json!(1)),
        ["changed: put number of required options was AtLeast(0.0), is AtLeast(1.0)"]
    );
}

#[test]
fn accepts_new_commands_and_optional_arguments() {
    assert_eq!(after("/get", json!({"positionals": {"1": {"required": true}}})), [""; 0]);
    assert_eq!(after("/put/options/--new", json!({"takes": ""})), [""; 0]);
    assert_eq!(after("/put/options/--mode/values", json!(["a", "b", "c"])), [""; 0]);
    assert_eq!(after("/put/positionals/1/required", Value::Null), [""; 0]);
}
