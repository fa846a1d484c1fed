"""A correct bank with etcd3gw: a transfer is one transaction, and has an idempotency key.

`GET /move/ID` moves 10 from one account to the other, once for each ID. `GET /balances` responds
with both balances.
"""

import os
from base64 import b64encode
from http.server import BaseHTTPRequestHandler, HTTPServer

from etcd3gw.client import Etcd3Client
from etcd3gw.exceptions import Etcd3Exception

AMOUNT = 10
CHANGES = {b"bank/a": -AMOUNT, b"bank/b": AMOUNT}
HOST, PORT = os.environ["ETCDCTL_ENDPOINTS"].split(",")[0].removeprefix("http://").split(":")
client = Etcd3Client(HOST, int(PORT), api_path="/v3/", timeout=10)


def encoded(content: bytes) -> str:
    return b64encode(content).decode()


def unchanged(key: bytes, revision: str) -> dict:
    return {"key": encoded(key), "target": "MOD", "result": "EQUAL", "mod_revision": revision}


def put(key: bytes, value: int) -> dict:
    return {"request_put": {"key": encoded(key), "value": encoded(b"%d" % value)}}


def try_to_move(receipt: bytes) -> bool:
    """Return whether the transfer is done, by this attempt or by an earlier one."""
    compare, success = [unchanged(receipt, "0")], [put(receipt, AMOUNT)]
    for value, pair in client.get_prefix("bank/"):
        compare.append(unchanged(pair["key"], pair["mod_revision"]))
        success.append(put(pair["key"], int(value) + CHANGES[pair["key"]]))
    failure = [{"request_range": {"key": encoded(receipt)}}]
    done = client.transaction({"compare": compare, "success": success, "failure": failure})
    return bool(done.get("succeeded") or done["responses"][0]["response_range"].get("kvs"))


def respond(path: str) -> bytes:
    if path.startswith("/move/"):
        while not try_to_move(b"receipts/" + path.removeprefix("/move/").encode()):
            pass
    elif path == "/balances":
        return b" ".join(value for value, _ in client.get_prefix("bank/"))
    return b""


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        try:
            body = respond(self.path)
        except Etcd3Exception as error:
            self.send_error(503, explain=str(error))
            return
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
