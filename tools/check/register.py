"""Models one key as a register, for the linearizability check: which states allow an operation, and
which state follows.

The check does not trust revisions. Here they are only labels without an order, and 0 if no client
knows them.

An operation on several keys is split by key. This cannot cause a false alarm, because each part of
a linearizable history is linearizable. It only misses facts about several keys together. The part
for one key is a `Branch`: a series of steps that observe, write, delete or compare the key. Only a
transaction without an answer has several branches.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product
from typing import NamedTuple, TypeAlias

from msgspec import Struct

from conclave.tools.check.history import (
    Compare,
    DeleteRange,
    DeleteRangeResponse,
    KeyValue,
    Operation,
    Put,
    PutResponse,
    Range,
    RangeResponse,
    Request,
    Response,
    Txn,
    TxnResponse,
)
from conclave.tools.check.keyspace import in_interval
from conclave.tools.check.model import compare_stored


class Register(NamedTuple):
    """The state of an existing key. Unknown revisions are 0."""

    value: bytes
    version: int
    lease: int
    created: int
    modified: int


State: TypeAlias = Register | None


class Observed(Struct, frozen=True):
    """The key has exactly this state. With `hidden`, value and lease are not known."""

    kv: KeyValue | None
    hidden: bool = False


class Presence(Struct, frozen=True):
    """Whether the key exists."""

    exists: bool


class Write(Struct, frozen=True):
    """A put. None keeps the value or lease of the key, which must exist."""

    value: bytes | None
    lease: int | None
    revision: int


class Delete(Struct, frozen=True):
    """Deletes the key. With a `lease`, only if the key is attached to it."""

    lease: int = 0


class Compared(Struct, frozen=True):
    """Whether all compares hold."""

    compares: tuple[Compare, ...]
    holds: bool


Step: TypeAlias = Observed | Presence | Write | Delete | Compared
Branch: TypeAlias = tuple[Step, ...]


def follow(branch: Branch, state: State) -> tuple[State, ...]:
    """Return the state after a branch as a tuple; an empty tuple = the branch is impossible."""
    for step in branch:
        if isinstance(step, Write):
            if state is None and (step.value is None or step.lease is None):
                return ()
            state = _write(step, state)
        elif isinstance(step, Delete):
            if state is not None and step.lease in (0, state.lease):
                state = None
        elif isinstance(step, Observed):
            if not _matches(step, state):
                return ()
            state = _with_revisions(step.kv, state)
        elif isinstance(step, Presence):
            if (state is not None) != step.exists:
                return ()
        elif not _result_possible(step, state):
            return ()
    return (state,)


def _write(step: Write, state: State) -> Register:
    return Register(
        value=state.value if state and step.value is None else step.value or b"",
        version=state.version + 1 if state else 1,
        lease=state.lease if state and step.lease is None else step.lease or 0,
        created=state.created if state else step.revision,
        modified=step.revision,
    )


def _matches(step: Observed, state: State) -> bool:
    kv = step.kv
    if kv is None or state is None:
        return kv is None and state is None
    plain = step.hidden or (kv.value == state.value and kv.lease == state.lease)
    return (
        plain
        and kv.version == state.version
        and state.created in (0, kv.create_revision)
        and state.modified in (0, kv.mod_revision)
    )


def _with_revisions(kv: KeyValue | None, state: State) -> State:
    if kv is None or state is None:
        return state
    return state._replace(created=kv.create_revision, modified=kv.mod_revision)


def _result_possible(step: Compared, state: State) -> bool:
    truths = [_possible_results(compare, state) for compare in step.compares]
    if step.holds:
        return all(True in truth for truth in truths)
    return any(False in truth for truth in truths)


def _possible_results(compare: Compare, state: State) -> tuple[bool, ...]:
    if state is None:
        return (compare_stored(compare, None),)
    tags = {"create": state.created, "mod": state.modified}
    if tags.get(compare.target) == 0:
        return (True, False)
    kv = KeyValue(
        compare.key, state.value, state.created, state.modified, state.version, state.lease
    )
    return (compare_stored(compare, kv),)


def project(operation: Operation, key: bytes) -> tuple[Branch, ...]:
    """Return the possible branches of an operation for a key; none = the key is not affected."""
    request, response = operation.request, operation.response
    if response is not None:
        branch = tuple(_answered_steps(request, response, key, response.revision))
        return (branch,) if branch else ()
    branches = _unanswered(request, key)
    if isinstance(request, Txn) and operation.taken_branch is not None:
        branches = _unanswered_txn(request, key, operation.taken_branch)
    if operation.taken_ns is not None:
        # The operation took effect, but perhaps by a branch that does not change this key.
        # `taken_revision` 0 means that it changed no key at all.
        has_effect = operation.taken_revision and any(map(_has_effect, branches))
        return branches if has_effect else ()
    return tuple(branch for branch in branches if _has_effect(branch))


def _has_effect(branch: Branch) -> bool:
    return any(isinstance(step, Write | Delete) for step in branch)


def _answered_steps(
    request: Request, response: Response, key: bytes, revision: int
) -> Iterator[Step]:
    match request, response:
        case Put(), PutResponse() if request.key == key:
            if request.prev_kv:
                yield Observed(response.prev_kv)
            yield _write_step(request, revision)
        case Range(revision=0), RangeResponse() if _touches(request, key):
            yield from _answered_range(request, response, key)
        case DeleteRange(), DeleteRangeResponse() if _touches(request, key):
            yield from _answered_delete(request, response, key)
        case Txn(), TxnResponse():
            yield from _compare_steps(request, key, response.succeeded)
            branch = request.success if response.succeeded else request.failure
            for asked, answer in zip(branch, response.responses, strict=False):
                inner = _answered_steps(asked, answer, key, revision)
                # Nested compares see the state before the transaction, not that of their position.
                yield from (step for step in inner if not _is_nested_test(asked, step))


def _is_nested_test(asked: Request, step: Step) -> bool:
    return isinstance(asked, Txn) and isinstance(step, Compared)


def _touches(request: Range | DeleteRange, key: bytes) -> bool:
    return in_interval(key, request.key, request.range_end)


def _answered_range(request: Range, response: RangeResponse, key: bytes) -> Iterator[Step]:
    if request.count_only:
        if not request.range_end or response.count == 0:
            yield Presence(response.count > 0)
        return
    shown = {kv.key: kv for kv in response.kvs}
    if key in shown:
        yield Observed(shown[key], hidden=request.keys_only)
    elif not response.more or (response.kvs and key < response.kvs[-1].key):
        yield Observed(None)


def _answered_delete(
    request: DeleteRange, response: DeleteRangeResponse, key: bytes
) -> Iterator[Step]:
    if request.prev_kv:
        gone = {kv.key: kv for kv in response.prev_kvs}
        yield Observed(gone.get(key))
    elif not request.range_end or response.deleted == 0:
        yield Presence(response.deleted > 0)
    yield Delete()


def _compare_steps(txn: Txn, key: bytes, succeeded: bool) -> Iterator[Step]:
    mine = tuple(each for each in txn.compare if each.key == key and not each.range_end)
    # If a transaction with several keys failed, it is not known which key was the reason.
    if mine and (succeeded or len(mine) == len(txn.compare)):
        yield Compared(mine, succeeded)


def _unanswered(request: Request, key: bytes) -> tuple[Branch, ...]:
    """Return the possible branches of a request without an answer."""
    match request:
        case Put() if request.key == key:
            return ((_write_step(request, 0),),)
        case DeleteRange() if _touches(request, key):
            return ((Delete(),),)
        case Txn():
            return (*_unanswered_txn(request, key, True), *_unanswered_txn(request, key, False))
        case _:
            return ((),)


def _unanswered_txn(request: Txn, key: bytes, succeeded: bool) -> tuple[Branch, ...]:
    row = request.success if succeeded else request.failure
    return tuple(_unanswered_steps(row, key, tuple(_compare_steps(request, key, succeeded))))


def _unanswered_steps(requests: tuple[Request, ...], key: bytes, tests: Branch) -> Iterator[Branch]:
    for ways in product(*(_unanswered(request, key) for request in requests)):
        steps = (step for way in ways for step in way if not isinstance(step, Compared))
        yield (*tests, *steps)


def _write_step(request: Put, revision: int) -> Write:
    return Write(
        value=None if request.ignore_value else request.value,
        lease=None if request.ignore_lease else request.lease,
        revision=revision,
    )
