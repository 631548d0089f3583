//! The extents of one resumable upload arrive in parallel, and the file still gets a SHA-256 that the nodes have
//! verified.

use std::process::Command;

use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};
use sha2::Digest as _;
use sha2::digest::common::hazmat::SerializableState as _;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use crate::admin::{out, prepared_command};
use crate::backup::fast_setup;
use crate::extents::{EXTENT, small_extents};
use ringmaster_harness::{Cluster, noise, sha256, until};

const SIZE: usize = 2 * EXTENT + 5;

/// The value of `Ringmaster-Hash-State` after `bytes`.
fn state_after(bytes: &[u8]) -> String {
    let mut words = sha2::Sha256::new_with_prefix(bytes).serialize()[..32].to_vec();
    words.chunks_mut(4).for_each(<[u8]>::reverse);
    hex::encode(words)
}

struct Upload {
    cluster: Cluster,
    location: String,
}

impl Upload {
    async fn begin(nodes: usize, length: usize) -> Self {
        let cluster = Cluster::set_up(fast_setup(nodes, 2)).await;
        small_extents(&cluster).await;
        let mut upload = Self { cluster, location: "/uploads?path=/file".to_owned() };
        let begun = upload.request(Method::POST, 0).header("Upload-Length", length).send().await.expect("a response");
        upload.location = begun.headers()["location"].to_str().expect("text").to_owned();
        upload
    }

    fn request(&self, method: Method, node: usize) -> RequestBuilder {
        let request = self.cluster.http.request(method, format!("{}{}", self.cluster.url(node), self.location));
        request.bearer_auth(&self.cluster.admin.token).header("Tus-Resumable", "1.0.0")
    }

    /// Sends the head of a `PATCH` to the first node, and returns the connection for its body.
    async fn open_patch(&self, offset: usize, length: usize) -> TcpStream {
        let (url, location, token) = (self.cluster.url(0), &self.location, &self.cluster.admin.token);
        let host = url.trim_start_matches("http://");
        let head = format!(
            "PATCH {location} HTTP/1.1\r\nHost: {host}\r\nAuthorization: Bearer {token}\r\nTus-Resumable: 1.0.0\r\n\
             Content-Type: application/offset+octet-stream\r\nUpload-Offset: {offset}\r\n\
             Content-Length: {length}\r\n\r\n"
        );
        let mut connection = TcpStream::connect(host).await.expect("a connection");
        connection.write_all(head.as_bytes()).await.expect("sent");
        connection
    }

    async fn wait_for_offset(&self, offset: usize) {
        until("the data is committed", async || {
            self.cluster.get(0, "/uploads").await.1["uploads"][0]["offset"].as_u64() >= Some(offset as u64)
        })
        .await;
    }

