"""An operator that runs only in a pod. It keeps the first size of a Shelf in a Secret.

Its webhook refuses even sizes. If the Secret exists already, it checks the owner. That happens only
after a fault, and its role lacks the permission. `permission.yaml` is the fix.
"""

import argparse
import json
import os
import ssl
import sys
import tempfile
import time
from http.client import HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from urllib.error import HTTPError
from urllib.request import Request, urlopen

ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
CERTIFICATES = Path(tempfile.gettempdir(), "k8s-webhook-server/serving-certs")
SHELVES = "/apis/shop.example.com/v1/namespaces/default/shelves"
SECRETS = "/api/v1/namespaces/default/secrets"


class Webhooks(BaseHTTPRequestHandler):
    def do_GET(self):
        self.respond({})

    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review.pop("request")
        if self.path.startswith("/convert"):
            objects = [converted(it, request["desiredAPIVersion"]) for it in request["objects"]]
            response = {"result": {"status": "Success"}, "convertedObjects": objects}
        else:
            is_odd = request["object"]["spec"]["size"] % 2 == 1
            response = {"allowed": is_odd, "status": {"message": "the size must be odd"}}
        self.respond(review | {"response": response | {"uid": request["uid"]}})

    def respond(self, document):
        body = json.dumps(document).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def converted(shelf, version):
    key = "size" if version.endswith("/v1") else "boards"
    return shelf | {"apiVersion": version, "spec": {key: sum(shelf["spec"].values())}}


def serve(health_port):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(CERTIFICATES / "tls.crt", CERTIFICATES / "tls.key")
    webhooks = ThreadingHTTPServer(("127.0.0.1", 9443), Webhooks)
    webhooks.socket = tls.wrap_socket(webhooks.socket, server_side=True)
    for server in (webhooks, ThreadingHTTPServer(("127.0.0.1", health_port), Webhooks)):
        Thread(target=server.serve_forever, daemon=True).start()


def call(method, path, document=None):
    url = "https://{KUBERNETES_SERVICE_HOST}:{KUBERNETES_SERVICE_PORT}".format_map(os.environ)
    token = (ACCOUNT / "token").read_text()
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    body = document and json.dumps(document).encode()
    tls = ssl.create_default_context(cafile=ACCOUNT / "ca.crt")
    return urlopen(Request(url + path, body, headers, method=method), context=tls)


def create_secret(shelf):
    name, uid = shelf["metadata"]["name"], shelf["metadata"]["uid"]
    owner = {"apiVersion": shelf["apiVersion"], "kind": "Shelf", "name": name, "uid": uid}
    metadata = {"name": name, "ownerReferences": [owner]}
    first = {"size": str(shelf["spec"]["size"])}
    try:
        call("POST", SECRETS, {"metadata": metadata, "stringData": first}).read()
    except HTTPError as error:
        if error.code != 409:
            raise
        if json.load(call("GET", f"{SECRETS}/{name}"))["metadata"]["ownerReferences"] != [owner]:
            raise


def follow():
    with call("GET", f"{SHELVES}?watch=1") as events:
        for event in map(json.loads, events):
            shelf = event["object"]
            if event["type"] in ("ADDED", "MODIFIED") and shelf.get("status") != shelf["spec"]:
                path = f"{SHELVES}/{shelf['metadata']['name']}"
                shelf = json.load(call("GET", path))
                if "status" not in shelf:
                    create_secret(shelf)
                call("PUT", path, shelf | {"status": shelf["spec"]}).read()


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--health-port", type=int, required=True)
    parser.add_argument("--pod", required=True)
    parser.add_argument("--only-webhooks", action="store_true")
    options = parser.parse_args()
    serve(options.health_port)
    while True:
        try:
            if not options.only_webhooks:
                namespace = (ACCOUNT / "namespace").read_text()
                call("GET", f"/api/v1/namespaces/{namespace}/pods/{options.pod}").read()
                follow()
        except (OSError, HTTPException) as error:
            sys.stderr.write(f"{error}\n")
        time.sleep(0.5)


if __name__ == "__main__":
    main()
