"""Bucket settings, the list of buckets, and names that lead to another user's bucket."""

import re

from common import User, client, equal, error_code, must, outcome, read, refused, run, unique

ada, bob = User("ada"), User("bob", admin=False)
s3 = ada.s3
BLOCK = {"BlockPublicAcls": True, "IgnorePublicAcls": False, "BlockPublicPolicy": True, "RestrictPublicBuckets": False}


def names(s3):
    return [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]]


def share(owner, bucket, user, permission="write"):
    must(owner.api("POST", "/share", {"path": f"/{bucket}", "username": user.name, "permission": permission}))


def lock(**retention):
    return {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": retention}}


def ownership(*values):
    return {"Rules": [{"ObjectOwnership": value} for value in values]}


def test_unset_settings_answer_as_at_amazon():
    bucket = ada.bucket()
    for call, code in [
        (s3.get_bucket_tagging, "NoSuchTagSet"),
        (s3.get_object_lock_configuration, "ObjectLockConfigurationNotFoundError"),
        (s3.get_bucket_ownership_controls, "OwnershipControlsNotFoundError"),
        (s3.get_public_access_block, "NoSuchPublicAccessBlockConfiguration"),
        (s3.get_bucket_encryption, "ServerSideEncryptionConfigurationNotFoundError"),
        (s3.get_bucket_replication, "ReplicationConfigurationNotFoundError"),
        (s3.get_bucket_website, "NoSuchWebsiteConfiguration"),
        (s3.get_bucket_versioning, None),
        (s3.get_bucket_logging, None),
        (s3.get_bucket_notification_configuration, None),
        (s3.get_bucket_accelerate_configuration, None),
        (s3.get_bucket_request_payment, None),
    ]:
        refused(code, call, Bucket=bucket)
        refused("NoSuchBucket", call, Bucket=unique("missing"))
    assert "Status" not in s3.get_bucket_versioning(Bucket=bucket)
    refused(
        "NotImplemented", s3.put_bucket_website, Bucket=bucket, WebsiteConfiguration={"IndexDocument": {"Suffix": "a"}}
    )


def test_versioning():
    bucket = ada.bucket()
    for status in ["Suspended", "Enabled", "Suspended"]:
        s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})
        equal(s3.get_bucket_versioning(Bucket=bucket)["Status"], status)
    for code, configuration in [
        ("MalformedXML", {"Status": "enabled"}),
        ("IllegalVersioningConfigurationException", {"MFADelete": "Disabled"}),
        ("NotImplemented", {"Status": "Enabled", "MFADelete": "Enabled"}),
    ]:
        refused(code, s3.put_bucket_versioning, Bucket=bucket, VersioningConfiguration=configuration)
    for body in [b"<VersioningConfiguration>", b"<a>" * 100_000]:
        equal(outcome(ada.signed("PUT", f"/{bucket}?versioning", body)), "400 MalformedXML")
    equal(s3.get_bucket_versioning(Bucket=bucket)["Status"], "Suspended")


def test_object_lock_configuration():
    plain, bucket = ada.bucket(), ada.bucket(ObjectLockEnabledForBucket=True)
    wanted = lock(Mode="COMPLIANCE", Years=1)
    put = s3.put_object_lock_configuration
    refused("InvalidBucketState", put, Bucket=plain, ObjectLockConfiguration=wanted)
    equal(s3.get_object_lock_configuration(Bucket=bucket)["ObjectLockConfiguration"], {"ObjectLockEnabled": "Enabled"})
    put(Bucket=bucket, ObjectLockConfiguration=wanted)
    for code, configuration in [
        ("MalformedXML", {"ObjectLockEnabled": "Disabled"}),
        ("MalformedXML", lock(Mode="compliance", Days=1)),
        ("MalformedXML", lock(Mode="GOVERNANCE", Days=1, Years=1)),
        ("MalformedXML", lock(Mode="GOVERNANCE")),
        ("InvalidRetentionPeriod", lock(Mode="GOVERNANCE", Days=-1)),
        ("InvalidRetentionPeriod", lock(Mode="GOVERNANCE", Years=101)),
    ]:
        refused(code, put, Bucket=bucket, ObjectLockConfiguration=configuration)
    refused(
        "InvalidBucketState", s3.put_bucket_versioning, Bucket=bucket, VersioningConfiguration={"Status": "Suspended"}
    )
    equal(s3.get_object_lock_configuration(Bucket=bucket)["ObjectLockConfiguration"], wanted)


def test_tags():
    bucket = ada.bucket()
    tags = [{"Key": f"k{number:02}", "Value": "ä & <b>"} for number in range(51)]
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": tags[:50]})
    for invalid in [tags, tags[:1] * 2, [{"Key": "k" * 129, "Value": ""}]]:
        refused("InvalidTag", s3.put_bucket_tagging, Bucket=bucket, Tagging={"TagSet": invalid})
    equal(s3.get_bucket_tagging(Bucket=bucket)["TagSet"], tags[:50])
    s3.delete_bucket_tagging(Bucket=bucket)
    refused("NoSuchTagSet", s3.get_bucket_tagging, Bucket=bucket)


