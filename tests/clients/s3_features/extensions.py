"""MinIO's extensions are honoured or refused."""

import json
import re
from xml.etree import ElementTree

from common import ENDPOINT, User, equal, http, keys, outcome, run

ann = User("ann")
s3 = ann.s3
REFUSED = "501 NotImplemented"


def test_a_forced_deletion_removes_everything_or_is_refused() -> None:
    def force(path: str) -> str:
        return str(outcome(ann.signed("DELETE", path, None, {"x-minio-force-delete": "true"})))

    bucket = ann.bucket()
    for key in ("a", "p/b"):
        s3.put_object(Bucket=bucket, Key=key)
    equal([force(f"/{bucket}/{key}") for key in ("p/", "p", "a", "a")], [REFUSED, REFUSED, "204", "204"])
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    equal(force(f"/{bucket}/p/b"), REFUSED)
    equal([force(f"/{bucket}"), force(f"/{ann.bucket()}")], ["409 BucketNotEmpty", "204"])
    equal(keys(s3, bucket), ["p/b"])


def test_archives_and_replicas_are_refused() -> None:
    bucket = ann.bucket()
    for name in ("x-amz-meta-snowball-auto-extract", "x-minio-source-replication-request"):
        equal(outcome(ann.signed("PUT", f"/{bucket}/a.tar", b"x", {name: "true"})), REFUSED)
    equal(outcome(ann.signed("GET", f"/{bucket}?list-type=2", None, {"x-minio-extract": "true"})), REFUSED)
    equal(keys(s3, bucket), [])


def test_settings_are_refused_by_name_unless_they_are_off() -> None:
    bucket = ann.bucket()
    versioning = "<VersioningConfiguration><Status>Enabled</Status>{}</VersioningConfiguration>"
    rule = "<Rule><Status>Enabled</Status><Expiration><Days>1</Days>{}</Expiration></Rule>"
    for target, template, name, on, off in [
        ("versioning", versioning, "ExcludedPrefixes", "<Prefix>tmp/</Prefix>", ""),
        ("versioning", versioning, "ExcludeFolders", "true", "false"),
        ("versioning", versioning, "MFADelete", "Enabled", "Disabled"),
        ("lifecycle", f"<LifecycleConfiguration>{rule}</LifecycleConfiguration>", "ExpiredObjectAllVersions", "1", ""),
    ]:
        bodies = [template.format(f"<{name}>{value}</{name}>").encode() for value in (on, off)]
        refusal, success = (ann.signed("PUT", f"/{bucket}?{target}", body) for body in bodies)
        equal((outcome(refusal), name.encode() in refusal[2], outcome(success)), (REFUSED, True, "200"))


def test_policies_are_validated_as_by_minio() -> None:
    bucket = ann.bucket()
    for effect, actions, path, expected in [
        ("Allow", ["s3:HeadBucket"], "", "204"),
        ("Deny", ["s3:DeleteObject"], "", "400 MalformedPolicy"),
        ("Deny", ["s3:DeleteObject"], "/", "400 MalformedPolicy"),
        ("Deny", ["s3:DeleteObject", "s3:DeleteBucket"], "/*", "400 MalformedPolicy"),
        ("Deny", ["s3:DeleteObject", "s3:DeleteBucket"], "*", "204"),
        ("Deny", ["s3:Delete*"], "/a", "204"),
    ]:
        statement = {"Effect": effect, "Principal": "*", "Action": actions, "Resource": f"arn:aws:s3:::{bucket}{path}"}
        equal(outcome(ann.signed("PUT", f"/{bucket}?policy", json.dumps({"Statement": statement}).encode())), expected)


def listed_metadata(body: bytes) -> dict[str | None, tuple[str | None, str | None]]:
    """The metadata `my-name` and the tags of each listed key."""
    return {
        item.findtext("{*}Key"): (item.findtext("{*}UserMetadata/{*}X-Amz-Meta-My-Name"), item.findtext("{*}UserTags"))
        for item in ElementTree.fromstring(body)
        if re.search("}(Contents|Version)$", item.tag)
    }


def test_a_listing_has_the_metadata_that_the_requester_may_read() -> None:
    bucket = ann.bucket()
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for key in "abc":
        s3.delete_object(Bucket=bucket, Key=key)
        s3.put_object(Bucket=bucket, Key=key, Metadata={"my-name": f"<{key}", "odd!": "x"}, Tagging=f"k={key}&l=m")
    everything = {key: (f"<{key}", f"k={key}&l=m") for key in "abc"}
    targets = [f"/{bucket}?{kind}&metadata=true" for kind in ("list-type=2", "versions")]
    for target in targets:
        equal(listed_metadata(ann.signed("GET", target)[2]), everything)
    allowed = {"": ["s3:ListBucket*"], "/a": ["s3:Get*"], "/b": ["s3:GetObject", "s3:GetObjectVersion"]}
    statements = [
        {"Effect": "Allow", "Principal": "*", "Action": actions, "Resource": f"arn:aws:s3:::{bucket}{path}"}
        for path, actions in allowed.items()
    ]
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": statements}))
    for target in targets:
        equal(listed_metadata(http("GET", ENDPOINT + target)[2]), everything | {"b": ("<b", None), "c": (None, None)})


def test_minios_sdks_read_metadata_as_they_wrote_it() -> None:
    bucket = ann.bucket()
    fields = {"x-amz-meta-city": "Köln"}
    signed = s3.generate_presigned_post(bucket, "k", dict(fields), [fields])["fields"] | {"file": "x"}
    parts = [f'--b\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{text}\r\n' for name, text in signed.items()]
    body, headers = "".join([*parts, "--b--\r\n"]).encode(), {"Content-Type": "multipart/form-data; boundary=b"}
    equal(outcome(http("POST", f"{ENDPOINT}/{bucket}", body, headers)), "204")
    for agent, expected in [("MinIO (Linux; amd64) minio-java/8.5", "Köln"), ("other", "=?UTF-8?B?S8O2bG4=?=")]:
        for method in ("GET", "HEAD"):
            received = ann.signed(method, f"/{bucket}/k", None, {"User-Agent": agent})[1]
            equal(received["x-amz-meta-city"].encode("latin-1").decode(), expected)


run(globals())
