"""Version ids, delete markers, listings of versions, object lock calls, and objects in other users' buckets."""

import json
import re
from datetime import UTC, datetime, timedelta
from xml.etree import ElementTree

from common import User, client, equal, keys, must, outcome, read, refused, run

ADA, BOB = User("ada"), User("bob")
S3 = ADA.s3
LATER = datetime(2140, 1, 1, tzinfo=UTC)


def versioned():
    bucket = ADA.bucket()
    set_versioning(bucket, "Enabled")
    return bucket


def set_versioning(bucket, status):
    S3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})


def put(bucket, key, body=b"x", **options):
    return S3.put_object(Bucket=bucket, Key=key, Body=body, **options).get("VersionId")


def history(bucket, **options):
    """The keys and ids of all versions and markers, as a set."""
    pages = S3.get_paginator("list_object_versions").paginate(Bucket=bucket, **options)
    found = [
        (it["Key"], it["VersionId"])
        for page in pages
        for it in page.get("Versions", []) + page.get("DeleteMarkers", [])
    ]
    equal(len(found), len(set(found)))
    return set(found)


def multipart(s3, bucket, key, body, **options):
    at = dict(Bucket=bucket, Key=key)
    at["UploadId"] = s3.create_multipart_upload(**at, **options)["UploadId"]
    tag = s3.upload_part(**at, PartNumber=1, Body=body)["ETag"]
    return s3.complete_multipart_upload(**at, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": tag}]})


def test_every_read_takes_a_version_id():
    bucket = versioned()
    at = dict(Bucket=bucket, Key="d/k")
    old = multipart(S3, bucket, "d/k", b"first", Tagging="n=1")["VersionId"]
    new = put(bucket, "d/k", b"second")
    equal(S3.head_object(**at)["VersionId"], new)
    S3.delete_object(**at)
    equal(read(S3, bucket, "d/k", VersionId=old), b"first")
    equal(read(S3, bucket, "d/k", VersionId=old, PartNumber=1), b"first")
    equal(read(S3, bucket, "d/k", VersionId=new, Range="bytes=1-2"), b"ec")
    refused("InvalidPartNumber", S3.get_object, **at, VersionId=old, PartNumber=2)
    found = S3.get_object_attributes(**at, VersionId=old, ObjectAttributes=["ObjectParts", "ObjectSize"])
    equal((found["VersionId"], found["ObjectSize"], found["ObjectParts"]["Parts"][0]["Size"]), (old, 5, 5))
    equal(
        S3.put_object_tagging(**at, VersionId=new, Tagging={"TagSet": [{"Key": "n", "Value": "2"}]})["VersionId"], new
    )
    equal([S3.get_object_tagging(**at, VersionId=it)["TagSet"][0]["Value"] for it in (old, new)], ["1", "2"])


def test_a_delete_marker_hides_the_key_until_it_is_deleted():
    bucket = versioned()
    put(bucket, "k", b"kept")
    deleted = S3.delete_object(Bucket=bucket, Key="k")
    marker = deleted["VersionId"]
    equal((deleted["DeleteMarker"], keys(S3, bucket)), (True, []))
    for method in ("GET", "HEAD"):
        for query, status in (("", 404), (f"?versionId={marker}", 405)):
            got, headers, _ = ADA.signed(method, f"/{bucket}/k{query}")
            equal((got, headers["x-amz-delete-marker"], headers["x-amz-version-id"]), (status, "true", marker))
    refused("MethodNotAllowed", S3.delete_object_tagging, Bucket=bucket, Key="k", VersionId=marker)
    refused(
        "InvalidRequest",
        S3.copy_object,
        Bucket=bucket,
        Key="c",
        CopySource=dict(Bucket=bucket, Key="k", VersionId=marker),
    )
    refused("BucketNotEmpty", S3.delete_bucket, Bucket=bucket)
    equal(S3.delete_object(Bucket=bucket, Key="k", VersionId=marker)["DeleteMarker"], True)
    equal(read(S3, bucket, "k"), b"kept")


def test_the_null_version():
    bucket = ADA.bucket()
    equal(put(bucket, "k", b"before"), None)
    assert "VersionId" not in S3.head_object(Bucket=bucket, Key="k")
    set_versioning(bucket, "Enabled")
    equal(S3.head_object(Bucket=bucket, Key="k")["VersionId"], "null")
    enabled = put(bucket, "k")
    equal(read(S3, bucket, "k", VersionId="null"), b"before")
    set_versioning(bucket, "Suspended")
    equal(put(bucket, "k", b"suspended"), None)
    equal(read(S3, bucket, "k", VersionId="null"), b"suspended")
    equal(history(bucket), {("k", "null"), ("k", enabled)})


def test_wrong_version_ids_change_nothing():
    bucket = versioned()
    mine, other = put(bucket, "k"), put(bucket, "other")
    at = dict(Bucket=bucket, Key="k")
    for call in (S3.get_object, S3.get_object_tagging, S3.delete_object_tagging, S3.get_object_acl):
        refused("NoSuchVersion", call, **at, VersionId=other)
        refused("InvalidArgument", call, **at, VersionId="x" * 2000)
    refused("InvalidArgument", S3.delete_object, **at, VersionId="7")
    S3.delete_object(**at, VersionId=other)
    response = S3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "k", "VersionId": "7"}]})
    equal([(it["Code"], it["VersionId"]) for it in response["Errors"]], [("InvalidArgument", "7")])
    refused("InvalidArgument", S3.list_object_versions, Bucket=bucket, VersionIdMarker=mine)
    refused("InvalidArgument", S3.list_object_versions, Bucket=bucket, KeyMarker="k", VersionIdMarker="7")
    equal(history(bucket), {("k", mine), ("other", other)})


