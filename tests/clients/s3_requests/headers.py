"""Headers, conditions, checksums, signatures and errors, in forms that SDKs send only with certain settings."""

import base64
import hashlib
import socket
import zlib
from urllib.parse import quote

from wire import HOST, call, finish_upload, must, part_list, presign, send

OBJECT = "/bucket/object"
PAST = "Sun, 06 Nov 1994 08:49:37 GMT"


def crc32(data: bytes) -> str:
    return base64.b64encode(zlib.crc32(data).to_bytes(4, "big")).decode()


def descriptive_headers_come_back_unchanged() -> None:
    given = {
        "cache-control": "max-age=60, für-alle",
        "content-disposition": 'attachment; filename="Grüße 日本.txt"',
        "content-encoding": "gzip,br",
        "content-language": "français",
        "content-type": 'multipart/related; name="ü"',
        "expires": "0",
        "x-amz-meta-broken": "=?=",
        "x-amz-meta-empty": "",
        "x-amz-meta-encoded": "=?ISO-8859-1?Q?=FC?=",
        "x-amz-website-redirect-location": "/größer",
    }
    sent = given | {"x-amz-tagging": "größe=1", "x-amz-storage-class": "", "x-amz-server-side-encryption": ""}
    must("PUT", "/bucket/put", sent, b"bytes")
    replace = {"x-amz-metadata-directive": "REPLACE", "x-amz-tagging-directive": "REPLACE"}
    must("PUT", "/bucket/copied", sent | replace | {"x-amz-copy-source": OBJECT})
    finish_upload("/bucket/parts", must("POST", "/bucket/parts?uploads", sent).elements("UploadId")[0])
    for path in ["/bucket/put", "/bucket/copied", "/bucket/parts"]:
        for method in ["GET", "HEAD"]:
            got = must(method, path).headers
            assert {name: got.get(name) for name in given} == given, (method, path, got)
        assert must("GET", f"{path}?tagging").elements("Key") == ["größe"]
    cached = call("GET", "/bucket/put", {"if-none-match": "*"})
    assert (cached.status, cached.headers["expires"]) == (304, "0"), cached
    assert cached.headers["cache-control"] == given["cache-control"]


def response_parameters_override_headers() -> None:
    query = f"response-expires=0&response-content-type=a%2Fb&response-content-disposition={quote('ü x')}"
    for method in ["GET", "HEAD"]:
        for response in [must(method, f"{OBJECT}?{query}"), send(method, presign(method, f"{OBJECT}?{query}"))]:
            got = [response.headers.get(name) for name in ["expires", "content-type", "content-disposition"]]
            assert got == ["0", "a/b", "ü x"], response
    assert call("GET", f"{OBJECT}?response-expires=%0A").code == "InvalidArgument"
    assert call("GET", f"/bucket/missing?{query}").headers["content-type"] == "application/xml"


def conditions_and_ranges_follow_rfc_9110() -> None:
    etag = must("HEAD", OBJECT).headers["etag"]
    for headers, status in [
        ({"if-match": f'W/"other", {etag}'}, 200),
        ({"if-match": f"W/{etag}"}, 412),
        ({"if-none-match": f'"other", W/{etag}'}, 304),
        ({"if-none-match": "not_a tag"}, 200),
        ({"if-modified-since": "yesterday"}, 200),
        ({"if-unmodified-since": "Sunday, 06-Nov-94 08:49:37 GMT"}, 412),
        ({"range": "bytes=1-2"}, 206),
        ({"range": "bytes=1-2", "if-range": etag}, 206),
        ({"range": "bytes=1-2", "if-range": '"other"'}, 200),
        ({"range": "bytes=1-2", "if-range": f"W/{etag}"}, 200),
        ({"range": "bytes=0-1,3-4"}, 200),
        ({"range": "lines=1-2"}, 200),
        ({"range": "bytes=99-"}, 416),
    ]:
        for method in ["GET", "HEAD"]:
            assert call(method, OBJECT, headers).status == status, (method, headers)
    for method, headers, code in [
        ("PUT", {"if-match": f"W/{etag}"}, "PreconditionFailed"),
        ("PUT", {"if-none-match": f'"other", W/{etag}'}, "PreconditionFailed"),
        ("PUT", {"if-unmodified-since": PAST}, "NotImplemented"),
        ("PUT", {"content-range": "bytes 0-0/10"}, "NotImplemented"),
        ("DELETE", {"if-match": f"W/{etag}"}, "PreconditionFailed"),
        ("DELETE", {"if-none-match": "*"}, "NotImplemented"),
    ]:
        assert call(method, OBJECT, headers).code == code, (method, headers)
    must("PUT", OBJECT, {"if-match": f'"other", {etag}', "if-modified-since": PAST}, b"0123456789")


