"""Compares three members of `conclave-etcd` with and without peer TLS.

    python -m tests.bench.peer_tls BENCHMARK [--pairs 5]

BENCHMARK is the program of the Go package go.etcd.io/etcd/v3/tools/benchmark. It puts at the
leaders of both clusters in turns. The CPU time includes the members' TLS processes.

Then handshakes with an RSA key of 4,096 bits flood a follower's peer port. Meanwhile one client
sends it linearizable reads, each of which is a round trip to the leader, like a heartbeat.
"""

from __future__ import annotations

import argparse
import multiprocessing
import re
import socket
import ssl
import subprocess
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from statistics import median, quantiles
from typing import NamedTuple

import psutil

from tests.support.dropin import Fixture, Seat, Trio, get

LOADS = ((1, 1_000), (100, 10_000))
"""Clients and requests."""
FLOOD_SECONDS = 5.0
FLOOD_CLIENTS = 200


class Result(NamedTuple):
    rate: float
    cpu_us: float


def cpu_seconds(trio: Trio) -> float:
    members = [psutil.Process(started.pid) for started in trio.started]
    processes = [*members, *(child for member in members for child in member.children())]
    return float(sum(sum(process.cpu_times()[:2]) for process in processes))


def put_rate(benchmark: str, trio: Trio, clients: int, requests: int) -> Result:
    command = [benchmark, f"--endpoints={trio.seats[trio.leader()].endpoint}", "put"]
    command += [f"--clients={clients}", f"--conns={clients}", f"--total={requests}"]
    command += ["--key-space-size=1000", "--val-size=256"]
    before = cpu_seconds(trio)
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    [rate] = re.findall(r"Requests/sec:\s+([\d.]+)", output)
    return Result(float(rate), (cpu_seconds(trio) - before) / requests * 1e6)


def flood(port: int) -> int:
    """Start handshakes without a certificate, and return how many the member has signed."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    until = time.monotonic() + FLOOD_SECONDS

    def repeat(_: int) -> int:
        signed = 0
        while time.monotonic() < until:
            with suppress(OSError), socket.create_connection(("127.0.0.1", port), 5) as plain:
                context.wrap_socket(plain).close()
                signed += 1
        return signed

    with ThreadPoolExecutor(FLOOD_CLIENTS) as threads:
        return sum(threads.map(repeat, range(FLOOD_CLIENTS)))


def round_trips(seat: Seat) -> str:
    times: list[float] = []
    with seat.client() as client:
        term, until = client.status().raftTerm, time.monotonic() + FLOOD_SECONDS
        while (began := time.monotonic()) < until:
            get(client, "absent")
            times.append((time.monotonic() - began) * 1000)
            time.sleep(0.005)
        elections = client.status().raftTerm - term
    return (
        f"p50 {median(times):.1f} ms, p99 {quantiles(times, n=100)[-1]:.1f} ms, "
        f"max {max(times):.1f} ms, {elections} elections"
    )


def tls_flags(directory: Path) -> list[str]:
    cert, key = directory / "peer.crt", directory / "peer.key"
    request = "openssl req -x509 -newkey rsa:4096 -nodes -subj /CN=peer -addext"
    arguments = ["subjectAltName=IP:127.0.0.1", "-out", str(cert), "-keyout", str(key)]
    subprocess.run([*request.split(), *arguments], capture_output=True, check=True)
    return [f"--peer-cert-file={cert}", f"--peer-key-file={key}", f"--peer-trusted-ca-file={cert}"]


def main(arguments: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser(
        prog="tests.bench.peer_tls",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("benchmark", help="etcd's benchmark program")
    parser.add_argument("--pairs", type=int, default=5, help="runs of each cluster per load")
    chosen = parser.parse_args(arguments)
    with ExitStack() as stack:

        def fixture() -> Fixture:
            directory = stack.enter_context(tempfile.TemporaryDirectory())
            return stack.enter_context(closing(Fixture(Path(directory))))

        plain, place = Trio(fixture()), fixture()
        secure = Trio(place, *tls_flags(place.directory), peers="https://127.0.0.1")
        for load in LOADS:
            pairs = [
                [put_rate(chosen.benchmark, trio, *load) for trio in (plain, secure)]
                for _ in range(chosen.pairs)
            ]
            ratios = [tls.rate / http.rate for http, tls in pairs]
            print(f"put, {load[0]} clients: ratio {median(ratios):.2f}", end=" ")
            print(f"({min(ratios):.2f} to {max(ratios):.2f})")
            for title, results in zip(("http", "https"), zip(*pairs, strict=True), strict=True):
                rate, cpu_us = map(median, zip(*results, strict=True))
                print(f"  {title:<6}{rate:>8,.0f}/s {cpu_us:>6,.0f} µs of CPU per put")
        follower = secure.seats[secure.leader() - 1]
        print(f"round trips, idle:  {round_trips(follower)}")
        with multiprocessing.get_context("spawn").Pool(1) as pool:
            pool.apply(int)  # waits for its start
            signed = pool.apply_async(flood, [int(follower.peer_url.rpartition(":")[2])])
            print(f"round trips, flood: {round_trips(follower)}; {signed.get()} handshakes")


if __name__ == "__main__":
    main()
