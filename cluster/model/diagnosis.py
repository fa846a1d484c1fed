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
    `origins`, `processes`, `exit`, `code`, `has_alarm`, `may_hang`, `candidates` and `successor`,
    a follower that would lead better."""
    next: str
    """The next step. For `undecided`, it says what would decide. Its commands name the cluster."""
    injected: NotRequired[str]
    """The injected fault that explains it, such as `partition of n2`. `next` then ends that fault,
    if it is still active."""
    ended: NotRequired[bool]
    """Present if it is over. `summary` is then in the past tense."""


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


class Gap(TypedDict):
    """A part of the cluster that a diagnosis has not observed. A cause may lie there."""

    subject: str
    """Such as `the disks of n1 and n2`."""
    reason: str
    next: str
    """How to observe it."""


class Conclusion(TypedDict):
    """What a diagnosis has found, and what it has missed."""

    verdict: Literal["found", "undecided", "incomplete", "clear"]
    """`found`: there is a cause. `undecided`: something is wrong, for an unknown reason.
    `incomplete`: no cause was found, but there are `gaps`. `clear`: there is neither."""
    headline: str
    """The result in one line, with the subjects of the gaps."""
    causes: list[Cause]
    """The most likely first, each once. With `since`, those of all incidents."""
    gaps: list[Gap]
    not_seen: list[str]
    """A sentence for each gap, and then for each limit of the precision."""


class DiagnosisDocument(Conclusion):
    """The result of a diagnosis."""

    schema: str
    cluster: str
    began: str
    ended: str
    warnings: NotRequired[list[str]]
    """Those of the health, and the active injected faults that explain no cause, each with its next
    step. They are not causes. Absent with `since`."""
    incidents: list[Incident] | None
    """Oldest first; null without `since`."""
    members: list[DiagnosedMember]
    settings: dict[str, Any]
    """As in the status."""
    samples: list[dict[str, Any]]
    """The measurements, about one a second; empty with `since`. Their fields may change."""
