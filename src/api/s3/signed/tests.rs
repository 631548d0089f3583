use http::Request;

use super::*;

const HEADER: &str = "AWS4-HMAC-SHA256 Credential=AK/20260101/eu/s3/aws4_request, SignedHeaders=host;x-amz-content-sha256;x-amz-date, Signature=00";
const PRESIGNED: &str = "X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=AK%2F20260101%2Feu%2Fs3%2Faws4_request\
    &X-Amz-Date=20260101T000000Z&X-Amz-Expires=60&X-Amz-SignedHeaders=host&X-Amz-Signature=00";

fn head(method: &str, uri: &str, headers: &[(&str, &str)]) -> Parts {
    let mut request = Request::builder().method(method).uri(uri).header("host", "localhost:3061");
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request.body(()).expect("a request").into_parts().0
}

fn signer_of(method: &str, uri: &str, headers: &[(&str, &str)]) -> Result<String, String> {
    let signer = signer(&mut head(method, uri, headers)).map_err(|error| error.code().as_str().to_owned())?;
    Ok(signer.map_or_else(|| "anonymous".to_owned(), |(_, access_key)| access_key))
}

fn refused(code: &str) -> Result<String, String> {
    Err(code.to_owned())
}

#[test]
fn signature_must_cover_the_host_and_all_significant_headers() {
    let date = ("x-amz-date", "20260101T000000Z");
    let sha = (CONTENT_SHA256, "UNSIGNED-PAYLOAD");
    assert_eq!(signer_of("GET", "/b/k", &[("authorization", HEADER), date, sha]), Ok("AK".to_owned()));
    let source = ("x-amz-copy-source", "/b/secret");
    assert_eq!(signer_of("PUT", "/b/k", &[("authorization", HEADER), date, sha, source]), refused("AccessDenied"));
    let hostless = HEADER.replace("host;", "");
    assert_eq!(signer_of("GET", "/b/k", &[("authorization", &hostless), date, sha]), refused("AccessDenied"));
    // Neither of Amazon's SDKs signs these.
    let tracing = ("x-amzn-trace-id", "1");
    assert!(signer_of("GET", "/b/k", &[("authorization", HEADER), date, sha, tracing]).is_ok());
}

#[test]
fn presigned_url_rejects_unsigned_headers() {
    let uri = format!("/b/k?{PRESIGNED}");
    assert_eq!(signer_of("PUT", &uri, &[]), Ok("AK".to_owned()));
    assert!(
        signer_of("PUT", &uri, &[(CONTENT_SHA256, "UNSIGNED-PAYLOAD")]).is_ok(),
        "the body came after the signature"
    );
    assert_eq!(signer_of("PUT", &uri, &[("x-amz-copy-source", "/b/secret")]), refused("AccessDenied"));
    assert_eq!(signer_of("PUT", &uri, &[("authorization", HEADER)]), refused("InvalidArgument"));
    let twice = format!("{uri}&X-Amz-SignedHeaders=host%3Bx-amz-copy-source");
    assert_eq!(signer_of("PUT", &twice, &[]), refused("AuthorizationQueryParametersError"));
}

#[test]
fn presigned_query_parameters_count_as_headers() {
    let uri =
        format!("/b/k?x-amz-meta-colour=red%20wine&X-Amz-Tagging=a%3D1&x-amz-checksum-crc32=AAAAAA%3D%3D&{PRESIGNED}");
    let mut head = head("PUT", &uri, &[]);
    signer(&mut head).expect("it is signed");
    assert_eq!(head.headers["x-amz-meta-colour"], "red wine");
    assert_eq!(head.headers["x-amz-tagging"], "a=1");
    let names: Vec<&str> = head.headers.keys().map(HeaderName::as_str).collect();
    assert_eq!(names.len(), 3, "{names:?}");
}

