"""Who reaches a bucket: owners, shares, policies, ACLs and anonymous clients, through S3, the HTTP API and WebDAV."""

import base64
import io
import itertools
import json
import zipfile

from common import (
    ADMIN_TOKEN,
    API_URL,
    User,
    api,
    client,
    equal,
    error_code,
    http,
    keys,
    must,
    read,
    refused,
    run,
    unique,
)

OWNER, OTHER, ANONYMOUS = User("owner"), User("other", admin=False), client()


def statement(effect, actions, bucket, principal="*", keys="*", **more):
    resources = [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/{keys}"]
    return {
        "Effect": effect,
        "Principal": principal,
        "Action": [f"s3:{it}" for it in actions],
        "Resource": resources,
        **more,
    }


def set_policy(bucket, *statements):
    OWNER.s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))


def bucket_with(*names, **options):
    bucket = OWNER.bucket(**options)
    for name in names:
        OWNER.s3.put_object(Bucket=bucket, Key=name, Body=name.encode())
    return bucket


def share(path, name, permission="write"):
    must(OWNER.api("POST", "/share", {"path": f"/{path}", "username": name, "permission": permission}))


def test_matrix_agrees_with_a_model_of_amazons_rules():
    """The model: a Deny wins; otherwise the owner, a share, an Allow or an ACL suffices, within the key's limits."""
    reader, member, group = User("reader", admin=False), User("member", admin=False), unique("team")
    must(api(ADMIN_TOKEN, "POST", "/admin/groups", {"name": group}))
    must(api(ADMIN_TOKEN, "POST", "/groups/members", {"group": group, "username": member.name}))
    must(OTHER.api("POST", "/mkdir", {"path": "/elsewhere"}))
    data = {"GetObject", "ListBucket", "PutObject", "DeleteObject"}
    reads, everything = {"GetObject", "ListBucket", "GetBucketAcl"}, data | {"GetBucketAcl"}
    # The client, the user, what the user has without the bucket's settings, and what the key leaves of anything.
    callers = {
        "owner": (OWNER.s3, OWNER, everything, everything),
        "owner's read key": (client(OWNER.make_key(permission="read")), OWNER, everything, reads),
        "reader": (reader.s3, reader, data & reads, everything),
        "group member": (member.s3, member, data, everything),
        "other": (OTHER.s3, OTHER, set(), everything),
        "other's read key": (client(OTHER.make_key(permission="read")), OTHER, set(), reads),
        "other's bound key": (client(OTHER.make_key(path="/elsewhere")), OTHER, set(), set()),
        "anonymous": (ANONYMOUS, None, set(), everything),
    }
    # Each statement: the effect, the user (None for everybody) and the actions.
    policies = [
        [],
        [("Allow", None, {"GetObject"})],
        [("Allow", OTHER, everything)],
        [("Allow", None, data), ("Deny", OTHER, {"PutObject", "ListBucket"})],
        [("Deny", None, {"GetObject", "DeleteObject"})],
    ]
    # The canned ACL of the bucket and its objects, what it grants, and whether anonymous clients have that too.
    acls = [("private", set(), False), ("authenticated-read", data & reads, False), ("public-read-write", data, True)]
    wrong = []
    for policy, (acl, granted, to_all), is_blocked in itertools.product(policies, acls, [False, True]):
        bucket = OWNER.bucket(ACL=acl)
        OWNER.s3.put_object(Bucket=bucket, Key="kept", Body=b"x", ACL=acl)
        share(bucket, reader.name, "read")
        share(bucket, group)
        if policy:
            set_policy(
                bucket,
                *[
                    statement(effect, sorted(actions), bucket, {"AWS": user.id} if user else "*")
                    for effect, user, actions in policy
                ],
            )
        if is_blocked:
            block = {"IgnorePublicAcls": True, "RestrictPublicBuckets": True}
            OWNER.s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration=block)
        is_restricted = is_blocked and any(effect == "Allow" and user is None for effect, user, _ in policy)
        for name, (s3, user, own, limit) in callers.items():

            def stated(wanted, policy=policy, user=user):
                return {
                    it
                    for effect, whom, actions in policy
                    if effect == wanted and whom in (None, user)
                    for it in actions
                }

            by_acl = granted if not is_blocked and (user or to_all) else set()
            expected = ((own | by_acl | (set() if is_restricted else stated("Allow"))) - stated("Deny")) & limit
            codes = {
                "GetObject": error_code(s3.get_object, Bucket=bucket, Key="kept"),
                "ListBucket": error_code(s3.list_objects_v2, Bucket=bucket),
                "GetBucketAcl": error_code(s3.get_bucket_acl, Bucket=bucket),
                "PutObject": error_code(s3.put_object, Bucket=bucket, Key="new", Body=b""),
                "DeleteObject": error_code(s3.delete_object, Bucket=bucket, Key="new"),
            }
            wrong += [
                (name, action, code, policy, acl, is_blocked)
                for action, code in codes.items()
                if code != (None if action in expected else "AccessDenied")
            ]
    equal(wrong[:5], [])


