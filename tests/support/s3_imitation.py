"""An imitation of S3 in a thread of the test, with the refusals of Amazon's API reference.

    with imitated_s3() as s3:                   # give `s3.environment` to conclave
        s3.archived.add("prod/first.db.gz")     # each attribute is a switch, at any time
        s3.deny("DeleteObject", "prod/*")

It checks the key, the token and the region of a request, and the checksums of its body. The real
server in `s3_server` checks signatures.
"""

import base64
import hashlib
import json
import re
import socket
import ssl
import threading
import time
import uuid
import zlib
from contextlib import contextmanager, suppress
from fnmatch import fnmatchcase
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple
from urllib.parse import parse_qsl, quote, unquote, urlsplit
from xml.etree import ElementTree
from xml.sax.saxutils import escape

from tests.support.s3_server import ACCESS_KEY, BUCKET, SECRET_KEY

PART_BYTES_MIN = 5 << 20
STEP_BYTES = 16 << 10
CHECKSUMS = {
    "content-md5": lambda body: hashlib.md5(body).digest(),
    "x-amz-checksum-sha256": lambda body: hashlib.sha256(body).digest(),
    "x-amz-checksum-crc32": lambda body: zlib.crc32(body).to_bytes(4, "big"),
}


class Request(NamedTuple):
    action: str
    """As in a policy, such as `PutObject`. `Role` is a request for the credentials of a role."""
    key: str
    signer: str | None
    """The ID of the access key."""
    host: str


class Refusal(Exception):
    def __init__(self, status, code, message, **details):
        self.status, self.body = status, xml("Error", Code=code, Message=message, **details)


def xml(tag, *children, **fields):
    texts = (f"<{name}>{escape(str(value))}</{name}>" for name, value in fields.items())
    return f"<{tag}>{''.join(texts)}{''.join(children)}</{tag}>"


class ImitatedS3:
    """One bucket. All keys of objects are whole, with the prefix of the destination."""

    def __init__(self, certificates=None):
        self.contents = {}
        self.uploads = {}
        """The parts of each unfinished multipart upload."""
        self.requests = []
        self.keys = {ACCESS_KEY}
        """The IDs of the valid access keys. None admits unsigned requests."""
        self.expired_tokens = set()
        self.archived = set()
        """Keys in the storage class GLACIER."""
        self.with_disabled_kms_key = set()
        self.lost = set()
        """Keys whose reads get 500."""
        self.lost_from = {}
        """The offset at which the responses for a key break off, as if a volume were lost."""
        self.denied = []
        """See `deny`."""
        self.has_object_lock = False
        """Uploads need a checksum."""
        self.locked = set()
        """Patterns of the keys that cannot be deleted."""
        self.has_bulk_deletion = True
        self.region = "us-east-1"
        self.redirects = True
        """Whether a wrong region gets 301 with a header, or else 400 with a text."""
        self.bytes_per_s = None
        """Of each connection, in both directions."""
        self.page_size = 1000
        self.is_stalled = False
        """It neither reads nor sends any more of a body."""
        self.sent_bytes_max = None
        """It closes a connection after so much of a body."""
        self.failures = 0
        """The number of the next requests that get 503."""
        self._server = _Server(("127.0.0.1", 0), _Handler)
        self._server.s3 = self
        if certificates:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificates.cert, certificates.key)
            self._server.socket = context.wrap_socket(self._server.socket, server_side=True)
        scheme = "https" if certificates else "http"
        self.endpoint = f"{scheme}://127.0.0.1:{self._server.server_port}"
        self.environment = {
            "AWS_ENDPOINT_URL": self.endpoint,
            "AWS_ACCESS_KEY_ID": ACCESS_KEY,
            "AWS_SECRET_ACCESS_KEY": SECRET_KEY,
        }

    def deny(self, action, pattern="*"):
        """Refuse ListBucket, GetObject, PutObject or DeleteObject for the matching keys."""
        self.denied.append((action, pattern))

    def rotate(self, key_id):
        """Accept only a new access key, and return the environment with it."""
        self.keys = {key_id}
        self.environment = self.environment | {"AWS_ACCESS_KEY_ID": key_id}
        return self.environment

    def objects(self):
        """The contents of all, by their keys."""
        return dict(self.contents)


@contextmanager
def imitated_s3(certificates=None):
    """With `ServerCertificates`, it speaks TLS."""
    s3 = ImitatedS3(certificates)
    threading.Thread(target=s3._server.serve_forever, args=(0.02,), daemon=True).start()
    try:
        yield s3
    finally:
        s3.is_stalled = False
        s3._server.shutdown()
        s3._server.server_close()


