"""A program for pods. The arguments `exit CODE` end it at once. Otherwise it serves port 8080:

/name              its host name
/variable/NAME     a variable's value
/big               five million bytes
/get/URL           the response of another server
/append/PATH       adds a byte to a file, and responds with the file's size
/unless/PATH       fails if that file exists

With `graceful`, SIGTERM ends it with the code 5. With `stubborn`, it only prints the signal.
"""

import os
import signal
import socket
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import urlopen


def response_to(verb, rest):
    match verb:
        case "variable":
            return os.environ.get(rest)
        case "big":
            return "x" * 5_000_000
        case "get":
            return urlopen(f"http://{rest.removeprefix('http://')}", timeout=10).read().decode()
        case "append":
            with open(rest, "a") as file:
                file.write("x")
            return os.path.getsize(rest)
        case "unless" if os.path.exists(rest):
            raise FileExistsError(rest)
    return socket.gethostname()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        verb, _, rest = self.path[1:].partition("/")
        try:
            status, text = 200, response_to(verb, rest)
        except OSError as error:
            status, text = 500, error
        self.send_response(status)
        self.end_headers()
        self.wfile.write(str(text).encode())

    def log_message(self, *_):
        pass


def on_sigterm(*_):
    sys.stderr.write("SIGTERM\n")
    if "graceful" in sys.argv:
        os._exit(5)


if __name__ == "__main__":
    sys.stderr.write(f"started with {sys.argv[1:]}\n")
    if sys.argv[1:2] == ["exit"]:
        sys.exit(int(sys.argv[2]))
    if {"graceful", "stubborn"} & {*sys.argv}:
        signal.signal(signal.SIGTERM, on_sigterm)
    ThreadingHTTPServer(("", 8080), Handler).serve_forever()
