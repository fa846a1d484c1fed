"""`space`: the database has reached its quota, or soon will. All members hold the same keys."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, Final

from msgspec.structs import asdict

from conclave.cluster.diagnosis.finding import OUTAGE_MS, Finding, percent, rendered
from conclave.cluster.diagnosis.sample import Keyspace, Measurements, MemberSample
from conclave.cluster.diagnosis.signals import Member, Signals
from conclave.cluster.model.diagnosis import Cause
from conclave.cluster.model.hints import command
from conclave.wording import format_duration, format_size, listed, noun_for

NEARLY_FULL: Final = 0.8
"""From this fraction of the quota, a database counts whether or not it grows."""
HALF_FULL: Final = 0.5
SOON_S: Final = 600.0
"""A database that is half full counts if it reaches the quota within this time."""
WARNING_MS: Final = 100.0
"""The weight of a database that is not full yet. It comes before the noise of a busy machine."""
STORED_PER_BYTE: Final = 2.2
STORED_PER_KEY: Final = 250
"""The most space that present keys take. etcd's pages can be half empty, and conclave's nodes store
small values twice."""
REQUEST_BYTES_MAX: Final = 3 << 19
"""etcd's default for --max-request-bytes."""
PREFIXES_MAX: Final = 3
NOTABLE_HISTORY: Final = 0.1
"""From this fraction of the used space, the history is named although the keys are larger."""


def find(seen: Signals, earlier: Sequence[Finding]) -> Iterator[Finding]:
    members = [each for each in seen.members.values() if _sized(each)]
    has_alarm = any("NOSPACE" in s.alarms for m in seen.members.values() for s in m.samples)
    alarm_lasts = any("NOSPACE" in each.last.alarms for each in seen.members.values())
    if not members:
        if has_alarm:
            text = "The NOSPACE alarm rejected puts."
            yield _finding(seen, text, {}, {}, has_alarm=True, lasts=alarm_lasts)
        return
    member = max(members, key=lambda each: _fullness(_sized(each)[-1]))
    sized = _sized(member)
    first, last = sized[0], max(reversed(sized), key=_fullness)
    is_nearly_full = _fullness(sized[-1]) >= NEARLY_FULL
    if is_nearly_full and not (alarm_lasts or seen.measured.is_past):
        has_alarm, last = False, sized[-1]  # only the lesser problem remains
    growth = (last.database_bytes - first.database_bytes) / member.seconds
    left_s = max(0, last.quota_bytes - last.database_bytes) / growth if growth > 0 else None
    is_soon = left_s is not None and left_s < SOON_S and _fullness(last) >= HALF_FULL
    if not (has_alarm or is_soon or _fullness(last) >= NEARLY_FULL):
        return
    lasts = alarm_lasts or is_nearly_full or (is_soon and last is sized[-1] and not has_alarm)
    evidence: dict[str, float] = {
        "database_bytes": last.database_bytes,
        "in_use_bytes": last.in_use_bytes,
        "quota_bytes": last.quota_bytes,
        "growth_bytes_per_s": growth,
    }
    text = (
        f"The database of {member.name} has {format_size(last.database_bytes)}, "
        f"{percent(_fullness(last))} of the quota."
    )
    if has_alarm:
        text += " The NOSPACE alarm rejected puts."
    elif left_s is None:
        text += " It did not grow meanwhile."
    else:
        evidence["quota_reached_in_s"] = left_s
        left = format_duration(1e3 * left_s)
        text += f" It grows by {format_size(growth)} a second, and is full in {left}."
    if has_alarm and _fullness(last) < NEARLY_FULL:
        contents, details = _below_quota(seen.measured, last, evidence)
    else:
        contents, details = _contents(seen.measured, last, evidence)
    yield _finding(seen, f"{text} {contents}", evidence, details, has_alarm=has_alarm, lasts=lasts)


def needs_keys(cause: Cause) -> bool:
    """Whether a survey of the keys would decide what a cause calls for."""
    if cause["cause"] != "space" or cause.get("ended"):
        return False
    kind = cause["details"].get("kind")
    return kind is None or (kind == "alarm" and _is_tight(cause["evidence"]))


def _is_tight(evidence: Mapping[str, float]) -> bool:
    """Whether one large write may not fit. Below `NEARLY_FULL`, that takes a quota of a few MiB."""
    size, quota = evidence["database_bytes"], evidence["quota_bytes"]
    return size >= HALF_FULL * quota and quota - size < REQUEST_BYTES_MAX


