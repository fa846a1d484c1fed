"""The signs that programs have used a cluster. Each is the last time at which it was seen, on the
report's clock; None = never."""

from __future__ import annotations

import msgspec


class ProgramUsage(msgspec.Struct, frozen=True, kw_only=True):
    """The signs of one of the user's programs."""

    service: str | None
    """None = it is the command of `conclave run --drill`."""
    connected_ms: float | None = None
    """It had a connection to a member or to kube-apiserver, or its trace has a request."""
    active_ms: float | None = None
    """One of its processes may have run, or had a socket. Otherwise they all slept."""
    has_hidden_parts: bool = False
    """A container or the command of a check may connect for it, and then counts as another
    client."""
    may_be_unidentified: bool = True
    """A connection without a known process may be its own. False = its trace would have that
    connection, or there were such connections while it slept."""


class Usage(msgspec.Struct, frozen=True, kw_only=True):
    """The signs of all programs of a run."""

    programs: tuple[ProgramUsage, ...] = ()
    other_ms: float | None = None
    """A client had a connection, and belonged neither to these programs nor to conclave."""
    unidentified_ms: float | None = None
    """A connection was closed before its process was found."""
    has_kernel_list: bool = True
    """The kernel lists connections. Otherwise only traces are known."""
    is_shared: bool = False
    """The cluster is not a temporary one, so other clients may have nothing to do with it."""
