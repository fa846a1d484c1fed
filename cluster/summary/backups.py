"""Are the backups current and verified? Pure."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from typing import Final

from conclave.cluster.model.backup import Verification, damage_hint
from conclave.cluster.model.capabilities import Capabilities
from conclave.cluster.model.document import BackupsDocument, Event
from conclave.cluster.model.hints import command
from conclave.cluster.model.summary import Level, SummaryAnswer, SummaryNote, note
from conclave.wording import counted, format_duration, format_interval

VERIFIED_MS_MAX: Final = 2 * 86_400_000
"""The supervisor verifies them daily, so an older result means that it could not."""


def unscheduled(cluster: str, capabilities: Capabilities, *, is_ephemeral: bool) -> SummaryAnswer:
    """The answer for a cluster without a schedule. An ephemeral one needs none."""
    method = "up" if capabilities.runs_members else "connect"
    schedule = command(
        method, rolling=capabilities.runs_members, backup_every="1h", backup_to="DIR"
    )
    hint = None if is_ephemeral else schedule.on(cluster)
    notes = [note("schedule", "plain", "conclave takes no backups of this cluster.", hint)]
    return {
        "level": "plain" if is_ephemeral else "warning",
        "text": "none scheduled",
        "notes": notes,
    }


def backups_answer(
    cluster: str, backups: BackupsDocument, unverified: Event | None, now: datetime
) -> SummaryAnswer:
    """`unverified` is the event of the last verification that could not be completed."""
    verified = backups["verified"]
    if unverified and verified and verified["time"] > unverified["ts"]:
        unverified = None  # a command has verified them while no supervisor ran
    level, text = _verdict(backups, now, has_failed=unverified is not None)
    notes = [*_problems(cluster, backups, unverified), *_facts(cluster, backups, now)]
    return {"level": level, "text": text, "notes": notes}


def _verdict(backups: BackupsDocument, now: datetime, *, has_failed: bool) -> tuple[Level, str]:
    verified = backups["verified"]
    troubles = {
        "failing": backups["error"],
        "overdue": backups["overdue"],
        "damaged": verified and verified["problems"],
    }
    if found := [word for word, applies in troubles.items() if applies]:
        return "bad", ", ".join(found)
    if backups["newest"] is None or backups["age_ms"] is None:
        return "warning", "none yet" if backups["newest"] is None else "not confirmed yet"
    if has_failed:
        return "warning", "current, verification failing"
    if verified is None or not verified["snapshots"]:
        return "warning", "current, not verified yet"
    if (age_ms := _age_ms(verified["time"], now)) > VERIFIED_MS_MAX:
        return "warning", f"current, not verified for {format_duration(age_ms)}"
    if verified["unsaved"]:
        return "warning", "current, but incomplete when verified"
    if verified["encrypted"]:
        return "warning", "current, only checksums verified"
    return "good", "current and verified"


def _problems(
    cluster: str, backups: BackupsDocument, unverified: Event | None
) -> Iterator[SummaryNote]:
    if error := backups["error"]:
        step = backups["hint"] or command("status").on(cluster)  # as in the health
        yield note("error", "bad", f"The last backup failed: {error}", step)
    if (verified := backups["verified"]) and (problems := verified["problems"]):
        texts = "\n".join(each["text"] for each in problems)
        text = f"The verification found {counted(len(problems), 'problem')}: {texts}"
        yield note("damage", "bad", text, damage_hint(verified).on(cluster))
    if unverified is not None:
        text = f"A verification could not be completed: {unverified.get('reason')}"
        hint = unverified.get("hint") or command("snapshot.verify").on(cluster)
        yield note("unverified", "warning", text, hint, unverified["ts"])


def _facts(cluster: str, backups: BackupsDocument, now: datetime) -> Iterator[SummaryNote]:
    if newest := backups["newest"]:
        age_ms, confirmed_ms = _age_ms(newest["time"], now), backups["age_ms"]
        text = f"Newest snapshot: {format_duration(age_ms)} ago, revision {newest['revision']}."
        # An unchanged cluster gets no new file. `status` and `health` count from that check.
        if confirmed_ms is not None and age_ms - confirmed_ms > backups["every_ms"] / 2:
            text += f" It still had all data {format_duration(confirmed_ms)} ago."
        yield note("snapshot", "plain", text)
        lag = format_duration(backups["lag_ms"])
        text = f"Changes: saved up to revision {backups['revision']}, {lag} behind."
        yield note("changes", "plain", text)
        yield _verification(cluster, backups["verified"], now)
    kind = "an encrypted" if backups["encrypted"] else "a"
    every = format_interval(backups["every_ms"])
    yield note(
        "schedule", "plain", f"Schedule: {kind} snapshot every {every} to {backups['directory']}"
    )


def _verification(cluster: str, verified: Verification | None, now: datetime) -> SummaryNote:
    if verified is None:
        hint = command("snapshot.verify").on(cluster)
        return note("verification", "plain", "Last verification: none yet.", hint)
    age = format_duration(_age_ms(verified["time"], now))
    text = f"Last verification: {age} ago, {counted(verified['snapshots'], 'snapshot')}"
    if verified["unsaved"]:
        return note("verification", "warning", f"{text}, but {verified['unsaved']}")
    if verified["encrypted"]:
        hint = command("snapshot.verify", identity="FILE").on(cluster)
        return note("verification", "plain", f"{text}, checksums only.", hint)
    return note("verification", "plain", f"{text}.")


def _age_ms(time: str, now: datetime) -> float:
    """Another machine's clock may be ahead."""
    return max(0.0, 1e3 * (now - datetime.fromisoformat(time)).total_seconds())