def test_private_buckets_are_invisible():
    bucket = bucket_with("a")
    refused("AccessDenied", ANONYMOUS.get_object, Bucket=bucket, Key="a")
    refused("AccessDenied", ANONYMOUS.get_object, Bucket=unique("missing"), Key="a")
    refused("NoSuchBucket", OTHER.s3.get_object, Bucket=bucket, Key="a")
    refused("AccessDenied", ANONYMOUS.list_buckets)
    refused("AccessDenied", ANONYMOUS.create_bucket, Bucket=unique("new"))


def test_a_missing_key_shows_only_to_those_who_may_list_it():
    bucket = bucket_with()
    set_policy(bucket, statement("Allow", ["ListBucket"], bucket, Condition={"StringLike": {"s3:prefix": "open/*"}}))
    refused("NoSuchKey", ANONYMOUS.get_object, Bucket=bucket, Key="open/a")
    refused("AccessDenied", ANONYMOUS.get_object, Bucket=bucket, Key="closed/a")


def test_a_copy_needs_its_source_and_its_destination():
    bucket, own = bucket_with("open/a", "closed/a"), OTHER.bucket()
    set_policy(bucket, statement("Allow", ["GetObject", "PutObject"], bucket, keys="open/*"))
    OTHER.s3.copy_object(Bucket=own, Key="a", CopySource=f"{bucket}/open/a")
    OTHER.s3.copy_object(Bucket=bucket, Key="open/b", CopySource=f"{own}/a")
    equal(read(ANONYMOUS, bucket, "open/b"), b"open/a")
    for s3 in (OTHER.s3, ANONYMOUS):
        refused("AccessDenied", s3.copy_object, Bucket=bucket, Key="open/c", CopySource=f"{bucket}/closed/a")
        refused("AccessDenied", s3.copy_object, Bucket=bucket, Key="closed/c", CopySource=f"{bucket}/open/a")
    upload = OTHER.s3.create_multipart_upload(Bucket=own, Key="b")["UploadId"]
    refused(
        "AccessDenied",
        OTHER.s3.upload_part_copy,
        Bucket=own,
        Key="b",
        UploadId=upload,
        PartNumber=1,
        CopySource=f"{bucket}/closed/a",
    )


def test_each_deleted_key_is_authorised():
    bucket = bucket_with("open/a", "closed/a")
    set_policy(bucket, statement("Allow", ["DeleteObject"], bucket, keys="open/*"))
    result = ANONYMOUS.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "open/a"}, {"Key": "closed/a"}]})
    equal([(it["Key"], it["Code"]) for it in result["Errors"]], [("closed/a", "AccessDenied")])
    equal(keys(OWNER.s3, bucket), ["closed/a"])


def test_a_guest_uploads_in_parts_but_only_to_allowed_keys():
    bucket = bucket_with()
    set_policy(bucket, statement("Allow", ["PutObject"], bucket, keys="open/*"))
    at = {"Bucket": bucket, "Key": "open/a"}
    upload = OTHER.s3.create_multipart_upload(**at)["UploadId"]
    part = OTHER.s3.upload_part(**at, UploadId=upload, PartNumber=1, Body=b"part")["ETag"]
    OTHER.s3.complete_multipart_upload(
        **at, UploadId=upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part}]}
    )
    equal(read(OWNER.s3, bucket, "open/a"), b"part")
    closed = client(OWNER.make_key(path=f"/{bucket}")).create_multipart_upload(Bucket=bucket, Key="closed")["UploadId"]
    refused("NoSuchUpload", OTHER.s3.upload_part, **at, UploadId=closed, PartNumber=1, Body=b"x")


