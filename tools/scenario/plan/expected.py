"""Tracks what is certain about a cluster between the steps of a drill that has not run yet. Pure.

After `kill leader`, one node is down, but its name is not known. So the count of such nodes is
kept beside the known names. A step whose effect is not known, such as `exec`, resets both.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from random import Random

from conclave.cluster.management.condition import LIVE_WORDS, NODE
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.names import NODE_NAME
from conclave.cluster.model.quorum import quorum_of
from conclave.cluster.model.selector import SINGULAR, Candidate, resolve
from conclave.cluster.model.state import State
from conclave.tools.scenario.plan.step import COMPACTED, NEW_LEADER, Heal, Resume, Wait
from conclave.wording import counted

TOLERANT_SIZE = 3
"""The smallest cluster that can elect a leader while one member is down."""
HEAL_HINT = "add a 'heal' step before the wait, or 'for' to the partition"
NEEDS_LEADER = frozenset({NEW_LEADER, "leader", "ready", "healthy", "converged"})


@dataclass(slots=True)
class ExpectedState:
    """The facts about the cluster that are certain before a step. Each `…_since` is the path of a
    step; "" = that is not so."""

    names: list[str]
    services: Collection[str] = ()
    """Names of services, which steps take like those of nodes."""
    members_change: bool = False
    """Whether members were added or removed, so that the names are not certain."""
    is_known: bool = True
    """False = some nodes do not vote, or a parallel branch may start nodes."""
    down: dict[str, str] = field(default_factory=dict)
    """Node → the step that ended or paused it."""
    down_min: int = 0
    """At least so many nodes are down or paused; len(down) <= down_min <= len(names)."""
    down_since: str = ""
    may_be_paused: bool = False
    paused_since: str = ""
    split_since: str = ""
    """A partition leaves no group a majority."""
    cut_since: str = ""
    """A partition separates some nodes from the others."""
    may_be_down: bool = False
    has_writes: bool = False
    """The load writes, so a node that is cut off falls behind."""
    has_compacted: bool = False

    def candidates(self, leader: int = 0) -> list[Candidate]:
        """Return candidates with which selectors can be parsed: all run, and one leads."""
        return [
            Candidate(name, State.RUNNING, leads=number == leader)
            for number, name in enumerate(self.names)
        ]

    def all_may_run(self) -> None:
        """Forget which nodes were down. Some may still be paused."""
        self.down, self.down_min, self.down_since, self.paused_since = {}, 0, "", ""

    def forget_faults(self) -> None:
        """Note a step that may have repaired anything."""
        self.all_may_run()
        self.split_since = self.cut_since = ""
        self.may_be_down = True

    def repair(self, step: Resume | Heal) -> None:
        """Note a step that resumes nodes, and starts none."""
        if self.may_be_paused:
            self.all_may_run()
        if step in (Resume(), Heal()):
            self.may_be_paused = False
        if isinstance(step, Heal):
            self.split_since = self.cut_since = ""

    def bring_back(self, names: Collection[str]) -> None:
        """Note that these nodes may run again."""
        could_be_down = len(self.down.keys() & names) + self.down_min - len(self.down)
        self.down_min -= min(len(names), could_be_down)
        self.down = {name: path for name, path in self.down.items() if name not in names}
        self.paused_since = ""

    def take_down(self, words: Iterable[str], path: str, *, pauses: bool, adds: bool) -> None:
        """Note that the nodes of some selectors are down until another step brings them back.

        Args:
            adds: the step fails unless it changes a node.
        """
        own = [word for word in words if word not in self.services]
        if self.members_change:
            own = [word for word in own if word in self.names]
        fewest = min(len(self._matches(own, leader)) for leader in range(len(self.names)))
        named = self.names if "all" in own else [word for word in own if word in self.names]
        # A kill also changes a paused node, which is counted already.
        is_one = len(own) == 1 and (own[0] in SINGULAR or own == named)
        is_further = adds and is_one and (pauses or not self.may_be_paused)
        self.down = dict.fromkeys(named, path) | self.down
        count = max(self.down_min + is_further, fewest, len(self.down))
        self.down_min = min(count, len(self.names))
        if fewest:
            self.down_since, self.paused_since = path, path if pauses else ""
        self.may_be_paused |= pauses

    def _matches(self, words: Iterable[str], leader: int) -> set[str]:
        """Random selectors make the same choice here, because they may do so in a run."""
        nodes = self.candidates(leader)
        return {name for word in words for name in resolve(word, nodes, Random(0))}  # noqa: S311

    def check_wait(self, step: Wait) -> None:
        """Refuse a wait that cannot end.

        Raises:
            BadRequest: with the step that prevents it.
        """
        until = step.until.strip()
        if step.for_ms > step.timeout_ms:
            raise BadRequest("'for' is longer than 'timeout'", hint="set a longer 'timeout'")
        if self.members_change or not self.is_known:
            return
        if until in NEEDS_LEADER:
            self._check_quorum()
        repair = "add a 'start' or 'resume' step before the wait"
        if until == "healthy" and self.down_min:
            raise BadRequest(f"a node has been down since {self.down_since}", hint=repair)
        if until == "converged" and self.paused_since:
            raise BadRequest(f"a node has been paused since {self.paused_since}", hint=repair)
        falls_behind = self.has_writes and not self.may_be_down  # a dead node does not count
        if self.cut_since and (until == "healthy" or (until == "converged" and falls_behind)):
            raise BadRequest(f"a node has been cut off since {self.cut_since}", hint=HEAL_HINT)
        if until == COMPACTED and not self.has_compacted:
            raise BadRequest("no earlier step compacts", hint="add a 'compact' step before it")
        if found := NODE.fullmatch(until):
            *_, name, state = found.groups()
            if NODE_NAME.fullmatch(name) and name not in self.names:
                raise BadRequest(f"no node matches {name!r}")
            if name in self.down and state in LIVE_WORDS - {State.PAUSED.value}:
                raise BadRequest(f"{name} has been down since {self.down[name]}", hint=repair)

    def _check_quorum(self) -> None:
        size = len(self.names)
        if self.split_since:
            raise BadRequest(
                f"no leader can be elected: {self.split_since} leaves no group a quorum",
                hint=HEAL_HINT,
            )
        if size - self.down_min < quorum_of(size):
            raise BadRequest(
                f"no leader can be elected without a quorum: {self.down_since} leaves "
                f"{size - self.down_min} of {counted(size, 'node')} running",
                hint="add a 'start' or 'resume' step before the wait, or wait for no-leader"
                if size >= TOLERANT_SIZE
                else Hint("use three or more nodes: ", command("up", 3, c="another-name")),
            )
