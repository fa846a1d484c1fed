"""A shop that responds with the price stored in etcd, or with status 503 if etcd is unavailable."""

import json
import os
from base64 import b64decode, b64encode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import urlopen

ENDPOINTS = os.environ["ETCDCTL_ENDPOINTS"].split(",")
PORT = int(os.environ.get("PORT", "8000"))
TIMEOUT_S = 0.4


def price() -> str:
    """Try each member in turn."""
    request = json.dumps({"key": b64encode(b"price").decode()}).encode()
    for endpoint in ENDPOINTS:
        try:
            with urlopen(f"http://{endpoint}/v3/kv/range", request, TIMEOUT_S) as response:
                found = json.load(response).get("kvs")
        except OSError:
            continue
        return b64decode(found[0]["value"]).decode() if found else "0"
    raise OSError("no etcd member responded")


class Shop(BaseHTTPRequestHandler):
    """Sells one item per request."""

    def do_GET(self) -> None:
        try:
            status, text = 200, f"sold for {price()}\n"
        except OSError as error:
            status, text = 503, f"{error}\n"
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text.encode())


ThreadingHTTPServer(("", PORT), Shop).serve_forever()
