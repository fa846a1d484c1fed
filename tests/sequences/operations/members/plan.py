"""Draws the setup and the steps of a seed for the members of a connected cluster. Pure.

A step puts one member, its *subject*, into a state, and then runs a verb. The first steps of
consecutive seeds walk through all pairs of a verb and a state. The rest is random.
"""

from enum import StrEnum
from typing import NamedTuple

from tests.sequences.operations.plan import Dice


class Verb(StrEnum):
    START = "start"
    RESTART = "restart one"
    RESTART_ALL = "restart all"
    REPLACE = "replace"
    REPAIR = "repair"
    AUTO_REPAIR = "auto-repair"
    RECOVER = "recover"
    RESTORE = "restore"
    DEFRAG = "defrag"
    TRANSFER = "transfer"
    DRILL = "drill"


class State(StrEnum):
    RUNNING = "running"
    STOPPED = "stopped"
    EMPTY = "empty"
    WITHOUT_SNAP = "without member/snap"
    WITHOUT_WAL = "without its WAL"
    FORCED_RUNNING = "forced and running"
    FORCED_STOPPED = "forced and stopped"
    UNMOUNTED = "unmounted"
    DEAD = "on a dead machine"


class Source(StrEnum):
    """Where etcd gets its configuration."""

    FLAGS = "flags"
    VARIABLES = "variables"
    FILE = "file"


UP = (State.RUNNING, State.FORCED_RUNNING)
FORCED = (State.FORCED_RUNNING, State.FORCED_STOPPED)
LOST = (State.EMPTY, State.WITHOUT_SNAP, State.WITHOUT_WAL)
STOPPING = (Verb.RESTART, Verb.RESTART_ALL, Verb.REPLACE, Verb.RESTORE)
GIVING_STORES = (Verb.REPLACE, Verb.RECOVER, Verb.RESTORE)
PAIRS = len(Verb) * len(State)
"""The two numbers have no common factor, so this many consecutive seeds have each pair once."""


class Setup(NamedTuple):
    size: int
    source: Source
    has_preset: bool
    """Otherwise the target file has custom commands."""
    has_mounts: bool
    """Whether each data directory is a mount point."""
    has_wal_dir: bool
    is_grown: bool
    """Whether each member's --initial-cluster ends with itself, as kubeadm writes it."""
    is_restored: bool
    is_strict: bool
    """etcd's --strict-reconfig-check, which delays a change of members by up to 5 s."""
    is_rehearsed: bool
    """Whether the user tries `replace all --dry-run` on the healthy cluster, as the guide says."""
    forced_at_birth: int | None
    """The member whose first process has --force-new-cluster. etcd ignores it without a WAL."""

    @property
    def members(self) -> range:
        return range(1, self.size + 1)

    @property
    def quorum(self) -> int:
        return self.size // 2 + 1


class Step(NamedTuple):
    verb: Verb
    subject: int
    state: State
    others: dict[int, State]
    """The further members that do not run."""
    leads: bool
    """Whether the subject is the leader before it gets into its state."""
    variant: int
    """Chooses among equal ways to cause the state, or to run the verb."""
    dies_late: bool = False
    """Whether the subject's machine lives until the verb has stopped the member."""

    @property
    def states(self) -> dict[int, State]:
        return {self.subject: self.state} | self.others

    @property
    def name(self) -> str:
        states = ", ".join(f"m{n} is {state}" for n, state in self.states.items())
        return f"{self.verb}: {states}{', from its stop on' if self.dies_late else ''}"

    def count(self, *states: State) -> int:
        return sum(state in states for state in self.states.values())


class Plan(NamedTuple):
    setup: Setup
    steps: list[Step]


def plan_of(seed: int, has_static_pods: bool = False) -> Plan:
    """With static pods, a change of a member's flags restarts it."""
    dice = Dice(seed)
    verb, state = [*Verb][seed % len(Verb)], [*State][seed % len(State)]
    size, source = dice.pick(3, 3, 3, 5), dice.choice([*Source])
    is_grown = dice.chance(40)
    first = draw_step(dice, verb, state, size, is_grown)
    # A lost quorum is a reason to refuse, and would hide what the verb does in the state. So every
    # other round of the pairs has no further fault.
    is_plain = seed // PAIRS % 2 == 0
    if is_plain and verb != Verb.RECOVER:
        first = first._replace(others={})
    elif state == State.DEAD and verb in STOPPING:
        first = first._replace(others={}, dies_late=True)
    # Custom commands show a configuration only through the running process.
    has_preset = dice.chance(70) or state == State.FORCED_STOPPED
    is_forced_at_birth = dice.chance(30) or (source != Source.FILE and not has_preset)
    is_forced_at_birth |= has_static_pods and source == Source.FLAGS
    is_forced_at_birth &= state == State.FORCED_RUNNING
    # After a restore, the WAL lacks the keys, so only the database has them.
    is_restored = dice.chance(75 if state == State.WITHOUT_SNAP else 20)
    steps = [first]
    if dice.chance(25) and verb != Verb.AUTO_REPAIR and not is_forced_at_birth:
        verbs = [each for each in Verb if each != Verb.AUTO_REPAIR]
        states = [each for each in State if each not in FORCED]
        states += [State.FORCED_STOPPED] if has_preset else []
        steps.append(draw_step(dice, dice.choice(verbs), dice.choice(states), size, is_grown))
    needs_mounts = any(step.state == State.UNMOUNTED for step in steps)
    # For these verbs, --wal-dir is another reason to refuse.
    avoids_wal_dir = verb in GIVING_STORES and (is_plain or first.dies_late)
    setup = Setup(
        size=size,
        source=source,
        has_preset=has_preset,
        has_mounts=dice.chance(20) or needs_mounts,
        has_wal_dir=dice.chance(15) and not avoids_wal_dir,
        is_grown=is_grown,
        is_restored=is_restored and not is_forced_at_birth,
        is_strict=dice.chance(40) and not is_grown,
        is_rehearsed=dice.chance(30),
        forced_at_birth=first.subject if is_forced_at_birth else None,
    )
    return Plan(setup, steps)


def draw_step(dice: Dice, verb: Verb, state: State, size: int, is_grown: bool) -> Step:
    # Without its data, the first member of a grown cluster founds one alone.
    subject = 1 if is_grown and dice.chance(70) else dice.randint(1, size)
    others = dice.sample([n for n in range(1, size + 1) if n != subject], size - 1)
    if verb == Verb.RECOVER:
        lost = size // 2 + (state not in LOST)
        down = dict.fromkeys(others[: dice.pick(lost, lost, lost, lost - 1)], State.EMPTY)
    elif verb == Verb.DRILL:
        down = {}
    else:
        down = dict.fromkeys(others[: dice.pick(*[0] * 3, *[1] * 3, 2, size, size)], State.STOPPED)
    return Step(verb, subject, state, down, leads=dice.chance(35), variant=dice.randrange(4))
