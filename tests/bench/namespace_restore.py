"""Measures the plan of `conclave kv restore --namespace` and `--kind` among many objects.

    python -m tests.bench.namespace_restore [--objects N] [--etcd PATH]

Each run loads one node with objects of about 1.5 KiB: Deployments, each with a ReplicaSet, five
Pods, a Service, a Secret and a ConfigMap. It deletes one namespace, which has 1 % of them or all of
them. The plan is made from the history, and after a compaction from the backups. Those have all
objects as recorded changes, which is their slowest form. The same is done for a deleted
CustomResourceDefinition with 500 objects, each of which owns a Secret.

The memory is the sum of the peaks of the command and its worker. The CPU time is theirs, and in
brackets that of the member. The time limit applies to the smaller namespace.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import suppress
from itertools import chain, islice
from pathlib import Path

import psutil

from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from conclave.tools.terminal.view.table import columns
from tests.support.live_cluster import DEADLINE_S, LiveCluster, running_cluster
from tests.support.stored_objects import DEFINITION, built_in, custom, namespace, service

SECONDS_MAX, BYTES_MAX = 10.0, 300e6
FAMILY = 10
TXN_KEYS = 128
WIDGETS = 500


def objects(count: int, own: int) -> Iterator[tuple[bytes, bytes]]:
    """The first `own` are in the namespace `shop`."""
    chance = random.Random(1)
    for number in range(count // FAMILY):
        space, name = "shop" if number < own // FAMILY else f"team-{number % 99}", f"app-{number}"
        family = [("Deployment", name, None), ("ReplicaSet", name, ("Deployment", name))]
        family += [("Pod", f"{name}-{pod}", ("ReplicaSet", name)) for pod in range(5)]
        for kind, own_name, owner in (*family, ("Secret", name, None), ("ConfigMap", name, None)):
            annotation = "note", chance.randbytes(750).hex()
            yield built_in(kind, space, own_name, owner=owner, annotation=annotation)
        yield service(space, name, f"10.0.{number // 256}.{number % 256}")


def widgets() -> Iterator[tuple[bytes, bytes]]:
    """The definition is first, so that its deletion is too."""
    yield DEFINITION
    for number in range(WIDGETS):
        yield custom("team-1", f"w{number}")
        yield built_in("Secret", "team-1", f"w{number}", owner=("Widget", f"w{number}"))


def write(client: EtcdClient, operations: Iterator[rpc.RequestOp]) -> None:
    while some := list(islice(operations, TXN_KEYS)):
        client.txn(rpc.TxnRequest(success=some))


def put(client: EtcdClient, pairs: Iterator[tuple[bytes, bytes]]) -> None:
    write(client, (rpc.RequestOp(request_put=rpc.PutRequest(key=k, value=v)) for k, v in pairs))


def peak_bytes(process: psutil.Process) -> int:
    status = Path(f"/proc/{process.pid}/status").read_text()
    return 1024 * int(status.partition("VmHWM:")[2].split()[0])


def measure(cluster: LiveCluster, option: str, created: int) -> tuple[float, float, float, int]:
    """The seconds of a plan, its CPU time, that of the member, and its memory."""
    supervisor = psutil.Process(cluster.status()["supervisor"]["pid"])
    known, member = set(supervisor.children(recursive=True)), psutil.Process(cluster.pid("n1"))
    peaks, cpu_s = dict[int, int](), dict[int, float]()
    began_s, member_s = time.perf_counter(), sum(member.cpu_times()[:2])
    words = ("kv", "restore", option, "--dry-run", "--json", "-c", cluster.name)
    with cluster.home.start(*words) as command:
        own_process = psutil.Process(command.pid)
        while command.poll() is None:
            for each in own_process, *({*supervisor.children(recursive=True)} - known):
                with suppress(OSError, IndexError, psutil.Error):
                    peaks[each.pid], cpu_s[each.pid] = peak_bytes(each), sum(each.cpu_times()[:2])
            time.sleep(0.1)
        output, errors = command.communicate()
    seconds, member_s = time.perf_counter() - began_s, sum(member.cpu_times()[:2]) - member_s
    assert command.returncode == 0, errors
    assert json.loads(output)["created"] == created, output
    return seconds, sum(cpu_s.values()), member_s, sum(peaks.values())


def run(cluster: LiveCluster, count: int, own: int) -> Iterator[tuple[str, tuple[float, ...]]]:
    with EtcdClient([cluster.endpoint(cluster.leader)], timeout_s=DEADLINE_S) as client:
        put(client, iter([namespace("shop")]))
        put(client, objects(count, own))
        put(client, iter([namespace("shop", deleting=True)]))
        put(client, chain([namespace("team-1")], widgets()))
        keys = [*(key for key, _ in objects(own, own)), namespace("shop")[0]]
        keys += (key for key, _ in widgets())
        deletions = (rpc.DeleteRangeRequest(key=key) for key in keys)
        write(client, (rpc.RequestOp(request_delete_range=each) for each in deletions))
        while not cluster.client.call("snapshot.flush")["saved"]:
            pass
        for source in "history", "backups":
            yield f"--namespace, {source}", measure(cluster, "--namespace=shop", own + 1)
            if own < count:
                kind = measure(cluster, "--kind=widgets.example.com", 2 * WIDGETS + 1)
                yield f"--kind, {source}", kind
            if source == "history":
                client.compact(client.status().header.revision, physical=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--objects", type=int, default=100_000)
    parser.add_argument("--etcd", type=os.path.abspath)
    options = parser.parse_args()
    engine = ("--engine", "etcd", "--etcd", options.etcd) if options.etcd else ()
    table, is_over = [["in the namespace", "plan", "time", "CPU time", "memory"]], False
    for own in options.objects // 100, options.objects:
        with tempfile.TemporaryDirectory() as directory:
            backups = ("--backup-every", "1h", "--backup-to", f"{directory}/backups")
            with running_cluster(Path(directory), "bench", 1, *engine, *backups) as cluster:
                for source, (seconds, cpu_s, member_s, size) in run(cluster, options.objects, own):
                    costs = f"{seconds:.1f} s", f"{cpu_s:.1f} s ({member_s:.1f} s)"
                    table.append([str(own), source, *costs, f"{size / 1e6:.0f} MB"])
                    has_limit = own < options.objects and source.startswith("--namespace")
                    is_over |= size > BYTES_MAX or (has_limit and seconds > SECONDS_MAX)
    print("\n".join(columns(table)))
    sys.exit(f"A plan exceeds {SECONDS_MAX:g} s or {BYTES_MAX / 1e6:g} MB." if is_over else 0)


if __name__ == "__main__":
    main()
