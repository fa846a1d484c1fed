"""`health`: a reason of the health that no other rule has explained.

The rule goes by the reasons themselves, so a diagnosis knows each one that the health can have.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from conclave.cluster.diagnosis.finding import OUTAGE_MS, Finding, found_at, rendered
from conclave.cluster.diagnosis.signals import Signals
from conclave.cluster.diagnosis.undecided import EXPLANATIONS
from conclave.cluster.model.diagnosis import CauseKind
from conclave.cluster.model.document import HealthReason
from conclave.cluster.model.external import ETCDCTL
from conclave.cluster.model.hints import Hint, command

SYMPTOMS: Final = frozenset(
    {"silent", "out-of-touch", "late", "behind", "stalled", "cut", "unseen", "unreachable"}
    | {"no-leader", "no-quorum", "no-commit"}
)
"""The reasons that a fault at any member can have. One that comes with a hint names its cause."""
EXPLAINED_BY: Final[Mapping[str, tuple[CauseKind, ...]]] = {
    "down": ("down", "disk", "undecided"),
    "starting": ("down", "disk", "undecided"),
    "paused": ("down", "cpu"),
    "connection-limit": ("load",),
    "NOSPACE": ("space",),
}
"""The causes at a reason's own member that say the same. An alarm has its name as the key."""
STATED_MS: Final = 1.0
"""The weight of a reason. It comes after the measured delays, and before `undecided`."""


def lasting(looks: Sequence[Sequence[HealthReason]]) -> list[HealthReason]:
    """The reasons of the last two looks at the health, or of most. Any member can be late once."""
    keyed = [{(each["code"], each["member"]) for each in look} for look in looks]
    counts = Counter(key for keys in keyed for key in keys)
    return [
        reason
        for key, count in counts.items()
        if 2 * count > len(looks) or all(key in keys for keys in keyed[-2:])
        for reason in looks[max(at for at, keys in enumerate(keyed) if key in keys)]
        if (reason["code"], reason["member"]) == key
    ]


def find(seen: Signals, earlier: Sequence[Finding]) -> Iterator[Finding]:
    reasons = sorted(
        seen.measured.reasons, key=lambda each: (_is_symptom(seen, each), each["code"])
    )
    found = list(earlier)
    for reason in reasons:
        if not _is_explained(seen, reason, found):
            found.append(_finding(seen, reason))
            yield found[-1]


def _is_absent(seen: Signals, reason: HealthReason) -> bool:
    """Whether it concerns a member that etcdctl has added, and that the leader does not hear."""
    return reason["code"] == "out-of-touch" and reason["member"] not in seen.members


def _is_symptom(seen: Signals, reason: HealthReason) -> bool:
    return reason.get("symptom", False) and not _is_absent(seen, reason)


def _is_explained(seen: Signals, reason: HealthReason, found: Sequence[Finding]) -> bool:
    if _is_symptom(seen, reason):
        return any(each.cause in (*EXPLANATIONS, "undecided") for each in found)
    causes = EXPLAINED_BY.get(reason.get("alarm", reason["code"]), ())
    return bool(found_at(found, reason["member"], *causes))


def _finding(seen: Signals, reason: HealthReason) -> Finding:
    measured, name = seen.measured, reason["member"]
    if _is_absent(seen, reason):
        return Finding(
            cause="down",
            node=name,
            summary="it was added, but does not take part",
            text=f"The {reason['text']}. It may never have started.",
            details={"kind": "starting", "code": reason["code"]},
            next="start it with the settings that etcdctl member add printed, or remove it with "
            f"{ETCDCTL} member remove ID",
            weight_ms=OUTAGE_MS / 2,
        )
    is_symptom = _is_symptom(seen, reason)
    stated = reason["text"].removeprefix(f"{name} ")
    if is_symptom:
        text = "The health reports this, and the measurements do not show why."
        longer = Hint("read the members' logs, or run ", command("diagnose", for_="1m"))
        step = rendered(measured, longer)
    else:
        text, step = "", reason["hint"]
    return Finding(
        cause="undecided" if is_symptom else "health",
        node=name,
        summary=stated if stated == reason["text"] else f"it {stated}",
        text=text,
        details={"code": reason["code"]},
        next=step,
        weight_ms=0.0 if is_symptom else STATED_MS,
    )
