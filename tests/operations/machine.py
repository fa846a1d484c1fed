"""The state machine. No rule depends on the cluster's state, so a seed always has the same steps.

`python -m tests.operations.machine SEED TIMEOUT_S ETCD` runs one sequence inside a sandbox.
"""

import sys
from collections.abc import Callable
from random import Random

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, get_state_machine_test, initialize, rule

from tests.operations import scenarios
from tests.operations.cluster import Cluster, Setup
from tests.operations.scenarios import Interruption, Operation
from tests.operations.shell import Shell, Violation

STEPS = 3
"""Between the first `up` and the final restart."""


def choice(*values: object) -> st.SearchStrategy:
    """A repeated value is more likely."""
    return st.sampled_from(values)


SETUPS = st.builds(
    Setup,
    engine=choice("conclave", "conclave", "etcd"),
    size=choice(1, 2, 3, 3, 3, 3, 3, 4),
    tls=choice("", "", "--tls", "--tls --client-cert-auth"),
    has_auth=choice(False, False, True),
    has_volume=choice(False, True, True),
)
NODES = choice(0, 1, 2, 3)
OF_MANY_STEPS = ("replace", "replace", "replace", "add", "remove", "wipe", "restore")
PERCENTS = choice(*range(100))
OPERATIONS = st.builds(Operation, choice(*scenarios.OPERATIONS, *OF_MANY_STEPS), NODES)
INTERRUPTIONS = st.builds(
    Interruption,
    choice("ctrl-c", "kill-command", "kill-supervisor", "kill-both"),
    PERCENTS,
)


class Operations(RuleBasedStateMachine):
    def __init__(self, shell: Shell, etcd: str) -> None:
        super().__init__()
        self.shell, self.etcd = shell, etcd

    def step(self, scenario: Callable[..., None], **arguments: object) -> None:
        self.shell.script.append(f"\n# {scenario.__name__.replace('_', ' ')}")
        scenario(self.cluster, **arguments)
        self.cluster.check()
        self.cluster.write()

    @initialize(setup=SETUPS)
    def create(self, setup):
        self.cluster = Cluster(self.shell, setup, self.etcd)
        self.cluster.create()

    @rule(operation=OPERATIONS, how=choice("ctrl-c", "kill-command"), percent=PERCENTS)
    def interrupt_command(self, operation, **drawn):
        self.step(scenarios.interrupt, operation=operation, interruption=Interruption(**drawn))

    @rule(
        operation=OPERATIONS,
        how=choice("kill-supervisor", "kill-both"),
        percent=PERCENTS,
    )
    def kill_supervisor(self, operation, **drawn):
        self.step(scenarios.interrupt, operation=operation, interruption=Interruption(**drawn))

    @rule(first=OPERATIONS, second=st.none() | OPERATIONS)
    def overlap(self, **drawn):
        self.step(scenarios.overlap, **drawn)

    @rule(operation=OPERATIONS, free_kib=choice(0, 0, 4, 16, 64))
    def fill_disk(self, **drawn):
        self.step(scenarios.fill_disk, **drawn)

    @rule(
        how=choice("lose_directory", "lose_database", "corrupt_database"),
        extent=choice("one", "one", "majority", "majority", "all"),
        first=NODES,
        is_stopped=st.booleans(),
        interruption=st.none() | INTERRUPTIONS,
    )
    def damage_disks(self, **drawn):
        self.step(scenarios.damage_disks, **drawn)

    @rule(scenario=choice(scenarios.operate, scenarios.upgrade, None), operation=OPERATIONS)
    def maintain(self, scenario, operation):
        if scenario:
            self.step(scenario, operation=operation)
        else:
            self.step(scenarios.boot_without_data)


def drive(machine: Operations, seed: int) -> None:
    """Run exactly one example. Hypothesis's own loop would repeat and shrink a failed one."""
    limits = settings(stateful_step_count=1 + STEPS, deadline=None, database=None)
    test = get_state_machine_test(lambda: machine, settings=limits, _min_steps=1 + STEPS)
    consumed = test.hypothesis.fuzz_one_input(Random(seed).randbytes(4096))
    assert consumed is not None, "Hypothesis has rejected the example"
    machine.step(scenarios.restart)


def main(seed: str, timeout_s: str, etcd: str) -> int:
    """Print the sequence as a script, with the violation at its end."""
    shell = Shell(int(timeout_s))
    try:
        drive(Operations(shell, etcd), int(seed))
    except Violation as violation:
        shell.script += [f"# {line}" for line in f"FAILED: {violation}".splitlines()]
        return 1
    finally:
        sys.stdout.write("\n".join(shell.script) + "\n")
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
