"""The program of `one_run`. It puts a key at its start, and for each connection.

    python -I -S program.py PORT

It imports next to nothing, so that it starts in a few milliseconds.
"""

import os
import socket
import sys

BODY = b'{"key": "a2V5"}'
PUT = b"POST /v3/kv/put HTTP/1.1\r\nHost: etcd\r\nContent-Length: %d\r\n\r\n%b" % (len(BODY), BODY)


def put() -> None:
    """Put `key`, and wait for any response."""
    host, _, port = os.environ["ETCDCTL_ENDPOINTS"].rpartition(":")
    with socket.create_connection((host, int(port))) as etcd:
        etcd.sendall(PUT)
        etcd.recv(4_096)


def main() -> None:
    """Serve until the process is ended. A connection without data is a check of readiness."""
    put()
    server = socket.create_server(("127.0.0.1", int(sys.argv[1])))
    while True:
        with server.accept()[0] as client:
            if client.recv(1):
                put()


if __name__ == "__main__":
    main()
