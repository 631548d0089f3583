//! The encodings of stored rows, log entries and idempotency fingerprints.
//!
//! Tests in the `domain` crate keep its golden files equal to what the code encodes and decodes. This test keeps every
//! frozen line in those files, so removing or renumbering a tag fails even after the files are regenerated.

use serde_json::json;

use super::contract::Contract;
use crate::release::{Release, read, repository};

/// Each line is a name and the hexadecimal encoding of an example.
fn contract(golden: &str) -> Contract {
    let mut contract = Contract::default();
    for line in golden.lines() {
        let (name, bytes) = line.split_once(' ').unwrap_or((line, ""));
        contract.offers_value(name, "encoding", &json!(bytes));
    }
    contract
}

#[test]
fn stored_records_keep_their_encoding() {
    for release in Release::all() {
        for file in ["records.txt", "requests.txt"] {
            let current = read(&repository().join("src/domain/tests/golden").join(file));
            contract(&read(&release.path(file))).assert_kept_by(&contract(&current), &release);
        }
    }
}

fn after(current: &str) -> Vec<String> {
    contract("row.usage 0108071001\nrow.mark 010a03\n").violations(&contract(current))
}

#[test]
fn rejects_removed_or_renumbered_tags() {
    assert_eq!(after("row.usage 0108071001\n"), ["removed: row.mark encoding"]);
    for (changed, bytes) in [("without tag 2", "010807"), ("tag 2 renumbered to 3", "0108071801")] {
        let expected = format!(r#"changed: row.usage encoding was "0108071001", is "{bytes}""#);
        assert_eq!(after(&format!("row.usage {bytes}\nrow.mark 010a03\n")), [expected], "{changed}");
    }
}

#[test]
fn accepts_new_records() {
    assert_eq!(after("row.usage 0108071001\nrow.usage.new 01080710011801\nrow.mark 010a03\n"), [""; 0]);
}
