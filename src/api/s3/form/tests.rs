use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use serde_json::json;

use super::*;

fn head() -> Parts {
    let request = http::Request::post("/photos").header(CONTENT_TYPE, "multipart/form-data; boundary=edge");
    request.header("x-amz-acl", "public-read").body(()).expect("a request").into_parts().0
}

fn target() -> S3UrlTarget {
    S3UrlTarget { bucket: Some("photos".to_owned()), is_in_host: false, has_key: false }
}

/// A form up to the first byte of its file.
fn start(fields: &[(&str, &str)]) -> String {
    let part = |name: &str| format!("--edge\r\nContent-Disposition: form-data; name=\"{name}\"");
    let fields: Vec<String> = fields.iter().map(|(name, value)| format!("{}\r\n\r\n{value}\r\n", part(name))).collect();
    format!("{}{}; filename=\"a/me.png\"\r\n\r\n", fields.concat(), part("file"))
}

fn code(error: &S3Error) -> String {
    error.code().as_str().to_owned()
}

/// Sends an anonymous form in pieces of `size` bytes.
async fn upload(form: &str, size: usize) -> Result<(Parts, Bytes), String> {
    let pieces: Vec<_> = form.as_bytes().chunks(size).map(|piece| Ok::<_, Infallible>(piece.to_vec())).collect();
    let form = PostObjectForm::read(&head(), &target(), Body::from_stream(stream::iter(pieces))).await;
    let upload = form.and_then(|form| form.verify(head(), &target(), false, None, 0)).map_err(|error| code(&error))?;
    let content = axum::body::to_bytes(upload.body, usize::MAX).await;
    upload
        .verification
        .error()
        .map_or_else(|| Ok((upload.head, content.expect("it is complete"))), |error| Err(code(&error)))
}

#[tokio::test]
async fn a_form_becomes_the_same_request_however_it_is_split() {
    let content = "\r\n--edg\r\r\n-";
    let form = format!("{}{content}\r\n--edge--\r\n", start(&[("Key", "a b/${filename}"), ("Content-Type", "x/y")]));
    for size in 1..=form.len() {
        let (head, received) = upload(&form, size).await.expect("it is valid");
        assert_eq!((head.uri.path(), &received[..]), ("/photos/a%20b/me.png", content.as_bytes()), "{size}");
        assert_eq!((head.headers.len(), head.headers[CONTENT_TYPE].as_bytes()), (1, &b"x/y"[..]));
    }
}

#[tokio::test]
async fn a_truncated_form_is_never_complete() {
    let form = format!("{}content\r\n--edge--", start(&[("key", "k")]));
    for length in 0..form.len() {
        assert_eq!(upload(&form[..length], 7).await.err().as_deref(), Some("MalformedPOSTRequest"), "{length}");
    }
}

#[tokio::test]
async fn the_largest_form_is_accepted_and_an_endless_one_is_not_read() {
    let (names, value): (Vec<String>, _) = ((1..100).map(|n| format!("f{n}")).collect(), "v".repeat(200));
    let fields: Vec<_> = names.iter().map(|name| (name.as_str(), value.as_str())).chain([("key", "k")]).collect();
    let form = format!("{}{}\r\n--edge--", start(&fields), "x".repeat(2 << 20));
    assert_eq!(upload(&form, 1 << 20).await.expect("it is valid").1.len(), 2 << 20);

    let in_value = "--edge\r\nContent-Disposition: form-data; name=\"a\"\r\n\r\n".to_owned();
    for (first, is_valid) in [(String::new(), false), (in_value, false), (start(&[("key", "k")]), true)] {
        let sent = Arc::new(AtomicUsize::new(0));
        let counter = sent.clone();
        let rest = stream::repeat(Bytes::from(vec![b'x'; 1 << 16])).inspect(move |piece| {
            counter.fetch_add(piece.len(), Ordering::Relaxed);
        });
        let body = Body::from_stream(stream::iter([Bytes::from(first)]).chain(rest).map(Ok::<_, Infallible>));
        let refusal = PostObjectForm::read(&head(), &target(), body).await.err().map(|error| code(&error));
        assert_eq!(refusal.as_deref(), (!is_valid).then_some("MaxPostPreDataLengthExceededError"));
        assert!(sent.load(Ordering::Relaxed) < 1 << 20);
    }
}

#[test]
fn a_policy_covers_every_field_and_its_ranges_intersect() {
    let conditions = json!([
        {"bucket": "photos"},
        ["starts-with", "$Content-Type", "image/"],
        ["content-length-range", 1, 100],
        ["content-length-range", "5", 200],
    ]);
    let policy = STANDARD.encode(json!({"expiration": "1970-01-01T00:00:01Z", "conditions": conditions}).to_string());
    let check = |name: &str, value: &str, now_ms| {
        let fields = [("bucket", "photos"), ("content-type", "image/png"), (name, value)];
        let fields: PostFormFields =
            fields.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        PostPolicy::parse(&policy).and_then(|policy| policy.check(&fields, now_ms)).map_err(|error| code(&error))
    };
    assert_eq!(check("x-ignore-a", "1", 999), Ok(5..=100));
    for (name, value, now_ms) in [
        ("x-ignore-a", "1", 1000),
        ("acl", "private", 0),
        ("bucket", "other", 0),
        ("content-type", "image/a,text/html", 0),
    ] {
        assert_eq!(check(name, value, now_ms), Err("AccessDenied".to_owned()), "{name}");
    }
}
