//! WebDAV as file managers and editors use it.

use std::process::Command;

use reqwest::RequestBuilder;
use reqwest::header::{HeaderMap, HeaderValue};
use serde_json::json;

use crate::dav::{DavClient, can_mount};
use crate::s3::{AccessKey, run_ok};
use ringmaster_harness::{Cluster, Setup};

const PAGE_ORIGIN: &str = "https://app.example.org";
const PAST: &str = "Sat, 01 Jan 2000 00:00:00 GMT";
const FUTURE: &str = "Fri, 01 Jan 2100 00:00:00 GMT";

async fn send(request: RequestBuilder) -> (u16, HeaderMap, String) {
    let response = request.send().await.expect("a response");
    (response.status().as_u16(), response.headers().clone(), response.text().await.expect("a body"))
}

async fn content(mount: &DavClient<'_>, path: &str) -> String {
    let (status, _, text) = send(mount.request("GET", path)).await;
    assert_eq!(status, 200, "{path}: {text}");
    text
}

async fn header(request: RequestBuilder, name: &str) -> String {
    let (status, headers, text) = send(request).await;
    let value = headers.get(name).unwrap_or_else(|| panic!("no {name}: {status} {text}"));
    value.to_str().expect("text").to_owned()
}

/// Takes a lock and returns its token in angle brackets.
async fn lock(mount: &DavClient<'_>, path: &str, scope: &str) -> String {
    header(mount.request("LOCK", path).body(lock_info(scope)), "lock-token").await
}

fn lock_info(scope: &str) -> String {
    format!("<lockinfo xmlns='DAV:'><lockscope><{scope}/></lockscope><locktype><write/></locktype></lockinfo>")
}

/// The sorted URLs in the listing of a folder.
async fn hrefs(mount: &DavClient<'_>, path: &str) -> Vec<String> {
    let (status, text) = mount.propfind(path, "1", "").await;
    assert_eq!(status, 207, "{path}: {text}");
    let rows = text.split("<D:response><D:href>").skip(1);
    let mut hrefs: Vec<String> = rows.filter_map(|row| Some(row.split_once('<')?.0.to_owned())).collect();
    hrefs.sort();
    hrefs
}

