"""Two clients of etcd's JSON gateway, each with a planted bug and its fix.

put, txn           write two states in turn, and retry. Only `txn` tests the key's revision
header, event      copy a key to a file, and resume their watch after this revision
"""

import json
import os
import signal
import sys
import time
from base64 import b64decode, b64encode
from contextlib import suppress
from http.client import HTTPException
from pathlib import Path
from urllib.request import urlopen

MODE = sys.argv[1]
KEY = {"key": b64encode(b"state").decode()}
ERRORS = (OSError, HTTPException, KeyError)


def post(route: str, request: dict):
    url = f"http://{os.environ['ETCDCTL_ENDPOINTS']}/v3/{route}"
    return urlopen(url, json.dumps(request).encode())


def write(state: bytes) -> bool:
    put = KEY | {"value": b64encode(state).decode()}
    with suppress(*ERRORS):
        if MODE == "put":
            return "header" in json.load(post("kv/put", put))
        (pair,) = json.load(post("kv/range", KEY))["kvs"]
        test = KEY | {"target": "MOD", "mod_revision": pair["mod_revision"]}
        txn = {"compare": [test], "success": [{"request_put": put}]}
        return "succeeded" in json.load(post("kv/txn", txn))
    return False


def copy(pair: dict) -> int:
    Path(os.environ["TMPDIR"], "copy").write_bytes(b64decode(pair["value"]))
    return int(pair["mod_revision"])


def follow() -> None:
    """Returns when the history is compacted."""
    found = json.load(post("kv/range", KEY))
    revision = max(copy(*found["kvs"]), int(found["header"]["revision"]))
    while True:
        with suppress(*ERRORS):
            for line in post("watch", {"create_request": KEY | {"start_revision": revision + 1}}):
                response = json.loads(line)["result"]
                if "compact_revision" in response:
                    return
                for event in response.get("events", ()):
                    revision = copy(event["kv"])
                if MODE == "header":
                    revision = int(response["header"]["revision"])
        time.sleep(0.1)


while MODE in ("header", "event"):
    with suppress(*ERRORS):
        follow()
    time.sleep(0.1)
for each in (b"started", b"finished"):
    while not write(each):
        time.sleep(0.1)
signal.pause()
