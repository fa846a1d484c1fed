"""A *point* is one request or watch event of a service, and a *trap* is a fault that waits there.

    bank put bank/a          the first put of this key
    app txn election/* #2    the second transaction on any key that fits, by any replica of app

The proxy (`cluster.traffic.chain.trap`) and `tools.explore` count requests with the same `fits`, so
a point that was seen in one run is found again in the next.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import Enum, auto
from functools import lru_cache
from typing import Final, Literal, NamedTuple, TypeAlias

import msgspec

ANY: Final = "*"
"""In the key of a point: any text without a slash."""
UNPASTABLE: Final = re.compile(
    "['\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u3164\ufe00-\ufe0f\uffa0\U000e0100-\U000e01ef]"
    r"|(?:(?<=##)|(?<=##vso)|(?<=##teamcity))\[|(?:(?<=section_start:)|(?<=section_end:))\d",
    re.IGNORECASE,
)
"""The single quote, invisible letters and marks, and the last sign of a command for a CI system."""
TrapFault: TypeAlias = Literal[
    "crash", "lost", "reject", "delay", "gap", "pause", "late", "cut", "break", "stale"
]
REPLAY_PAUSE_S: Final = 0.25
"""Time between two events that a watch replays after a stale list."""
DELIVERY_S: Final = 10.0
"""Time limit for the server's response to a late request."""


class Release(Enum):
    """The fate of a held call when its trap is released."""

    PASS = auto()
    TIME_OUT = auto()
    """A timeout replaces the response."""
    FAIL = auto()
    """The request fails, and so do its retries for a time."""
    END_WATCH = auto()
    """The stream ends before the held event. On Kubernetes, the watch's version also expires."""
    KEEP = auto()
    """The service gets a timeout. The proxy keeps the request until it is told to deliver it."""
    CUT_WATCH = auto()
    """The stream ends before the held event, or when the held watch is created. It can resume."""
    REPLAY = auto()
    """The list was not held, but has shown an old version. Its watches now get their events."""


class Effect(NamedTuple):
    """The proxy's part in a fault."""

    holds_response: bool
    """False = it holds the request. A trap at an event always holds the event."""
    release: Release
    breaks: bool = False
    """A watch of Kubernetes ends with its connection, in the middle of its response."""


EFFECTS: Final[Mapping[TrapFault, Effect]] = {
    "crash": Effect(holds_response=True, release=Release.PASS),
    "pause": Effect(holds_response=True, release=Release.PASS),
    "lost": Effect(holds_response=True, release=Release.TIME_OUT),
    "reject": Effect(holds_response=False, release=Release.FAIL),
    "delay": Effect(holds_response=False, release=Release.PASS),
    "gap": Effect(holds_response=False, release=Release.END_WATCH),
    "late": Effect(holds_response=False, release=Release.KEEP),
    "cut": Effect(holds_response=False, release=Release.CUT_WATCH),
    "break": Effect(holds_response=False, release=Release.CUT_WATCH, breaks=True),
    "stale": Effect(holds_response=False, release=Release.REPLAY),
}


class Point(msgspec.Struct, frozen=True, order=True):
    """A place in the requests of a service."""

    service: str
    """The name of the service. The requests of its replicas count together."""
    verb: str
    """As in a trace."""
    key: str = ""
    """An `escaped` key, which may contain `ANY`."""
    occurrence: int = 1
    """Counted from the start of the service."""
    before: bool = False
    """The service has sent the request, and the server has not got it. Only for a crash."""
    step: int | None = None
    """`occurrence` counts the different writes of this step instead; 0 = the services' start. The
    explorer translates such a point for the proxy."""
    as_of: int | None = None
    """The point is the first list after a restart that follows `step`. It shows the state after
    this earlier step."""

    def __str__(self) -> str:
        step = "" if self.step is None else f"in step {self.step}"
        if self.as_of is not None:
            step = f"after step {self.step} as of step {self.as_of}"
        number = f"#{self.occurrence}" if self.occurrence > 1 else ""
        return " ".join(filter(None, (self.service, self.verb, self.key, step, number)))

    def fits(self, verb: str, key: str) -> bool:
        """Whether a request with this verb and key, as in a trace, counts as an occurrence."""
        if verb != self.verb:
            return False
        segments, patterns = pastable(escaped(key)).split("/"), pastable(self.key).split("/")
        return len(segments) == len(patterns) and all(map(segment_fits, segments, patterns))


class WritePattern(msgspec.Struct, frozen=True):
    """The writes with a verb, a key as in a point, and a content."""

    verb: str
    key: str
    content: str = ""
    """A pattern for digests; "" = any."""


class Trap(msgspec.Struct, frozen=True, kw_only=True):
    """The proxy holds the call at a point until the trap is released."""

    number: int
    """Differs from that of the trap before."""
    point: Point
    replicas: tuple[str, ...]
    fault: TrapFault
    """The proxy only copies this name into the trace. It acts on `effect`."""
    reject_ms: float = 0.0
    """After the release of `reject`, equal requests are rejected for this long."""
    released: bool = False
    content: str = ""
    """Only requests whose digest fits this pattern count; "" = any."""
    unlike: tuple[str, ...] | None = None
    """Only requests with other digests count, and each digest counts once."""
    changes: bool = False
    """Requests that fail or change nothing do not count."""
    version: int = 0
    """The resourceVersion that a stale list shows."""
    writes: tuple[WritePattern, ...] = ()
    """If there are any, requests that fit one of them count instead of those of `point`."""

    @property
    def effect(self) -> Effect:
        """What is held, and what happens at the release."""
        return EFFECTS[self.fault]


@lru_cache(maxsize=4_096)
def escaped(key: str) -> str:
    """Return a key as one printable word, without the signs that have a meaning in a point."""
    return re.sub(r"^#|[^!-)+-~]", _escape, key)


@lru_cache(maxsize=4_096)
def pastable(key: str) -> str:
    """Return the key of a point in the form that every view prints unchanged, and that can stand
    between single quotes. Both forms fit the same requests."""
    return UNPASTABLE.sub(lambda found: _as_bytes(found[0]), key)


def _escape(found: re.Match[str]) -> str:
    sign = found[0]
    return sign if sign.isprintable() and not sign.isascii() else _as_bytes(sign)


def _as_bytes(sign: str) -> str:
    return "".join(f"\\x{byte:02x}" for byte in sign.encode(errors="replace"))


def segment_fits(segment: str, pattern: str) -> bool:
    """Whether a word fits a pattern. A regular expression could take long for several `ANY`."""
    first, *others = pattern.split(ANY)
    if not others:
        return segment == pattern
    rest = segment[len(first) :]
    for middle in filter(None, others[:-1]):
        _, found, rest = rest.partition(middle)
        if not found:
            return False
    return segment.startswith(first) and rest.endswith(others[-1])
