"""Compares the access decisions for random combinations of settings with a model of Amazon's rules and our shares.

SEED and BUCKETS in the environment select other or more combinations.
"""

import fnmatch
import json
import os
import random

from common import ADMIN_TOKEN, User, api, client, error_code, must, run, unique

owner = User("owner")
users = {name: User(name, admin=False) for name in ("other", "grantee", "member")}
group = unique("team")
must(api(ADMIN_TOKEN, "POST", "/admin/groups", {"name": group}))
must(api(ADMIN_TOKEN, "POST", "/groups/members", {"group": group, "username": users["member"].name}))
must(api(ADMIN_TOKEN, "POST", "/groups/members", {"group": group, "username": owner.name}))

CLIENTS = {
    "owner": owner.s3,
    "read-only key": client(owner.make_key(permission="read")),
    "key for another bucket": client(owner.make_key(path="/" + owner.bucket(), manage=True)),
    "anonymous": client(),
    **{name: user.s3 for name, user in users.items()},
}
OWNERS = {"owner", "read-only key", "key for another bucket"}
# The callers that each principal includes.
INCLUDES = {
    "everybody": set(CLIENTS),
    "signed": set(CLIENTS) - {"anonymous"},
    "grantee": {"grantee"},
    "group": {"member"} | OWNERS,
}
NAMES = {"grantee": users["grantee"].name, "group": group}
GRANTEES = {
    "everybody": 'uri="http://acs.amazonaws.com/groups/global/AllUsers"',
    "signed": 'uri="http://acs.amazonaws.com/groups/global/AuthenticatedUsers"',
    **{principal: f'id="{name}"' for principal, name in NAMES.items()},
}
PRINCIPALS = {
    "everybody": "*",
    "grantee": {"AWS": f"arn:aws:iam:::user/{NAMES['grantee']}"},
    "group": {"AWS": f"arn:aws:iam:::group/{group}"},
}
TAGS = {"Tagging": {"TagSet": [{"Key": "a", "Value": "b"}]}}
# The action, the boto3 call and its arguments, the ACL and the permission in it that allow it, and the shares that do.
OPERATIONS = [
    ("ListBucket", "list_objects_v2", {}, ("bucket", "Read"), {"read", "write"}),
    ("GetBucketAcl", "get_bucket_acl", {}, ("bucket", "ReadACP"), set()),
    ("PutBucketTagging", "put_bucket_tagging", TAGS, None, set()),
    ("GetObject", "get_object", {"Key": "a/old"}, ("object", "Read"), {"read", "write"}),
    ("GetObject", "get_object", {"Key": "b/private"}, None, {"read", "write"}),
    ("GetObjectAcl", "get_object_acl", {"Key": "a/old"}, ("object", "ReadACP"), set()),
    ("PutObjectTagging", "put_object_tagging", {"Key": "a/old", **TAGS}, None, {"write"}),
    ("PutObject", "put_object", {"Key": "a/new"}, ("bucket", "Write"), {"write"}),
    ("DeleteObject", "delete_object", {"Key": "b/absent"}, ("bucket", "Write"), {"write"}),
]


def generate(rng):
    def grants(permissions):
        return rng.choice([None, (rng.choice(list(GRANTEES)), rng.choice(permissions))])

    def statement():
        actions = ["*", "Get*", "GetObject", "PutObject", "ListBucket", "*Object"]
        return (
            rng.choice(["Allow", "Allow", "Deny"]),
            rng.choice(list(PRINCIPALS)),
            rng.choice(actions),
            rng.choice(["*", "a/*", "b/*"]),
        )

    enforced = rng.random() < 0.2
    return {
        "share": rng.choice([None, (rng.choice(list(NAMES)), rng.choice(["read", "write"]))]),
        "bucket": None if enforced else grants(["Read", "Write", "ReadACP", "FullControl"]),
        "object": grants(["Read", "ReadACP", "FullControl"]),
        "policy": [statement() for _ in range(rng.randrange(4))],
        "enforced": enforced,
        "ignore_public_acls": rng.random() < 0.25,
        "restrict_public_buckets": rng.random() < 0.25,
    }


def create(settings):
    def acl(kind):
        return {"Grant" + settings[kind][1]: GRANTEES[settings[kind][0]]} if settings[kind] else {}

    s3, name = owner.s3, owner.bucket(**acl("bucket"))
    s3.put_object(Bucket=name, Key="a/old", **acl("object"))
    s3.put_object(Bucket=name, Key="b/private")
    if settings["share"]:
        principal, permission = settings["share"]
        must(owner.api("POST", "/share", {"path": "/" + name, "username": NAMES[principal], "permission": permission}))
    if settings["enforced"]:
        s3.put_bucket_ownership_controls(
            Bucket=name, OwnershipControls={"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]}
        )
    block = {
        "IgnorePublicAcls": settings["ignore_public_acls"],
        "RestrictPublicBuckets": settings["restrict_public_buckets"],
    }
    s3.put_public_access_block(Bucket=name, PublicAccessBlockConfiguration=block)
    arn = f"arn:aws:s3:::{name}"
    statements = [
        {
            "Effect": effect,
            "Principal": PRINCIPALS[principal],
            "Action": "s3:" + action,
            "Resource": [arn, f"{arn}/{keys}"],
        }
        for effect, principal, action, keys in settings["policy"]
    ]
    if statements:
        s3.put_bucket_policy(Bucket=name, Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))
    return name


def model(settings, caller, action, key, acl, shares):
    effects = {
        effect
        for effect, principal, actions, keys in settings["policy"]
        if caller in INCLUDES[principal]
        and fnmatch.fnmatch(action, actions)
        and (key is None or fnmatch.fnmatch(key, keys))
    }
    if "Deny" in effects or caller == "key for another bucket":
        return False
    if caller in OWNERS:
        return caller == "owner" or action.startswith(("Get", "List"))
    if caller == "anonymous" and action == "PutBucketTagging":
        return False
    if settings["share"] and caller in INCLUDES[settings["share"][0]] and settings["share"][1] in shares:
        return True
    is_public = any(statement[:2] == ("Allow", "everybody") for statement in settings["policy"])
    if "Allow" in effects and not (is_public and settings["restrict_public_buckets"]):
        return True
    if not acl or not settings[acl[0]] or settings["enforced"]:
        return False
    principal, permission = settings[acl[0]]
    is_ignored = settings["ignore_public_acls"] and principal in ("everybody", "signed")
    return caller in INCLUDES[principal] and permission in (acl[1], "FullControl") and not is_ignored


def test_decisions_match_the_model():
    rng, differences, allowed, count = random.Random(int(os.environ.get("SEED", 1))), [], 0, 0
    for _ in range(int(os.environ.get("BUCKETS", 40))):
        settings = generate(rng)
        bucket = create(settings)
        for caller, s3 in CLIENTS.items():
            for action, call, arguments, acl, shares in OPERATIONS:
                # Every caller writes a key of its own, because an object's writer has rights to it.
                arguments = {**arguments, "Key": unique("a/new")} if action == "PutObject" else arguments
                expected = model(settings, caller, action, arguments.get("Key"), acl, shares)
                code = error_code(getattr(s3, call), Bucket=bucket, **arguments)
                allowed, count = allowed + expected, count + 1
                if code not in ((None,) if expected else ("AccessDenied", "NoSuchBucket")):
                    differences.append(f"{caller}: {action} {arguments.get('Key', '')} gave {code} with {settings}")
    print(f"{count} decisions, of which the model allows {allowed}")
    assert not differences, f"{len(differences)} differences:\n" + "\n".join(differences[:20])


run(globals())
