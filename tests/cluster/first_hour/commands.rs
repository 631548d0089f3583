//! The commands as a new user types them.

use std::fs::File;
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use crate::admin::{cluster_command, out};
use ringmaster_harness::Cluster;

/// Standard output and standard error of a command that succeeds.
fn outputs(cluster: &Cluster, arguments: &[&str]) -> (String, String) {
    let output = cluster_command(cluster, arguments);
    let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("UTF-8"));
    assert!(output.status.success(), "{arguments:?}: {stderr}");
    (stdout, stderr)
}

fn json_of(cluster: &Cluster, arguments: &[&str]) -> Value {
    serde_json::from_str(&out(cluster, &[&["--json"], arguments].concat(), 0)).expect("one JSON object")
}

#[tokio::test(flavor = "multi_thread")]
async fn file_commands_accept_the_usual_arguments_and_name_the_right_path() {
    let cluster = Cluster::start(1, 2).await;
    let run = |line: &str, code| out(&cluster, &line.split(' ').collect::<Vec<_>>(), code);
    for path in ["/a", "/b", "/c", "/tree/x", "/tree/deep/y"] {
        assert_eq!(cluster.put(&cluster.admin, 0, &format!("/write?path={path}"), "12345", &[]).await.0, 201);
    }
    for verb in ["mv", "cp"] {
        assert!(run(&format!("{verb} /a /b"), 1).lines().next().is_some_and(|line| line.contains("/b: ")), "{verb}");
        for destination in ["/c", "/missing"] {
            assert!(run(&format!("{verb} /a /b {destination}"), 2).contains("is not a directory"));
        }
        assert!(run(&format!("{verb} /a"), 2).contains("provided:\n  <TO>"));
    }
    assert_eq!(run("ls", 0), "a\nb\nc\ntree/\n", "nothing has changed");
    run("cp /a -r /tree /copies/", 0);
    assert_eq!(run("find /copies --type f", 0), "/copies/a\n/copies/tree/deep/y\n/copies/tree/x\n");
    let partly = run("mv /a /absent /b --break-locks /copies", 1);
    assert!(["/copies/a: ", "/absent: ", "2 items failed"].iter().all(|text| partly.contains(text)), "{partly}");
    assert_eq!((run("ls", 0), run("cat /copies/b", 0)), ("a\nc\ncopies/\ntree/\n".into(), "12345".into()));
    run(&format!("mv id:{} /renamed", json_of(&cluster, &["stat", "/c"])["file_id"]), 0);

    let sizes = run("du /tree /renamed", 0);
    let words: Vec<&str> = sizes.split_whitespace().collect();
    assert_eq!(words, ["10", "B", "2", "files", "/tree", "5", "B", "1", "file", "/renamed"]);
    assert_eq!(json_of(&cluster, &["du", "/copies"]), json!({"path": "/copies", "bytes": 20, "files": 4}));
    assert!(run("du /absent", 1).starts_with("error: /absent: "));

    let photo = cluster.dir.path().join("photo.jpg");
    let taken = SystemTime::UNIX_EPOCH + Duration::from_secs(1_560_000_000);
    File::create(&photo).and_then(|file| file.set_modified(taken)).expect("created");
    out(&cluster, &["put", photo.to_str().expect("UTF-8"), "/"], 0);
    assert!(run("ls -l /photo.jpg", 0).contains("2019-06-08T13:20:00"));
    let stat = run("stat /photo.jpg", 0);
    let is_old = |name| stat.lines().find(|line| line.starts_with(name)).map(|line| line.contains("2019-06-08"));
    assert_eq!((is_old("modified:"), is_old("uploaded:")), (Some(true), Some(false)), "{stat}");

    run("delete /a /renamed", 0);
    run("trash remove /a --yes", 0);
    assert_eq!(json_of(&cluster, &["trash", "list"])["entries"].as_array().map(Vec::len), Some(1));
    run("trash remove --yes", 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn codes_keys_and_links_come_with_their_next_step() {
    let cluster = Cluster::start(1, 2).await;
    let run = |line: &str, code| out(&cluster, &line.split(' ').collect::<Vec<_>>(), code);
    for (command, step) in [
        (&["users", "create", "dan"][..], "login dan --code"),
        (&["users", "reset", "dan"], "login dan --code"),
        (&["invite", "create"], "signup USERNAME --invite"),
    ] {
        let (code, note) = outputs(&cluster, command);
        let url = cluster.url(0);
        assert!(code.lines().count() == 1 && note.contains(&format!("--url {url} {step} {code}")), "{code}{note}");
    }
    assert_eq!(outputs(&cluster, &["--quiet", "invite", "create"]).1, "");
    let (key, note) = outputs(&cluster, &["key", "create", "laptop"]);
    assert!(key.starts_with("access key: ") && key.lines().count() == 2, "{key}");
    let endpoints = cluster.get(0, "/endpoints").await.1;
    let s3 = endpoints["s3_url"].as_str().expect("the harness enables S3");
    assert!(note.contains(&format!("S3 endpoint: {s3}\nS3 region: us-east-1")), "{note}");

    run("groups create family", 0);
    for noun in ["users", "groups", "trash", "uploads", "locks", "audit"] {
        assert_eq!(run(&format!("{noun} list"), 0), run(noun, 0), "{noun}");
    }
    assert!(run("groups list --all", 0).contains("family") && run("users show dan", 0).contains("dan"));
    assert!(run("sessions list", 0).contains("(current)"));
    run("sessions --end-all list", 2);

    run("mkdir /photos/2019 /inbox", 0);
    let (listed, note) = outputs(&cluster, &["shares", "/photos"]);
    assert!(listed.is_empty() && note.contains("is not shared"), "{note}");
    let link = run("link /photos --ttl 1d", 0);
    let inbox = run("link create /inbox --upload-only --max-files 2 --max-size 1M", 0);
    let (link, inbox) = (link.trim(), inbox.trim());
    let shown = run("shares /photos/2019", 0);
    assert!(shown.starts_with("(public link)") && shown.contains(link) && !shown.contains(inbox), "{shown}");
    assert_eq!(run("shares list /photos/2019", 0), shown);
    let access = json_of(&cluster, &["shares", "/photos"]);
    assert_eq!((&access["shares"], &access["links"][0]["path"]), (&json!([]), &json!("/photos")));

    let upload = async || cluster.http.put(format!("{inbox}/a.txt")).body("abc").send().await.expect("a response");
    assert_eq!(upload().await.status(), 201);
    for listing in [run("link --list", 0), run("link --list /inbox", 0), run("link list /inbox", 0), run("key list", 0)]
    {
        assert!(listing.contains("upload only, 1 of 2 files, 3 B of 1.0 MiB"), "{listing}");
    }
    for line in [
        "link",
        "link /inbox --max-files 2",
        "link /inbox --upload-only --downloads 2",
        "link --list --ttl 1d",
        "link /inbox /photos",
        "shares /inbox /photos",
        "link revoke http://127.0.0.1/link/x",
    ] {
        run(line, 2);
    }
    run(&format!("link --revoke {inbox}"), 0);
    assert!(upload().await.status().is_client_error());
    assert!(run(&format!("link revoke {inbox}"), 1).contains("hint: `ringmaster link --list`"));
    assert!(run(&format!("key delete {}", "0".repeat(32)), 1).contains("hint: `ringmaster key ls`"));
    assert!(run("shares --accept 999", 1).contains("hint: `ringmaster shares --waiting`"));
    let links = json_of(&cluster, &["link", "--list"]);
    run(&format!("link delete {}", links["links"][0]["access_key"].as_str().expect("an ID")), 0);
    assert_eq!(json_of(&cluster, &["link", "--list"]), json!({"links": []}));

    // A single argument is a path, even if it looks like a subcommand.
    assert!(run("link list", 1).contains("ringmaster link --list"));
    assert!(run("shares list", 1).contains("`ringmaster shares` without"));
    for word in ["list", "ls", "create", "revoke", "help"] {
        run(&format!("mkdir {word}"), 0);
        let url = run(&format!("link {word} --ttl 1h"), 0);
        let shown = run(&format!("shares {word}"), 0);
        assert!(shown.contains(&format!(" /{word} ")) && shown.contains(url.trim()), "{word}: {shown}");
    }
}