    /// The status, and the code of a refusal.
    async fn patch(&self, node: usize, offset: usize, state: Option<&str>, bytes: &[u8]) -> (u16, Value) {
        let request = self.request(Method::PATCH, node).header("Upload-Offset", offset).body(bytes.to_vec());
        let mut request = request.header("Content-Type", "application/offset+octet-stream");
        if let Some(state) = state {
            request = request.header("Ringmaster-Hash-State", state);
        }
        let response = request.send().await.expect("a response");
        (response.status().as_u16(), response.json::<Value>().await.unwrap_or_default()["code"].clone())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_extent_waits_for_an_earlier_one_at_another_node() {
    assert!(state_after(b"").starts_with("6a09e667bb67ae85"), "the initial hash value of FIPS 180-4");
    let (upload, bytes) = (Upload::begin(3, SIZE).await, noise(1, SIZE));
    let (cluster, state) = (&upload.cluster, state_after(&bytes[..EXTENT]));
    let second = upload.patch(1, EXTENT, Some(&state), &bytes[EXTENT..2 * EXTENT]);
    let first = async {
        until("the second extent is stored", async || !cluster.blobs_on_disks().is_empty()).await;
        upload.patch(2, 0, None, &bytes[..EXTENT]).await
    };
    assert_eq!(tokio::join!(first, second), ((204, Value::Null), (204, Value::Null)));
    assert_eq!(upload.patch(0, 2 * EXTENT, None, &bytes[2 * EXTENT..]).await.0, 204);
    assert_eq!(cluster.get(0, "/stat?path=/file").await.1["sha256"], json!(sha256(&bytes)));
    assert!(cluster.read(&cluster.admin, 1, "/file").await.expect("the file") == bytes);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_extent_with_a_wrong_state_or_position_is_refused_and_deleted() {
    let (upload, bytes) = (Upload::begin(1, SIZE).await, noise(2, SIZE));
    assert_eq!(upload.patch(0, 0, None, &bytes[..EXTENT]).await.0, 204);
    let stored = upload.cluster.blobs_on_disks().len();
    let (right, wrong) = (state_after(&bytes[..EXTENT]), state_after(&noise(3, EXTENT)));
    for (offset, state, size, status, code) in [
        (EXTENT, wrong.as_str(), EXTENT, 422, "checksum_mismatch"),
        (0, right.as_str(), 64, 409, "offset_conflict"),
        (EXTENT, "00", 64, 400, "invalid_request"),
        (EXTENT + 1, right.as_str(), 64, 400, "invalid_request"),
        (EXTENT, right.as_str(), 63, 400, "invalid_request"),
        (2 * EXTENT, right.as_str(), 64, 400, "invalid_request"),
    ] {
        assert_eq!(
            upload.patch(0, offset, Some(state), &bytes[..size]).await,
            (status, json!(code)),
            "{offset} {size}"
        );
    }
    until("the refused extent is deleted", async || upload.cluster.blobs_on_disks().len() == stored).await;
    assert_eq!(upload.cluster.get(0, "/uploads").await.1["uploads"][0]["offset"], json!(EXTENT));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_line_resumes_in_parallel_and_sends_each_byte_once() {
    let bytes = noise(4, 1_000_003).repeat(70);
    let upload = Upload::begin(1, bytes.len()).await;
    // An earlier run has stopped in the middle of a block of SHA-256.
    assert_eq!(upload.patch(0, 0, None, &bytes[..1000]).await.0, 204);

    let cluster = &upload.cluster;
    let [local, back] = ["local", "back"].map(|name| cluster.dir.path().join(name).to_string_lossy().into_owned());
    std::fs::write(&local, &bytes).expect("written");
    out(cluster, &["put", &local, "/file"], 0);
    assert_eq!(cluster.get(0, "/stat?path=/file").await.1["sha256"], json!(sha256(&bytes)));
    assert_eq!(cluster.metric(0, "ringmaster_received_bytes_total").await, bytes.len() as u64);
    out(cluster, &["get", "/file", &back], 0);
    assert!(std::fs::read(back).expect("downloaded") == bytes);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_parallel_download_continues_when_its_file_is_replaced_or_deleted() {
    let cluster = Cluster::set_up(fast_setup(1, 1)).await;
    // Five segments: the last is requested only when the first is complete.
    let bytes = noise(5, 1_000_003).repeat(270);
    let local = cluster.dir.path().join("small");
    let local = local.to_str().expect("UTF-8");
    std::fs::write(local, "new").expect("written");
    for (name, change) in
        [("/replaced", &["put", "--update", local, "/replaced"][..]), ("/deleted", &["rm", "/deleted"])]
    {
        assert_eq!(cluster.put(&cluster.admin, 0, &format!("/write?path={name}"), bytes.clone(), &[]).await.0, 201);
        let folder = tempfile::tempdir_in(cluster.dir.path()).expect("a folder");
        let target = folder.path().join("file");
        let mut get = prepared_command(&cluster, &["get", name, &target.to_string_lossy()]).spawn().expect("started");
        let pid = get.id().to_string();
        let signal = |name: &str| assert!(Command::new("kill").args([name, &pid]).status().unwrap().success());
        until("the download has begun", async || {
            let mut files = std::fs::read_dir(folder.path()).expect("listed").flatten();
            files.any(|file| file.metadata().is_ok_and(|metadata| metadata.len() > 0))
        })
        .await;
        signal("-STOP");
        let changed = crate::admin::cluster_command(&cluster, change);
        signal("-CONT");
        assert!(get.wait().expect("it ends").success() && changed.status.success(), "{name}: {changed:?}");
        assert!(std::fs::read(target).expect("downloaded") == bytes, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resumed_upload_keeps_its_data_when_the_client_pauses_or_disconnects() {
    let (upload, bytes) = (Upload::begin(1, 4 * EXTENT).await, noise(5, 4 * EXTENT));
    let mut connection = upload.open_patch(0, bytes.len()).await;
    connection.write_all(&bytes[..EXTENT]).await.expect("sent");
    upload.wait_for_offset(EXTENT).await;

    // These bytes are too few for an extent.
    let offset = EXTENT + 7;
    connection.write_all(&bytes[EXTENT..offset]).await.expect("sent");
    drop(connection);
    upload.wait_for_offset(offset).await;

    // A disconnect after a complete body cancels the request, possibly during the commit of its first extent.
    let mut connection = upload.open_patch(offset, 3 * EXTENT - offset).await;
    connection.write_all(&bytes[offset..3 * EXTENT]).await.expect("sent");
    drop(connection);
    upload.wait_for_offset(2 * EXTENT).await;
    let listed = &upload.cluster.get(0, "/uploads").await.1["uploads"][0];
    assert_eq!(listed["sha256"], json!(sha256(&bytes[..listed["stored"].as_u64().expect("a size") as usize])));
}