def checksums_are_verified_or_refused() -> None:
    def chunked(announced: str, trailers: str) -> str:
        headers = {
            "x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
            "x-amz-decoded-content-length": "3",
            "x-amz-trailer": announced,
        }
        return call("PUT", "/bucket/summed", headers, f"3\r\nabc\r\n0\r\n{trailers}\r\n\r\n".encode()).code

    right = f"x-amz-checksum-crc32:{crc32(b'abc')}"
    assert chunked("x-amz-checksum-sha512", "x-amz-checksum-sha512:AAAA") == "NotImplemented"
    assert chunked("x-amz-checksum-crc32", f"{right}\r\nx-amz-checksum-sha512:AAAA") == "MalformedTrailerError"
    assert chunked("x-amz-checksum-crc32", "x-amz-checksum-crc32:AAAAAA==") == "BadDigest"
    assert call("PUT", "/bucket/summed", {"x-amz-decoded-content-length": "1"}, b"1\r\na\r\n").code == "InvalidRequest"
    assert call("PUT", "/bucket/summed", {"x-amz-checksum-crc32": "ü"}, b"abc").code == "InvalidArgument"
    in_query = "/bucket/summed?x-amz-checksum-crc32="
    assert send("PUT", presign("PUT", in_query + quote(crc32(b"other"), safe="")), body=b"abc").code == "BadDigest"
    assert send("PUT", presign("PUT", "/bucket/summed?x-amz-checksum-md5=AAAA"), body=b"abc").code == "NotImplemented"
    assert call("HEAD", "/bucket/summed").status == 404
    assert chunked("x-amz-checksum-crc32", right) == "200"
    # The SDKs for JavaScript presign the checksum of an empty body, and version 2 puts Content-Type into the query.
    assert send("PUT", presign("PUT", f"{in_query}AAAAAA%3D%3D&Content-Type=a%2Fb"), body=b"abc").status == 200
    assert must("HEAD", "/bucket/summed").headers["content-type"] == "a/b"

    delete = b"<Delete><Object><Key>summed</Key></Object></Delete>"
    assert call("POST", "/bucket?delete", {"x-amz-checksum-crc32": "AAAAAA=="}, delete).code == "BadDigest"
    assert call("POST", "/bucket?delete", {"x-amz-content-sha256": "0" * 64}, delete).status == 400
    must("HEAD", "/bucket/summed")
    must("POST", "/bucket?delete", {"x-amz-checksum-crc32": crc32(delete)}, delete)

    upload = "/bucket/summed?uploadId=" + must("POST", "/bucket/summed?uploads").elements("UploadId")[0]
    etag = must("PUT", f"{upload}&partNumber=1", {"x-amz-checksum-crc32": crc32(b"abc")}, b"abc").headers["etag"]
    assert call("POST", upload, body=part_list(etag, "<ChecksumCRC32>AAAAAA==</ChecksumCRC32>")).code == "InvalidPart"
    unknown = call("POST", upload, body=part_list(etag, "<ChecksumSHA512>AAAA</ChecksumSHA512>"))
    assert unknown.code == "MalformedXML" and "element" in unknown.elements("Message")[0], unknown
    must("POST", upload, body=part_list(etag, f"<ChecksumCRC32>{crc32(b'abc')}</ChecksumCRC32>"))


