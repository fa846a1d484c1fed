"""Compares what conclave reports with the true state of the etcd. Pure."""

import re
from collections.abc import Iterable

ABSENCE = {
    *("down", "starting", "silent", "stalled", "out-of-touch", "late", "behind", "cut"),
    *("unseen", "unreachable", "no-leader", "no-quorum", "no-commit", "certificate"),
    *("disk", "cpu", "network", "load", "undecided"),
}
"""The reasons and causes that a restart or a busy machine can give to any member for a moment.
Each other one says that something is wrong with the member itself."""
DIFFERS = re.compile(
    r"member\.differs +(\S+)|\b(m\d+)\b(?:(?!\bm\d)[^;])*?(?:differ|corrupt|another cluster)"
)
BACKUP_ALERTS = ("conclave_backup_failing", "conclave_backup_overdue")
HEALTHY = 'conclave_health{state="healthy"}'
EXPIRY = "conclave_certificate_expiry_timestamp_seconds"
"""With the two above, the series that `docs/observability/alerts.yml` watches."""


def names(members: Iterable[int]) -> set[str]:
    return {f"m{n}" for n in members}


def findings_in(document: dict) -> set[tuple[str, str]]:
    """The member and the code of each reason of a health, or of each cause of a diagnosis."""
    if "reasons" in document:
        return {(each["member"] or "", each["code"]) for each in document["reasons"]}
    return {(each["node"] or "", each["cause"]) for each in document.get("causes", ())}


def named_in(document: dict) -> set[str]:
    return {member for member, _ in findings_in(document) if member}


def accused_in(document: dict) -> set[str]:
    return {member for member, code in findings_in(document) if member and code not in ABSENCE}


def says_that_members_differ(document: dict) -> bool:
    return any(code in ("differs", "foreign", "corrupt") for _, code in findings_in(document))


def accused_in_event(text: str) -> set[str]:
    return {"".join(groups) for groups in DIFFERS.findall(text)}


def series_in(metrics: str) -> dict[str, float]:
    lines = [line.rpartition(" ") for line in metrics.splitlines() if line.startswith("conclave_")]
    return {series: float(value) for series, _, value in lines}


def lost_incidents(before: list[dict], now: list[dict]) -> list[dict]:
    """An incident may grow, or be joined with the next one."""

    def covers(new: dict, old: dict) -> bool:
        has_record = bool(new["samples"]) or not old["samples"]
        return has_record and new["began"] <= old["began"] <= (new["ended"] or old["began"])

    return [old for old in before if not any(covers(new, old) for new in now)]
