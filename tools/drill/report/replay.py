"""The types of a recorded run of a cluster, which the dashboard can replay.

A replay is a list of steps, such as "n2 campaigns" or "n1 grants its vote", and a list of messages.
Each message names the step at which it was sent, and the step at which it arrived.

The replay counts steps, not time: many steps can happen at one time, or none for long. A replay
comes from the report of a drill (`tools.drill.view.replay`) or from the simulator (`make sim SEED=…
REPLAY=FILE`).
"""

from __future__ import annotations

from typing import Final

import msgspec

SCHEMA: Final = "conclave/replay.v1"


class NodeState(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The state of a node or service from a step on; None = unknown."""

    role: str
    """leader, follower, candidate, learner, paused or down; of a service: running, available,
    unavailable, paused or down."""
    term: int | None = None
    commit: int | None = None
    log: tuple[tuple[int, int], ...] = ()
    """Index and term of the last entries."""


class Step(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An event of the run."""

    at_ms: float
    text: str
    node: str = ""
    """The node or service; "" = the whole cluster."""
    state: NodeState | None = None
    """The new state of the node, if it changed."""
    cut: tuple[str, ...] | None = None
    """All links that are cut from now on ("n1:n2"), if they changed."""
    vote: tuple[str, int] | None = None
    """The candidate that the node votes for, and the term. A pre-vote does not count."""


class Message(msgspec.Struct, kw_only=True, omit_defaults=True):
    """A message between two nodes; `sent` and `arrived` are indexes of steps."""

    sender: str
    to: str
    text: str
    sent: int
    arrived: int | None = None
    """None = it was lost."""


class Replay(msgspec.Struct, frozen=True, kw_only=True):
    """conclave/replay.v1."""

    schema: str = SCHEMA
    title: str
    nodes: tuple[str, ...]
    services: tuple[str, ...] = ()
    note: str = ""
    """What the steps leave out."""
    steps: list[Step]
    messages: list[Message]


encode: Final = msgspec.json.Encoder().encode
