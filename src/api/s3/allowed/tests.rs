use super::*;

/// The error code, or "ok".
fn verdict(operation: &str, query: &str, headers: &[(&'static str, &'static str)]) -> String {
    let method = if read_subresource(operation).is_some() { Method::GET } else { Method::PUT };
    let headers = headers
        .iter()
        .map(|(name, value)| (http::HeaderName::from_static(name), http::HeaderValue::from_static(value)));
    let checked = check(operation, &method, query, &Arc::new(headers.collect()));
    checked.map_or_else(|error| error.code().as_str().to_owned(), |_| "ok".to_owned())
}

#[test]
fn writes_refuse_parameters_that_may_change_their_meaning() {
    for query in ["annotation", "renameObject=", "partNumber=1", "versionId=1", "x-id=CopyObject", "x-amz-acl=private"]
    {
        assert_eq!(verdict("PutObject", query, &[]), "NotImplemented", "{query}");
    }
    assert_eq!(verdict("PutObject", "x-id=PutObject&x-trace=1&v=2&123&utm_source=", &[]), "ok");
    assert_eq!(verdict("PutObjectAcl", "acl&tagging", &[]), "NotImplemented");
    assert_eq!(verdict("PutObjectAcl", "acl&versionId=7", &[]), "InvalidArgument");
    assert_eq!(verdict("PutBucketWebsite", "website", &[]), "NotImplemented");
}

#[test]
fn reads_refuse_unknown_sub_resources_and_accept_cache_busters() {
    assert_eq!(verdict("GetObject", "annotation&annotationName=a", &[]), "NotImplemented");
    assert_eq!(verdict("ListObjects", "abac=", &[]), "NotImplemented");
    assert_eq!(verdict("GetObject", "v=3&1700000000&e3485&download&utm_source=&session=7&versionId=", &[]), "ok");
    assert_eq!(verdict("ListObjectsV2", "list-type=2&prefix=&marker=&metadata=true", &[]), "ok");
}

#[test]
fn writes_refuse_headers_that_they_would_not_honour() {
    for (operation, name, value) in [
        ("PutObject", "content-range", "bytes 0-1/4"),
        ("PutObject", "if-unmodified-since", "Sun, 06 Nov 1994 08:49:37 GMT"),
        ("PutObject", "x-amz-rename-source", "b/k"),
        ("PutObject", "x-amz-storage-class", "GLACIER"),
        ("PutObject", "transfer-encoding", "gzip, chunked"),
        ("PutObject", "x-amz-checksum-sha512", "AA=="),
        ("PutObject", "x-amz-trailer", "x-amz-checksum-crc32,x-amz-checksum-xxhash3"),
        ("PutObject", "x-amz-sdk-checksum-algorithm", "MD5"),
        ("CopyObject", "x-amz-copy-source-range", "bytes=0-1"),
        ("CreateMultipartUpload", "x-amz-checksum-algorithm", "XXHASH64"),
        ("DeleteObject", "if-none-match", "*"),
        ("DeleteBucket", "if-match", "*"),
        ("PutObject", "x-amz-server-side-encryption", "AES256"),
        ("PutObject", "x-amz-object-lock-event-hold", "ON"),
        ("PutObject", "x-amz-future-feature", "1"),
        ("PutObject", "x-minio-source-mtime", "2020-01-01T00:00:00Z"),
    ] {
        assert_eq!(verdict(operation, "", &[(name, value)]), "NotImplemented", "{operation} {name}");
    }
    assert_eq!(verdict("CopyObject", "", &[("x-amz-metadata-directive", "MERGE")]), "InvalidArgument");
}

#[test]
fn writes_accept_the_headers_that_sdks_add() {
    let headers = [
        ("amz-sdk-request", "attempt=1"),
        ("x-amzn-trace-id", "Root=1"),
        ("x-amz-user-agent", "aws-sdk-js"),
        ("x-amz-api-version", "2006-03-01"),
        ("x-amz-storage-class", "STANDARD"),
        ("x-amz-storage-class", "STANDARD_IA"),
        ("x-amz-trailer", "X-Amz-Checksum-Crc32c"),
        ("x-amz-sdk-checksum-algorithm", "crc32c"),
        ("if-match", "*"),
        ("if-unmodified-since", "Sun, 06 Nov 1994 08:49:37 GMT"),
    ];
    assert_eq!(verdict("PutObject", "", &headers), "ok");
}

#[test]
fn ignored_headers_are_removed() {
    for (operation, name) in [
        ("CreateMultipartUpload", "x-amz-metadata-directive"),
        ("UploadPart", "if-match"),
        ("UploadPart", "x-amz-storage-class"),
        ("CopyObject", "x-amz-expiration"),
        ("CopyObject", "x-amz-tagging"),
        ("DeleteObject", "x-amz-server-side-encryption"),
        ("DeleteBucket", FORCE_DELETE),
    ] {
        let sent = HeaderMap::from_iter([(HeaderName::from_static(name), http::HeaderValue::from_static("x"))]);
        let kept = check(operation, &Method::PUT, "", &Arc::new(sent));
        assert!(kept.is_ok_and(|kept| kept.is_empty()), "{operation} {name}");
    }
}
