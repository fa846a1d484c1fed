"""Runs one sequence inside a sandbox: `python -m tests.operations.machine SEED TIMEOUT_S ETCD`."""

import sys

from tests.operations.cluster import Cluster
from tests.operations.plan import Plan, plan_of
from tests.operations.shell import Shell, Violation


def follow(plan: Plan, shell: Shell, etcd: str) -> None:
    cluster = Cluster(shell, plan.setup, etcd)
    cluster.begin()
    for step in plan.steps:
        shell.script.append(f"\n# {step.name}")
        step.act(cluster)
        cluster.check()
        if step.saves_backup:
            cluster.back_up()
        cluster.write()


def main(seed: str, timeout_s: str, etcd: str) -> int:
    """Print the sequence as a script, with each violation at its place."""
    shell = Shell(int(timeout_s))
    try:
        follow(plan_of(int(seed)), shell, etcd)
    except Violation as violation:
        shell.report(str(violation))
    finally:
        sys.stdout.write("\n".join(shell.script) + "\n")
    return 1 if shell.findings else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
