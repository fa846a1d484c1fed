"""Output of `conclave kv restore`: the plan, and the result."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from typing import cast

from conclave.cluster.model.restored_keys import (
    WRITTEN,
    KeyOutcome,
    ListedKey,
    RestoredKeys,
    RevisionAt,
)
from conclave.tools.terminal.view.table import columns, printable
from conclave.wording import counted

VERBS: Mapping[KeyOutcome, str] = {"created": "create", "changed": "change", "deleted": "delete"}
LEFT_OUT: Mapping[KeyOutcome, str] = {
    "extras": "created since, kept without --delete-extras",
    "newer": "changed after --until, kept",
    "expired": "left out, because the lease has expired",
}
REFUSED: Mapping[KeyOutcome, str] = {"refused": "refused"}
COLUMNS = {
    "created": "CREATE",
    "changed": "CHANGE",
    "deleted": "DELETE",
    "skipped": "SKIP",
    "refused": "REFUSE",
}
UNREADABLE = "(encrypted, or too large to compare)"
FAILED: Mapping[KeyOutcome, str] = {
    **REFUSED,
    "conflicts": "changed after the plan, kept",
    "too_large": "too large for this cluster",
}


def source_text(report: RestoredKeys) -> str:
    """`revision 7`, or `revision 7 of FILE`."""
    file = f" of {printable(report['snapshot'])}" if report["snapshot"] else ""
    return f"revision {report['source_revision']}{file}"


def writes_text(plan: RestoredKeys) -> str:
    """`create 2 keys, delete 1 key`."""
    return ", ".join(
        f"{VERBS[each]} {counted(plan[each], 'key')}" for each in WRITTEN if plan[each]
    )


def time_line(at: RevisionAt) -> str:
    """The revision at a time, and how exact it is."""
    local = datetime.fromisoformat(at["time"]).astimezone().isoformat(" ", "seconds")
    seconds = max(0.1, at["uncertain_ms"] / 1e3)
    doubt = f"It may lack the writes of the {seconds:.1f} s before that."
    exactness = doubt if at["uncertain_ms"] else "That is exact."
    return f"At {local} the revision was {at['revision']}. {exactness}"


def plan_lines(plan: RestoredKeys, all_keys: Iterable[ListedKey] | None = None) -> Iterator[str]:
    """The time, the writes, and the keys that stay. `all_keys` replaces the first few writes."""
    if at := plan["at"]:
        yield time_line(at)
    if not plan["transactions"]:
        yield f"Nothing to restore: {_why_nothing(plan)}."
    else:
        yield f"Plan: {writes_text(plan)}, as at {source_text(plan)}."
        yield from _kind_lines(plan)
        # The table stands for the names of the created objects.
        named = ("changed", "deleted") if plan["kinds"] else WRITTEN
        written = [each for each in plan["keys"] if each["outcome"] in named]
        for each in written if all_keys is None else all_keys:
            yield f"  {VERBS[each['outcome']]}  {_name(each)}"
            if "fields" in each:
                yield from (f"            {printable(e)}" for e in each["fields"] or [UNREADABLE])
        if all_keys is None and (more := sum(plan[each] for each in named) - len(written)):
            yield f"  and {more} more; -v lists all"
    yield from _left_out(plan, LEFT_OUT)
    yield from _skipped(plan)
    yield from _left_out(plan, REFUSED)
    yield from map(printable, plan["notes"])
    if plan["transactions"] > 1:
        yield (
            f"This takes {plan['transactions']} transactions, so it is not atomic. "
            "If it stops, it prints the command that completes it."
        )


def result_lines(report: RestoredKeys, plan: RestoredKeys | None) -> Iterator[str]:
    """What was written, what has turned out differently from the plan, and the undo.

    `plan`: None = none was shown, because the restore has failed in its only call.
    """
    if plan is None:
        yield from (*_kind_lines(report), *_skipped(report), *map(printable, report["notes"]))
    done = ", ".join(f"{report[each]} {each}" for each in WRITTEN if report[each])
    written = counted(sum(report[each] for each in WRITTEN), "key")
    yield f"Restored {written} to {source_text(report)}{f': {done}' if done else ''}."
    is_new = report["expired"] > (plan["expired"] if plan else 0)
    yield from _left_out(report, {**FAILED, **({"expired": LEFT_OUT["expired"]} if is_new else {})})
    if report["undo"]:
        yield f"  to undo: {report['undo']}"


def _why_nothing(plan: RestoredKeys) -> str:
    if plan["expired"] or plan["newer"] or (plan["skipped"] and not plan["unchanged"]):
        return f"the keys that differ from {source_text(plan)} cannot be restored"
    if count := plan["unchanged"]:
        return (
            f"{counted(count, 'key')} already {'match' if count > 1 else 'matches'} "
            + source_text(plan)
        )
    return f"no such key exists at {source_text(plan)}"


def _left_out(report: RestoredKeys, reasons: Mapping[KeyOutcome, str]) -> Iterator[str]:
    for outcome, reason in reasons.items():
        if count := report[outcome]:
            names = [each for each in report["keys"] if each["outcome"] == outcome]
            yield f"{counted(count, 'key')} {reason}:"
            for each in names:
                yield f"  {_name(each)}" + (
                    f": {printable(each['reason'])}" if "reason" in each else ""
                )
                if "hint" in each:
                    yield f"    try: {printable(each['hint'])}"
            if count > len(names):
                yield f"  and {count - len(names)} more"


def _kind_lines(plan: RestoredKeys) -> list[str]:
    """A table with the columns that have any object."""
    kinds = cast("list[Mapping[str, object]]", plan["kinds"])
    shown = [name for name in COLUMNS if any(each[name] for each in kinds)]
    rows = [[printable(str(e["kind"])), *(str(e[name] or "-") for name in shown)] for e in kinds]
    head = ["KIND", *(COLUMNS[name] for name in shown)]
    return [f"  {line}" for line in columns([head, *rows])] if rows else []


def _skipped(plan: RestoredKeys) -> Iterator[str]:
    """One line for each reason."""
    examples = {e["reason"]: e for e in reversed(plan["keys"]) if e["outcome"] == "skipped"}
    if examples:
        yield f"{counted(plan['skipped'], 'key')} skipped:"
        yield from (f"  {reason}, such as {_name(each)}" for reason, each in examples.items())


def _name(key: ListedKey) -> str:
    if "key" in key:
        return printable(key["key"])
    return printable(b64decode(key["key_base64"]).decode(errors="backslashreplace"))
