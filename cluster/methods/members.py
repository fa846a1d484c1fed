"""The methods that change the membership."""

from __future__ import annotations

from typing import Literal, TypedDict

from conclave.cluster.methods.method import (
    CHANGE_MS,
    LONG_MS,
    Method,
    Milliseconds,
    declare,
)
from conclave.cluster.methods.nodes import OnNodes
from conclave.cluster.model.capabilities import (
    needs_no_consent,
    plans_repairs,
    repairs,
    runs_members,
)
from conclave.cluster.model.document import (
    Affected,
)
from conclave.cluster.model.machine_plan import MachinePlan


class Change(OnNodes, frozen=True):
    """Base class of commands that change members."""

    timeout_ms: Milliseconds | None = None
    """Time out after this duration. Default: after 30 s without progress."""


class AddedNode(TypedDict):
    """A new node that has caught up."""

    node: str
    id: str
    """Its member ID, in hexadecimal."""
    role: str
    client: str
    """Its client endpoint."""
    ms: float


@declare("add", needs=runs_members, limit_ms=CHANGE_MS)
class Add(Method[AddedNode], frozen=True):
    """Add a node to the cluster."""

    learner: bool = False
    """Keep the node as a non-voting learner."""
    timeout_ms: Milliseconds | None = None
    """Time out after this duration. Default: after 30 s without progress."""


@declare("promote", needs=runs_members, limit_ms=CHANGE_MS)
class Promote(Change, Method[Affected], frozen=True):
    """Promote learners to voting members once they have caught up."""


@declare("remove", needs=runs_members, limit_ms=CHANGE_MS)
class Remove(Change, Method[Affected], frozen=True):
    """Remove nodes from the cluster permanently."""


@declare("replace", needs=repairs, limit_ms=CHANGE_MS)
class Replace(Change, Method[Affected], frozen=True):
    """Replace each node with an empty one with a new member ID."""


@declare("plan", needs=plans_repairs, limit_ms=LONG_MS)
class Plan(Method[MachinePlan], frozen=True):
    """List the commands that an operation would run on the machines of a connected cluster. For
    `start` and `replace`, also run its checks. The others have `dry_run` for that."""

    command: Literal["start", "replace", "recover", "restore"]
    """`restore` stands for `snapshot.restore`."""
    nodes: tuple[str, ...] = ()
    """Names or selectors, for `start` and `replace`."""


class Authenticated(TypedDict):
    """The etcd user that the supervisor has accepted."""

    user: str
    per_call: bool
    """The supervisor has not kept it, so each call needs `login`."""


@declare("authenticate", needs=needs_no_consent)
class Authenticate(Method[Authenticated], frozen=True):
    """Set the etcd user for membership changes, `transfer` and maintenance. Only a real etcd with
    authentication needs one. The supervisor keeps it in memory until it stops. That of a connected
    cluster only checks it, and responds with `per_call`: send `login` with each call."""

    user: str
    """A user with the role `root`."""
    password: str
    """The user's password."""