def test_listings_interleave_markers_and_page_at_any_size():
    bucket, written = versioned(), []
    for key in ("z/<Version>", "b/c", "a"):
        for marker in (False, True, False, True):
            made = S3.delete_object(Bucket=bucket, Key=key)["VersionId"] if marker else put(bucket, key)
            written.insert(0, (key, made))
    document = ADA.signed("GET", f"/{bucket}?versions=")[2].decode()
    equal(re.findall("<VersionId>(.*?)<", document), [made for _, made in written])
    for size in (1, 3, 5):
        equal(history(bucket, PaginationConfig={"PageSize": size}), set(written))
    equal(history(bucket, Prefix="b/"), {it for it in written if it[0] == "b/c"})
    equal(S3.list_object_versions(Bucket=bucket, Delimiter="/")["CommonPrefixes"], [{"Prefix": "b/"}, {"Prefix": "z/"}])
    assert "CommonPrefixes" not in S3.list_objects_v2(Bucket=bucket, Delimiter="/")
    S3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key, "VersionId": made} for key, made in written]})
    S3.delete_bucket(Bucket=bucket)


def test_a_copy_restores_an_old_version():
    bucket = versioned()
    old = put(bucket, "k", b"old")
    S3.delete_object(Bucket=bucket, Key="k")
    source = dict(Bucket=bucket, Key="k", VersionId=old)
    for options in ({}, {"ChecksumAlgorithm": "SHA1"}):
        copied = S3.copy_object(Bucket=bucket, Key="k", CopySource=source, **options)
        equal((copied["CopySourceVersionId"], read(S3, bucket, "k", VersionId=copied["VersionId"])), (old, b"old"))
    upload = S3.create_multipart_upload(Bucket=bucket, Key="m")["UploadId"]
    part = S3.upload_part_copy(Bucket=bucket, Key="m", UploadId=upload, PartNumber=1, CopySource=source)
    equal(part["CopySourceVersionId"], old)


