"""Sells tickets, with its counters in etcd. It has a bug, unless ATTEMPTS is 1."""

import json
import logging
import os
import time
from base64 import b64decode, b64encode
from urllib.request import urlopen

ATTEMPTS = int(os.environ.get("ATTEMPTS", "20"))


def call(method: str, **fields: str) -> dict:
    request = {name: b64encode(text.encode()).decode() for name, text in fields.items()}
    url = f"http://{os.environ['ETCDCTL_ENDPOINTS']}/v3/kv/{method}"
    with urlopen(url, json.dumps(request).encode()) as response:
        return json.load(response)


def count(key: str) -> int:
    return sum(int(b64decode(pair["value"])) for pair in call("range", key=key).get("kvs", ()))


def sell(show: str) -> None:
    for attempts_left in reversed(range(ATTEMPTS)):
        try:
            call("put", key=f"{show}/sold", value=str(count(f"{show}/sold") + 1))
            return
        except OSError as error:
            if not attempts_left:
                raise
            logging.warning("retrying: %s", error)
            time.sleep(0.2)