def test_headers_and_bodies_need_their_own_actions():
    bucket = bucket_with("a", ObjectLockEnabledForBucket=True)
    tagged = {"StringEquals": {"s3:RequestObjectTag/kind": "photo"}}
    set_policy(
        bucket,
        statement("Allow", ["PutObject", "GetObject", "DeleteObject"], bucket),
        statement("Allow", ["PutObjectTagging"], bucket, Condition=tagged),
    )
    at = {"Bucket": bucket, "Key": "a"}
    version = OWNER.s3.head_object(**at)["VersionId"]
    OTHER.s3.put_object(**at, Tagging="kind=photo")
    for more in ({"ACL": "public-read"}, {"Tagging": "kind=film"}, {"ObjectLockLegalHoldStatus": "ON"}):
        refused("AccessDenied", OTHER.s3.put_object, **at, **more)
    for value, code in (("photo", None), ("film", "AccessDenied")):
        refused(code, OTHER.s3.put_object_tagging, **at, Tagging={"TagSet": [{"Key": "kind", "Value": value}]})
    refused("AccessDenied", OTHER.s3.put_object_legal_hold, **at, LegalHold={"Status": "ON"})
    refused("AccessDenied", OTHER.s3.get_object, **at, VersionId=version)
    refused("AccessDenied", OTHER.s3.delete_object, **at, VersionId=version)


def test_a_policy_does_not_confer_the_manage_right():
    bucket = bucket_with()
    set_policy(bucket, statement("Allow", ["*"], bucket))
    enable = {"Bucket": bucket, "VersioningConfiguration": {"Status": "Enabled"}}
    for s3 in (ANONYMOUS, client(OTHER.make_key()), client(OWNER.make_key())):
        refused("AccessDenied", s3.put_bucket_versioning, **enable)
    refused("AccessDenied", OTHER.s3.delete_bucket_policy, Bucket=bucket)
    OTHER.s3.put_bucket_versioning(**enable)


def test_a_share_of_a_folder_covers_only_its_keys():
    bucket = bucket_with("team/a", "other/a")
    share(bucket, User("third").name, "read")
    share(f"{bucket}/team", OTHER.name)
    OTHER.s3.put_object(Bucket=bucket, Key="team/new/b", ExpectedBucketOwner=OWNER.id)
    refused("AccessDenied", OTHER.s3.put_object, Bucket=bucket, Key="team/c", ExpectedBucketOwner=OTHER.id)
    refused("AccessDenied", OTHER.s3.put_object, Bucket=bucket, Key="team/c", ACL="public-read")
    refused("AccessDenied", OTHER.s3.get_object, Bucket=bucket, Key="other/a")
    refused("AccessDenied", OTHER.s3.list_objects_v2, Bucket=bucket)


def test_a_deny_binds_other_users_in_every_api():
    bucket = bucket_with("open/a", "secret/a", "fixed/a")
    share(bucket, OTHER.name)
    set_policy(
        bucket,
        statement("Deny", ["GetObject"], bucket, keys="secret/*"),
        statement("Deny", ["PutObject", "DeleteObject"], bucket, keys="fixed/*"),
        statement("Deny", ["ListBucket"], bucket, Condition={"StringLike": {"s3:prefix": "secret/*"}}),
    )

    def status(method, route, key, body=None):
        return OTHER.api(method, f"/{route}?owner={OWNER.name}&path=/{bucket}/{key}", body)[0]

    def post(route, **fields):
        return OTHER.api("POST", route, {"owner": OWNER.name, **fields})[0]

    def move(source, destination):
        return post("/move", **{"from": f"/{bucket}/{source}", "to": f"/{bucket}/{destination}"})

    equal([status("GET", "read", key) for key in ("open/a", "fixed/a", "secret/a")], [200, 200, 403])
    equal([status("GET", "list", key) for key in ("open", "secret")], [200, 403])
    equal([status("PUT", "write", "fixed/b", b"x"), status("PUT", "update", "fixed/a", b"x")], [403, 403])
    equal(post("/delete", path=f"/{bucket}/fixed/a"), 403)
    equal(post("/copy", path=f"/{bucket}/secret/a", to="/stolen"), 403)
    for source, destination in (("secret/a", "b"), ("fixed/a", "b"), ("open/a", "fixed/b"), ("secret", "plain")):
        equal(move(source, destination), 403)
    equal(move("open/a", "open/b"), 200)
    for route in (f"/all?prefix=/{bucket}/", f"/search?owner={OWNER.name}&path=/{bucket}&q=a"):
        found = json.dumps(must(OTHER.api("GET", route)))
        assert "fixed/a" in found and "secret/a" not in found, found
    login = {"Authorization": "Basic " + base64.b64encode(":".join(OTHER.key).encode()).decode()}
    urls = [f"{API_URL}/shared/{OWNER.name}/{bucket}/{key}" for key in ("fixed/a", "secret/a")]
    equal([http("GET", url, None, login)[0] for url in urls], [200, 403])
    set_policy(bucket, statement("Deny", ["GetObject"], bucket, keys="secret/*"))
    archive = zipfile.ZipFile(io.BytesIO(must(OTHER.api("GET", f"/zip?owner={OWNER.name}&path=/{bucket}"))))
    equal([name.split("/", 1)[1] for name in archive.namelist() if name.endswith("/a")], ["fixed/a"])
    equal(OWNER.api("GET", f"/read?path=/{bucket}/secret/a")[0], 200)


