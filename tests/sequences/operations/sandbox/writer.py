"""A client that writes little, but at the worst time: `writer.py DISK`, after `conclave env`.

It writes slowly while the disk keeps its free space, and at once when that space runs out. All its
writes together fit on each low disk of a sequence.
"""

import os
import shutil
import sys
import time
from contextlib import suppress

from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc
from conclave.transport.tls.files import ClientFiles

VALUE_BYTES = 4096
"""One page, so that each write needs more space."""
SLOW_WRITES, URGENT_WRITES = 20, 60
SLOW_PAUSE_S, POLL_S = 0.25, 0.001


def connect() -> EtcdClient:
    files = {key: os.environ.get(f"ETCDCTL_{key.upper()}", "") for key in ("cacert", "cert", "key")}
    client = EtcdClient(os.environ["ETCDCTL_ENDPOINTS"].split(","), tls=ClientFiles(**files))
    with suppress(ClientError):  # authentication may be off
        client.log_in("root", "secret")
    return client


def write(client: EtcdClient) -> None:
    with suppress(ClientError):  # a restore closes the connection
        client.put(rpc.PutRequest(key=b"writer", value=os.urandom(VALUE_BYTES)))


def main(disk: str) -> None:
    client, low_bytes = connect(), shutil.disk_usage(disk).free // 4
    slow, urgent, due = SLOW_WRITES, URGENT_WRITES, 0.0
    os.write(1, b"ready\n")
    while urgent:
        if shutil.disk_usage(disk).free < low_bytes:
            urgent -= 1
            write(client)
        elif slow and time.monotonic() > due:
            slow, due = slow - 1, time.monotonic() + SLOW_PAUSE_S
            write(client)
        else:
            time.sleep(POLL_S)
    time.sleep(3600)  # `with_writer` ends this process


if __name__ == "__main__":
    main(sys.argv[1])
