"""Every difference between Ringmaster's access rules and Amazon's, each with the sentence of the manual that states it.

A departure amends the result of one rule of `amazon_model.Model`, in the order of this file. A difference that the
manual does not state is a bug, and does not belong here.
"""

from collections import namedtuple

from amazon_model import (
    ANONYMOUS,
    CREATIONS,
    DENIED,
    NO_ACLS,
    NO_KEY,
    OBJECT_ACL,
    OBJECT_ACTIONS,
    OK,
    acl_gives,
    every,
    grants_of,
    is_public_acl,
    some,
)

Departure = namedtuple("Departure", "rule page sentence amend")
DEPARTURES = []
NO_BUCKET, NO_UPLOAD = "404 NoSuchBucket", "404 NoSuchUpload"

VERSION_READS = ("GetObjectVersion", "GetObjectVersionAttributes", "GetObjectVersionTagging", "ListBucketVersions")
UPLOAD_CONTROLS = ("AbortMultipartUpload", "ListMultipartUploadParts")
SHARED_READS = ("GetObject", "GetObjectAttributes", "GetObjectTagging", "ListBucket", "GetBucketLocation")
SHARED_WRITES = ("PutObject", "DeleteObject", "PutObjectTagging", "DeleteObjectTagging", *UPLOAD_CONTROLS)


def departure(rule, page, sentence):
    def register(amend):
        DEPARTURES.append(Departure(rule, page, sentence, amend))
        return amend

    return register


def is_read(action):
    return action.startswith(("Get", "List"))


def is_owner(request):
    return request.caller.user == request.bucket.owner


def has_manage(request):
    return request.caller.right == "manage" and request.caller.user != ANONYMOUS


def share_of(request):
    shares = [request.bucket.shares.get(name) for name in (request.caller.user, *request.caller.groups)]
    return "write" if "write" in shares else "read" if "read" in shares else None


def is_old(request):
    return request.version not in (None, request.bucket.current(request.key))


def has_bucket_write(request):
    return acl_gives(request, request.bucket.settings.get("acl"), "WRITE")


def is_outside_key(request):
    path = f"{request.bucket.name}/{request.key or request.query.get('prefix', '')}"
    return not path.startswith(request.caller.folder)


def acl_taking_effect(request):
    if request.operation == "CompleteMultipartUpload":
        return request.upload.result.grants
    return None if request.operation == "CreateMultipartUpload" else request.acl


def upload_scope(request):
    """The user and the folder to which a request's uploads belong. The folder is empty if it is unlimited."""
    if is_owner(request) or share_of(request) == "write":
        return request.caller.user, request.caller.folder
    return request.bucket.owner, request.bucket.name + "/"


# What policies and ACLs grant.


@departure("granted_by_acl", "buckets.md", "The initiator of an upload needs permission to abort it or list its parts.")
def initiators_have_no_default_rights(model, verdict, request, action):
    return False if action in UPLOAD_CONTROLS else verdict


@departure(
    "granted_by_acl", "buckets.md", "also overwrites, deletes and aborts what others wrote, and tags new objects"
)
def bucket_write_covers_all_objects(model, verdict, request, action):
    is_new_tag = action == "PutObjectTagging" and request.operation in CREATIONS
    return (
        has_bucket_write(request)
        if is_new_tag or action in ("PutObject", "DeleteObject", *UPLOAD_CONTROLS)
        else verdict
    )


@departure("existing_tags", "buckets.md", "`s3:ExistingObjectTag` also applies to overwrites and deletes.")
def every_request_sees_existing_tags(model, tags, request):
    return request.target().tags if request.target() else tags


@departure("granted", "buckets.md", "An `Allow` also covers objects that other users own.")
def policies_cover_all_objects(model, verdict, request, action):
    return some(verdict, model.granted_by_policy(request, action))


@departure("granted", "buckets.md", "the bucket's owner keeps access to its data")
def bucket_owner_keeps_access(model, verdict, request, action):
    return True if is_owner(request) and OBJECT_ACL.get(action, "READ") == "READ" else verdict


@departure("permits", "buckets.md", "An ACL for only the writer and the bucket's owner needs no `s3:PutObjectAcl`")
def private_acls_need_no_permission(model, verdict, request, action):
    is_private = request.operation in CREATIONS and action == "PutObjectAcl" and not grants_of(request.acl)
    return True if is_private else verdict


@departure("errors", "buckets.md", "`BucketOwnerEnforced` accepts a new object's ACL if it names only the owner.")
def enforced_ownership_accepts_private_acls(model, errors, request):
    names_only_owner = request.operation in CREATIONS and not grants_of(request.acl)
    is_for_owner = is_owner(request) or share_of(request) == "write" or request.caller.user == ANONYMOUS
    return errors - {NO_ACLS} if names_only_owner and is_for_owner else errors


@departure("errors", "buckets.md", "Completing an upload checks its ACL again.")
def completion_checks_the_acl(model, errors, request):
    if request.operation != "CompleteMultipartUpload":
        return errors
    bucket, result = request.bucket, request.upload.result
    if not bucket.has_acls() and (result.owner != bucket.owner or result.grants):
        return errors | {NO_ACLS}
    return errors | {DENIED} if is_public_acl(result.grants) and bucket.blocks("BlockPublicAcls") else errors


