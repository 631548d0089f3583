//! Compares the frozen interfaces of each release with the current ones.
//!
//! Each submodule turns one kind of interface into a [`Contract`], which leaves out descriptions and other wording.

mod cli;
mod config;
mod contract;
pub(crate) mod metrics;
mod openapi;
mod records;

use std::ffi::OsStr;
use std::process::Command;

use serde_json::Value;

use self::contract::Contract;
use crate::release::{Release, output, repository};

/// Runs the generator's extractor, so that the frozen and the current description come from the same code.
fn extract(arguments: &[&OsStr]) -> Value {
    let script = repository().join("scripts/lib/freeze/interfaces.py");
    serde_json::from_str(&output(Command::new("python3").arg("-B").arg(script).args(arguments))).expect("JSON")
}

/// A running cluster does not show these: metrics appear only after a rare event, and `--help` omits some variables.
#[test]
fn metric_and_environment_variable_names_remain_in_the_source() {
    let contract = |names: &Value| {
        let mut contract = Contract::default();
        contract.offers_each("name", names);
        contract
    };
    let current = contract(&extract(&["names".as_ref(), repository().as_ref()]));
    for release in Release::all() {
        contract(&release.json("names.json")).assert_kept_by(&current, &release);
    }
}
