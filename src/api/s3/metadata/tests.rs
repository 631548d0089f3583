use super::*;
use ringmaster_domain::WallTime;
use ringmaster_domain::attributes::ChecksumKind;

fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
    let pairs =
        pairs.iter().map(|(name, value)| (http::HeaderName::from_static(name), http::HeaderValue::from_static(value)));
    pairs.collect()
}

fn named(attributes: &VersionAttributes) -> Vec<(&str, &str)> {
    attributes.headers.iter().map(|header| (header.name.as_str(), header.value.as_str())).collect()
}

#[test]
fn stores_headers_and_metadata_but_no_transfer_details() {
    let headers = headers(&[
        ("content-encoding", "aws-chunked, gzip"),
        ("cache-control", "max-age=60"),
        ("x-amz-date", "20260101T000000Z"),
    ]);
    let metadata =
        Metadata::from([("colour".to_owned(), "rot".to_owned()), ("mtime".to_owned(), "1577836800.0421".to_owned())]);
    let stored = attributes(&headers, Some(metadata), Vec::new());
    let all = [
        ("cache-control", "max-age=60"),
        ("content-encoding", "gzip"),
        ("x-amz-meta-colour", "rot"),
        ("x-amz-meta-mtime", "1577836800.0421"),
    ];
    assert_eq!(named(&stored), all);
    assert_eq!(stored.mtime, Some(WallTime(1_577_836_800_042)));
}

#[test]
fn aws_chunked_alone_stores_no_content_encoding() {
    assert!(attributes(&headers(&[("content-encoding", "aws-chunked")]), None, Vec::new()).headers.is_empty());
}

#[test]
fn tags_have_the_limits_of_s3() {
    let tags = read_tags(Some("colour=red+wine&empty=")).expect("they are tags");
    assert_eq!(tags[0], NamedText { name: "colour".into(), value: "red wine".into() });
    assert_eq!(tags[1].value, "");
    let many: Vec<String> = (0..11).map(|number| format!("{number}=x")).collect();
    for text in ["a=1&a=2", "=1", &format!("{}=1", "x".repeat(129)), &format!("a={}", "x".repeat(257)), &many.join("&")]
    {
        assert_eq!(read_tags(Some(text)).expect_err("they are none").code().as_str(), "InvalidTag", "{text}");
    }
    assert_eq!(tag_set(&tags).len(), 2);
}

#[test]
fn composite_checksum_includes_the_part_count() {
    let checksum = |composite| ClientChecksum { algorithm: ChecksumKind::Crc32, value: vec![0; 4], composite };
    assert_eq!(format_checksum(&checksum(false), 3).0, "AAAAAA==");
    assert_eq!(format_checksum(&checksum(true), 3).0, "AAAAAA==-3");
}

/// Fuzzes the XML request bodies that s3s parses. It parses them even for operations that this server does not
/// implement.
#[test]
fn fuzz_documents() {
    use s3s::dto::{CompletedMultipartUpload, CreateBucketConfiguration, Delete, Tagging};
    use s3s::xml::{Deserialize, Deserializer, Serialize, Serializer};

    fn read<T: for<'xml> Deserialize<'xml> + Serialize + PartialEq>(xml: &[u8], round_trips: fn(&T) -> bool) {
        let of = |xml: &[u8]| T::deserialize(&mut Deserializer::new(xml)).ok();
        let Some(document) = of(xml).filter(round_trips) else { return };
        let mut written = Vec::new();
        document.serialize(&mut Serializer::new(&mut written)).expect("memory takes all");
        assert!(of(&written) == Some(document), "{}", written.escape_ascii());
    }
    // s3s reads any character in an unquoted ETag, but writes quotes, between which it reads only printable ones. A
    // node never writes this document, and refuses an ETag that is not an MD5.
    fn has_printable_etags(list: &CompletedMultipartUpload) -> bool {
        let mut tags = list.parts.iter().flatten().filter_map(|part| part.e_tag.as_ref());
        tags.all(|tag| tag.value().bytes().all(|byte| (b' '..=b'~').contains(&byte)))
    }
    let unquoted = b"<CompleteMultipartUpload><Part><ETag>\"0cc175b9c0f1b6a831c399e269772661\x00</ETag><PartNumber>1</PartNumber></Part></CompleteMultipartUpload>";
    read::<CompletedMultipartUpload>(unquoted, has_printable_etags);
    let valid = [
        "<CompleteMultipartUpload><Part><ETag>\"0cc175b9c0f1b6a831c399e269772661\"</ETag><PartNumber>1</PartNumber></Part></CompleteMultipartUpload>",
        "<Delete><Object><Key>a &lt;b</Key></Object><Quiet>true</Quiet></Delete>",
        "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>",
        "<CreateBucketConfiguration><LocationConstraint>eu</LocationConstraint></CreateBucketConfiguration>",
    ];
    ringmaster_testkit::fuzz::try_bytes(&valid, |xml| {
        read::<CompletedMultipartUpload>(xml, has_printable_etags);
        read::<Delete>(xml, |_| true);
        read::<Tagging>(xml, |_| true);
        read::<CreateBucketConfiguration>(xml, |_| true);
    });
}

#[test]
fn fuzz_tags() {
    ringmaster_testkit::fuzz::try_text(&["a=b&c%20d=e", "x=&y"], |text| {
        if let Ok(tags) = read_tags(Some(text)) {
            let mut written = url::form_urlencoded::Serializer::new(String::new());
            for tag in &tags {
                written.append_pair(&tag.name, &tag.value);
            }
            assert_eq!(read_tags(Some(&written.finish())).ok(), Some(tags));
        }
    });
}
