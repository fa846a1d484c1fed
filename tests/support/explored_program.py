"""A small program for tests of `conclave explore`. It uses the JSON gateway, and imports little.

    explored_program.py COMMAND...                     perform the commands, and exit
    explored_program.py --serve PORT [COMMAND...]      perform them, and then those of each request

A request is `GET /put:a,put:b`.

    put:KEY      write a key
    get:KEY      fail unless it exists
    at:REVISION  read at a revision
    lease:KEY    write it with a lease that a thread keeps alive, until it has expired
    renew:KEY    write it with a lease that is renewed once
    watch:KEY    follow a key on a thread, until the watch ends

After an error, the server responds with status 500. With `ON_ERROR=exit`, it exits.
An error ends the thread of `lease`, unless `ON_ERROR` is `retry`, or `grant` for a new lease.
`TTL` is that of all leases, in seconds.
"""

import json
import os
import socket
import sys
import time
from binascii import b2a_base64
from threading import Thread

TTL_S = int(os.environ.get("TTL", "5"))
RENEWAL_S = 0.6


def encoded(text):
    return b2a_base64(text.encode(), newline=False).decode()


def results(path, **request):
    """Yield the JSON documents of a response."""
    host, _, port = os.environ["ETCDCTL_ENDPOINTS"].split(",")[0].rpartition(":")
    body = json.dumps(request)
    with socket.create_connection((host, int(port))) as link, link.makefile("rb") as file:
        link.sendall(
            f"POST /v3/{path} HTTP/1.1\r\nHost: etcd\r\nConnection: close\r\n"
            f"Content-Length: {len(body)}\r\n\r\n{body}".encode()
        )
        for document in (json.loads(line) for line in file if line.startswith(b"{")):
            if "error" in document:
                raise OSError(document["error"])
            yield document.get("result", document)
    raise OSError("the response has ended")


def call(path, **request):
    return next(results(path, **request))


def get(key):
    if not call("kv/range", key=encoded(key)).get("kvs"):
        raise OSError(f"{key} is missing")


def put(key, **more):
    call("kv/put", key=encoded(key), **more)


def mark(key):
    number = call("lease/grant", TTL=TTL_S)["ID"]
    put(key, lease=number)
    return number


def keep_alive(key, number):
    while True:
        try:
            if not call("lease/keepalive", ID=number).get("TTL"):
                return
        except OSError:
            if os.environ.get("ON_ERROR") == "grant":
                number = mark(key)
            elif os.environ.get("ON_ERROR") != "retry":
                raise
        time.sleep(RENEWAL_S)


def lease(key):
    Thread(target=keep_alive, args=[key, mark(key)], daemon=True).start()


def watch(key):
    responses = results("watch", create_request={"key": encoded(key)})
    next(responses)
    Thread(target=list, args=[responses], daemon=True).start()


COMMANDS = {
    "put": put,
    "get": get,
    "at": lambda revision: call("kv/range", key=encoded("any"), revision=revision),
    "lease": lease,
    "renew": lambda key: call("lease/keepalive", ID=mark(key)),
    "watch": watch,
}


def perform(commands):
    for name, _, key in (each.partition(":") for each in commands):
        COMMANDS[name](key)


def respond(line):
    try:
        perform(line.split()[1].removeprefix("/").split(","))
    except OSError as error:
        sys.stderr.write(f"{line.split()[1]} {error}\n")
        if os.environ.get("ON_ERROR") == "exit":
            sys.exit(3)
        return "500 Failed"
    return "200 OK"


def serve(port):
    with socket.create_server(("127.0.0.1", port)) as server:
        while True:
            with server.accept()[0] as link:
                if line := link.recv(4_096).decode():
                    link.sendall(f"HTTP/1.0 {respond(line)}\r\n\r\n".encode())


if __name__ == "__main__":
    if sys.argv[1] == "--serve":
        perform(sys.argv[3:])
        serve(int(sys.argv[2]))
    else:
        perform(sys.argv[1:])