def test_ownership_controls():
    bucket, put = ada.bucket(ACL="public-read", ObjectOwnership="ObjectWriter"), s3.put_bucket_ownership_controls
    refused(
        "InvalidBucketAclWithObjectOwnership", put, Bucket=bucket, OwnershipControls=ownership("BucketOwnerEnforced")
    )
    refused("MalformedXML", put, Bucket=bucket, OwnershipControls=ownership("Nobody"))
    refused("MalformedXML", put, Bucket=bucket, OwnershipControls=ownership("ObjectWriter", "ObjectWriter"))
    equal(s3.get_bucket_ownership_controls(Bucket=bucket)["OwnershipControls"], ownership("ObjectWriter"))
    s3.delete_bucket_ownership_controls(Bucket=bucket)
    refused("OwnershipControlsNotFoundError", s3.get_bucket_ownership_controls, Bucket=bucket)
    both = {"Bucket": unique("both"), "ACL": "public-read", "ObjectOwnership": "BucketOwnerEnforced"}
    refused("InvalidBucketAclWithObjectOwnership", s3.create_bucket, **both)
    assert both["Bucket"] not in names(s3)


def test_public_access_block():
    bucket = ada.bucket()
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration=BLOCK)
    equal(s3.get_public_access_block(Bucket=bucket)["PublicAccessBlockConfiguration"], BLOCK)
    refused("AccessDenied", s3.put_bucket_acl, Bucket=bucket, ACL="public-read")
    s3.delete_public_access_block(Bucket=bucket)
    s3.put_bucket_acl(Bucket=bucket, ACL="public-read")
    client().list_objects_v2(Bucket=bucket)


def test_changes_need_the_owner_and_the_manage_right():
    bucket, plain = ada.bucket(), client(ada.make_key())
    share(ada, bucket, bob)
    for other in [plain, bob.s3, client()]:
        refused(
            "AccessDenied", other.put_bucket_versioning, Bucket=bucket, VersioningConfiguration={"Status": "Enabled"}
        )
        refused("AccessDenied", other.delete_public_access_block, Bucket=bucket)
    refused("AccessDenied", bob.s3.get_bucket_tagging, Bucket=bucket)
    refused("AccessDenied", plain.create_bucket, Bucket=unique("vault"), ObjectLockEnabledForBucket=True)
    plain.create_bucket(Bucket=unique("plain"), ACL="private", ObjectOwnership="BucketOwnerEnforced")
    assert "Status" not in plain.get_bucket_versioning(Bucket=bucket)


def test_creating_an_existing_bucket_changes_nothing():
    bucket = ada.bucket(ACL="public-read")
    s3.create_bucket(Bucket=bucket)
    s3.create_bucket(Bucket=bucket, ACL="public-read")
    refused("BucketAlreadyExists", s3.create_bucket, Bucket=bucket, ObjectLockEnabledForBucket=True)
    refused("BucketAlreadyExists", bob.s3.create_bucket, Bucket=bucket)
    equal(len(s3.get_bucket_acl(Bucket=bucket)["Grants"]), 2)


def test_a_new_bucket_inherits_nothing_from_a_deleted_one():
    bucket = ada.bucket(ACL="public-read", ObjectLockEnabledForBucket=True)
    s3.delete_bucket(Bucket=bucket)
    s3.create_bucket(Bucket=bucket)
    assert "Status" not in s3.get_bucket_versioning(Bucket=bucket)
    assert error_code(client().list_objects_v2, Bucket=bucket)
    other = User("eve").s3
    refused("BucketAlreadyExists", other.create_bucket, Bucket=bucket, ACL="public-read")
    s3.put_bucket_acl(Bucket=bucket, ACL="public-read")


def test_an_admins_shared_bucket_is_usable_at_once():
    bucket = ada.bucket()
    share(ada, bucket, bob)
    assert bucket in names(bob.s3)
    refused("BucketAlreadyOwnedByYou", bob.s3.create_bucket, Bucket=bucket)
    bob.s3.put_object(Bucket=bucket, Key="a", Body=b"bob")
    equal(read(s3, bucket, "a"), b"bob")
    bob.s3.get_bucket_versioning(Bucket=bucket)
    refused("AccessDenied", bob.s3.delete_bucket, Bucket=bucket)


def test_another_users_share_does_not_capture_a_name():
    bucket = bob.bucket()
    share(bob, bucket, ada)
    assert bucket not in names(s3)
    bound = client(ada.make_key(owner=bob.name, path=f"/{bucket}"))
    s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket=bucket, Key="a", Body=b"own")
    refused("NoSuchKey", bob.s3.get_object, Bucket=bucket, Key="a")
    bound.put_object(Bucket=bucket, Key="a", Body=b"shared")
    equal((names(bound), read(bob.s3, bucket, "a"), read(s3, bucket, "a")), ([bucket], b"shared", b"own"))


def test_list_buckets_in_pages():
    user, prefix = User("cyd"), unique("page")
    equal(user.s3.list_buckets()["Owner"], {"ID": user.id, "DisplayName": user.name})
    expected = [f"{prefix}-{number}" for number in range(5)]
    for number, name in enumerate(expected):
        (ada if number % 2 else user).s3.create_bucket(Bucket=name)
        if number % 2:
            share(ada, name, user, "read")
    user.bucket()
    for size in [1, 2, 5]:
        found, tokens = [], [""]
        while tokens:
            after = f"continuation-token={tokens[0]}&" if tokens[0] else ""
            page = user.signed("GET", f"/?{after}max-buckets={size}&prefix={prefix}")[2].decode()
            found += re.findall("<Name>(.*?)<", page)
            tokens = re.findall("<ContinuationToken>(.*?)<", page)
        equal(found, expected)
    equal(outcome(user.signed("GET", "/?max-buckets=0")), "400 InvalidArgument")


run(globals())
