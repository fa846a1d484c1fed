"""Random disasters. A seed chooses the survivors, their lags, and an interruption of `recover`.

`make recoveries SEEDS=200` runs more seeds.
"""

import os
import signal
import time
from contextlib import suppress
from random import Random

import psutil
import pytest

from tests.support.polling import until
from tests.support.recovery import (
    conclave,
    files_of,
    keys,
    lose_disks,
    put,
    shape_of,
)

pytestmark = pytest.mark.e2e
MOMENTS = (
    "saved/.scratch-*/db",  # a store is read
    "saved/.scratch-*/n1",  # the new stores are built
    "saved/.operation",  # they are committed
    "removed/*/n*/db",  # an old store is set aside
    "saved/.bumped.json",  # all are in place
)


def write_with_lags(cluster, random):
    """Write while followers stop one by one. Returns the keys that each node has."""
    written, held = set(), {}
    for turn in range(1 + (cluster.size - 1) // 2):
        if turn and random.random() < 0.8:
            lagging = random.choice([name for name in cluster.followers if name not in held])
            cluster.client.kill([lagging])
            held[lagging] = set(written)
        new = [f"{turn}-{number}" for number in range(random.randint(1, 30))]
        put(cluster, *new)
        written.update(new)
        for name in set(cluster.names) - held.keys():
            cluster.contents(name)  # waits until the node has them
    return dict.fromkeys(cluster.names, written) | held


def interrupt(cluster, moment, how):
    command = cluster.home.start("-c", cluster.name, "recover", "--yes")
    while command.poll() is None:
        with suppress(FileNotFoundError):
            if any(cluster.data.glob(moment)):
                break
        time.sleep(0.001)
    supervisor = int((cluster.data / "supervisor.lock").read_text() or 0)
    command.send_signal(signal.SIGINT if how == "ctrl-c" else signal.SIGKILL)

    def kill_rest():
        left = [each for each in cluster.processes() if how == "all" or each.pid == supervisor]
        for process in left:
            with suppress(psutil.NoSuchProcess):
                process.kill()
        return not left

    if how in ("supervisor", "all"):
        until(kill_rest, "the killed processes have exited")
    assert "Traceback" not in command.communicate(timeout=60)[1]


@pytest.mark.parametrize("seed", range(int(os.environ.get("RECOVERY_SEEDS", 4))))
def test_second_command_completes_an_interrupted_recovery(fresh, seed):
    random = Random(seed)
    engine = "etcd" if seed % 4 == 3 else "conclave"
    cluster = fresh(random.choice([3, 4, 5, 5]), f"--engine={engine}", "--election-timeout=2s")
    data, shape, held = cluster.data, shape_of(cluster), write_with_lags(cluster, random)
    survivors = random.sample(cluster.names, random.randint(1, cluster.size // 2))
    lose_disks(cluster, *(name for name in cluster.names if name not in survivors))
    stopped = random.random() < 0.5
    if stopped:
        cluster.client.kill(survivors)
        cluster.down()
    before = files_of(data) if stopped else {}

    how = random.choice(["ctrl-c", "command", "supervisor", "all"])
    interrupt(cluster, MOMENTS[seed % len(MOMENTS)], how)
    if (data / "removed").exists() and not (data / "saved/.operation").exists():
        cluster.up()  # the kill came after the end of the recovery
    again = conclave(cluster, "recover", "--yes")

    assert again.returncode == 0, again.stdout + again.stderr
    cluster.client.wait("healthy")
    assert keys(cluster) == max((held[name] for name in survivors), key=len)
    assert shape_of(cluster) == shape
    cluster.assert_equal_contents()
    (place,) = data.glob("removed/*")
    assert {path.parent.name for path in place.glob("n*/db")} == set(survivors)
    assert files_of(place).items() >= before.items()
