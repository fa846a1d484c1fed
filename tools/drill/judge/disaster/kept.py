"""Separates the writes that a rollback may give up from those that it has to keep. Pure.

    restore    keeps every write that was acknowledged before the snapshot was requested
    recover    keeps every write that a node with an intact store had shown to a client

Both limits come from the clients' history. The data of the new stores is compared with it too.

A recovery applies the survivor's whole log. If the survivor was an isolated leader, that log
*forks* from the committed one: its last revisions have other writes than those that clients saw.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple

from conclave.tools.check import Finding, Operation, Verdict
from conclave.tools.check.history import DeleteRange, KeyValue, TxnOperationResponse
from conclave.tools.check.text import describe_bytes, describe_kv, describe_operation
from conclave.tools.check.verdict import judge
from conclave.tools.drill.judge.disaster.epoch import UNREAD, Epoch, epoch_of
from conclave.tools.drill.judge.final_state import puts_in
from conclave.tools.scenario.measure.rollback import Rollback

CHECK: Final = "kept data"
FORKS_MAX: Final = 200
"""Revisions to try. A fork closely follows the last write that the survivor is known to have."""
Survives = Callable[[Operation, Rollback], bool]
"""Whether the data behind a response was still on an intact disk at a recovery."""


class Loss(NamedTuple):
    """The effect of one rollback on the acknowledged writes."""

    rollback: Rollback
    given_up: Sequence[Operation]
    lost: int
    """The number of missing writes that it had to keep."""
    findings: Sequence[Finding]
    safe_ns: int
    """It had to keep every write of any client that was acknowledged before this time."""
    served_ns: int
    """A request that was sent after this time reached the new stores."""


class Change(NamedTuple):
    """The last known change of a key. `kv` is None for a deletion."""

    revision: int
    kv: KeyValue | None


def losses_of(
    epochs: Sequence[Epoch], rollbacks: Sequence[Rollback], survives: Survives
) -> Iterator[Loss]:
    """Yield the loss of each rollback."""
    forks: list[int] = []  # for each rollback, the last revision that it has kept unchanged

    def writes_until(revision: int) -> dict[int, Operation]:
        """Return the writes that led to the state at a revision."""
        number = epoch_of(revision, rollbacks)
        earlier = writes_until(forks[number - 1]) if number else {}
        return earlier | {r: each for r, each in epochs[number].writes.items() if r <= revision}

    for number, rollback in enumerate(rollbacks):
        after, source = epochs[number + 1], epochs[epoch_of(rollback.revision, rollbacks)]
        due = max(
            source.history.baseline.revision,
            rollback.held if rollback.held > rollback.revision else 0,
            *_due_revisions(epochs[: number + 1], rollback, survives),
        )
        fork = rollback.revision
        if after.states and not rollback.snapshot_ns:
            fork = _fork(source, due, rollback.revision, after.states[0])
        forks.append(fork)
        kept, needed = writes_until(fork), writes_until(due)
        lost, findings = needed.keys() - kept.keys(), []
        if lost:
            text = (
                f"the data ends at revision {rollback.revision}, but had to reach {due}; "
                f"the first missing write is {describe_operation(needed[min(lost)])}"
            )
            findings.append(Finding("kept revision", text))
        for state in dict.fromkeys(after.states) if source.states else ():
            for missing, finding in _differences(source, fork, rollback.revision, state):
                lost |= {missing} & kept.keys()
                findings.append(finding)
        before = writes_until(rollback.bumped_to - 1)
        answers = (each.end_ns for each in after.writes.values() if each.end_ns)
        yield Loss(
            rollback,
            [each for r, each in before.items() if r not in kept and r not in lost],
            len(lost),
            findings,
            max([rollback.snapshot_ns, *(each.start_ns for each in kept.values())]),
            min([rollback.ended_ns, *answers]),
        )


def check_kept(epochs: Sequence[Epoch], losses: Sequence[Loss]) -> Iterator[Verdict]:
    """Yield the verdict on the data after all rollbacks, if there were any."""
    if losses:
        findings = (finding for loss in losses for finding in loss.findings)
        yield judge(CHECK, findings, "" if all(each.states for each in epochs) else UNREAD)


def _due_revisions(
    epochs: Sequence[Epoch], rollback: Rollback, survives: Survives
) -> Iterator[int]:
    for each in (operation for epoch in epochs for operation in epoch.history.operations):
        if not isinstance(each.response, TxnOperationResponse) or each.end_ns is None:
            continue
        if each.end_ns < rollback.snapshot_ns or survives(each, rollback):
            yield each.response.revision


def _fork(epoch: Epoch, due: int, revision: int, state: Sequence[KeyValue]) -> int:
    """Return the earliest fork from `due` on that explains a state; `revision` = none is needed, or
    none does."""
    same = (
        kv.mod_revision
        for kv in state
        if (write := epoch.writes.get(kv.mod_revision))
        and any(put.value == kv.value for put in puts_in(write))
    )
    forks = (revision, *range(max([due, *same]), revision)[:FORKS_MAX])
    return next((at for at in forks if not any(_differences(epoch, at, revision, state))), revision)


def _differences(
    epoch: Epoch, fork: int, revision: int, state: Sequence[KeyValue]
) -> Iterator[tuple[int, Finding]]:
    """Compare keys with the state of an epoch at a revision. Yield each difference with the
    revision of the change that is missing.

    A write without a response, or the expiry of a lease, may have a revision that no client saw, or
    one after the fork. So may a write that the next leader committed again.
    """
    known, found = _last_changes(epoch, fork), {kv.key: kv for kv in state}
    unanswered = [each for each in epoch.history.operations if each.outcome == "unknown"]
    if fork < revision:
        unanswered += [each for at, each in epoch.writes.items() if at > fork]
    puts = {(put.key, put.value) for each in unanswered for put in puts_in(each)}
    deleted = {each.request.key for each in unanswered if isinstance(each.request, DeleteRange)}
    unseen = revision if fork < revision else epoch.last_unseen(revision)
    for key in sorted({*known, *found}):
        (since, due), kv = known.get(key, Change(0, None)), found.get(key)
        if kv is None:
            is_right = due is None or (since < unseen and (key in deleted or due.lease != 0))
        elif due is not None and kv.mod_revision == since:
            is_right = kv == due if due.version else (kv.value, kv.lease) == (due.value, due.lease)
        else:
            is_right = since < kv.mod_revision <= unseen and (key, kv.value) in puts
        if not is_right:
            text = f"{describe_bytes(key)}: expected {describe_kv(due)}, found {describe_kv(kv)}"
            yield since, Finding("kept state", f"at revision {revision}, {text}")


def _last_changes(epoch: Epoch, until: int) -> dict[bytes, Change]:
    """Return the last change of each key. Only watch events tell the version of a key."""
    known = {kv.key: Change(kv.mod_revision, kv) for kv in epoch.history.baseline.kvs}
    for revision in sorted(r for r in {*epoch.writes, *epoch.watched.events} if r <= until):
        if write := epoch.writes.get(revision):
            if isinstance(write.request, DeleteRange):
                known[write.request.key] = Change(revision, None)
            for put in puts_in(write):
                kv = KeyValue(put.key, put.value, mod_revision=revision, lease=put.lease)
                known[put.key] = Change(revision, kv)
        for event in epoch.watched.events.get(revision, ()):
            known[event.kv.key] = Change(revision, event.kv if event.kind == "put" else None)
    return known
