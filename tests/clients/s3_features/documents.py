"""XML bodies are read in full or refused, and only after their request is admitted."""

import base64

from common import API_URL, ENDPOINT, User, client, equal, http, keys, outcome, refused, run

ann = User("ann")
s3 = ann.s3


def lifecycle(selection: str) -> str:
    rule = f"<Status>Enabled</Status>{selection}<Expiration><Days>999</Days></Expiration>"
    return f"<LifecycleConfiguration><Rule>{rule}</Rule></LifecycleConfiguration>"


def test_cdata_references_and_comments_are_read() -> None:
    bucket = ann.bucket()
    body = lifecycle("<Filter><!-- a --><Prefix><![CDATA[t&]]>m<!-- b -->p&#47;</Prefix></Filter>")
    for encoding in ("utf-8", "utf-8-sig", "utf-16"):
        equal(outcome(ann.signed("PUT", f"/{bucket}?lifecycle", body.encode(encoding))), "200")
        equal(s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"][0]["Filter"], {"Prefix": "t&mp/"})
    for key in ("a", "a&b"):
        s3.put_object(Bucket=bucket, Key=key)
    ann.signed("POST", f"/{bucket}?delete", b"<Delete><Object><Key>a<![CDATA[&b]]></Key></Object></Delete>")
    equal(keys(s3, bucket), ["a"])


def test_the_tags_of_a_form_go_through_the_same_reader() -> None:
    bucket = ann.bucket()
    tags = {"tagging": "<Tagging><TagSet><Tag><Key>a</Key><Value><![CDATA[b]]></Value></Tag></TagSet></Tagging>"}
    fields = s3.generate_presigned_post(bucket, "k", dict(tags), [tags])["fields"] | {"file": "x"}
    parts = [f'--b\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{text}\r\n' for name, text in fields.items()]
    body, headers = "".join([*parts, "--b--\r\n"]).encode(), {"Content-Type": "multipart/form-data; boundary=b"}
    equal(outcome(http("POST", f"{ENDPOINT}/{bucket}", body, headers)), "204")
    equal(s3.get_object_tagging(Bucket=bucket, Key="k")["TagSet"], [{"Key": "a", "Value": "b"}])


def test_content_that_would_be_skipped_is_refused() -> None:
    bucket = ann.bucket()
    s3.put_object(Bucket=bucket, Key="k", Tagging="a=b")
    for target, body, named in [
        ("?lifecycle", lifecycle("<Filter>tmp/</Filter>"), "Filter"),
        ("?lifecycle", lifecycle("<Filter><![CDATA[tmp/]]></Filter>"), "Filter"),
        ("?lifecycle", lifecycle('<Filter Prefix="tmp/"/>'), "Filter"),
        ("?lifecycle", lifecycle("<Filter/>") + "tmp/", "well-formed"),
        ("?notification", "<NotificationConfiguration><Queues/></NotificationConfiguration>", "Queues"),
        ("/k?tagging", "<Tagging><TagSet><tag><Key>c</Key></tag></TagSet></Tagging>", "element tag"),
        ("/k?acl", "<AccessControlPolicy><AccessControlList><G/></AccessControlList></AccessControlPolicy>", " G "),
    ]:
        response = ann.signed("PUT", f"/{bucket}{target}", body.encode())
        assert outcome(response) == "400 MalformedXML" and named.encode() in response[2], (body, response)
    refused("NoSuchLifecycleConfiguration", s3.get_bucket_lifecycle_configuration, Bucket=bucket)
    equal(s3.get_object_tagging(Bucket=bucket, Key="k")["TagSet"], [{"Key": "a", "Value": "b"}])


def test_every_document_has_its_digest_and_size_checked() -> None:
    bucket, damaged = ann.bucket(), {"Content-MD5": base64.b64encode(bytes(16)).decode()}
    for target, body in [("?notification", b"<NotificationConfiguration/>"), ("", b"<CreateBucketConfiguration/>")]:
        equal(outcome(ann.signed("PUT", f"/{bucket}{target}", body, damaged)), "400 BadDigest")
        equal(outcome(ann.signed("PUT", f"/{bucket}{target}", body + b" " * (9 << 20))), "400 MaxMessageLengthExceeded")


def test_the_body_of_a_refused_request_is_not_parsed() -> None:
    bucket = ann.bucket(ACL="public-read")
    for target in ("/unsigned", f"/{bucket}?acl", f"/{bucket}?object-lock"):
        equal(outcome(http("PUT", ENDPOINT + target, b"<a><b>")), "403 AccessDenied")


def test_webdav_authenticates_first_and_refuses_stray_text() -> None:
    def propfind(token: str, body: bytes) -> int:
        return int(http("PROPFIND", f"{API_URL}/dav/", body, {"Authorization": f"Bearer {token}", "Depth": "0"})[0])

    equal(propfind("wrong", b"<a>"), 401)
    equal(propfind(ann.token, b"<propfind xmlns='DAV:'><prop>getetag</prop></propfind>"), 400)
    equal(propfind(ann.token, b"<propfind xmlns='DAV:'><prop> <getetag/> </prop></propfind>"), 207)


def test_a_new_bucket_gets_its_tags() -> None:
    def create(name: str, *values: str) -> str:
        tags = "".join(f"<Tag><Key>team</Key><Value>{value}</Value></Tag>" for value in values)
        body = f"<CreateBucketConfiguration><Tags>{tags}</Tags></CreateBucketConfiguration>"
        return str(outcome(bob.signed("PUT", f"/{name}", body.encode())))

    bob = User("bob")
    bob.key = bob.make_key()
    equal([create("tagged", value) for value in "aab"], ["200", "200", "409 BucketAlreadyExists"])
    equal(client(bob.key).get_bucket_tagging(Bucket="tagged")["TagSet"], [{"Key": "team", "Value": "a"}])
    equal(create("twice", "a", "b"), "400 InvalidRequest")
    refused("404", bob.s3.head_bucket, Bucket="twice")


def test_lifecycle_returns_the_minimum_size_for_transitions() -> None:
    target, name = f"/{ann.bucket()}?lifecycle", "x-amz-transition-default-minimum-object-size"
    for sent in ({name: "varies_by_storage_class"}, {}):
        responses = [ann.signed("PUT", target, lifecycle("<Filter/>").encode(), sent), ann.signed("GET", target)]
        equal([headers[name] for _, headers, _ in responses], [sent.get(name, "all_storage_classes_128K")] * 2)


run(globals())
