"""An operator's shell for an etcd of several machines, which is connected as `prod`."""

import re
import time
from contextlib import contextmanager
from pathlib import Path

import pytest

from conclave.node.client.http import http_get
from tests.support.home import at_home
from tests.support.polling import pauses
from tests.support.staging import CLIENT_FILES, missing_rights

NEEDS_HOSTS = pytest.mark.skipif(bool(missing_rights()), reason=missing_rights() or "-")
MAINTAIN = Path(__file__).parents[2] / "docs/guide/examples/maintain.sh"
TLS = dict(zip(("cacert", "cert", "key"), (f"tls/{each}" for each in CLIENT_FILES), strict=True))
REQUESTS = re.compile(
    rb"^(?:grpc_server_started|promhttp_metric_handler_requests)_total\{.*\} (\S+)$", re.M
)


@contextmanager
def operator_of(staging, directory):
    """A home with etcdctl's variables. At the end, all members serve again."""
    try:
        with at_home(directory) as home:
            home.environment["CONCLAVE_CLUSTER"] = "prod"
            for name, file in TLS.items() if staging.tls else ():
                home.environment[f"ETCDCTL_{name.upper()}"] = str(staging.folder / file)
            yield home
    finally:
        for name in staging.names:
            staging.run(name, "resume" if staging.state(name) else "start")
            staging.run(name, "restore")
        staging.await_service()


def await_health(home, state, *reasons):
    """Wait for exactly these reasons, each as `member code`, and return the health."""
    for pause_s in pauses(60):
        health = home.client("prod").health()
        if (health["state"], reasons_of(health)) == (state, {*reasons}):
            return health
        time.sleep(pause_s)
    raise AssertionError(f"expected {state} {reasons}, found {health}")


def reasons_of(health):
    return {f"{each['member'] or 'cluster'} {each['code']}" for each in health["reasons"]}


def followers_of(staging):
    leader = staging.leader()
    return [name for name in staging.voters if name != leader]


def position_of(staging):
    """The revision and the length of the log."""
    with staging.client(staging.leader()) as client:
        status = client.status()
    return status.header.revision, status.raftIndex


def requests_at(staging, name):
    """The number of gRPC calls and readings of the metrics, as the member counts them."""
    _, page = http_get(staging.endpoint(name), "/metrics", staging.tls, 10)
    return sum(map(float, REQUESTS.findall(page)))
