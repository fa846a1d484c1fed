"""The results of the state machine: answers, events, lease and token changes, and records to write.

`Applied` is the complete result of one log entry. The loop writes its *effects* (database records),
answers the client with its *outcome* (a response or an error) and passes its events to watchers.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from enum import IntEnum

import msgspec

from conclave.node.machine.body import Part, flat
from conclave.node.machine.errors import Refusal
from conclave.node.machine.long_effects import LongEffects

Operation = tuple[bytes, bytes | None]
"""A state record to write. None deletes the key."""


class Answer(msgspec.Struct, frozen=True, gc=False):
    """A response without its header, which the answering member adds."""

    revision: int
    """The revision for the response header."""
    body: bytes
    """The encoded fields of the response message, without the header."""
    rest: Sequence[Part] = ()
    """More fields after `body`, if the response is large."""

    def whole(self) -> bytes:
        """All fields in one piece."""
        return self.body + b"".join(flat(self.rest)) if self.rest else self.body


Outcome = Answer | Refusal
"""The result of a request."""
OnOutcome = Callable[[Outcome], None]


class Event(msgspec.Struct, frozen=True, gc=False):
    """One change of one key; becomes an `mvccpb.Event` in `node.watch`."""

    revision: int
    sub: int
    """Order within the revision, from 0."""
    key: bytes
    deleted: bool
    kv: bytes
    """The KeyValue as an encoded field with tag 2, as in Event and in RangeResponse."""
    record: bytes
    """The stored version (`node.machine.record`), which leads to the previous one."""
    replaced: bytes
    """The version record that this one replaced, if it is known, else empty."""


class LeaseChangeKind(IntEnum):
    GRANTED = 0
    REVOKED = 1


class LeaseChange(msgspec.Struct, frozen=True, gc=False):
    """A lease was granted or revoked. The leader's lease clock follows these changes."""

    kind: LeaseChangeKind
    id: int
    ttl: int
    """Seconds granted; 0 if revoked."""


class TokenChangeKind(IntEnum):
    ASSIGNED = 0
    USER_REVOKED = 1
    ALL_REVOKED = 2


class TokenChange(msgspec.Struct, frozen=True, gc=False):
    """Tokens were assigned or revoked. Each member keeps them in memory only
    (`node.auth.tokens`)."""

    kind: TokenChangeKind
    name: str = ""
    """The user, empty for ALL_REVOKED."""
    token: str = ""
    """The assigned token."""


class Applied(msgspec.Struct, frozen=True, gc=False):
    """The result of one entry. An entry that changed nothing has only an outcome."""

    outcome: Answer | Refusal
    effects: Sequence[Operation] | LongEffects = ()
    """State records to write together with the applied index. They must be visible before the next
    entry is applied."""
    events: Sequence[Event] = ()
    """The events of one revision, the current one, in `sub` order. Empty with `LongEffects`."""
    leases: Sequence[LeaseChange] = ()
    tokens: Sequence[TokenChange] = ()
