"""Patroni's etcd3 layer without PostgreSQL. `GET /` responds with the configuration that it sees.

Patroni reads the state of its cluster from a cache, which a watch keeps up to date.
"""

import json
import logging
import os
from http.server import BaseHTTPRequestHandler, HTTPServer

from patroni.dcs import get_dcs
from patroni.exceptions import DCSError


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        try:
            config = dcs.get_cluster().config
        except DCSError as error:
            self.send_error(503, explain=str(error))
            return
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(json.dumps(config and config.data).encode())


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    etcd3 = {"hosts": os.environ["ETCDCTL_ENDPOINTS"]}
    dcs = get_dcs({"scope": "demo", "name": "app", "ttl": 60, "retry_timeout": 10, "etcd3": etcd3})
    HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
