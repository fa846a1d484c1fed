"""Decides whether a cluster needs a recovery, and whose data it keeps. Pure.

The *survivor* has the most up-to-date log: the highest last term, and then the highest last index
(Raft paper, §5.4.1). Its log has every committed entry that any other remaining log has.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

from conclave.cluster.model.hints import Hint, again, command
from conclave.cluster.model.quorum import quorum_of
from conclave.cluster.model.recovery import NodeData, RecoveryPlan
from conclave.cluster.model.state import LIVE, State
from conclave.cluster.resources.aside import TakenDisks, restore_command
from conclave.cluster.stores.contents.agreement import disputes, is_unchecked
from conclave.cluster.stores.formats.interface import Contents

READABLE: Final = frozenset({"intact", "unverified", "corrupt"})
VOTING: Final = frozenset({"intact", "corrupt", "empty"})
"""A node can start with such a store, and vote."""
CHOOSE: Final = (
    "to keep the data of one member, stop the others, rename the directory 'member' in their data "
    f"directories, and {again()}"
)


class NewestBackup(NamedTuple):
    """The newest state in the scheduled backups."""

    revision: int
    restore: Hint
    age: str
    """A sentence."""


@dataclass(frozen=True, slots=True)
class NodeFacts:
    """One node and its store."""

    name: str
    contents: Contents
    state: State = State.STOPPED
    learner: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Survey:
    """The observations about a cluster."""

    cluster: str
    nodes: Sequence[NodeFacts]
    directory: Path = Path()
    has_set_aside: bool = False
    taken_disks: TakenDisks | None = None
    running: bool = False
    """Its supervisor runs."""
    serving: bool = False
    has_faults: bool = False
    """Faults other than pauses are active."""
    external_voters: int = 0
    external_voters_up: int = 0
    external_members: int = 0
    """Members that conclave did not start. It cannot read their stores."""
    last_index: int = 0
    """The highest index that any member is known to have had."""
    leaving: frozenset[str] = frozenset()
    """The nodes of unfinished removals. If one of two voters has left, the other may not know
    that the removal was committed. After a restart, it then waits for a vote that never comes."""
    keeps_learners: bool = True
    """New stores of this engine can have learners."""
    are_copies: bool = False
    """The stores are copies from other machines."""
    backup: NewestBackup | None = None

    @property
    def stores(self) -> dict[str, Contents]:
        return {node.name: node.contents for node in self.nodes}


def choose(stores: Mapping[str, Contents]) -> str | None:
    """The name of the survivor; None = no store is readable.

    An unverified store is the last resort: it is taken only for writes that no intact one has. A
    corrupt store may have wrong values, so it is taken only if there is no other.
    """

    def position(name: str) -> tuple[int, int]:
        return stores[name].term, stores[name].index

    def best(condition: str) -> str | None:
        names = (name for name, each in stores.items() if each.condition == condition)
        return max(names, key=position, default=None)

    intact, unverified = best("intact"), best("unverified")
    if intact and unverified and position(unverified) > position(intact):
        digest = stores[intact].digest
        return intact if digest and digest == stores[unverified].digest else unverified
    return intact or unverified or best("corrupt")


def plan(survey: Survey) -> RecoveryPlan:
    """Decide what `conclave recover` does."""
    voters = [node for node in survey.nodes if not node.learner]
    total = len(voters) + survey.external_voters
    able = sum(node.contents.condition in VOTING for node in voters) + survey.external_voters_up
    reason = f"{able} of {total} voters can still vote, and a quorum is {quorum_of(total)}"
    needed = able < quorum_of(total)
    conditions = {node.contents.condition for node in survey.nodes}
    if not needed and "corrupt" in conditions and "intact" not in conditions:
        needed, reason = True, "no store is intact, so no node can be replaced"
    staying = total - sum(node.name in survey.leaving for node in voters)
    if not (needed or survey.running) and survey.leaving and staying == 1:
        needed, reason = True, "a removal was interrupted, and the last voter may not know of it"
    survivor = choose(survey.stores) if needed else None
    instead: list[Hint] = []
    warnings: list[str] = []
    why = _why(survey.stores, survivor) if survivor else ""
    if survivor and survey.are_copies and (texts := [*disputes(survey.stores, survivor)]):
        survivor, why = None, texts[0]
        instead, warnings = _restore_of_backup(survey)
        warnings.append(CHOOSE)
    elif survivor:
        warnings = [*_losses(survey, survivor), *member_changes(survey)]
    elif needed:
        if place := _other_data(survey):
            instead = [command("snapshot.restore", str(place))]
        else:
            instead, warnings = _restore_of_backup(survey)
        if survey.taken_disks:
            warnings += _other_sources(survey)
        elif survey.has_set_aside:
            doctor = command("doctor").on(survey.cluster)
            warnings.append(f"without a backup, restore the older data that {doctor} lists")
    else:
        instead = list(_repairs(survey))
        intact = choose(survey.stores)
        warnings = list(disputes(survey.stores, intact)) if intact else []
    return {
        "needed": needed,
        "reason": reason,
        "serving": survey.serving,
        "nodes": [_row(node) for node in survey.nodes],
        "survivor": survivor,
        "why": why,
        "warnings": warnings,
        "instead": [str(each.on(survey.cluster)) for each in instead],
    }


def _restore_of_backup(survey: Survey) -> tuple[list[Hint], list[str]]:
    """The commands and the warnings of a plan. Scripts run its commands, so the age of the backup
    is a warning and not a comment."""
    if survey.backup is None:
        return [command("snapshot.restore", "FILE")], []
    return [survey.backup.restore], [survey.backup.age]


def member_changes(survey: Survey) -> Iterator[str]:
    """Warn of each difference between the old members and those of new stores."""
    if survey.external_members:
        yield (
            f"the members that conclave did not start ({survey.external_members}) leave the "
            "cluster, and their data is not read"
        )
    for node in survey.nodes:
        if node.learner and not survey.keeps_learners:
            yield f"the learner {node.name} becomes a voter, because etcdutl restores no learners"


def doubt(name: str, contents: Contents) -> Iterator[str]:
    """Warn if the chosen store is not intact."""
    if contents.condition == "unverified":
        yield f"{name} is the last resort, and may lack its latest writes: {contents.detail}"
    elif contents.condition == "corrupt":
        yield f"{name} is the last resort, and may have wrong values: {contents.detail}"


def _other_data(survey: Survey) -> Path | None:
    """The directory of the taken disks, or else of the newest foreign store."""
    voters = [node.name for node in survey.nodes if not node.learner]
    if survey.taken_disks and survey.taken_disks.has_every_write(voters):
        return survey.taken_disks.place
    return None if survey.are_copies else _newest_foreign(survey)


def _newest_foreign(survey: Survey) -> Path | None:
    foreign = [node for node in survey.nodes if node.contents.condition == "foreign"]
    newest = max(foreign, key=lambda node: (node.contents.term, node.contents.index), default=None)
    return survey.directory / newest.name if newest else None


def _why(stores: Mapping[str, Contents], survivor: str) -> str:
    among = "the intact stores" if stores[survivor].condition == "intact" else "all"
    why = f"its log is the most up to date of {among}"
    if is_unchecked(stores, survivor):
        return f"{why} (no other store can confirm its data)"
    return why


def _losses(survey: Survey, survivor: str) -> Iterator[str]:
    contents = survey.stores[survivor]
    yield from doubt(survivor, contents)
    if survey.last_index > contents.index:
        yield (
            f"the log had reached index {survey.last_index}, and that of {survivor} ends at "
            f"{contents.index}: writes in between are lost, even acknowledged ones"
        )
        if survey.has_set_aside and not survey.taken_disks:
            doctor = command("doctor").on(survey.cluster)
            yield f"data that was set aside may have these writes; {doctor} lists it"
    else:
        yield f"a write that never reached {survivor} may be lost, even an acknowledged one"
    highest = contents.revision or contents.revision_max
    if survey.backup and 0 < highest < survey.backup.revision:
        yield (
            f"a backup is newer: it has revision {survey.backup.revision}, and {survivor} at most "
            f"{highest}; to use it instead: {survey.backup.restore.on(survey.cluster)}"
        )
    yield from disputes(survey.stores, survivor)
    yield from _other_sources(survey)


def _other_sources(survey: Survey) -> Iterator[str]:
    """Name the data that may have more writes than the survivor."""
    taken = survey.taken_disks
    lost = [node.name for node in survey.nodes if node.contents.condition == "lost"]
    if lost := [name for name in lost if not taken or name not in taken.nodes]:
        yield f"if the disks of {' '.join(lost)} are only unmounted, mount them instead"
    if (foreign := _newest_foreign(survey)) and survey.are_copies:
        # Usually it has started empty, so a restore of its data would delete all keys.
        yield f"what clients wrote to {foreign.name} as another cluster is only in its old store"
    elif foreign:
        restore = restore_command(foreign, survey.cluster)
        yield f"{foreign.name} has foreign data, which may be newer; to use it: {restore}"
    if taken:
        restore = restore_command(taken.place, survey.cluster)
        yield f"the disks that kill has set aside may have more writes; to use them: {restore}"


def _repairs(survey: Survey) -> Iterator[Hint]:
    """The commands that make a cluster with a quorum healthy."""
    able = [node for node in survey.nodes if node.contents.condition in VOTING]
    if survey.has_faults:
        yield command("heal")
    elif paused := [node.name for node in survey.nodes if node.state is State.PAUSED]:
        yield command("resume", *paused)
    if not survey.running:
        yield command("up")
    elif down := [node.name for node in able if node.state not in LIVE]:
        yield command("start", *down)
    sound = ("intact", "empty")
    if broken := [node.name for node in survey.nodes if node.contents.condition not in sound]:
        yield command("replace", *broken)


def _row(node: NodeFacts) -> NodeData:
    contents, readable = node.contents, node.contents.condition in {*READABLE, "foreign"}
    return {
        "name": node.name,
        "state": node.state.value,
        "learner": node.learner,
        "store": contents.condition,
        "detail": contents.detail,
        "term": contents.term if readable else None,
        "index": contents.index if readable else None,
        "revision": contents.revision,
    }
