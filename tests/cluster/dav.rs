//! WebDAV: the litmus suite, common clients, and cases that neither covers.

use std::process::Command;

use reqwest::{Method, RequestBuilder, Response};
use serde_json::{Value, json};

use crate::s3::{AccessKey, run, run_while_killing_nodes};
use ringmaster_harness::{Cluster, noise};
use ringmaster_testkit::skip::skip;

/// A WebDAV client of one node.
pub(crate) struct DavClient<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) node: usize,
    pub(crate) key: &'a AccessKey,
}

impl DavClient<'_> {
    pub(crate) fn request(&self, method: &str, path: &str) -> RequestBuilder {
        let method = Method::from_bytes(method.as_bytes()).expect("a method");
        let request = self.cluster.http.request(method, format!("{}{path}", self.cluster.url(self.node)));
        request.basic_auth(&self.key.0, Some(&self.key.1))
    }

    pub(crate) async fn status(&self, request: RequestBuilder) -> u16 {
        let response = request.send().await.expect("an answer");
        let (status, text) = (response.status().as_u16(), response.text().await.unwrap_or_default());
        if status >= 400 {
            let problem: Value = serde_json::from_str(&text).unwrap_or_default();
            assert!(
                problem["status"] == status && !problem["detail"].as_str().unwrap_or("").is_empty(),
                "{status} {text}"
            );
        }
        status
    }

    pub(crate) async fn put(&self, path: &str, bytes: &'static str) -> u16 {
        self.status(self.request("PUT", path).body(bytes)).await
    }

    pub(crate) async fn propfind(&self, path: &str, depth: &str, body: &'static str) -> (u16, String) {
        let response =
            self.request("PROPFIND", path).header("Depth", depth).body(body).send().await.expect("an answer");
        (response.status().as_u16(), response.text().await.expect("all of it"))
    }

    pub(crate) fn transfer(&self, method: &str, from: &str, to: &str) -> RequestBuilder {
        self.request(method, from).header("Destination", format!("{}{to}", self.cluster.url(self.node)))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn litmus_at_the_leader_and_at_a_follower() {
    let cluster = Cluster::start(3, 2).await;
    let leader = cluster.leader().await;
    for (node, name) in [(leader, "ada"), ((leader + 1) % 3, "ben")] {
        let key = AccessKey::create(&cluster, &cluster.user(name).await).await;
        let mut litmus = Command::new("litmus");
        litmus.current_dir(cluster.dir.path()).env_remove("TESTS").env("HOME", cluster.dir.path());
        litmus.arg(format!("{}/dav/", cluster.url(node))).args([&key.0, &key.1]);
        let output = String::from_utf8_lossy(&run(litmus).await.stdout).into_owned();
        assert_eq!(output.matches(", 0 failed.").count(), 5, "all five suites pass: {output}");
        assert!(!output.contains("WARNING") && !output.contains("SKIPPED"), "{output}");
    }
}

/// rclone and cadaver use one node. The other nodes, including the leader, are killed in turn.
#[tokio::test(flavor = "multi_thread")]
async fn rclone_and_cadaver_survive_leader_kills() {
    let mut cluster = Cluster::start(3, 3).await;
    let key = AccessKey::create(&cluster, &cluster.user("ada").await).await;
    let mut client = key.client(&cluster, "/bin/bash", "dav.sh");
    client.env("ENDPOINT", cluster.url(0)).env("ACCESS_KEY", &key.0).env("SECRET_KEY", &key.1);
    run_while_killing_nodes(&mut cluster, 1, client).await;
}

/// Whether davfs2 can mount here, which takes root and a mount namespace. Records a skipped test if not.
pub(crate) fn can_mount() -> bool {
    let probe =
        Command::new("unshare").args(["--mount", "sh", "-c", "command -v mount.davfs && : > /dev/fuse"]).output();
    let works = probe.as_ref().is_ok_and(|probe| probe.status.success());
    if !works {
        skip("a mount by davfs2", &format!("{probe:?}"));
    }
    works
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repository_is_cloned_and_built_in_a_mounted_tree_while_leaders_are_killed() {
    if !can_mount() {
        return;
    }
    let mut cluster = Cluster::start(3, 3).await;
    let key = AccessKey::create(&cluster, &cluster.user("ada").await).await;
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/mounted.sh");
    let mut client = Command::new("unshare");
    client.args(["--mount", "bash", script]).current_dir(cluster.dir.path()).env("HOME", cluster.dir.path());
    client.env("ENDPOINT", cluster.url(0)).env("ACCESS_KEY", &key.0).env("SECRET_KEY", &key.1);
    run_while_killing_nodes(&mut cluster, 1, client).await;
}

/// A file of several extents is started and completed by separate commits. Both must pass the lock check.
#[tokio::test(flavor = "multi_thread")]
async fn lock_holder_uploads_a_large_file_into_a_locked_directory() {
    let cluster = Cluster::start(3, 2).await;
    let key = AccessKey::create(&cluster, &cluster.admin).await;
    let (status, policy) = cluster.post(&cluster.admin, 0, "/admin/policy", &json!({"extent_bytes": 4 << 20})).await;
    assert_eq!(status, 200, "{policy}");
    let mount = DavClient { cluster: &cluster, node: cluster.follower().await, key: &key };
    assert_eq!(mount.status(mount.request("MKCOL", "/dav/mine")).await, 201);
    let info = "<lockinfo xmlns='DAV:'><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>";
    let locked = mount.request("LOCK", "/dav/mine").body(info).send().await.expect("an answer");
    let token = locked.headers()["lock-token"].to_str().expect("text").to_owned();
    let bytes = noise(1, 9 << 20);
    assert_eq!(mount.status(mount.request("PUT", "/dav/mine/large").body(bytes.clone())).await, 423);
    let request = mount.request("PUT", "/dav/mine/large").header("If", format!("</dav/mine> ({token})"));
    assert_eq!(mount.status(request.body(bytes.clone())).await, 201);
    assert!(cluster.read(&cluster.admin, 0, "/mine/large").await == Ok(bytes));

    assert_eq!(mount.status(mount.request("UNLOCK", "/dav/mine").header("Lock-Token", &token)).await, 204);
    let put = |condition: String| mount.request("PUT", "/dav/mine/late").header("If", condition).body("late");
    assert_eq!(mount.status(put(format!("</dav/mine> ({token})"))).await, 412);
    assert_eq!(mount.status(put(format!("({token}) (Not <DAV:no-lock>)"))).await, 201, "the token is no condition");
}

/// The client must be able to browse from the root down to the key's directory.
#[tokio::test(flavor = "multi_thread")]
async fn a_key_for_one_directory_mounts_the_root() {
    let cluster = Cluster::start(1, 2).await;
    assert_eq!(cluster.put(&cluster.admin, 0, "/write?path=/a/b/c", "1", &[]).await.0, 201);
    let bound = json!({"name": "bound", "permission": "write", "path": "/a/b"});
    let (status, created) = cluster.post(&cluster.admin, 0, "/keys", &bound).await;
    assert_eq!(status, 201, "{created}");
    let field = |of: &str| created[of].as_str().expect("text").to_owned();
    let key = AccessKey(field("access_key"), field("secret_key"));
    let mount = DavClient { cluster: &cluster, node: 0, key: &key };
    for (at, seen) in [("/dav/", "/dav/a/"), ("/dav/a/", "/dav/a/b/"), ("/dav/a/b/", "/dav/a/b/c")] {
        let (status, propfind) = mount.propfind(at, "1", "").await;
        assert!(status == 207 && propfind.contains(&format!("<D:href>{seen}</D:href>")), "{at}: {status} {propfind}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_invalid_requests_without_data_loss() {
    let cluster = Cluster::start(3, 2).await;
    let user = cluster.user("ada").await;
    let key = AccessKey::create(&cluster, &user).await;
    let mount = DavClient { cluster: &cluster, node: cluster.follower().await, key: &key };

    // An unauthenticated client is challenged for a name and password.
    let anonymous =
        cluster.http.request(Method::from_bytes(b"PROPFIND").expect("a method"), format!("{}/dav/", cluster.url(0)));
    let refused: Response = anonymous.header("Depth", "0").send().await.expect("an answer");
    let asks = refused.headers().get("www-authenticate").map(|value| value.as_bytes().to_vec()).unwrap_or_default();
    assert!(refused.status() == 401 && asks.starts_with(b"Basic "), "{refused:?}");
    let there = cluster.http.request(Method::OPTIONS, cluster.url(1)).send().await.expect("an answer");
    assert!(there.headers().contains_key("dav"), "{there:?}");

    assert_eq!(mount.put("/dav/there/a", "1").await, 409, "its directory is not there");
    assert_eq!(mount.status(mount.request("MKCOL", "/dav/there")).await, 201);
    assert_eq!(mount.status(mount.request("MKCOL", "/dav/there/")).await, 405);
    assert_eq!((mount.put("/dav/there/a", "1").await, mount.put("/dav/there/a", "2").await), (201, 204));
    assert_eq!(mount.status(mount.request("PUT", "/dav/there/a").header("If-None-Match", "*").body("3")).await, 412);
    assert_eq!(mount.status(mount.request("PUT", "/dav/there/a").header("If-Match", "\"1-1\"").body("3")).await, 412);
    for (condition, status) in
        [("(<urn:x>)", 412), ("([\"1-1\"])", 412), ("(Not <urn:x>", 400), ("</dav/there> (<urn:x>)", 412)]
    {
        let request = mount.request("PUT", "/dav/there/a").header("If", condition).body("3");
        assert_eq!(mount.status(request).await, status, "{condition}");
    }
    assert_eq!(
        mount.status(mount.request("PUT", "/dav/there/a").header("Content-Range", "bytes 0-0/9").body("3")).await,
        400
    );
    for method in ["DELETE", "COPY"] {
        let request = mount.transfer(method, "/dav/there/a", "/dav/there/b").header("If-None-Match", "*");
        assert_eq!(mount.status(request).await, 412, "{method}");
    }
    assert_eq!(mount.status(mount.transfer("COPY", "/dav/there", "/dav/b").header("If-Match", "\"1-1\"")).await, 412);
    assert_eq!(mount.put("/dav/there", "a file over a directory").await, 405);
    assert_eq!(mount.status(mount.request("DELETE", "/dav/")).await / 100, 4, "the root stays");
    assert_eq!(mount.propfind("/dav/", "infinity", "").await.0, 403);
    assert_eq!(mount.propfind("/dav/", "1", "<propfind").await.0, 400);
    assert_eq!(mount.status(mount.request("PATCH", "/dav/there/a").body("3")).await, 405);

    // Copy and move destinations: another host, inside the source, an existing item, and the source itself.
    let elsewhere = mount.request("MOVE", "/dav/there/a").header("Destination", "http://elsewhere.example/dav/b");
    assert_eq!(mount.status(elsewhere).await, 502);
    assert_eq!(mount.status(mount.transfer("COPY", "/dav/there/", "/dav/there/in/")).await, 403);
    assert_eq!(mount.status(mount.transfer("COPY", "/dav/there/a", "/dav/there/a")).await, 403);
    assert_eq!(mount.status(mount.transfer("MOVE", "/dav/there/a", "/dav/not/there")).await, 409);
    assert_eq!(mount.put("/dav/other", "other").await, 201);
    assert_eq!(mount.status(mount.transfer("MOVE", "/dav/there/a", "/dav/other").header("Overwrite", "F")).await, 412);
    assert_eq!(cluster.read(&user, 0, "/there/a").await, Ok(b"2".to_vec()));
    assert_eq!(cluster.read(&user, 0, "/other").await, Ok(b"other".to_vec()));

    // Locks taken through another API apply.
    let (status, lock) = cluster.post(&user, 0, "/lock", &json!({"path": "/other"})).await;
    assert_eq!(status, 200, "{lock}");
    assert_eq!(mount.put("/dav/other", "3").await, 423);
    assert_eq!(mount.status(mount.transfer("MOVE", "/dav/there/a", "/dav/other")).await, 423);
    assert_eq!(cluster.read(&user, 0, "/other").await, Ok(b"other".to_vec()));
}

#[tokio::test(flavor = "multi_thread")]
async fn large_directories_are_listed_and_copied_completely() {
    let cluster = Cluster::start(3, 2).await;
    let (user, friend) = (cluster.user("ada").await, cluster.user("ben").await);
    let key = AccessKey::create(&cluster, &user).await;
    let mount = DavClient { cluster: &cluster, node: 0, key: &key };
    let (status, first) = cluster.put(&user, 0, "/write?path=/many/in/0", "0", &[]).await;
    assert_eq!(status, 201, "{first}");
    for at in 1..1_100 {
        let copy = json!({"path": "/many/in/0", "to": format!("/many/in/{at}")});
        assert_eq!(cluster.post(&user, at % 3, "/copy", &copy).await.0, 201);
    }
    let says =
        "<propertyupdate xmlns='DAV:'><set><prop><color xmlns='urn:x'>a <b/></color></prop></set></propertyupdate>";
    assert_eq!(mount.status(mount.request("PROPPATCH", "/dav/many/in/7").body(says)).await, 207);
    let live = "<propertyupdate xmlns='DAV:'><set><prop><getetag>1</getetag></prop></set></propertyupdate>";
    let refused = mount.request("PROPPATCH", "/dav/many/in/7").body(live).send().await.expect("an answer");
    assert!(refused.text().await.expect("text").contains("403 Forbidden"));

    let copied = async |method: &str, to: &str| mount.status(mount.transfer(method, "/dav/many/", to)).await;
    assert_eq!((copied("COPY", "/dav/again/").await, copied("COPY", "/dav/again/").await), (201, 204));
    let (status, all) = mount.propfind("/dav/again/in/", "1", "").await;
    assert_eq!((status, all.matches("<D:response>").count()), (207, 1_101));
    assert_eq!(
        all.matches("<color xmlns=\"urn:x\">a <b xmlns=\"urn:x\"></b></color>").count(),
        1,
        "what is said goes along"
    );
    let root = mount.propfind("/dav/", "1", "<propfind xmlns='DAV:'><prop><resourcetype/></prop></propfind>").await.1;
    assert_eq!(root.matches("<D:response>").count(), 3, "nothing else is left: {root}");

    // The recipient of a share can mount the shared folder, but not its parents.
    let share = json!({"path": "/again/in", "username": "ben", "permission": "read"});
    let (status, shared) = cluster.post(&user, 0, "/share", &share).await;
    assert_eq!(status, 200, "{shared}");
    let key = AccessKey::create(&cluster, &friend).await;
    let theirs = DavClient { cluster: &cluster, node: 1, key: &key };
    let (status, seen) = theirs.propfind("/shared/ada/again/in/", "1", "").await;
    assert_eq!((status, seen.matches("<D:href>/shared/ada/again/in/").count()), (207, 1_101));
    assert_eq!(theirs.status(theirs.request("GET", "/shared/ada/again/in/3")).await, 200);
    assert_eq!(theirs.put("/shared/ada/again/in/3", "no").await, 403);
    let quota = "<propfind xmlns='DAV:'><prop><quota-used-bytes/></prop></propfind>";
    assert!(mount.propfind("/dav/", "0", quota).await.1.contains("200 OK"));
    assert!(theirs.propfind("/shared/ada/again/in/", "0", quota).await.1.contains("404 Not Found"), "it is not theirs");
    assert_eq!(theirs.propfind("/shared/ada/many/", "1", "").await.0, 404);
}
