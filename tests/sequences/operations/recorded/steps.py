"""Draws and performs a sequence of failures, restarts and restores beside scheduled backups."""

import os
from contextlib import ExitStack, contextmanager

from tests.sequences.operations.plan import Dice
from tests.sequences.operations.recorded.cluster import Cluster, Setup
from tests.sequences.operations.shell import WORK, Shell, Violation
from tests.support.ports import PORTS
from tests.support.s3_server import S3Server, running_s3

STEPS = 4


def follow(seed: int, shell: Shell, etcd: str) -> None:
    dice = Dice(seed)
    setup = Setup(
        engine=dice.pick("conclave", "conclave", "etcd", "connected"),
        size=dice.pick(1, 3),
        is_remote=dice.chance(40),
        is_encrypted=dice.chance(40),
        every=dice.pick("2s", "1h"),
        keep=dice.pick("auto", "auto", "3"),
    )
    kinds = dice.choices(CONNECTED if setup.engine == "connected" else LOCAL, k=STEPS)
    cluster = Cluster(shell, setup, dice, etcd)
    with ExitStack() as stack:
        server = prepare_destination(seed, setup, shell, stack)
        if setup.engine == "connected":
            shell.export("CONCLAVE_CLUSTER", "prod")
            search = f"PATH={os.path.dirname(etcd)}:$PATH " * bool(etcd)
            shell.require(f'SCHEME=http; {search}start_member 1 --initial-cluster "$(peers 1)"')
            cluster.request(lambda client: client.leases())
        cluster.start()
        cluster.await_saved()
        for kind in kinds:
            shell.script.append(f"\n# {kind.__name__.replace('_', ' ')}")
            cluster.write()
            kind(cluster, server)
            cluster.write()
            cluster.check()
        shell.require(f"conclave snapshot verify{cluster.identity}")


def prepare_destination(seed: int, setup: Setup, shell: Shell, stack: ExitStack) -> S3Server | None:
    if setup.is_encrypted:
        shell.require("age-keygen -pq=false -o key.txt")
    if not setup.is_remote:
        return None
    # The names of its sockets in /tmp have the ports.
    server = stack.enter_context(running_s3(WORK / "s3", PORTS[seed % len(PORTS)]))
    for name, value in server.environment.items():
        shell.export(name, value)
    return server


@contextmanager
def absent(cluster: Cluster, server: S3Server | None):
    if server is None:
        cluster.shell.require("mount_read_only backups")
        yield
        cluster.shell.require("mount_writable backups")
    elif cluster.dice.chance(50):
        cluster.shell.script.append("# the S3 server is paused")
        with server.paused():
            yield
    else:
        cluster.shell.script.append("# the S3 server is killed, and started again")
        server.stop()
        yield
        server.start()


def fail_destination(cluster: Cluster, server: S3Server | None) -> None:
    """The recorder keeps the changes through a compaction, and else the history through a kill."""
    with absent(cluster, server):
        cluster.write()
        if cluster.dice.chance(50):
            cluster.shell.require("sleep 1")  # the watch has to be ahead of the compaction
            cluster.compact()
        else:
            cluster.kill_supervisor()
            cluster.shell.require("conclave up -q")
        cluster.write()


def restart(cluster: Cluster, _: object) -> None:
    if cluster.dice.chance(50):
        cluster.kill_supervisor()
    else:
        cluster.shell.require("conclave down -q")
    cluster.shell.require("conclave up -q")


def fail_member(cluster: Cluster, _: object) -> None:
    fault, remedy = cluster.dice.pick(("kill leader", "start down"), ("pause leader", "resume all"))
    cluster.shell.require(f"conclave {fault} -q")
    if cluster.setup.size > 1:
        cluster.write()
    cluster.shell.require(f"conclave {remedy} -q && conclave wait healthy -q")


def disconnect(cluster: Cluster, _: object) -> None:
    cluster.shell.require("conclave down -q")
    first = cluster.record.revision
    cluster.write()
    if cluster.dice.chance(50):
        cluster.compact()
        cluster.unsaved |= {*range(first + 1, cluster.record.revision)}
    cluster.shell.require("conclave up -q")
    cluster.await_saved()


def restore_moment(cluster: Cluster, _: object) -> None:
    cluster.await_saved()
    revisions = cluster.restorable()
    revision = cluster.dice.choice(revisions) if cluster.setup.keep == "auto" else revisions[-1]
    if cluster.dice.chance(30):
        cluster.shell.require("conclave down -q")
    source = f"{cluster.destination} --rev {revision}{cluster.identity}"
    cluster.shell.require(f"conclave snapshot restore {source} --yes -q")
    cluster.adopt(revision)
    cluster.await_saved()


def restore_keys(cluster: Cluster, _: object) -> None:
    """Take back the last writes, behind a compaction."""
    revision, wanted = cluster.record.revision, cluster.record.now
    cluster.write()
    cluster.await_saved()
    cluster.compact()
    command = f"conclave kv restore k --prefix --rev {revision}{cluster.identity} --yes -q"
    result = cluster.shell.run(command)
    if result.code and (cluster.setup.keep == "auto" and "no such key" not in result.output):
        raise Violation("kv restore does not reach behind a compaction")
    present = {name: (each.value, each.lease) for name, each in cluster.record.now.items()}
    writes = {
        name: (each.value, each.lease)
        for name, each in wanted.items()
        if name.startswith(b"k") and each.lease in {0, *cluster.live_leases} and not result.code
    }
    cluster.record.commit(
        {name: each for name, each in writes.items() if present.get(name) != each}
    )
    cluster.check_served()


def lose_host(cluster: Cluster, _: object) -> None:
    cluster.await_saved()
    before = cluster.record.revision, cluster.live_leases, cluster.users
    cluster.kill_supervisor()
    cluster.shell.require("sleep 1; rm -r disk/home/conclave")
    cluster.start(f"--from-snapshot {cluster.destination}{cluster.identity}")
    cluster.adopt(before[0])
    if (cluster.live_leases, cluster.users) != before[1:]:
        raise Violation("the new host has other leases or users")
    cluster.await_saved()


LOCAL = (
    fail_destination,
    fail_destination,
    restart,
    fail_member,
    restore_moment,
    restore_keys,
    lose_host,
)
CONNECTED = (fail_destination, restart, disconnect, disconnect, restore_keys)
