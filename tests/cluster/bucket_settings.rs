//! Bucket settings through the HTTP API and `ringmaster bucket`.

use std::time::Duration;

use rusty_s3::actions::PutObject;
use rusty_s3::{Bucket, Credentials, S3Action as _, UrlStyle};
use serde_json::{Value, json};

use crate::admin::out;
use ringmaster_harness::{Cluster, User};

async fn with_bucket(nodes: usize) -> Cluster {
    let cluster = Cluster::start(nodes, 1).await;
    for path in ["/photos/tmp/a", "/photos/b"] {
        assert_eq!(cluster.put(&cluster.admin, 0, &format!("/write?path={path}"), "one", &[]).await.0, 201);
    }
    cluster
}

async fn set(cluster: &Cluster, user: &User, setting: &str, value: &Value) -> (u16, Value) {
    cluster.post(user, 0, "/buckets/settings", &json!({"path": "/photos", "setting": setting, "value": value})).await
}

async fn settings(cluster: &Cluster, node: usize) -> Value {
    cluster.get(node, "/buckets/settings?path=/photos").await.1["settings"].take()
}

fn rule(fields: Value) -> Value {
    let mut rule = json!({"ID": "a", "Status": "Enabled", "Expiration": {"Days": 1}});
    rule.as_object_mut()
        .expect("an object")
        .extend(serde_json::from_value::<serde_json::Map<_, _>>(fields).expect("fields"));
    json!({"Rules": [rule]})
}

