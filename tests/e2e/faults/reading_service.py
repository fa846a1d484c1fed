"""A service for tests: reads through n2 without pause, over one gRPC connection and new HTTP ones.

It prints a line after each round, and ends at the first error.
"""

import os
import sys
from urllib.request import Request, urlopen

from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc

endpoint = os.environ["ETCDCTL_ENDPOINTS"].split(",")[1]
with EtcdClient([endpoint], timeout_s=600) as client:
    while True:
        client.range(rpc.RangeRequest(key=b"k"))
        urlopen(Request(f"http://{endpoint}/v3/kv/range", b'{"key": "aw=="}')).read()
        sys.stdout.write("read\n")
        sys.stdout.flush()
