"""The application of a Queue. It tells the token of a new account only once.

POST /accounts/NAME creates an account, and PUT also replaces one. Accounts are files in --data.
"""

import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

DATA = Path(sys.argv[1].removeprefix("--data="))


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.respond(200, "ready")

    def do_POST(self):
        if (DATA / Path(self.path).name).exists():
            self.respond(409, "the account exists")
        else:
            self.do_PUT()

    def do_PUT(self):
        (DATA / Path(self.path).name).touch()
        self.respond(201, f"token-of-{Path(self.path).name}")

    def respond(self, status, text):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text.encode())


HTTPServer(("", 8080), Handler).serve_forever()