def test_conditional_deletes():
    bucket = versioned()
    first = S3.put_object(Bucket=bucket, Key="k", Body=b"first")
    old, new = first["VersionId"], put(bucket, "k")

    def delete(path, tag):
        return outcome(ADA.signed("DELETE", f"/{bucket}/{path}", headers={"If-Match": tag}))

    equal(delete("k", first["ETag"]), "412 PreconditionFailed")
    equal(delete(f"k?versionId={new}", first["ETag"]), "412 PreconditionFailed")
    equal(delete(f"k?versionId={old}", first["ETag"]), "204")
    equal(delete(f"k?versionId={old}", first["ETag"]), "404 NoSuchKey")
    equal(delete("absent", "*"), "404 NoSuchKey")
    marker = S3.delete_object(Bucket=bucket, Key="k")["VersionId"]
    equal(delete("k", "*"), "412 PreconditionFailed")
    equal(history(bucket), {("k", new), ("k", marker)})


def test_only_if_match_fails_on_a_missing_key():
    bucket = ADA.bucket()
    for key in ("absent", "absent/"):
        for headers, expected in (
            ({"If-Match": "*"}, "404 NoSuchKey"),
            ({"If-Match": '"other"'}, "404 NoSuchKey"),
            ({"x-amz-if-match-size": "1"}, "204"),
            ({}, "204"),
        ):
            equal(outcome(ADA.signed("DELETE", f"/{bucket}/{key}", headers=headers)), expected)
    put(bucket, "k")
    # Older releases of boto3 do not know the ETag element.
    objects = "".join(f"<Object><Key>{key}</Key><ETag>*</ETag></Object>" for key in ("k", "no"))
    status, _, body = ADA.signed("POST", f"/{bucket}?delete", f"<Delete>{objects}</Delete>".encode())
    equal(status, 200)
    errors = ElementTree.fromstring(body).findall("{*}Error")
    equal([(it.findtext("{*}Key"), it.findtext("{*}Code")) for it in errors], [("no", "NoSuchKey")])
    equal(keys(S3, bucket), [])


def test_a_part_beyond_the_last_is_not_satisfiable():
    bucket = ADA.bucket()
    put(bucket, "plain")
    multipart(S3, bucket, "parts", b"x")
    for key in ("plain", "parts"):
        equal(outcome(ADA.signed("GET", f"/{bucket}/{key}?partNumber=2")), "416 InvalidPartNumber")
        equal(outcome(ADA.signed("HEAD", f"/{bucket}/{key}?partNumber=2")), "416")


def test_a_delete_beyond_a_bound_key_is_refused():
    bucket, other = ADA.bucket(), ADA.bucket()
    for name, key in ((bucket, "in/k"), (bucket, "out"), (other, "k")):
        put(name, key)
    bound = client(ADA.make_key(path=f"/{bucket}/in"))
    refused("NoSuchBucket", bound.delete_object, Bucket=other, Key="k")
    refused("AccessDenied", bound.delete_object, Bucket=bucket, Key="out")
    bound.delete_object(Bucket=bucket, Key="in/absent")
    equal((keys(S3, bucket), keys(S3, other)), (["in/", "in/k", "out"], ["k"]))


def test_deleting_a_large_directory_by_rest_leaves_markers():
    bucket = versioned()
    put(bucket, "source")
    for number in range(150):
        S3.copy_object(Bucket=bucket, Key=f"d/{number % 3}/{number}", CopySource=f"{bucket}/source")
    must(ADA.api("POST", "/delete", {"path": f"/{bucket}/d", "recursive": True}))
    equal((keys(S3, bucket), len(history(bucket, Prefix="d/"))), (["source"], 300))


