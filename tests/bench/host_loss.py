"""Kills all processes of a cluster at random moments, and restores it from S3 in an empty home.

    python -m tests.bench.host_loss [--rounds 20] [--lag-s 10] [--etcd PATH]

It needs `weed`, and the Kubernetes programs. A kube-apiserver and a writer use the cluster, and
each round goes on from the restored data. A round fails if the restored keys differ from the old
ones at their revision, or if it has lost a write that is older than the lag and one second.

In the middle of each round, the access key is rotated: in turn through a file, and through the next
`up`. All objects of the earlier rounds are archived then.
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
from typing import Any
from unittest.mock import patch

from conclave.atomic_file import replacing
from conclave.cluster.backups.destination.interface import destination_at
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc
from tests.support.conclave_process import ConclaveHome
from tests.support.control_plane import SEARCH_PATH
from tests.support.host_loss import everything, front_of, lose_host
from tests.support.no_cloud import isolate
from tests.support.polling import until
from tests.support.s3_server import ACCESS_KEY, BUCKET, SECRET_KEY, S3Server, running_s3

URL = f"s3://{BUCKET}/prod"
KEY_VARIABLES = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SHARED_CREDENTIALS_FILE")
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


class Store:
    """The bucket, and its present access key."""

    def __init__(self, server: S3Server, front: Any, rounds: int) -> None:
        self._server, self._front, self._key_id = server, front, ACCESS_KEY
        self._unused = [f"{ACCESS_KEY}{number}" for number in range(rounds)]
        server.stop()
        server.accept(ACCESS_KEY, *self._unused)
        server.start()
        self._earlier: set[str] = set()

    def give_key(self, home: ConclaveHome) -> None:
        home.environment["AWS_ENDPOINT_URL"] = self._front.endpoint
        if file := home.environment.get("AWS_SHARED_CREDENTIALS_FILE"):
            keys = f"aws_access_key_id = {self._key_id}\naws_secret_access_key = {SECRET_KEY}\n"
            with replacing(Path(file)) as new:
                new.write(f"[default]\n{keys}".encode())
        else:
            home.environment["AWS_ACCESS_KEY_ID"] = self._key_id
            home.environment["AWS_SECRET_ACCESS_KEY"] = SECRET_KEY

    def rotate_and_archive(self, home: ConclaveHome) -> None:
        """The supervisor has to save its changes with the new key."""
        old, self._key_id = self._key_id, self._unused.pop()
        self.give_key(home)
        if "AWS_ACCESS_KEY_ID" in home.environment:
            home.done("up")
        self._front.revoked.add(old)
        self._front.archived |= self._earlier
        until(lambda: home.client().call("snapshot.flush")["saved"], "the saved changes", 60)

    def end_round(self) -> None:
        with patch.dict(os.environ, self._server.environment):
            bucket = destination_at(URL)
            folders = ["", *(f"changes/{each}/" for each in bucket.folders("changes"))]
            self._earlier = {f"prod/{e}{name}" for e in folders for name in bucket.sizes(e[:-1])}


def new_home(place: Path, number: int) -> ConclaveHome:
    (directory := place / str(number)).mkdir()
    home = ConclaveHome(directory)
    home.environment = {k: v for k, v in home.environment.items() if k not in KEY_VARIABLES}
    home.environment["PATH"] = f"{os.environ['PATH']}:{SEARCH_PATH}"
    if number % 2:
        home.environment["AWS_SHARED_CREDENTIALS_FILE"] = str(directory / "credentials")
    return home


def run_round(
    old: ConclaveHome, new: ConclaveHome, store: Store, up: list[str], lag_s: float
) -> list[float]:
    """Returns the age of the oldest lost write, and the time of the restore."""
    old.done("kube", "up", "--fake-nodes", "1")
    acknowledged: list[tuple[float, int]] = []
    writer = Thread(target=write, args=(old.client().status()["endpoints"], acknowledged))
    writer.start()
    with old.start_shell(f"{{ {CHURN}; }} &>/dev/null") as churn:
        try:
            store.rotate_and_archive(old)
            time.sleep(random.uniform(1, 2 + 1.5 * lag_s))
            lost_s, data = time.monotonic(), old.directory / "lost"
            lose_host(old, keep_as=data)
        finally:
            churn.kill()
    writer.join()
    store.end_round()
    store.give_key(new)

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
    isolate(os.environ)
    up = ["up", "--ports", "auto", "--backup-every", "1h", "--backup-to", URL]
    up += ["--backup-lag", f"{options.lag_s}s"]
    up += ["--engine", "etcd", "--etcd", options.etcd] if options.etcd else []
    rounds = []
    with (
        tempfile.TemporaryDirectory() as place,
        running_s3(Path(place, "s3")) as server,
        front_of(server.endpoint) as front,
    ):
        store, homes = Store(server, front, options.rounds), [new_home(Path(place), 0)]
        store.give_key(homes[0])
        try:
            homes[0].done(*up)
            for number in range(1, options.rounds + 1):
                homes.append(new_home(Path(place), number))
                rounds.append(run_round(*homes, store, up, options.lag_s))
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
    print(f"{len(rounds)} rotated keys, {len(front.archived)} archived objects.")
    return int(max(ages) > options.lag_s + 1)


if __name__ == "__main__":
    sys.exit(main())