def test_old_versions_need_a_write_share_and_obey_a_deny():
    bucket = OWNER.bucket(ObjectLockEnabledForBucket=True)
    old, current = (OWNER.s3.put_object(Bucket=bucket, Key="a", Body=body)["VersionId"] for body in (b"old", b"new"))
    share(bucket, OTHER.name, "read")
    equal(read(OTHER.s3, bucket, "a", VersionId=current), b"new")
    refused("AccessDenied", OTHER.s3.get_object, Bucket=bucket, Key="a", VersionId=old)
    share(bucket, OTHER.name)
    equal(read(OTHER.s3, bucket, "a", VersionId=old), b"old")
    set_policy(bucket, statement("Deny", ["GetObjectVersion"], bucket))
    query = f"owner={OWNER.name}&path=/{bucket}/a"
    equal([OTHER.api("GET", route)[0] for route in (f"/read?{query}&version=1", f"/versions?{query}")], [403, 403])
    equal(OTHER.api("POST", "/versions/restore", {"owner": OWNER.name, "path": f"/{bucket}/a", "version": 1})[0], 403)


def test_a_version_id_does_not_evade_a_deny():
    bucket = bucket_with("a")
    share(bucket, OTHER.name)
    at = {"Bucket": bucket, "Key": "a", "VersionId": "null"}
    calls = (OTHER.s3.get_object, OTHER.s3.get_object_tagging)
    equal([error_code(call, **at) for call in calls], [None, None])
    set_policy(bucket, statement("Deny", ["GetObject", "GetObjectTagging"], bucket))
    equal([error_code(call, **at) for call in calls], ["AccessDenied"] * 2)
    refused("AccessDenied", OTHER.s3.copy_object, Bucket=bucket, Key="b", CopySource=at)


def test_attributes_need_the_right_to_read_and_parts_their_own_action():
    bucket = bucket_with("a")
    at = {"Bucket": bucket, "Key": "a", "ObjectAttributes": ["ETag"]}
    for actions, code in ((["GetObjectAttributes", "ListBucket"], "AccessDenied"), (["Get*", "ListBucket"], None)):
        set_policy(bucket, statement("Allow", actions, bucket))
        refused(code, OTHER.s3.get_object_attributes, **at)
    upload = OWNER.s3.create_multipart_upload(Bucket=bucket, Key="b")["UploadId"]
    refused("AccessDenied", OTHER.s3.list_parts, Bucket=bucket, Key="b", UploadId=upload)


def test_denying_the_deletion_of_versions_protects_unversioned_objects():
    bucket = bucket_with("a")
    share(bucket, OTHER.name)
    set_policy(bucket, statement("Deny", ["DeleteObjectVersion"], bucket))
    for s3 in (OWNER.s3, OTHER.s3):
        refused("AccessDenied", s3.delete_object, Bucket=bucket, Key="a")
    equal(OTHER.api("POST", "/delete", {"owner": OWNER.name, "path": f"/{bucket}/a"})[0], 403)
    OWNER.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    OTHER.s3.delete_object(Bucket=bucket, Key="a")


def test_parts_of_a_request_without_effect_meet_no_condition():
    bucket = bucket_with("a")
    for condition, query, headers in (
        ({"s3:prefix": "open/"}, "?prefix=open/", {}),
        ({"s3:x-amz-acl": "private"}, "", {"x-amz-acl": "private"}),
        ({"s3:RequestObjectTag/kind": "photo"}, "", {"x-amz-tagging": "kind=photo"}),
    ):
        set_policy(bucket, statement("Allow", ["*"], bucket, Condition={"StringEquals": condition}))
        equal(OTHER.signed("GET", f"/{bucket}/a{query}", None, headers)[0], 403)
    own = OTHER.bucket()
    OTHER.s3.put_object(Bucket=own, Key="a")
    copy = {"Bucket": bucket, "Key": "b", "CopySource": f"{own}/a", "Tagging": "kind=photo"}
    refused("AccessDenied", OTHER.s3.copy_object, **copy)
    OTHER.s3.copy_object(**copy, TaggingDirective="REPLACE")


