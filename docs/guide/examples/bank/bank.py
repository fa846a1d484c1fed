"""A bank with a bug: `/move` debits one account and credits the other in two separate writes."""

import json
import os
import sys
from base64 import b64decode, b64encode
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.request import urlopen

ETCD = os.environ["ETCDCTL_ENDPOINTS"].split(",")[0]


def call(method, **fields):
    body = json.dumps({name: b64encode(text.encode()).decode() for name, text in fields.items()})
    with urlopen(f"http://{ETCD}/v3/kv/{method}", body.encode(), timeout=5) as response:
        return json.load(response)


def balances():
    found = call("range", key="bank/", range_end="bank0")
    return [int(b64decode(pair["value"])) for pair in found["kvs"]]


def move():
    a, b = balances()
    call("put", key="bank/a", value=str(a - 10))
    call("put", key="bank/b", value=str(b + 10))
    return "moved"


class Bank(BaseHTTPRequestHandler):
    wbufsize = -1  # one write for each response, because a probe may close after the header

    def do_GET(self):
        page = {"/move": move, "/total": lambda: sum(balances())}.get(self.path, lambda: "bank")
        try:
            status, text = 200, page()
        except OSError as error:
            status, text = 503, error
        self.send_response(status)
        self.end_headers()
        self.wfile.write(f"{text}\n".encode())

    def log_message(self, *_):
        pass


HTTPServer(("127.0.0.1", int(sys.argv[1])), Bank).serve_forever()