def any_region_is_accepted_with_the_right_signature() -> None:
    path = "/bucket/" + quote("a b+ü")
    assert call("PUT", path, {"x-amz-meta-a": "b  c"}, b"bytes", region="US").status == 200
    assert call("GET", "/bucket?prefix=a%20b&list-type=2", region="US").elements("Key") == ["a b+ü"]
    assert send("GET", presign("GET", f"{path}?response-expires=a%20b", region="US")).body == b"bytes"
    for region in ["US", "us-east-1"]:
        assert call("DELETE", path, region=region, secret="wrong").code == "SignatureDoesNotMatch"
        assert send("DELETE", presign("DELETE", path, region=region, secret="wrong")).code == "SignatureDoesNotMatch"
        other = {"x-amz-content-sha256": hashlib.sha256(b"other").hexdigest()}
        assert call("PUT", path, other, b"new", region=region).code == "XAmzContentSHA256Mismatch"
    chunks = call("PUT", path, {"x-amz-content-sha256": "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"}, region="US")
    assert (chunks.code, chunks.elements("Region")) == ("AuthorizationHeaderMalformed", ["us-east-1"])
    assert send("DELETE", path).code == "AccessDenied"
    assert send("GET", presign("GET", path, seconds=604801)).code == "AuthorizationQueryParametersError"
    assert send("GET", presign("GET", path, seconds=604800)).body == b"bytes"


def copy_sources_may_have_any_bucket_name() -> None:
    for source in ["/My_Files/größe", "My_Files%2Fgr%C3%B6%C3%9Fe"]:
        must("PUT", "/bucket/copied", {"x-amz-copy-source": source})
        assert must("GET", "/bucket/copied").body == b"by the HTTP API"
    assert call("PUT", OBJECT, {"x-amz-copy-source": ""}).status == 400


def a_connection_without_100_continue_is_closed() -> None:
    def head_of_response(line: socket.socket) -> str:
        head = b""
        while not head.endswith(b"\r\n\r\n"):
            byte = line.recv(1)
            assert byte, head
            head += byte
        return head.decode().lower()

    host, port = HOST.rsplit(":", 1)
    for target, length, status in [
        (presign("PUT", "/bucket/empty"), 0, 200),
        (presign("PUT", "/missing/object"), 5, 404),
        (presign("PUT", "/bucket/object?annotation"), 5, 501),
        ("/bucket/unsigned", 5, 403),
        (presign("PUT", "/bucket/sent"), 5, 100),
    ]:
        with socket.create_connection((host, int(port)), timeout=60) as line:
            fields = f"Host: {HOST}\r\nExpect: 100-continue\r\nContent-Length: {length}\r\n"
            line.sendall(f"PUT {target} HTTP/1.1\r\n{fields}\r\n".encode())
            head = head_of_response(line)
            assert head.startswith(f"http/1.1 {status}"), head
            if status == 100:
                line.sendall(b"bytes")
                head = head_of_response(line)
                assert head.startswith("http/1.1 200"), head
            assert ("connection: close" in head) == (status != 100), head


def bucket_configurations_are_not_ignored() -> None:
    def create(element: str) -> str:
        document = f"<CreateBucketConfiguration>{element}</CreateBucketConfiguration>"
        return call("PUT", "/configured", body=document.encode()).code

    assert create("<Bucket><Type>Directory</Type></Bucket>") == "NotImplemented"
    assert create("<StorageClass>GLACIER</StorageClass>") == "MalformedXML"
    assert call("HEAD", "/configured").status == 404
    assert create("<LocationConstraint>eu-west-1</LocationConstraint>") == "200"


def errors_name_their_bucket_and_key() -> None:
    missing = call("GET", "/bucket/a%3Cb")
    assert [missing.elements(name) for name in ["Code", "BucketName", "Key"]] == [["NoSuchKey"], ["bucket"], ["a&lt;b"]]
    assert call("GET", "/missing").elements("BucketName") == ["missing"]
    for error in [missing, call("GET", "/missing"), call("DELETE", "/bucket"), call("GET", OBJECT, secret="wrong")]:
        [message] = error.elements("Message")
        assert "GET /" not in message and "recursive" not in message, message
        assert error.elements("RequestId") == [error.headers["x-amz-request-id"]]


must("PUT", "/bucket")
must("PUT", OBJECT, body=b"0123456789")
descriptive_headers_come_back_unchanged()
response_parameters_override_headers()
conditions_and_ranges_follow_rfc_9110()
checksums_are_verified_or_refused()
any_region_is_accepted_with_the_right_signature()
copy_sources_may_have_any_bucket_name()
a_connection_without_100_continue_is_closed()
bucket_configurations_are_not_ignored()
errors_name_their_bucket_and_key()
assert must("GET", OBJECT).body == b"0123456789"