def test_headers_that_a_completion_repeats_meet_no_condition():
    bucket = bucket_with()
    for condition, headers in (
        ({"s3:x-amz-acl": "bucket-owner-full-control"}, {"x-amz-acl": "bucket-owner-full-control"}),
        ({"s3:x-amz-grant-read": f"id={OWNER.id}"}, {"x-amz-grant-read": f"id={OWNER.id}"}),
        ({"s3:RequestObjectTag/kind": "photo"}, {"x-amz-tagging": "kind=photo"}),
    ):
        set_policy(bucket, statement("Allow", ["*"], bucket))
        at = {"Bucket": bucket, "Key": "a"}
        upload = OTHER.s3.create_multipart_upload(**at)["UploadId"]
        etag = OTHER.s3.upload_part(**at, UploadId=upload, PartNumber=1, Body=b"part")["ETag"]
        part = f"<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>"
        body = f"<CompleteMultipartUpload>{part}</CompleteMultipartUpload>".encode()
        set_policy(bucket, statement("Allow", ["*"], bucket, Condition={"StringEquals": condition}))
        equal(OTHER.signed("PUT", f"/{bucket}/b", b"x", headers)[0], 200)
        equal(OTHER.signed("PUT", f"/{bucket}/a?partNumber=2&uploadId={upload}", b"x", headers)[0], 403)
        equal(OTHER.signed("POST", f"/{bucket}/a?uploadId={upload}", body, headers)[0], 403)
        set_policy(bucket, statement("Allow", ["*"], bucket))
        equal(OTHER.signed("POST", f"/{bucket}/a?uploadId={upload}", body, headers)[0], 200)


def test_what_a_copy_or_head_bucket_ignores_meets_no_condition():
    bucket, own = bucket_with(), OTHER.bucket()
    OTHER.s3.put_object(Bucket=own, Key="a")
    redirect = {"StringEquals": {"s3:x-amz-website-redirect-location": "/home"}}
    set_policy(
        bucket,
        statement("Allow", ["PutObject"], bucket, Condition=redirect),
        statement("Allow", ["ListBucket"], bucket, Condition={"StringEquals": {"s3:prefix": "open"}}),
    )
    copy = {"Bucket": bucket, "Key": "a", "CopySource": f"{own}/a", "WebsiteRedirectLocation": "/home"}
    refused("AccessDenied", OTHER.s3.copy_object, **copy)
    OTHER.s3.copy_object(**copy, MetadataDirective="REPLACE")
    equal([OTHER.signed(method, f"/{bucket}?prefix=open")[0] for method in ("GET", "HEAD")], [200, 403])


def test_a_policy_that_requires_if_none_match_prevents_overwrites():
    bucket = bucket_with("a")
    set_policy(bucket, statement("Allow", ["PutObject"], bucket, Condition={"Null": {"s3:if-none-match": "false"}}))
    for key, value, status in (("a", "*", 412), ("a", '"other"', 403), ("a", ",", 403), ("b", "*", 200)):
        equal(OTHER.signed("PUT", f"/{bucket}/{key}", b"new", {"If-None-Match": value})[0], status)
    equal(read(OWNER.s3, bucket, "a"), b"a")


def test_a_copy_inherits_only_tags_that_it_may_read_and_write():
    for is_shared in (False, True):
        source, destination = bucket_with(), bucket_with()
        OWNER.s3.put_object(Bucket=source, Key="a", Tagging="kind=film")
        copy = {"Bucket": destination, "Key": "a", "CopySource": f"{source}/a"}
        get, put = statement("Allow", ["Get*"], source), statement("Allow", ["Put*"], destination)
        film = {"StringEquals": {"s3:RequestObjectTag/kind": "film"}}
        # With shares and no policy on the source, one command copies the object; otherwise its bytes are rewritten.
        if is_shared:
            share(source, OTHER.name, "read")
            share(destination, OTHER.name)
        else:
            set_policy(destination, put)
            set_policy(source, statement("Allow", ["GetObject"], source))
            refused("AccessDenied", OTHER.s3.copy_object, **copy)
            set_policy(source, get)
        for deny in (
            statement("Deny", ["PutObjectTagging"], destination),
            statement("Deny", ["PutObject"], destination, Condition=film),
        ):
            set_policy(destination, put, deny)
            refused("AccessDenied", OTHER.s3.copy_object, **copy)
            OTHER.s3.copy_object(**copy, TaggingDirective="REPLACE")
        set_policy(destination, put)
        OTHER.s3.copy_object(**copy)
        equal(OWNER.s3.get_object_tagging(Bucket=destination, Key="a")["TagSet"], [{"Key": "kind", "Value": "film"}])


run(globals())
