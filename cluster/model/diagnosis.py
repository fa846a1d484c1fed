"""The JSON documents of `conclave diagnose`. They contain no value of a key, and no secret."""

from __future__ import annotations

from typing import Any, Final, Literal, NotRequired, TypedDict

DIAGNOSIS_SCHEMA: Final = "conclave/diagnosis.v1"
CauseKind = Literal["disk", "cpu", "network", "load", "space", "down", "health", "undecided"]


class Cause(TypedDict):
    """One reason why a cluster is unwell."""

    cause: CauseKind
    """`health`: a reason of the health that needs no measurement, such as an overdue backup.
    `undecided`: something is wrong, but the evidence does not show why."""
    node: str | None
    """The member at which the cause lies; null = all members, or unknown."""
    summary: str
    """Such as `n2: its disk is slow`."""
    text: str
    """The evidence in sentences."""
    evidence: dict[str, float]
    """The evidence in numbers. Each name ends with its unit."""
    details: dict[str, Any]
    """What is known of `link`, `kind`, `request`, `client`, `prefix`, `prefixes`, `history`,
    `origins`, `processes`, `exit`, `code`, `candidates` and `successor`, a follower that would
    lead better."""
    next: str
    """The next step. For `undecided`, it says what would decide. Its commands name the cluster."""


class Incident(TypedDict):
    """An election, or a period in which the cluster was unwell. Overlapping ones are joined."""

    began: str
    ended: str | None
    """null = it continues, or the supervisor has stopped during it."""
    state: Literal["slow", "degraded", "unavailable", "healthy"]
    """The worst health. `slow`: it stayed healthy, but there was a cause. `degraded`: it served,
    with less redundancy or speed."""
    terms: list[int]
    """The terms of the leaders that were elected in it."""
    summary: str
    """What happened, such as `n2 was elected in term 3`."""
    causes: list[Cause]
    """May be empty if it was intended, such as a transfer of leadership."""
    samples: list[dict[str, Any]]
    """The measurements around its beginning."""


class DiagnosedMember(TypedDict):
    """A member at the end of a diagnosis."""

    name: str
    role: str
    version: str
    """"" = unknown."""


class DiagnosisDocument(TypedDict):
    """The result of a diagnosis."""

    schema: str
    cluster: str
    began: str
    ended: str
    causes: list[Cause]
    """The most likely first, each once. With `since`, those of all incidents."""
    not_seen: list[str]
    """What could not be judged, such as the disks of an idle cluster."""
    warnings: NotRequired[list[str]]
    """Those of the health, each with its next step. They are not causes. Absent with `since`."""
    incidents: list[Incident] | None
    """Oldest first; null without `since`."""
    members: list[DiagnosedMember]
    settings: dict[str, Any]
    """As in the status."""
    samples: list[dict[str, Any]]
    """The measurements, about one a second; empty with `since`. Their fields may change."""
