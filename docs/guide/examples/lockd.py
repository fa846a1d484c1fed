"""A small lock service on etcd: `GET /lock` acquires the lock.

python lockd.py PORT [TIMEOUT]
"""

import os
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from etcd3gw import Etcd3Client
from etcd3gw.exceptions import Etcd3Exception

PORT = int(sys.argv[1])
TIMEOUT = float(sys.argv[2]) if len(sys.argv) > 2 else None
ENDPOINTS = [address.rsplit(":", 1) for address in os.environ["ETCDCTL_ENDPOINTS"].split(",")]
MEMBERS = [Etcd3Client(host=host, port=int(port), timeout=TIMEOUT) for host, port in ENDPOINTS]


def take_lock() -> bool:
    """Write to the first member that responds."""
    for member in MEMBERS:
        try:
            return member.put("lock", "taken")
        except Etcd3Exception:
            continue
    return False


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        ok = self.path == "/healthz" or take_lock()
        self.send_response(200 if ok else 503)
        self.end_headers()


ThreadingHTTPServer(("127.0.0.1", PORT), Handler).serve_forever()