@departure("permits", "buckets.md", "Only the owner can delete the bucket, with a key that is not bound to it.")
def only_owners_delete_buckets(model, verdict, request, action):
    return False if action == "DeleteBucket" and (not is_owner(request) or request.caller.folder) else verdict


@departure("new_owner", "buckets.md", "A user who writes through a policy or ACL owns the object")
def shares_own_nothing(model, owner, request):
    return request.bucket.owner if share_of(request) == "write" else owner


@departure("new_owner", "buckets.md", "Anonymous clients own no objects")
def anonymous_clients_own_nothing(model, owner, request):
    return request.bucket.owner if owner == ANONYMOUS else owner


# Shares.


@departure("granted", "buckets.md", "Otherwise a request needs ownership, a share, an `Allow` or an ACL")
def shares_grant_access(model, verdict, request, action):
    share = share_of(request)
    if not share or action in VERSION_READS:
        return verdict
    if action in SHARED_READS or (share == "write" and action in SHARED_WRITES):
        return True
    # The manual does not say whether a share covers reading settings and ACLs, or changing versions.
    if is_read(action) or (share == "write" and request.version and "Acl" not in action):
        return some(verdict, None)
    return verdict


@departure("granted", "buckets.md", "Through a share, a `Deny` of a read also covers its versions.")
def shares_read_versions(model, verdict, request, action):
    share = share_of(request)
    if not share or action not in VERSION_READS:
        return verdict
    if request.key and model.policy_says("Deny", request, action.replace("Version", "")):
        return verdict
    return some(verdict, share == "write" or bool(request.key and not is_old(request)))


# Access keys.


@departure("permits", "http-api.md", "A key can be read-only or bound to one file or folder.")
def keys_limit_requests(model, verdict, request, action):
    if request.caller.right == "read" and not is_read(action):
        return False
    if not is_outside_key(request):
        return verdict
    # The manual does not say what a key for a folder can read about the bucket around it.
    is_around = request.caller.folder.startswith(request.bucket.name + "/") and not request.key
    return every(verdict, None) if is_around and is_read(action) else False


@departure("permits", "buckets.md", "to change settings, delete versions or bypass governance")
def settings_and_versions_need_manage(model, verdict, request, action):
    needs_manage = action == "DeleteObjectVersion" or (request.setting and not is_read(action))
    return False if needs_manage and not has_manage(request) else verdict


@departure("permits", "buckets.md", "A public object ACL needs the manage right unless the bucket has been public.")
def first_public_object_needs_manage(model, verdict, request, action):
    is_first = request.key and is_public_acl(acl_taking_effect(request)) and not request.bucket.was_public
    return False if is_first and not has_manage(request) else verdict


@departure("permits", "buckets.md", "tagging an old version needs the manage right")
def tagging_old_versions_needs_manage(model, verdict, request, action):
    needs_manage = action.endswith("Tagging") and not is_read(action) and "lifecycle" in request.bucket.settings
    return False if needs_manage and is_old(request) and not has_manage(request) else verdict


@departure("expect", "buckets.md", "Setting an ACL that changes nothing may succeed with any key.")
def unchanged_acls_need_no_right(model, responses, request):
    if not request.acl or request.operation in CREATIONS or has_manage(request):
        return responses
    current = request.target().grants if request.key else grants_of(request.bucket.settings.get("acl"))
    action = OBJECT_ACTIONS["PutObjectAcl"][request.version is not None] if request.key else "PutBucketAcl"
    if sorted(current) != sorted(grants_of(request.acl)):
        return responses
    may_set = model.granted(request, action) is not False and not model.policy_says("Deny", request, action)
    return responses | {OK} if may_set and not model.errors(request) else responses


# What is reported as missing.


@departure("missing_key", "s3.md", "A missing key is `NoSuchKey` for everybody who may read it.")
def readers_see_missing_keys(model, responses, request):
    may_read = every(*model.requirements(request))
    return {NO_KEY} if may_read else responses if may_read is False else responses | {NO_KEY}


@departure("expect", "s3.md", "Uploads through a share are visible only to their user, and a bound key, policy or ACL")
def uploads_are_kept_apart(model, responses, request):
    if not request.upload:
        return responses
    (user, folder), (initiator, within) = upload_scope(request), request.upload.scope
    if user == initiator and folder in ("", within):
        return responses
    # The upload is looked up before the key's rights are checked.
    return responses - {OK} | {NO_UPLOAD}


@departure("expect", "http-api.md", "Items that you cannot access are also not found.")
def bound_keys_find_nothing_else(model, responses, request):
    if any(is_outside_key(part) for part in (request, request.source) if part):
        return responses | {DENIED, NO_BUCKET, NO_KEY, NO_UPLOAD, "404 NoSuchVersion"}
    return responses


@departure("expect", "buckets.md", "else your own folder, else the bucket that has **published** the name")
def unpublished_names_are_unknown(model, responses, request):
    if not request.bucket.is_published and not is_owner(request):
        return {NO_BUCKET, DENIED}
    if request.source and not request.source.bucket.is_published and not is_owner(request.source):
        return responses - {OK} | {NO_BUCKET, DENIED}
    return responses