class _Server(ThreadingHTTPServer):
    def server_bind(self):
        """A small buffer makes a throttled connection behave like a slow link."""
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 * STEP_BYTES)
        self.socket.bind(self.server_address)
        self.server_port = self.socket.getsockname()[1]


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def handle(self):
        with suppress(OSError):  # the client has left
            super().handle()

    def do_GET(self):
        self.s3, url = self.server.s3, urlsplit(self.path)
        self.query = dict(parse_qsl(url.query, keep_blank_values=True))
        size = int(self.headers.get("Content-Length", 0))
        self.body = b"".join(map(self.rfile.read, self._steps(size)))
        if len(self.body) < size:
            raise ConnectionResetError
        try:
            status, content, headers = self._respond(unquote(url.path))
        except Refusal as refusal:
            status, content, headers = refusal.status, refusal.body, {}
            if status == 301:
                headers["x-amz-bucket-region"] = self.s3.region
        content = content.encode() if isinstance(content, str) else content
        self.send_response(status)
        for name, value in {"Content-Length": len(content), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            sent, limit = 0, self.s3.sent_bytes_max or len(content)
            content, self.close_connection = (
                content[:limit],
                self.close_connection or limit < len(content),
            )
            for step in self._steps(len(content)):
                sent += self.wfile.write(content[sent : sent + step])

    do_HEAD = do_PUT = do_POST = do_DELETE = do_GET  # noqa: N815

    def _steps(self, size):
        for start in range(0, size, STEP_BYTES):
            while self.s3.is_stalled:
                time.sleep(0.01)
            step = min(STEP_BYTES, size - start)
            if rate := self.s3.bytes_per_s:
                time.sleep(step / rate)
            yield step

    def _respond(self, path):
        host = self.headers["Host"]
        if path.startswith(("/role/", "/latest/")) or b"Action=AssumeRole" in self.body[:30]:
            self.s3.requests.append(Request("Role", path, None, host))
            return 200, self._role(path), {}
        if host.startswith(f"{BUCKET}."):
            path = f"/{BUCKET}{path}"
        bucket, _, key = path[1:].partition("/")
        scope = re.search(r"Credential=([^/]+)/\d+/([^/]*)/", self.headers.get("Authorization", ""))
        signer, region = scope.groups() if scope else (None, self.s3.region)
        action = {"GET": "GetObject", "HEAD": "GetObject", "DELETE": "DeleteObject"}.get(
            self.command, "PutObject"
        )
        if not key:
            action = "DeleteObjects" if "delete" in self.query else "ListBucket"
        elif action == "DeleteObject" and "uploadId" in self.query:
            action = "AbortMultipartUpload"
        self.s3.requests.append(Request(action, key, signer, host))
        self._admit(bucket, signer, region)
        self._permit(action, key or self.query.get("prefix", ""))
        return getattr(self, f"_{action}")(key)

    def _role(self, path):
        """The key's ID is the end of a container's path, `instance`, or the web identity's token.
        With a container's token, it is that token."""
        if path.endswith(("/api/token", "/security-credentials/")):
            return "text"
        form, until = dict(parse_qsl(self.body.decode())), "2099-01-01T00:00:00Z"
        shared = {"SecretAccessKey": SECRET_KEY, "Expiration": until}
        if action := form.get("Action"):
            key_id = form.get("WebIdentityToken", "assumed")
            keys = xml("Credentials", AccessKeyId=key_id, SessionToken="of-a-role", **shared)
            return xml(f"{action}Response", xml(f"{action}Result", keys))
        key_id = "instance" if path.startswith("/latest/") else path.rpartition("/")[2]
        key_id = self.headers.get("Authorization", key_id)
        return json.dumps({"AccessKeyId": key_id, "Token": "of-a-role", **shared})

    def _admit(self, bucket, signer, region):
        s3, token = self.s3, self.headers.get("x-amz-security-token")
        if s3.failures:
            s3.failures -= 1
            raise Refusal(503, "SlowDown", "Too many requests")
        if bucket != BUCKET:
            raise Refusal(404, "NoSuchBucket", "There is no such bucket")
        if region != s3.region and s3.redirects:
            raise Refusal(301, "PermanentRedirect", "The bucket has another endpoint")
        if region != s3.region:
            text = f"the region '{region}' is wrong; expecting '{s3.region}'"
            raise Refusal(400, "AuthorizationHeaderMalformed", text, Region=s3.region)
        if signer not in s3.keys:
            code = "InvalidAccessKeyId" if signer else "AccessDenied"
            raise Refusal(403, code, "The access key is unknown")
        if token in s3.expired_tokens:
            raise Refusal(400, "ExpiredToken", f"The token {token} has expired")

    def _permit(self, action, key):
        if any(each == action and fnmatchcase(key, pattern) for each, pattern in self.s3.denied):
            raise Refusal(403, "AccessDenied", f"No policy allows s3:{action}")

    def _ListBucket(self, _):
        prefix, delimiter = self.query.get("prefix", ""), self.query.get("delimiter")
        is_encoded = self.query.get("encoding-type") == "url"
        shown = quote if is_encoded else str
        rows = {}
        for key, content in sorted(self.s3.objects().items()):
            if not key.startswith(prefix):
                continue
            if delimiter and (end := key.find(delimiter, len(prefix)) + 1):
                rows[key[:end]] = xml("CommonPrefixes", Prefix=shown(key[:end]))
            else:
                kind = "GLACIER" if key in self.s3.archived else "STANDARD"
                facts = {"Size": len(content), "LastModified": "2026-01-01T00:00:00Z"}
                rows[key] = xml("Contents", Key=shown(key), StorageClass=kind, **facts)
        after = bytes.fromhex(self.query.get("continuation-token", "")).decode()
        left = [key for key in rows if key > after]
        page = left[: min(self.s3.page_size, int(self.query.get("max-keys", 1000)))]
        fields = {"IsTruncated": "false"} | ({"EncodingType": "url"} if is_encoded else {})
        if page != left:
            fields |= {"IsTruncated": "true", "NextContinuationToken": page[-1].encode().hex()}
        return 200, xml("ListBucketResult", *map(rows.get, page), **fields), {}

    def _GetObject(self, key):
        if (content := self.s3.contents.get(key)) is None:
            raise Refusal(404, "NoSuchKey", "There is no such key")
        if key in self.s3.lost:
            raise Refusal(500, "InternalError", "No disk has the object")
        if key in self.s3.archived and self.command == "GET":
            raise Refusal(403, "InvalidObjectState", "It is archived", StorageClass="GLACIER")
        if key in self.s3.with_disabled_kms_key and self.command == "GET":
            raise Refusal(400, "KMS.DisabledException", "The key of the object is disabled")
        headers = {"ETag": _tag(content), "Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT"}
        if not (part := re.fullmatch(r"bytes=(\d+)-(\d*)", self.headers.get("Range", ""))):
            return 200, content, headers
        first, last = int(part[1]), min(int(part[2] or len(content)), len(content) - 1)
        if first >= len(content):
            raise Refusal(416, "InvalidRange", "The range begins after the object")
        headers["Content-Range"] = f"bytes {first}-{last}/{len(content)}"
        if (kept := self.s3.lost_from.get(key, len(content))) <= last:
            headers["Content-Length"], self.close_connection = last + 1 - first, True
            return 206, content[first:kept], headers
        return 206, content[first : last + 1], headers

    def _PutObject(self, key):
        if "uploads" in self.query:
            self.s3.uploads[upload := uuid.uuid4().hex] = {}
            return 200, xml("InitiateMultipartUploadResult", Key=key, UploadId=upload), {}
        if self.command == "POST":
            return self._complete(key)
        self._verify_body(needs_checksum=self.s3.has_object_lock)
        if "uploadId" in self.query:
            self._parts()[int(self.query["partNumber"])] = self.body
        else:
            self.s3.contents[key] = self.body
        return 200, "", {"ETag": _tag(self.body)}

    def _verify_body(self, *, needs_checksum):
        given = {name: self.headers[name] for name in CHECKSUMS if name in self.headers}
        if needs_checksum and not given:
            raise Refusal(400, "InvalidRequest", "Content-MD5 or x-amz-checksum-* is required")
        for name, value in given.items():
            if base64.b64decode(value) != CHECKSUMS[name](self.body):
                raise Refusal(400, "BadDigest", f"{name} does not match the body")

    def _parts(self):
        if (parts := self.s3.uploads.get(self.query["uploadId"])) is None:
            raise Refusal(404, "NoSuchUpload", "There is no such upload")
        return parts

    def _complete(self, key):
        parts = [self._parts()[int(number)] for number in self._texts("PartNumber")]
        if self._texts("ETag") != list(map(_tag, parts)):
            raise Refusal(400, "InvalidPart", "A tag does not match its part")
        if any(len(each) < PART_BYTES_MIN for each in parts[:-1]):
            raise Refusal(400, "EntityTooSmall", "Only the last part may be this small")
        self.s3.contents[key] = b"".join(parts)
        del self.s3.uploads[self.query["uploadId"]]
        return 200, xml("CompleteMultipartUploadResult", Key=key, ETag='"whole"'), {}

    def _AbortMultipartUpload(self, _):
        self.s3.uploads.pop(self.query["uploadId"], None)
        return 204, "", {}

    def _DeleteObject(self, key):
        if any(fnmatchcase(key, each) for each in self.s3.locked):
            raise Refusal(403, "AccessDenied", "Object Lock protects the object")
        self.s3.contents.pop(key, None)
        return 204, "", {}

    def _DeleteObjects(self, _):
        if not self.s3.has_bulk_deletion:
            raise Refusal(501, "NotImplemented", "This server deletes only single objects")
        self._verify_body(needs_checksum=True)
        rows = []
        for key in self._texts("Key"):
            try:
                self._permit("DeleteObject", key)
                self._DeleteObject(key)
                rows.append(xml("Deleted", Key=key))
            except Refusal as refusal:
                rows.append(refusal.body.replace("<Error>", f"<Error><Key>{escape(key)}</Key>"))
        return 200, xml("DeleteResult", *rows), {}

    def _texts(self, tag):
        return [each.text for each in ElementTree.fromstring(self.body).iterfind(f".//{{*}}{tag}")]


def _tag(content):
    return f'"{hashlib.md5(content).hexdigest()}"'
