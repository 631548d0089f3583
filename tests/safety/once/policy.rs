//! Changes of the policy.

use serde_json::json;

use super::set_policy;
use ringmaster_harness::{Cluster, Setup};

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_changes_of_different_values_all_hold() {
    let cluster = Cluster::start(1, 0).await;
    for round in 1..=20 {
        tokio::join!(
            set_policy(&cluster, json!({"versions_keep": round})),
            set_policy(&cluster, json!({"trash_ms": round})),
        );
        let policy = cluster.get(0, "/admin/policy").await.1;
        assert_eq!((&policy["versions_keep"], &policy["trash_ms"]), (&json!(round), &json!(round)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn min_copies_and_the_quarantine_come_from_the_configuration_and_can_be_changed() {
    let setup = Setup::new(1, 0).with("RINGMASTER__REPLICATION__MIN_COPIES", 2);
    let cluster = Cluster::set_up(setup.with("RINGMASTER__GARBAGE__QUARANTINE", "1s")).await;
    let policy = cluster.get(0, "/admin/policy").await.1;
    assert_eq!((&policy["min_copies"], &policy["garbage_quarantine_ms"]), (&json!(2), &json!(1000)));
    assert!(policy["held_up"].as_str().is_some_and(|why| why.contains("min_copies is 2")), "{policy}");

    let policy = set_policy(&cluster, json!({"min_copies": 3, "garbage_quarantine_ms": 0})).await;
    assert_eq!((&policy["min_copies"], &policy["garbage_quarantine_ms"]), (&json!(3), &json!(0)));
    assert_eq!(cluster.get(0, "/ring").await.1["min_copies"], 2, "the effective value is at most copies");
    for invalid in [json!({"min_copies": 0}), json!({"min_copies": 6}), json!({"min_copy": 1}), json!({"copies": "x"})]
    {
        assert_eq!(cluster.post(&cluster.admin, 0, "/admin/policy", &invalid).await.0, 400, "{invalid}");
    }
}
