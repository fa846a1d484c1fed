"""A worker that elects a leader, stores ids and serves a value, through etcd's JSON gateway.

python elected_worker.py PORT [FLAW…]

GET /leader    200 while it leads          deaf      it goes on leading without its lease
                                           exits     it ends when its lease has ended
                                           gives-up  it never campaigns again then
GET /put/ID    stores an id                doubles   each try writes another key
GET /ids       lists them                  forgets   they are only in its memory
GET /value     the key `canary`            watches   it follows one watch, and never opens another
                                           skips     it opens the next watch "from now"
GET /peer/P    200 if port P answers
"""

import json
import os
import sys
import time
from base64 import b64decode, b64encode
from contextlib import suppress
from http.client import HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from urllib.request import urlopen

ENDPOINTS = os.environ["ETCDCTL_ENDPOINTS"].split(",")
FLAWS = sys.argv[2:]
TTL_S = 3
FAILURES = (OSError, HTTPException, KeyError)
state = {"leads_until": 0.0, "value": "", "ids": [], "endpoint": 0}


def text(plain):
    return b64encode(plain.encode()).decode()


def post(path, body, timeout=0.7):
    first = state["endpoint"]
    try:
        return urlopen(f"http://{ENDPOINTS[first]}/v3/{path}", json.dumps(body).encode(), timeout)
    except FAILURES:
        state["endpoint"] = (first + 1) % len(ENDPOINTS)
        raise


def call(path, body):
    for _ in ENDPOINTS:
        with suppress(*FAILURES), post(path, body() if callable(body) else body) as answer:
            return json.loads(answer.readline())
    raise OSError("no member answers")


def campaign(lease):
    """Renew the lease, and take the key if it is free; returns the lease, or None if it has
    ended."""
    began = time.monotonic()
    if not call("lease/keepalive", {"ID": lease})["result"].get("TTL"):
        if "exits" in FLAWS:
            os._exit(1)
        if "gives-up" in FLAWS:
            sys.exit()  # ends this thread only
        return None
    free = {"key": text("boss"), "target": "CREATE", "create_revision": 0}
    put = {"request_put": {"key": text("boss"), "lease": lease}}
    get = {"request_range": {"key": text("boss")}}
    answer = call("kv/txn", {"compare": [free], "success": [put], "failure": [get]})
    if (
        answer.get("succeeded")
        or answer["responses"][0]["response_range"]["kvs"][0]["lease"] == lease
    ):
        state["leads_until"] = float("inf") if "deaf" in FLAWS else began + TTL_S
    return lease


def elect():
    lease = None
    while True:
        with suppress(*FAILURES):
            lease = campaign(lease or call("lease/grant", {"TTL": TTL_S})["ID"])
        time.sleep(0.3)


def follow():
    while {"watches", "skips"} & {*FLAWS}:
        with suppress(*FAILURES):
            for line in post("watch", {"create_request": {"key": text("canary")}}, None):
                for event in json.loads(line)["result"].get("events", []):
                    state["value"] = b64decode(event["kv"].get("value", "")).decode()
        if "watches" in FLAWS:
            return
        time.sleep(0.2)
    while True:
        with suppress(*FAILURES):
            (found,) = call("kv/range", {"key": text("canary")})["kvs"]
            state["value"] = b64decode(found["value"]).decode()
        time.sleep(0.2)


def answer_to(path, argument):
    """The body of the answer; None = it fails."""
    if path == "leader":
        return "leads" if time.monotonic() < state["leads_until"] else None
    if path == "put" and "forgets" in FLAWS:
        state["ids"].append(argument)
    elif path == "put":
        key = (lambda: os.urandom(8).hex()) if "doubles" in FLAWS else lambda: argument
        call("kv/put", lambda: {"key": text(f"ids/{key()}"), "value": text(argument)})
    elif path == "ids":
        found = call("kv/range", {"key": text("ids/"), "range_end": text("ids0")}).get("kvs", [])
        return "\n".join([*state["ids"], *(b64decode(each["value"]).decode() for each in found)])
    elif path == "peer":
        urlopen(f"http://127.0.0.1:{argument}/", timeout=2).close()
    return state["value"]


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        body = None
        with suppress(*FAILURES):
            body = answer_to(*f"{self.path}/".split("/")[1:3])
        with suppress(OSError):
            self.send_response(503 if body is None else 200)
            self.end_headers()
            self.wfile.write((body or "").encode())

    def log_message(self, *_):
        pass


if __name__ == "__main__":
    for work in (elect, follow):
        Thread(target=work, daemon=True).start()
    ThreadingHTTPServer.request_queue_size = 200
    ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
