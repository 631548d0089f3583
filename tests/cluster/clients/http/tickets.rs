//! The tickets of redirected uploads.

use super::{MD5, SHA_256, header, read, send, status, write};
use ringmaster_harness::{Cluster, Setup};

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_ticket_has_one_effect_and_carries_the_digest() {
    let cluster = Cluster::set_up(Setup::new(3, 1).with_long_election_timeout()).await;
    write(&cluster, "/f", b"one").await;
    let http = ringmaster::trust::http().build().expect("a client that follows no redirect");
    let ticket = async |headers: &[(&str, &str)]| {
        let url = format!("{}/update?path=/f", cluster.url(cluster.follower().await));
        let request = http.put(url).bearer_auth(&cluster.admin.token).header("Ringmaster-Routing", "redirect");
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let response = send(request.body("abc")).await;
        assert_eq!(response.status(), 307);
        header(&response, "location").expect("a location").to_owned()
    };
    let redeem = async |url: &str, bytes: &'static str| status(http.put(url).body(bytes)).await;
    let version = async || cluster.get(0, "/stat?path=/f").await.1["version"].as_u64();

    let url = ticket(&[]).await;
    assert_eq!(redeem(&url, "abc").await, 200);
    assert_eq!(cluster.put_with_retry(&cluster.admin, 0, "/update?path=/f", b"new").await.0, 200);
    assert_eq!((redeem(&url, "xyz").await, redeem(&url, "abc").await), (422, 200));
    assert_eq!((version().await, read(&cluster, "/f").await), (Some(3), Ok("new".to_owned())));

    for digest in [("Repr-Digest", SHA_256), ("Content-MD5", MD5)] {
        let url = ticket(&[digest]).await;
        assert_eq!(redeem(&url, "xyz").await, 422, "{digest:?}");
        assert_eq!(redeem(&url.replace("ticket_digest", "other"), "xyz").await, 401, "{digest:?}");
        assert_eq!(redeem(&url, "abc").await, 200, "{digest:?}");
    }
    assert_eq!(version().await, Some(5));
}