#[test]
fn signature_may_use_the_date_header() {
    let signed = HEADER.replace("x-amz-date", "date");
    let headers =
        [("authorization", signed.as_str()), ("date", "Sun, 06 Nov 1994 08:49:37 GMT"), (CONTENT_SHA256, "0")];
    let mut dated = head("GET", "/b/k", &headers);
    signer(&mut dated).expect("it is signed");
    assert_eq!(dated.headers[AMZ_DATE], "19941106T084937Z");
    let mut dated = head("GET", "/b/k", &[headers[0], ("date", "Sun, 06 Nov 1994 08:49:37 -0000"), headers[2]]);
    signer(&mut dated).expect("it is signed");
    assert_eq!(dated.headers[AMZ_DATE], "19941106T084937Z");
    // An unsigned `Date` header is not used as the signature's date.
    let mut undated = head("GET", "/b/k", &[("authorization", HEADER), headers[1], headers[2]]);
    signer(&mut undated).expect("it is signed");
    assert!(!undated.headers.contains_key(AMZ_DATE));
}

#[test]
fn rejects_incomplete_signatures_before_s3s() {
    assert_eq!(signer_of("GET", "/b/k", &[("authorization", "AWS AK")]), refused("InvalidArgument"));
    assert_eq!(signer_of("GET", "/b/k?AWSAccessKeyId=AK&Expires=1", &[]), refused("AccessDenied"));
    assert_eq!(signer_of("GET", "/b/k?X-Amz-Credential=AK", &[]), refused("AuthorizationQueryParametersError"));
    assert_eq!(signer_of("GET", &format!("/b/k?Signature=x&{PRESIGNED}"), &[]), refused("InvalidArgument"));
    assert_eq!(signer_of("GET", "/b/k", &[("authorization", "Bearer x")]), refused("AuthorizationHeaderMalformed"));
    let both = [("authorization", HEADER), ("authorization", HEADER)];
    assert_eq!(signer_of("GET", "/b/k", &both), refused("AuthorizationHeaderMalformed"));
    let other = HEADER.replace("/s3/", "/sts/");
    assert_eq!(signer_of("GET", "/b/k", &[("authorization", &other)]), refused("AuthorizationHeaderMalformed"));
    let hidden = HEADER.replace("Credential=AK", "Credential=AK,SignedHeaders=host");
    assert_eq!(signer_of("GET", "/b/k", &[("authorization", &hidden)]), refused("AuthorizationHeaderMalformed"));
    let form = ("content-type", "Multipart/Form-Data; boundary=x");
    assert_eq!(signer_of("POST", "/b", &[("authorization", HEADER), form]), refused("NotImplemented"));
}

#[test]
fn version_2_and_unsigned_requests_are_recognised() {
    assert_eq!(signer_of("GET", "/b/k", &[]), Ok("anonymous".to_owned()));
    assert_eq!(signer_of("GET", "/b/k", &[("authorization", "AWS AK:c2ln")]), Ok("AK".to_owned()));
    assert_eq!(signer_of("GET", "/b/k?AWSAccessKeyId=AK&Expires=1&Signature=x", &[]), Ok("AK".to_owned()));
}

#[test]
fn a_presigned_url_lasts_at_most_seven_days() {
    let lasting = |seconds: &str| signer_of("GET", &format!("/b/k?{}", PRESIGNED.replace("=60", seconds)), &[]);
    assert_eq!(lasting("=604800"), Ok("AK".to_owned()));
    assert_eq!(lasting("=-1"), refused("AccessDenied"));
    assert_eq!(lasting("=604801"), refused("AuthorizationQueryParametersError"));
}

#[test]
fn only_form_data_is_a_form() {
    let related = ("content-type", "multipart/related; boundary=x");
    assert!(signer_of("POST", "/b/k?uploads", &[("authorization", HEADER), related]).is_ok());
    let uri = format!("/b?Content-Type=multipart%2Fform-data&{PRESIGNED}");
    assert_eq!(signer_of("POST", &uri, &[]), refused("NotImplemented"));
}

#[test]
fn fuzz_signatures() {
    let uri = format!("/b/k?{PRESIGNED}");
    ringmaster_testkit::fuzz::try_text(&[HEADER, &uri], |text| {
        let Ok(value) = http::HeaderValue::from_str(text) else { return };
        let mut signed = head("GET", "/b/k", &[]);
        signed.headers.insert(AUTHORIZATION, value);
        drop(signer(&mut signed));
        if text.starts_with('/') && text.parse::<http::Uri>().is_ok() {
            drop(signer(&mut head("GET", text, &[])));
        }
    });
}
