"""Measures the cost of the check of accounts: a cluster with it, and one with `--share`, in turns.

    python -m tests.bench.connections [--pairs 15] [--etcd PATH] [--baseline CONCLAVE]

With `--baseline`, the second cluster is that of another `conclave` program, without `--share`.
"""

import argparse
import socket
import tempfile
import time
from contextlib import ExitStack, closing
from pathlib import Path
from statistics import median

from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from tests.support.conclave_process import ConclaveHome

TIMES = 500
READ = rpc.RangeRequest(key=b"k", serializable=True)


def new_grpc(endpoint):
    for _ in range(TIMES):
        with EtcdClient([endpoint]) as client:
            client.range(READ)


def new_http(endpoint):
    host, port = endpoint.split(":")
    for _ in range(TIMES):
        with socket.create_connection((host, int(port))) as connection:
            connection.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
            assert connection.recv(4096).startswith(b"HTTP/1.1 200")


def open_grpc(endpoint):
    with EtcdClient([endpoint]) as client:
        for _ in range(TIMES):
            client.range(READ)


WORK = {
    "a new gRPC connection and one read": new_grpc,
    "a new HTTP connection and `/version`": new_http,
    "a read on an open connection": open_grpc,
}


def start(stack, options, program=""):
    folder = stack.enter_context(tempfile.TemporaryDirectory())
    home = stack.enter_context(closing(ConclaveHome(Path(folder))))
    home.program = (program,) if program else home.program
    home.done("up", "1", "--ports=auto", *options)
    return home.document("status")["endpoints"][0]


def microseconds(work, endpoint):
    began = time.perf_counter()
    work(endpoint)
    return (time.perf_counter() - began) / TIMES * 1e6


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pairs", type=int, default=15)
    parser.add_argument("--etcd", help="use --engine etcd with this program")
    parser.add_argument("--baseline", default="")
    given = parser.parse_args()
    engine = ["--engine=etcd", f"--etcd={given.etcd}"] if given.etcd else []
    with ExitStack() as stack:
        checked = start(stack, engine)
        shared = start(stack, engine if given.baseline else [*engine, "--share"], given.baseline)
        for title, work in WORK.items():
            pairs = [
                (microseconds(work, checked), microseconds(work, shared))
                for _ in range(given.pairs)
            ]
            first, second = map(median, zip(*pairs, strict=True))
            ratio = median(with_check / without for with_check, without in pairs)
            print(f"| {title} | {first:.0f} µs | {second:.0f} µs | {ratio:.2f} |")


if __name__ == "__main__":
    main()