async fn share(cluster: &Cluster, path: &str) {
    let grant = json!({"path": path, "username": "ben", "permission": "write"});
    assert_eq!(cluster.post(&cluster.admin, 0, "/share", &grant).await.0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn editors_save_and_file_managers_browse() {
    let cluster = Cluster::set_up(Setup::new(1, 1).with("RINGMASTER__S3__CORS_ORIGINS", PAGE_ORIGIN)).await;
    let (key, other) = (
        AccessKey::create(&cluster, &cluster.admin).await,
        AccessKey::create(&cluster, &cluster.user("ben").await).await,
    );
    let (owner, receiver) =
        (DavClient { cluster: &cluster, node: 0, key: &key }, DavClient { cluster: &cluster, node: 0, key: &other });
    saves_by_renaming(&owner, &receiver).await;
    browses_shares(&owner, &receiver).await;
    lists_shared_locks(&owner).await;
    finds_other_normal_forms(&owner).await;
    evaluates_conditions(&owner).await;
    refuses_what_it_would_ignore(&owner).await;
    accepts_ordinary_requests(&owner).await;
    serves_listed_origins(&owner).await;
}

async fn saves_by_renaming(owner: &DavClient<'_>, receiver: &DavClient<'_>) {
    assert_eq!((owner.put("/dav/doc", "draft").await, owner.put("/dav/doc.tmp", "final").await), (201, 201));
    share(owner.cluster, "/doc").await;
    let token = lock(owner, "/dav/doc", "exclusive").await;
    let save = || owner.transfer("MOVE", "/dav/doc.tmp", "/dav/doc");
    assert_eq!(owner.status(save()).await, 423);
    assert_eq!(owner.status(save().header("If", format!("</dav/doc> ({token})"))).await, 204);
    assert_eq!(content(receiver, "/shared/admin/doc").await, "final");
    assert_eq!(content(owner, "/read?path=/doc&version=1").await, "draft");
    assert_eq!(owner.status(owner.request("GET", "/dav/doc.tmp")).await, 404);
    assert_eq!(owner.status(owner.request("UNLOCK", "/dav/doc").header("Lock-Token", token)).await, 204);

    assert_eq!(receiver.put("/shared/admin/doc", "reviewed").await, 204);
    assert_eq!(content(owner, "/dav/doc").await, "reviewed");
}

async fn browses_shares(owner: &DavClient<'_>, receiver: &DavClient<'_>) {
    let cluster = owner.cluster;
    for path in ["/docs/team/plan", "/docs/private", "/hidden/file"] {
        assert_eq!(cluster.put(&cluster.admin, 0, &format!("/write?path={path}"), "1", &[]).await.0, 201);
    }
    share(cluster, "/docs/team").await;
    assert_eq!(hrefs(owner, "/shared/").await, ["/shared/"]);
    assert_eq!(hrefs(receiver, "/shared/").await, ["/shared/", "/shared/admin/"]);
    assert_eq!(hrefs(receiver, "/shared/admin").await, ["/shared/admin/", "/shared/admin/doc", "/shared/admin/docs/"]);
    assert_eq!(hrefs(receiver, "/shared/admin/docs/").await, ["/shared/admin/docs/", "/shared/admin/docs/team/"]);
    for unseen in ["/shared/admin/hidden/", "/shared/admin/docs/private", "/shared/nobody/"] {
        assert_eq!(receiver.propfind(unseen, "1", "").await.0, 404, "{unseen}");
    }
    for (method, path, status) in [
        ("HEAD", "/shared/admin/docs/", 200),
        ("MKCOL", "/shared/admin/docs/", 405),
        ("MKCOL", "/shared/admin/docs/team/", 405),
        ("PUT", "/shared/admin/docs/private", 403),
        ("PUT", "/shared/admin/docs/absent", 403),
        ("DELETE", "/shared/admin/docs/", 404),
    ] {
        assert_eq!(receiver.status(receiver.request(method, path)).await, status, "{method} {path}");
    }

    let bound = json!({"name": "bound", "permission": "write", "owner": "admin", "path": "/docs/team"});
    let (status, created) = cluster.post(&cluster.log_in("ben").await, 0, "/keys", &bound).await;
    assert_eq!(status, 201, "{created}");
    let field = |name: &str| created[name].as_str().expect("text").to_owned();
    let key = AccessKey(field("access_key"), field("secret_key"));
    let bound = DavClient { cluster, node: 0, key: &key };
    assert_eq!(hrefs(&bound, "/shared/admin/").await, ["/shared/admin/", "/shared/admin/docs/"]);
}

async fn lists_shared_locks(mount: &DavClient<'_>) {
    let tokens = [lock(mount, "/dav/both", "shared").await, lock(mount, "/dav/both", "shared").await];
    for (path, depth) in [("/dav/both", "0"), ("/dav/", "1")] {
        let listed = mount.propfind(path, depth, "").await.1;
        assert!(tokens.iter().all(|token| listed.contains(token.trim_matches(['<', '>']))), "{listed}");
    }
    assert_eq!(mount.put("/dav/both", "1").await, 423);
    for token in &tokens {
        assert_eq!(
            mount.status(mount.request("PUT", "/dav/both").header("If", format!("({token})")).body("1")).await,
            204
        );
    }
}

async fn finds_other_normal_forms(mount: &DavClient<'_>) {
    let (nfc, nfd) = ("/dav/%C3%9C/", "/dav/U%CC%88/");
    let (composed, decomposed) = ("caf%C3%A9", "cafe%CC%81");
    assert_eq!(mount.status(mount.request("MKCOL", nfc)).await, 201);
    assert_eq!(mount.status(mount.request("MKCOL", nfd)).await, 405);
    assert_eq!(mount.put(&format!("{nfd}{composed}"), "one").await, 201);
    let mac = format!("{nfd}{decomposed}");
    let token = lock(mount, &mac, "exclusive").await;
    assert_eq!(
        mount.status(mount.request("PUT", &mac).header("If", format!("<{mac}> ({token})")).body("two")).await,
        204
    );
    assert_eq!(mount.status(mount.request("UNLOCK", &mac).header("Lock-Token", token)).await, 204);
    assert_eq!(hrefs(mount, nfd).await, [nfd.to_owned(), format!("{nfd}{composed}")]);
    assert_eq!(content(mount, &format!("{nfc}{composed}")).await, "two");

    assert_eq!(mount.status(mount.transfer("MOVE", &format!("{nfc}{composed}"), &mac)).await, 201);
    assert_eq!(hrefs(mount, nfc).await, [nfc.to_owned(), format!("{nfc}{decomposed}")]);
    // An exact match wins over an equivalent name.
    let twin = format!("/write?path=/%C3%9C/{composed}");
    assert_eq!(mount.cluster.put(&mount.cluster.admin, 0, &twin, "twin", &[]).await.0, 201);
    assert_eq!(content(mount, &format!("{nfd}{composed}")).await, "twin");
    assert_eq!(content(mount, &mac).await, "two");
}

async fn evaluates_conditions(mount: &DavClient<'_>) {
    let request = |method: &str, path: &str| {
        let body = match method {
            "PUT" => "changed".to_owned(),
            "LOCK" => lock_info("exclusive"),
            "PROPPATCH" => {
                "<propertyupdate xmlns='DAV:'><set><prop><a xmlns='u:'/></prop></set></propertyupdate>".into()
            }
            _ => String::new(),
        };
        mount.transfer(method, path, "/dav/elsewhere").body(body)
    };
    let etag = header(mount.request("PUT", "/dav/note").body("kept"), "etag").await;
    let (weak, list) = (format!("W/{etag}"), format!("\"x\", W/{etag}"));
    for method in ["PUT", "DELETE", "MOVE", "COPY", "PROPPATCH", "LOCK"] {
        for (name, value) in [
            ("If-None-Match", "*"),
            ("If-None-Match", list.as_str()),
            ("If-Match", weak.as_str()),
            ("If-Unmodified-Since", PAST),
        ] {
            assert_eq!(mount.status(request(method, "/dav/note").header(name, value)).await, 412, "{method} {name}");
        }
    }
    assert_eq!(mount.status(request("MKCOL", "/dav/absent").header("If-Match", "*")).await, 412);
    assert_eq!(content(mount, "/dav/note").await, "kept");

    for (name, value) in [
        ("If-None-Match", "JoplinIgnore-1"),
        ("If-None-Match", list.as_str()),
        ("If-Unmodified-Since", FUTURE),
        ("If-Modified-Since", FUTURE),
    ] {
        for (method, path, status) in [
            ("PUT", "/dav/new", 201),
            ("PUT", "/dav/new", 204),
            ("PROPPATCH", "/dav/new", 207),
            ("COPY", "/dav/new", 201),
            ("MOVE", "/dav/new", 204),
            ("DELETE", "/dav/elsewhere", 204),
        ] {
            assert_eq!(mount.status(request(method, path).header(name, value)).await, status, "{method} {name}");
        }
    }
}

async fn refuses_what_it_would_ignore(mount: &DavClient<'_>) {
    assert_eq!(mount.status(mount.request("MKCOL", "/dav/dir")).await, 201);
    assert_eq!(mount.put("/dav/dir/a", "kept").await, 201);
    for (name, value) in [
        ("Content-MD5", "kAFQmDzST7DWlj99KOF/cg=="),
        ("OC-Checksum", "MD5:900150983cd24fb0d6963f7d28e17f72"),
        ("X-Expected-Entity-Length", "3"),
    ] {
        let put = |path: &str, text: &'static str| {
            let chunked = futures_util::stream::iter([Ok::<_, std::io::Error>(text)]);
            mount.request("PUT", path).header(name, value).body(reqwest::Body::wrap_stream(chunked))
        };
        for wrong in ["", "ab", "abcd"] {
            assert_eq!(mount.status(put("/dav/dir/a", wrong)).await / 100, 4, "{name} {wrong:?}");
            let sized = mount.request("PUT", "/dav/dir/a").header(name, value).body(wrong);
            assert_eq!(mount.status(sized).await / 100, 4, "{name} {wrong:?}");
        }
        assert_eq!(mount.status(put("/dav/verified", "abc")).await / 100, 2, "{name}");
    }
    let moved = || mount.transfer("MOVE", "/dav/note", "/dav/dir/a");
    for (request, status) in [
        (mount.request("PUT", "/dav/dir/a").header("OC-Chunked", "1"), 400),
        (mount.request("PUT", "/dav/dir/a").header("X-Update-Range", "append"), 400),
        (mount.request("PUT", "/dav/dir/a").header("X-HTTP-Method-Override", "PROPFIND"), 400),
        (mount.request("DELETE", "/dav/dir").header("Depth", "0"), 400),
        (mount.request("DELETE", "/dav/dir?a"), 400),
        (mount.request("DELETE", "/dav/dir").body("<delete xmlns='DAV:'/>"), 415),
        (mount.transfer("MOVE", "/dav/dir", "/dav/moved").header("Depth", "0"), 400),
        (mount.transfer("MOVE", "/dav/note", "/dav/dir/a#1"), 400),
        (moved().header("Overwrite", "T").header("Overwrite", "F"), 400),
    ] {
        let about = format!("{request:?}");
        assert_eq!(mount.status(request).await, status, "{about}");
    }
    assert_eq!(content(mount, "/dav/dir/a").await, "kept");
}

async fn accepts_ordinary_requests(mount: &DavClient<'_>) {
    assert_eq!(mount.status(mount.request("PUT", "/dav/dated").header("X-OC-Mtime", "946684800").body("1")).await, 201);
    let (status, _, listed) = send(mount.request("PROPFIND", "/dav/dated")).await;
    assert!(status == 207 && listed.contains(&format!("getlastmodified>{PAST}<")), "{listed}");
    assert_eq!(header(mount.request("GET", "/dav/dated"), "last-modified").await, PAST);
    assert_eq!(mount.status(mount.request("GET", "/dav/dated").header("If-Modified-Since", PAST)).await, 304);
    for (method, path, status) in [
        ("PROPFIND", "/dav/absent", 404),
        ("GET", "/dav/dir/", 200),
        ("HEAD", "/dav/", 200),
        ("GET", "/dav//dir//a", 200),
    ] {
        assert_eq!(mount.status(mount.request(method, path)).await, status, "{method} {path}");
    }
    let raw = HeaderValue::from_bytes("/dav/a b\u{e4}".as_bytes()).expect("a header value");
    assert_eq!(mount.status(mount.request("MOVE", "/dav/dated").header("Destination", raw)).await, 201);
    assert_eq!(content(mount, "/dav/a%20b%C3%A4").await, "1");

    let xml = "\u{feff}<?xml version='1.0' encoding='UTF-16'?><propfind xmlns='DAV:'><prop><quota-available-bytes/></prop></propfind>";
    let utf16: Vec<u8> = xml.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let listed = send(mount.request("PROPFIND", "/dav/").header("Depth", "0").body(utf16)).await.2;
    let free =
        listed.split_once("quota-available-bytes>").and_then(|(_, rest)| rest.split_once('<')?.0.parse::<u64>().ok());
    assert!(free.is_some_and(|bytes| bytes > 0), "{listed}");
}

async fn serves_listed_origins(mount: &DavClient<'_>) {
    let preflight = |origin: &str| {
        let request = mount.cluster.http.request(reqwest::Method::OPTIONS, format!("{}/dav/doc", mount.cluster.url(0)));
        request.header("Origin", origin).header("Access-Control-Request-Method", "MOVE")
    };
    assert!(header(preflight(PAGE_ORIGIN), "access-control-allow-methods").await.contains("MOVE"));
    assert!(!send(preflight("https://other.example.org")).await.1.contains_key("access-control-allow-origin"));
    for path in ["/dav/doc", "/dav/absent"] {
        let headers = send(mount.request("GET", path).header("Origin", PAGE_ORIGIN)).await.1;
        assert_eq!(headers["access-control-allow-origin"], PAGE_ORIGIN);
        assert!(!headers.contains_key("access-control-allow-credentials"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sed_and_git_save_through_davfs2_with_default_settings() {
    if !can_mount() {
        return;
    }
    let cluster = Cluster::start(1, 1).await;
    let key = AccessKey::create(&cluster, &cluster.admin).await;
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/mounted_defaults.sh");
    let mut client = Command::new("unshare");
    client.args(["--mount", "bash", script]).current_dir(cluster.dir.path()).env("HOME", cluster.dir.path());
    client.env("ENDPOINT", cluster.url(0)).env("ACCESS_KEY", &key.0).env("SECRET_KEY", &key.1);
    run_ok(client).await;
}