def test_every_write_takes_an_object_lock_and_a_copy_inherits_none():
    bucket = ADA.bucket(ObjectLockEnabledForBucket=True)
    lock = dict(ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=LATER, ObjectLockLegalHoldStatus="ON")
    put(bucket, "put", **lock)
    multipart(S3, bucket, "parts", b"x", **lock)
    S3.copy_object(Bucket=bucket, Key="linked", CopySource=f"{bucket}/put", **lock)
    S3.copy_object(Bucket=bucket, Key="read", CopySource=f"{bucket}/put", ChecksumAlgorithm="SHA1", **lock)
    for key in ("put", "parts", "linked", "read"):
        head = S3.head_object(Bucket=bucket, Key=key)
        equal({name: head[name] for name in lock}, lock)
        refused(
            "AccessDenied",
            S3.delete_object,
            Bucket=bucket,
            Key=key,
            VersionId=head["VersionId"],
            BypassGovernanceRetention=True,
        )
    for options in ({}, {"ChecksumAlgorithm": "SHA1"}):
        S3.copy_object(Bucket=bucket, Key="plain", CopySource=f"{bucket}/put", **options)
        refused("NoSuchObjectLockConfiguration", S3.get_object_retention, Bucket=bucket, Key="plain")
        refused("NoSuchObjectLockConfiguration", S3.get_object_legal_hold, Bucket=bucket, Key="plain")


def test_retention_and_legal_hold_of_an_old_version():
    bucket = ADA.bucket(ObjectLockEnabledForBucket=True)
    at = dict(Bucket=bucket, Key="k", VersionId=put(bucket, "k"))
    put(bucket, "k")
    retention = {"Mode": "GOVERNANCE", "RetainUntilDate": LATER}
    S3.put_object_retention(**at, Retention=retention)
    equal(S3.get_object_retention(**at)["Retention"], retention)
    refused("AccessDenied", S3.put_object_retention, **at, Retention={})
    S3.put_object_retention(**at, Retention={}, BypassGovernanceRetention=True)
    for status, code in (("ON", "AccessDenied"), ("OFF", None)):
        S3.put_object_legal_hold(**at, LegalHold={"Status": status})
        equal(S3.get_object_legal_hold(**at)["LegalHold"], {"Status": status})
        refused(code, S3.delete_object, **at)


def test_bad_object_locks_change_nothing():
    bucket, plain = ADA.bucket(ObjectLockEnabledForBucket=True), ADA.bucket()
    at, past = dict(Bucket=bucket, Key="k"), datetime.now(UTC) - timedelta(days=1)
    only = put(bucket, "k")
    for lock in (
        dict(ObjectLockMode="GOVERNANCE"),
        dict(ObjectLockRetainUntilDate=LATER),
        dict(ObjectLockMode="governance", ObjectLockRetainUntilDate=LATER),
        dict(ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=past),
        dict(ObjectLockLegalHoldStatus="MAYBE"),
    ):
        refused("InvalidArgument", S3.put_object, **at, **lock)
    refused("MalformedXML", S3.put_object_retention, **at, Retention={"Mode": "COMPLIANCE"})
    refused("InvalidArgument", S3.put_object_retention, **at, Retention={"Mode": "COMPLIANCE", "RetainUntilDate": past})
    refused("MalformedXML", S3.put_object_legal_hold, **at, LegalHold={"Status": "on"})
    refused("NoSuchKey", S3.put_object_legal_hold, Bucket=bucket, Key="absent", LegalHold={"Status": "ON"})
    equal(history(bucket), {("k", only)})
    for key in ("k", "folder/"):
        refused("InvalidRequest", S3.put_object, Bucket=plain, Key=key, ObjectLockLegalHoldStatus="ON")
    refused("InvalidRequest", S3.create_multipart_upload, Bucket=plain, Key="k", ObjectLockLegalHoldStatus="ON")
    equal(keys(S3, plain), [])


def test_a_retain_until_date_keeps_its_time_zone():
    bucket = ADA.bucket(ObjectLockEnabledForBucket=True)
    headers = {
        "x-amz-object-lock-mode": "GOVERNANCE",
        "x-amz-object-lock-retain-until-date": "2140-01-01T02:00:00.042+02:00",
    }
    equal(outcome(ADA.signed("PUT", f"/{bucket}/k", b"x", headers)), "200")
    equal(S3.head_object(Bucket=bucket, Key="k")["ObjectLockRetainUntilDate"], LATER + timedelta(milliseconds=42))


