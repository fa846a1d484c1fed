"""A lock with tooz. `GET /leader` responds with 200 on the replica that holds it."""

import logging
import os
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tooz import ToozError, coordination

TTL_S = 3
RETRY_S = 1
PORT = os.environ["PORT"]
ADDRESS = os.environ["ETCDCTL_ENDPOINTS"].split(",")[0].removeprefix("http://")  # tooz takes one


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response_only(503 if self.path == "/leader" and not lock.acquired else 200)
        self.end_headers()


def acquire() -> None:
    while not lock.acquired:
        try:
            lock.acquire()
        except ToozError as error:
            logging.error("acquire failed: %r", error)
            time.sleep(RETRY_S)
    logging.info("acquired")


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    url = f"etcd3+http://{ADDRESS}?timeout={TTL_S}"  # for requests and for leases
    coordinator = coordination.get_coordinator(url, PORT.encode())
    coordinator.start(start_heart=True)
    lock = coordinator.get_lock(b"thin")
    threading.Thread(target=acquire, daemon=True).start()
    ThreadingHTTPServer(("127.0.0.1", int(PORT)), Handler).serve_forever()
