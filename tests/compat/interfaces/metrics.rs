//! The metrics that running servers export: names, types and label names.

use std::time::{Duration, Instant};

use ringmaster_harness::DEADLINE;
use serde_json::{Value, json};

use super::contract::{Contract, fields, violations_after};
use crate::release::Release;

/// Adds the families on an OpenMetrics page to `families`, in the form of `metrics.json`.
fn parse(page: &str, families: &mut Value) {
    let mut family = "";
    for line in page.lines() {
        if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
            family = name;
            if families[family].is_null() {
                families[family] = json!({"type": kind, "labels": []});
            }
        } else if let Some((_, labels)) = line.split_once('{').filter(|_| !line.starts_with('#')) {
            let known = families[family]["labels"].as_array_mut().expect("a sample follows its TYPE line");
            for (name, _) in labels.split("\",").filter_map(|label| label.split_once("=\"")) {
                if !known.contains(&json!(name)) {
                    known.push(json!(name));
                }
            }
        }
    }
}

fn contract(roles: &Value) -> Contract {
    let mut contract = Contract::default();
    for (role, families) in fields(roles) {
        for (family, described) in fields(families) {
            let name = format!("{role} {family}");
            contract.offers(&name);
            contract.offers_value(&name, "type", &described["type"]);
            contract.offers_each(&format!("{name} label"), &described["labels"]);
        }
    }
    contract
}

/// An occasional family is exported only after some event. Its absence is left to the check of names in the source.
fn without_unseen_occasional(frozen: &Value, seen: &Value) -> Value {
    let mut expected = json!({});
    for (role, families) in fields(frozen) {
        for (family, described) in fields(families) {
            if described["occasional"] != true || !seen[role][family].is_null() {
                expected[role][family] = described.clone();
            }
        }
    }
    expected
}

/// Scrapes the servers, given by role and URL, until they have exported every frozen metric. Some metrics appear only
/// after a background task has run.
pub(crate) async fn assert_kept(release: &Release, servers: &[(&str, String)]) {
    let roles: Value = release.json("metrics.json");
    let http = ringmaster::trust::http().timeout(DEADLINE).build().expect("an HTTP client");
    let (mut seen, start) = (json!({}), Instant::now());
    loop {
        for (role, url) in servers {
            let page = http.get(url).send().await.expect("a response").text().await.expect("a metrics page");
            parse(&page, &mut seen[*role]);
        }
        let frozen = contract(&without_unseen_occasional(&roles, &seen));
        if frozen.violations(&contract(&seen)).is_empty() || start.elapsed() > DEADLINE {
            return frozen.assert_kept_by(&contract(&seen), release);
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

fn after(pointer: &str, value: Value) -> Vec<String> {
    let mut roles = json!({});
    parse(
        "# TYPE calls counter\ncalls_total{api=\"s3\",result=\"a,b\"} 1\n# TYPE up gauge\nup 1\n",
        &mut roles["node"],
    );
    violations_after(contract, &roles, pointer, value)
}

#[test]
fn rejects_removed_or_changed_metrics() {
    assert_eq!(after("/node/up", Value::Null), ["removed: node up"]);
    assert_eq!(after("/node/up/type", json!("counter")), [r#"changed: node up type was "gauge", is "counter""#]);
    assert_eq!(after("/node/calls/labels", json!(["api"])), [r#"removed: node calls label "result""#]);
}

#[test]
fn accepts_new_metrics_and_labels() {
    assert_eq!(after("/node/new", json!({"type": "gauge"})), [""; 0]);
    assert_eq!(after("/node/up/labels", json!(["zone"])), [""; 0]);
}
