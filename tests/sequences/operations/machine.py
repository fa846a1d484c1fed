"""Runs one sequence inside a sandbox.

python -m tests.sequences.operations.machine SUITE SEED TIMEOUT_S ETCD

SUITE is own, connected, backups, times, members or site.
"""

import signal
import sys

from tests.sequences.operations.cluster import Cluster
from tests.sequences.operations.connected import steps
from tests.sequences.operations.members import steps as members
from tests.sequences.operations.plan import plan_of
from tests.sequences.operations.recorded import steps as recorded
from tests.sequences.operations.shell import Shell, Violation
from tests.sequences.operations.times import steps as times
from tests.site import members as site

TIMEOUTS_MAX = 30
"""A sequence may take this many times as long as one command or state."""


def follow(seed: int, shell: Shell, etcd: str) -> None:
    plan = plan_of(seed)
    cluster = Cluster(shell, plan.setup, etcd)
    cluster.begin()
    for step in plan.steps:
        shell.script.append(f"\n# {step.name}")
        step.act(cluster)
        cluster.check()
        if step.saves_backup:
            cluster.back_up()
        cluster.write()


KINDS = {
    "own": follow,
    "connected": steps.follow,
    "backups": recorded.follow,
    "times": times.follow,
    "members": members.follow,
    "site": site.follow,
}


def give_up(*_: object) -> None:
    raise Violation("the sequence takes too long")


def main(kind: str, seed: str, timeout_s: str, etcd: str) -> int:
    """Print the sequence as a script, with each violation at its place."""
    shell = Shell(int(timeout_s))
    signal.signal(signal.SIGALRM, give_up)
    signal.alarm(TIMEOUTS_MAX * shell.timeout_s)
    try:
        KINDS[kind](int(seed), shell, etcd)
    except Violation as violation:
        shell.report(str(violation))
    finally:
        sys.stdout.write("\n".join(shell.script) + "\n")
    return 1 if shell.findings else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
