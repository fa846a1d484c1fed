"""The loss of a cluster's host, and the state that has to come back."""

import shutil
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from urllib.parse import unquote, urlsplit

import psutil

from conclave.node.client.ranges import paged
from tests.support.s3_imitation import xml


class _Front(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def handle(self):
        with suppress(OSError):  # the client's host is lost
            super().handle()

    def do_GET(self):
        size = int(self.headers.get("Content-Length", 0))
        if len(body := self.rfile.read(size)) < size:
            raise ConnectionResetError
        key = unquote(urlsplit(self.path).path)[1:].partition("/")[2]
        signer = self.headers["Authorization"].partition("Credential=")[2].partition("/")[0]
        if signer in self.server.revoked:
            status, headers, content = _refusal("InvalidAccessKeyId")
        elif self.command == "GET" and key in self.server.archived:
            status, headers, content = _refusal("InvalidObjectState")
        else:
            status, headers, content = self._forward(body)
        if self.command != "HEAD":
            headers["content-length"] = len(content)
        self.send_response_only(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else content)

    do_HEAD = do_PUT = do_POST = do_DELETE = do_GET  # noqa: N815

    def _forward(self, body):
        """It keeps the header Host, which the signature covers."""
        with closing(HTTPConnection(self.server.behind)) as connection:
            connection.request(self.command, self.path, body, dict(self.headers))
            response = connection.getresponse()
            headers = {name.lower(): value for name, value in response.getheaders()}
            headers.pop("transfer-encoding", None)
            return response.status, headers, response.read()


def _refusal(code):
    return 403, {}, xml("Error", Code=code, Message="It is refused").encode()


@contextmanager
def front_of(endpoint):
    """Yield a proxy for a real S3 server, with an `endpoint`, and sets of `archived` objects and
    of `revoked` access keys. SeaweedFS has no archive class, and reads its keys only once."""
    with ThreadingHTTPServer(("127.0.0.1", 0), _Front) as front:
        front.behind, front.archived, front.revoked = urlsplit(endpoint).netloc, set(), set()
        front.endpoint = f"http://127.0.0.1:{front.server_port}"
        Thread(target=front.serve_forever, daemon=True).start()
        try:
            yield front
        finally:
            front.shutdown()


def everything(client, revision=0):
    """All keys, with their values, revisions, versions and leases."""
    revision = revision or client.linearizable_header().revision  # a status may be behind
    return list(paged(client.page, b"\0", b"\0", revision))


def lose_host(home, keep_as=None):
    """Kill all processes of a home's cluster at one moment, and delete or move its data."""
    supervisor = psutil.Process(home.client().status()["supervisor"]["pid"])
    processes = [supervisor, *supervisor.children(recursive=True)]
    for signal in (psutil.Process.suspend, psutil.Process.kill):
        for each in processes:
            with suppress(psutil.NoSuchProcess):
                signal(each)
    psutil.wait_procs(processes, timeout=5)
    data = home.environment["XDG_DATA_HOME"]
    if keep_as:
        shutil.move(data, keep_as)
    else:
        shutil.rmtree(data)
