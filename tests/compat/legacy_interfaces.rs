//! Interfaces of release 279eb89 that release 33ec411 lacked.

use ringmaster::protocol::api::{self, SweepInfo, SweepName, SweepState};
use ringmaster_harness::{Cluster, PASSWORD};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn signup_needs_the_json_content_type_only_from_a_browser() {
    let cluster = Cluster::start(1, 1).await;
    let signup = async |header: (&str, &str)| {
        let request = cluster.http.post(format!("{}/signup", cluster.url(0))).header(header.0, header.1);
        let request = request.header("Content-Type", "application/x-www-form-urlencoded");
        let request = request.body(json!({"username": "curl", "password": PASSWORD}).to_string());
        request.send().await.expect("a response").status()
    };
    for header in [("Origin", "null"), ("Sec-Fetch-Site", "cross-site"), ("User-Agent", "Mozilla/5.0")] {
        assert_eq!(signup(header).await, 400, "{header:?}");
    }
    assert_eq!(signup(("User-Agent", "curl/8.5.0")).await, 201);
}

#[tokio::test(flavor = "multi_thread")]
async fn folders_of_the_http_api_stay_when_they_become_empty() {
    let cluster = Cluster::start(1, 1).await;
    let admin = &cluster.admin;
    for path in ["/deleted/sub/file", "/moved/file"] {
        let (status, body) = cluster.put(admin, 0, &format!("/write?path={path}"), b"bytes".to_vec(), &[]).await;
        assert_eq!(status, 201, "{body}");
    }
    for (call, body) in [
        ("/delete", json!({"path": "/deleted/sub/file"})),
        ("/move", json!({"from": "/moved/file", "to": "/target/file"})),
        ("/delete", json!({"path": "/target/file"})),
    ] {
        let (status, body) = cluster.post(admin, 0, call, &body).await;
        assert!((200..300).contains(&status), "{call}: {body}");
    }
    for path in ["/deleted/sub", "/moved", "/target"] {
        let (status, listing) = cluster.get(0, &format!("/list?path={path}")).await;
        assert_eq!((status, &listing["files"]), (200, &json!([])), "{path}");
    }
}

#[test]
fn a_sweep_has_its_old_json_field() {
    let sweep = SweepInfo { kind: SweepName::Copies, state: SweepState::Running, through: None };
    let json = serde_json::to_value(&sweep).expect("JSON");
    assert_eq!(json.get("through_file_id"), Some(&Value::Null));
    assert_eq!(serde_json::from_value::<SweepInfo>(json).expect("it reads back"), sweep);
}

#[test]
fn old_rust_paths_name_the_current_items() {
    let share = json!({"path": "/a", "username": "bob", "permission": "read"});
    let share: ringmaster::protocol::sharing::Share = serde_json::from_value::<api::Share>(share).expect("a share");
    assert_eq!(share.permission, api::SharePermission::Read);
    assert_eq!(ringmaster::domain::SCHEMA_VERSION, ringmaster::domain::Schema::NEWEST.0);
}