#[tokio::test(flavor = "multi_thread")]
async fn every_setting_reads_back_as_it_was_sent() {
    let cluster = with_bucket(3).await;
    cluster.user("bob").await;
    let policy = r#"{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject",
        "Resource": "arn:aws:s3:::photos/*"}}"#;
    let tag = json!({"Key": "a", "Value": "b"});
    let block = json!({
        "BlockPublicAcls": true, "IgnorePublicAcls": false, "BlockPublicPolicy": false, "RestrictPublicBuckets": true,
    });
    let cors = json!({"CORSRules": [{
        "ID": "a", "AllowedOrigins": ["*"], "AllowedMethods": ["GET"], "AllowedHeaders": ["x-*"],
        "ExposeHeaders": ["ETag"], "MaxAgeSeconds": 60,
    }]});
    let old_versions = json!({"NoncurrentDays": 2, "NewerNoncurrentVersions": 3});
    let all = json!({"Prefix": "a", "Tags": [tag], "ObjectSizeGreaterThan": 1, "ObjectSizeLessThan": 9});
    for (setting, value, is_removable) in [
        ("published", json!(true), true),
        ("versioning", json!("Suspended"), false),
        ("versioning", json!("Enabled"), false),
        ("object_lock", json!({}), false),
        ("object_lock", json!({"Mode": "COMPLIANCE", "Years": 2}), false),
        ("policy", json!(policy), true),
        (
            "acl",
            json!([{"Grantee": "group:AllUsers", "Permission": "READ"}, {"Grantee": "bob", "Permission": "WRITE"}]),
            true,
        ),
        ("ownership", json!("ObjectWriter"), true),
        ("public_access_block", block, true),
        ("cors", cors, true),
        ("tags", json!({"team": "design"}), true),
        ("lifecycle", rule(json!({"Prefix": "a", "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 1}})), true),
        ("lifecycle", rule(json!({"Filter": {}, "NoncurrentVersionExpiration": old_versions})), true),
        ("lifecycle", rule(json!({"Filter": {"Tag": tag}, "Expiration": {"Date": "2090-01-01T00:00:00.000Z"}})), true),
        ("lifecycle", rule(json!({"Filter": {"And": all}, "Status": "Disabled"})), true),
    ] {
        assert_eq!(set(&cluster, &cluster.admin, setting, &value).await, (204, Value::Null), "{value}");
        assert_eq!(settings(&cluster, 1).await[setting], value);
        let removed = set(&cluster, &cluster.admin, setting, &Value::Null).await.0;
        assert_eq!(removed, if is_removable { 204 } else { 400 }, "{setting}");
        assert_eq!(settings(&cluster, 2).await[setting].is_null(), is_removable, "{setting}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_values_and_other_users_change_nothing() {
    let cluster = with_bucket(1).await;
    let (admin, bob) = (&cluster.admin, cluster.user("bob").await);
    let share = json!({"path": "/photos", "username": "bob", "permission": "write"});
    assert_eq!(cluster.post(admin, 0, "/share", &share).await.0, 200);
    assert_eq!(set(&cluster, admin, "versioning", &json!("Enabled")).await.0, 204);
    let before = settings(&cluster, 0).await;
    for (setting, value) in [
        ("website", json!({})),
        ("versioning", json!("off".repeat(100_000))),
        ("object_lock", json!({"Days": 1})),
        ("object_lock", json!({"Mode": "GOVERNANCE", "Days": 0})),
        ("object_lock", json!({"Mode": "GOVERNANCE", "Days": 1, "Years": 1})),
        ("policy", json!("[".repeat(10_000))),
        ("policy", json!({"Statement": []})),
        ("acl", json!("public")),
        ("acl", json!([{"Grantee": "nobody", "Permission": "READ"}])),
        ("acl", json!([{"Grantee": "bob", "Permission": "ALL"}])),
        ("acl", json!(vec![json!({"Grantee": "bob", "Permission": "READ"}); 101])),
        ("public_access_block", json!({"BlockPublicACLs": true})),
        ("cors", json!({"CORSRules": [{"AllowedOrigins": ["*"], "AllowedMethods": ["PATCH"]}]})),
        ("tags", json!({"a": 1})),
        ("published", json!("yes")),
        ("lifecycle", json!({"Rules": []})),
        ("lifecycle", rule(json!({"Filter": {"prefix": "tmp/"}}))),
        ("lifecycle", rule(json!({"Prefix": "a", "Filter": {"Prefix": "b"}}))),
        ("lifecycle", rule(json!({"Filter": {"Prefix": "a", "And": {}}}))),
        ("lifecycle", rule(json!({"Transitions": [{"Days": 1, "StorageClass": "GLACIER"}]}))),
        ("lifecycle", rule(json!({"Expiration": {"Days": 0}}))),
        ("lifecycle", rule(json!({"Expiration": {"Date": "soon"}}))),
    ] {
        let (status, problem) = set(&cluster, admin, setting, &value).await;
        assert!(status == 400 && problem.to_string().len() < 1000, "{setting} {:.200}: {status}", value.to_string());
    }
    let enable = |path: &str| json!({"path": path, "setting": "versioning", "value": "Enabled"});
    for body in [json!({"path": "/photos", "setting": "published"}), enable("/photos/tmp"), enable("/")] {
        assert_eq!(cluster.post(admin, 0, "/buckets/settings", &body).await.0, 400, "{body}");
    }

    let id = cluster.get(0, "/stat?path=/photos").await.1["file_id"].take();
    let suspend = json!({"file_id": id, "setting": "versioning", "value": "Suspended"});
    assert_eq!(cluster.post(&bob, 0, "/buckets/settings", &suspend).await.0, 403);
    assert_eq!(cluster.post(&bob, 0, "/buckets/dry-run", &json!({"file_id": id})).await.0, 403);
    assert_eq!(cluster.get_as(&bob, 0, &format!("/buckets/settings?file_id={id}")).await.0, 403);
    let listed = cluster.get_as(&bob, 0, "/buckets").await.1["buckets"][0].take();
    assert_eq!((&listed["owner"], &listed["versioning"]), (&json!("admin"), &Value::Null));
    assert_eq!(settings(&cluster, 0).await, before);

    for (manage, status) in [(false, 403), (true, 204)] {
        let key =
            cluster.post(admin, 0, "/keys", &json!({"name": "a", "permission": "write", "manage": manage})).await.1;
        let request = cluster.http.post(format!("{}/buckets/settings", cluster.url(0))).json(&suspend);
        let request = request.basic_auth(key["access_key"].as_str().expect("text"), key["secret_key"].as_str());
        assert_eq!(request.send().await.expect("a response").status(), status);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_line_shows_and_changes_settings() {
    let cluster = with_bucket(1).await;
    let run = |line: &str, code| out(&cluster, &[vec!["bucket"], line.split(' ').collect()].concat(), code);
    let file = |text: &str| {
        let path = cluster.dir.path().join("document.json");
        std::fs::write(&path, text).expect("written");
        path.display().to_string()
    };
    let is_public = || run("ls", 0).lines().any(|line| line.split_whitespace().take(3).eq(["photos", "admin", "yes"]));

    assert!(run("policy photos", 0).is_empty() && !is_public());
    assert!(run("policy photos --public-read", 0).contains("YES") && is_public());
    let policy = run("policy photos", 0);
    for target in ["photos", "--cluster"] {
        run(&format!("public-access {target} --block"), 0);
        assert!(!is_public() && run(&format!("policy photos {}", file(&policy)), 1).contains("public access block"));
        run(&format!("public-access {target} --unblock"), 0);
    }
    run(&format!("policy photos {}", file(&policy.replace("  ", "\t").replace('\n', "\r\n"))), 0);
    assert_eq!(run("policy photos", 0), policy);
    for text in ["", "null", "{"] {
        run(&format!("policy photos {}", file(text)), 2);
    }
    assert!(is_public() && run("names", 0).contains("photos"));
    run("policy photos --clear", 0);
    run("unpublish photos", 0);
    run("free photos", 0);
    run("attach photos", 1);

    let rules = file(&rule(json!({"Filter": {"Prefix": "tmp/"}, "Expiration": {"Date": "2020-01-01"}})).to_string());
    let due = run(&format!("lifecycle photos {rules} --dry-run"), 0);
    assert!(due.lines().count() == 2 && due.ends_with(" tmp/a\n"), "{due}");

    assert!(run("object-lock photos --no-default", 1).contains("needs versioning"));
    for wrong in
        ["object-lock photos --days 1", "object-lock photos --mode governance", "tags photos a", "tags photos a=1 a=2"]
    {
        run(wrong, 2);
    }
    for line in [
        "versioning photos enable",
        "object-lock photos --mode governance --days 3",
        "tags photos a=b=c",
        "acl photos --canned public-read",
        "acl photos --clear",
        "ownership photos BucketOwnerEnforced",
    ] {
        run(line, 0);
    }
    let expected = json!({
        "versioning": "Enabled", "object_lock": {"Mode": "GOVERNANCE", "Days": 3}, "tags": {"a": "b=c"},
        "ownership": "BucketOwnerEnforced", "published": true,
    });
    assert_eq!(settings(&cluster, 0).await, expected);
    assert!(cluster.read(&cluster.admin, 0, "/photos/tmp/a").await.is_ok(), "the dry run deleted nothing");
}

/// Writes `photos/open` through S3.
async fn put_public_object(cluster: &Cluster) {
    let key_request = json!({"name": "a", "permission": "write", "manage": true});
    let key = cluster.post(&cluster.admin, 0, "/keys", &key_request).await.1;
    let credentials =
        Credentials::new(key["access_key"].as_str().expect("text"), key["secret_key"].as_str().expect("text"));
    let endpoint = cluster.s3_url(0).parse().expect("a URL");
    let bucket = Bucket::new(endpoint, UrlStyle::Path, "photos", "us-east-1").expect("a bucket");
    let mut put = PutObject::new(&bucket, Some(&credentials), "open");
    put.headers_mut().insert("x-amz-acl", "public-read");
    let request = cluster.http.put(put.sign(Duration::from_secs(600)).as_str()).header("x-amz-acl", "public-read");
    assert_eq!(request.body("one").send().await.expect("a response").status(), 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_line_marks_what_anonymous_clients_can_read() {
    let cluster = with_bucket(1).await;
    put_public_object(&cluster).await;
    let run = |line: &str| out(&cluster, &line.split(' ').collect::<Vec<_>>(), 0);
    let column = || run("bucket ls").lines().nth(1).and_then(|line| line.split_whitespace().nth(2)).map(str::to_owned);
    let is_readable = async |key: &str| {
        let request = cluster.http.get(format!("{}/photos/{key}", cluster.s3_url(0)));
        request.send().await.expect("a response").status() == 200
    };
    for (line, is_public) in [
        ("bucket show photos", true),
        ("bucket public-access photos --block", false),
        ("bucket public-access photos --unblock", true),
        ("bucket public-access --cluster --block", false),
        ("bucket public-access --cluster --unblock", true),
        ("bucket ownership photos BucketOwnerEnforced", false),
        ("bucket ownership photos none", true),
        ("bucket unpublish photos", false),
        ("bucket free photos", false),
        ("bucket publish photos", true),
    ] {
        run(line);
        assert_eq!(is_readable("open").await, is_public, "{line}");
        assert_eq!(column().as_deref(), Some(if is_public { "objects" } else { "no" }), "{line}");
        assert_eq!(run("bucket show photos").contains("OBJECTS"), is_public, "{line}");
        assert_eq!(run("stat /photos/open").contains("public:"), is_public, "{line}");
        for listing in ["ls -l /photos", "ls -l /photos/open", "ls -l --all"] {
            let text = run(listing);
            let marked: Vec<_> =
                text.lines().filter(|row| row.contains(" public ")).map(|row| row.ends_with("open")).collect();
            assert_eq!(marked, if is_public { vec![true] } else { Vec::new() }, "{line}: {text}");
        }
    }
    assert!(!is_readable("b").await && !run("stat /photos/b").contains("public:"));

    // A policy that is confined to a network does not count as public, so no block stops it.
    let policy = json!({"Statement": {
        "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*",
        "Condition": {"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}},
    }});
    run("bucket public-access photos --block");
    assert_eq!(set(&cluster, &cluster.admin, "policy", &json!(policy.to_string())).await.0, 204);
    assert!(is_readable("b").await);
    assert_eq!(column().as_deref(), Some("limited"));
}