def test_every_write_takes_an_acl_and_a_copy_inherits_none():
    bucket, anyone = ADA.bucket(), client()
    put(bucket, "put", ACL="public-read")
    put(bucket, "folder/", b"", ACL="public-read")
    multipart(S3, bucket, "parts", b"x", ACL="public-read")
    S3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/put", ACL="public-read")
    equal([read(anyone, bucket, key) for key in ("put", "folder/", "parts", "copy")], [b"x", b"", b"x", b"x"])
    S3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/put")
    put(bucket, "put")
    for key in ("put", "copy"):
        refused("AccessDenied", anyone.get_object, Bucket=bucket, Key=key)


def allow(bucket, *actions):
    statement = {
        "Effect": "Allow",
        "Principal": {"AWS": BOB.id},
        "Action": list(actions),
        "Resource": [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/*"],
    }
    S3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))


def share(bucket, permission):
    must(ADA.api("POST", "/share", {"path": f"/{bucket}", "username": BOB.name, "permission": permission}))


def test_objects_in_another_users_bucket():
    for owner, admit in ((ADA, lambda bucket: share(bucket, "write")), (BOB, lambda bucket: allow(bucket, "s3:*"))):
        bucket, own, s3 = versioned(), BOB.bucket(), BOB.s3
        admit(bucket)
        old = s3.put_object(Bucket=bucket, Key="d/k", Body=b"old")["VersionId"]
        multipart(s3, bucket, "d/k", b"new")
        s3.copy_object(Bucket=own, Key="out", CopySource=dict(Bucket=bucket, Key="d/k", VersionId=old))
        s3.copy_object(Bucket=bucket, Key="in", CopySource=f"{own}/out")
        equal((read(S3, bucket, "in"), read(S3, bucket, "d/k")), (b"old", b"new"))
        upload = s3.create_multipart_upload(Bucket=bucket, Key="open")["UploadId"]
        equal([it["UploadId"] for it in s3.list_multipart_uploads(Bucket=bucket)["Uploads"]], [upload])
        listed = s3.list_parts(Bucket=bucket, Key="open", UploadId=upload)
        equal(
            (listed["Owner"]["ID"], s3.list_objects(Bucket=bucket)["Contents"][0]["Owner"]["ID"]), (owner.id, owner.id)
        )
        refused("NoSuchUpload", s3.list_parts, Bucket=bucket, Key="other", UploadId=upload)
        refused("NoSuchUpload", s3.list_parts, Bucket=own, Key="open", UploadId=upload)
        s3.abort_multipart_upload(Bucket=bucket, Key="open", UploadId=upload)
        equal(len(s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "in"}, {"Key": "d/k"}]})["Deleted"]), 2)
        equal((keys(s3, bucket), len(s3.list_object_versions(Bucket=bucket)["Versions"])), ([], 3))


def test_readers_see_old_versions_only_if_a_policy_says_so():
    bucket = versioned()
    old, new = put(bucket, "k", b"old"), put(bucket, "k", b"new")
    share(bucket, "read")
    link = client(ADA.make_key(permission="read", path=f"/{bucket}"))
    equal(read(link, bucket, "k", VersionId=new), b"new")
    for s3 in (BOB.s3, link):
        equal(read(s3, bucket, "k"), b"new")
        refused("AccessDenied", s3.get_object, Bucket=bucket, Key="k", VersionId=old)
        refused("AccessDenied", s3.list_object_versions, Bucket=bucket)
    allow(bucket, "s3:GetObjectVersion", "s3:ListBucketVersions")
    equal(read(BOB.s3, bucket, "k", VersionId=old), b"old")
    equal(len(BOB.s3.list_object_versions(Bucket=bucket)["Versions"]), 2)


run(globals())
