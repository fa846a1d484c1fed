"""Kills all processes of a cluster at random moments, and restores it from S3 in an empty home.

    python -m tests.bench.host_loss [--rounds 20] [--lag-s 10] [--etcd PATH]

It needs `weed`, and the Kubernetes programs. A kube-apiserver and a writer use the cluster, and
each round goes on from the restored data. A round fails if the restored keys differ from the old
ones at their revision, or if it has lost a write that is older than the lag and one second.
"""

from __future__ import annotations

import argparse
import os
import random
import sys
import tempfile
import time
from contextlib import closing, suppress
from itertools import count
from pathlib import Path
from statistics import median
from threading import Thread

from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc
from tests.support.conclave_process import ConclaveHome
from tests.support.control_plane import SEARCH_PATH
from tests.support.host_loss import everything, lose_host
from tests.support.s3_server import BUCKET, running_s3

URL = f"s3://{BUCKET}/prod"
CHURN = """eval "$(conclave kube env)"; for n in $(seq 100); do
  kubectl create deployment app-$RANDOM --image app --replicas 2
  kubectl delete pods --all --wait=false
done"""


def write(endpoints: list[str], acknowledged: list[tuple[float, int]]) -> None:
    """Send transactions with leases until the cluster is gone, and note the time of each."""
    with suppress(ClientError), EtcdClient(endpoints) as client:
        for number in count():
            lease = client.lease_grant(2) if number % 50 == 0 else 0
            keys = (b"load/%d" % each for each in random.sample(range(2_000), 3))
            puts = [rpc.PutRequest(key=key, value=os.urandom(256), lease=lease) for key in keys]
            done = client.txn(rpc.TxnRequest(success=[rpc.RequestOp(request_put=e) for e in puts]))
            acknowledged.append((time.monotonic(), done.header.revision))


def new_home(directory: Path, environment: dict[str, str]) -> ConclaveHome:
    directory.mkdir()
    home = ConclaveHome(directory)
    home.environment |= environment | {"PATH": f"{os.environ['PATH']}:{SEARCH_PATH}"}
    return home


def run_round(old: ConclaveHome, new: ConclaveHome, up: list[str], lag_s: float) -> list[float]:
    """Returns the age of the oldest lost write, and the time of the restore."""
    old.done("kube", "up", "--fake-nodes", "1")
    acknowledged: list[tuple[float, int]] = []
    writer = Thread(target=write, args=(old.client().status()["endpoints"], acknowledged))
    writer.start()
    with old.start_shell(f"{{ {CHURN}; }} &>/dev/null") as churn:
        time.sleep(random.uniform(1, 2 + 1.5 * lag_s))
        lost_s, data = time.monotonic(), old.directory / "lost"
        lose_host(old, keep_as=data)
        churn.kill()
    writer.join()

    began_s = time.monotonic()
    revision = new.document(*up, "--from-snapshot", URL)["backup"]["revision"]
    took_s = time.monotonic() - began_s

    with EtcdClient(new.client().status()["endpoints"]) as client:
        restored = everything(client, first_revision(client))
    data.rename(old.environment["XDG_DATA_HOME"])
    old.done("up", "--backup-every", "0", "--ports", "auto")
    with EtcdClient(old.client().status()["endpoints"]) as client:
        assert restored == everything(client, revision), "the restored keys differ"
    assert any(each.key.startswith(b"/registry/") for each in restored)
    age_s = max((lost_s - at for at, each in acknowledged if each > revision), default=0.0)
    return [age_s, took_s, len(restored)]


def first_revision(client: EtcdClient) -> int:
    """That of a restored cluster, before any lease has expired."""
    request = rpc.WatchCreateRequest(key=b"any", start_revision=1)
    with closing(client.watch(request)) as responses:
        return next(each.compact_revision for each in responses if each.canceled)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=20)
    parser.add_argument("--lag-s", type=int, default=10)
    parser.add_argument("--etcd", type=os.path.abspath, help="use --engine etcd")
    options = parser.parse_args()
    up = ["up", "--ports", "auto", "--backup-every", "1h", "--backup-to", URL]
    up += ["--backup-lag", f"{options.lag_s}s"]
    up += ["--engine", "etcd", "--etcd", options.etcd] if options.etcd else []
    rounds = []
    with tempfile.TemporaryDirectory() as place, running_s3(Path(place, "s3")) as server:
        homes = [new_home(Path(place, "0"), server.environment)]
        try:
            homes[0].done(*up)
            for number in range(1, options.rounds + 1):
                homes.append(new_home(Path(place, str(number)), server.environment))
                rounds.append(run_round(*homes, up, options.lag_s))
                homes.pop(0).close()
                print(
                    "lost {:.2f} s, restored in {:.2f} s, {} keys".format(*rounds[-1]), flush=True
                )
        finally:
            for home in homes:
                home.close()
    ages, times, _ = zip(*rounds, strict=True)
    print(f"{len(rounds)} equal states. Lost: median {median(ages):.2f} s, max {max(ages):.2f} s.")
    print(f"Restore: median {median(times):.2f} s, max {max(times):.2f} s.")
    return int(max(ages) > options.lag_s + 1)


if __name__ == "__main__":
    sys.exit(main())