def _below_quota(
    measured: Measurements, last: MemberSample, evidence: dict[str, float]
) -> tuple[str, dict[str, Any]]:
    """The alarm is active, although the database is not nearly full."""
    stays = "It stays until it is disarmed"
    if not _is_tight(evidence):
        return f"{stays}, although there is room.", {"kind": "alarm"}
    text, details = _contents(measured, last, evidence)
    if details.get("kind") in ("history", "fragmentation"):
        return text, details
    room = format_size(last.quota_bytes - last.database_bytes)
    return f"{stays}. A write of more than {room} needs a larger quota.", {"kind": "alarm"}


def _sized(member: Member) -> list[MemberSample]:
    return [each for each in member.samples if each.quota_bytes and each.database_bytes]


def _fullness(sample: MemberSample) -> float:
    return sample.database_bytes / sample.quota_bytes


def _contents(
    measured: Measurements, last: MemberSample, evidence: dict[str, float]
) -> tuple[str, dict[str, Any]]:
    """Which of the keys, their history and the free pages is the largest part."""
    keyspace, used = measured.keyspace, last.in_use_bytes or last.database_bytes
    if last.database_bytes > 2 * used:
        text = f"{format_size(last.database_bytes - used)} of it are free, but not returned yet."
        return text, {"kind": "fragmentation"}
    if keyspace is None:
        return "Its keys were not read.", {}
    # The history is at least the space that the present keys cannot occupy, and at least the old
    # values that were read. Those may be stored compressed.
    unexplained = used - STORED_PER_BYTE * keyspace.bytes - STORED_PER_KEY * keyspace.keys
    replaced = min(keyspace.replaced_bytes, used - keyspace.bytes)
    history = max(0.0, unexplained, replaced)
    evidence.update(keys_count=keyspace.keys, keys_bytes=keyspace.bytes, history_bytes=history)
    holders = "1 key holds" if keyspace.keys == 1 else f"{keyspace.keys} keys hold"
    size = format_size(keyspace.bytes)
    keys = f"{holders} about {size}" if keyspace.is_estimate else f"{holders} {size}"
    origins = {name: asdict(each) for name, each in keyspace.origins.items()}
    details: dict[str, Any] = {"prefixes": keyspace.prefixes}
    found = {"history": keyspace.history, "history_keys": keyspace.history_keys, "origins": origins}
    details |= {name: each for name, each in found.items() if each}
    writers = _largest(keyspace, keyspace.history)
    if single := [repr(key) for key in keyspace.history_keys if key not in keyspace.history]:
        writers += f", above all in {listed(single[:PREFIXES_MAX])}"
    if history > used / 3:
        if keyspace.revisions is not None and keyspace.revisions <= 1 and replaced <= used / 3:
            text = f"{keys}. The rest was compacted, but is not returned yet."
            return text, {"kind": "fragmentation", **details}
        revisions = keyspace.revisions
        count = f" from {revisions} {noun_for(revisions, 'revision')}" if revisions else ""
        text = (
            f"{keys}. At least {format_size(history)} are history{count}, which was not compacted."
        )
        text += f" The reads found history of {writers}." if writers else ""
        return text, {"kind": "history", **details}
    largest = _largest(keyspace, keyspace.prefixes)
    text = f"{keys}: {largest}." if largest else f"{keys}."
    if sum(keyspace.history.values()) > used * NOTABLE_HISTORY:
        text += f" The reads also found history of {writers}."
    return text, {"kind": "keys", **details}


def _largest(keyspace: Keyspace, sizes: Mapping[str, int]) -> str:
    """`9M in '/registry/secrets/shop/' (Secret in namespace shop, written by helm)`."""
    texts = []
    for name, size in islice(sizes.items(), PREFIXES_MAX):
        texts.append(f"{format_size(size)} in {name!r}")
        if origin := keyspace.origins.get(name):
            where = f" in namespace {origin.namespace}" if origin.namespace else ""
            who = f", written by {origin.manager}" if origin.manager else ""
            texts[-1] += f" ({origin.kind or 'objects'}{where}{who})"
    return listed(texts)


def _finding(
    seen: Signals,
    text: str,
    evidence: dict[str, float],
    details: dict[str, Any],
    *,
    has_alarm: bool,
    lasts: bool,
) -> Finding:
    measured, kind = seen.measured, details.get("kind")
    summary = f"the database is {'full' if has_alarm else 'nearly full'}"
    return Finding(
        cause="space",
        node=None,
        summary="the NOSPACE alarm is still active" if kind == "alarm" else summary,
        text=text,
        evidence=evidence,
        details={**details, "has_alarm": has_alarm},
        has_ended=not lasts,
        next=f"{rendered(measured, command('health'))} shows whether space is still short",
        weight_ms=OUTAGE_MS if has_alarm else WARNING_MS,
    )
