"""Per-bucket CORS rules."""

from common import ENDPOINT, User, client, equal, error_code, http, outcome, refused, run

ann = User("ann")
ORIGIN = "https://app.example.org"
RULES = [
    {
        "ID": "uploads",
        "AllowedOrigins": ["https://*.example.org"],
        "AllowedMethods": ["PUT", "POST"],
        "AllowedHeaders": ["content-*"],
        "ExposeHeaders": ["ETag"],
        "MaxAgeSeconds": 60,
    },
    {"AllowedOrigins": ["*"], "AllowedMethods": ["GET"]},
]


def with_rules():
    bucket = ann.bucket()
    ann.s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": RULES})
    return bucket


def preflight(url, method="PUT", origin=ORIGIN, headers="Content-Type"):
    asked = {"Origin": origin, "Access-Control-Request-Method": method, "Access-Control-Request-Headers": headers}
    return http("OPTIONS", url, headers=asked)


def test_rules_are_stored_and_deleted():
    bucket = with_rules()
    equal(ann.s3.get_bucket_cors(Bucket=bucket)["CORSRules"], RULES)
    refused("AccessDenied", client(ann.make_key()).delete_bucket_cors, Bucket=bucket)
    ann.s3.delete_bucket_cors(Bucket=bucket)
    refused("NoSuchCORSConfiguration", ann.s3.get_bucket_cors, Bucket=bucket)
    equal(preflight(f"{ENDPOINT}/{bucket}/k")[0], 403)


def test_invalid_rules_change_nothing():
    bucket = with_rules()
    changes = [{"AllowedMethods": ["PATCH"]}, {"AllowedOrigins": ["*a*"]}, {"MaxAgeSeconds": -1}]
    for rules in [[], RULES[1:] * 101, *([{**RULES[1], **change}] for change in changes)]:
        code = error_code(ann.s3.put_bucket_cors, Bucket=bucket, CORSConfiguration={"CORSRules": rules})
        assert code in ("InvalidRequest", "MalformedXML"), (code, rules[:1])
    equal(ann.s3.get_bucket_cors(Bucket=bucket)["CORSRules"], RULES)


def test_a_preflight_needs_a_matching_rule():
    url = f"{ENDPOINT}/{with_rules()}/k"
    status, headers, _ = preflight(url)
    names = ["Allow-Origin", "Allow-Methods", "Allow-Headers", "Max-Age"]
    equal(
        [status, *(headers["Access-Control-" + name] for name in names)],
        [200, ORIGIN, "PUT, POST", "content-type", "60"],
    )
    for wrong in ({"method": "DELETE"}, {"origin": "https://example.com"}, {"headers": "content-type, range"}):
        equal(outcome(preflight(url, **wrong)), "403 AccessForbidden")
    equal(outcome(http("OPTIONS", url, headers={"Origin": ORIGIN})), "400 BadRequest")


def test_rules_expose_responses_and_grant_nothing():
    bucket = with_rules()
    status, headers, _ = ann.signed("PUT", f"/{bucket}/k", b"data", {"Origin": ORIGIN})
    equal(
        (status, headers["Access-Control-Allow-Origin"], headers["Access-Control-Expose-Headers"]),
        (200, ORIGIN, "ETag"),
    )
    status, headers, _ = http("GET", f"{ENDPOINT}/{bucket}/k", headers={"Origin": ORIGIN})
    equal(
        (status, headers["Access-Control-Allow-Origin"], headers["Access-Control-Allow-Credentials"]), (403, "*", None)
    )


def test_a_presigned_url_selects_the_bucket_of_its_key():
    bob = User("bob")
    name = bob.bucket()
    ann.s3.create_bucket(Bucket=name)
    ann.s3.put_bucket_cors(Bucket=name, CORSConfiguration={"CORSRules": RULES})
    for version in ("s3", "s3v4"):
        for user, status in ((ann, 200), (bob, 403)):
            url = client(user.key, signature_version=version).generate_presigned_url(
                "put_object", {"Bucket": name, "Key": "k"}
            )
            equal(preflight(url)[0], status)


run(globals())
