"""A server that moves 10 from bank/a to bank/b for each request. A crash between its puts loses it.

    small_bank.py PORT

It uses only the standard library, and the JSON gateway.
"""

from __future__ import annotations

import json
import os
import sys
from base64 import b64decode, b64encode
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, HTTPServer


def call(method: str, **fields: str) -> dict[str, list[dict[str, str]]]:
    body = {name: b64encode(text.encode()).decode() for name, text in fields.items()}
    connection = HTTPConnection(os.environ["ETCDCTL_ENDPOINTS"].split(",")[0])
    connection.request("POST", f"/v3/kv/{method}", json.dumps(body))
    response = connection.getresponse()
    if response.status != 200:
        raise OSError(response.read())
    return dict(json.load(response))


def move() -> None:
    found = call("range", key="bank/", range_end="bank0")["kvs"]
    a, b = (int(b64decode(each["value"])) for each in found)
    call("put", key="bank/a", value=str(a - 10))
    call("put", key="bank/b", value=str(b + 10))


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        move()
        self.send_response(204)
        self.end_headers()


if __name__ == "__main__":
    HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
