"""Output of `conclave kv restore`: the plan, and the result."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime

from conclave.cluster.model.restored_keys import WRITTEN, KeyOutcome, ListedKey, RestoredKeys
from conclave.tools.terminal.view.table import printable
from conclave.wording import counted

VERBS: Mapping[KeyOutcome, str] = {"created": "create", "changed": "change", "deleted": "delete"}
LEFT_OUT: Mapping[KeyOutcome, str] = {
    "extras": "created since, kept without --delete-extras",
    "newer": "changed after --until, kept",
    "expired": "left out, because the lease has expired",
}
FAILED: Mapping[KeyOutcome, str] = {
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


def plan_lines(plan: RestoredKeys, all_keys: Iterable[ListedKey] | None = None) -> Iterator[str]:
    """The time, the writes, and the keys that stay. `all_keys` replaces the first few writes."""
    if at := plan["at"]:
        local = datetime.fromisoformat(at["time"]).astimezone().isoformat(" ", "seconds")
        seconds = max(0.1, at["uncertain_ms"] / 1e3)
        doubt = f"It may lack the writes of the {seconds:.1f} s before that."
        exactness = doubt if at["uncertain_ms"] else "That is exact."
        yield f"At {local} the revision was {at['revision']}. {exactness}"
    if not plan["transactions"]:
        yield f"Nothing to restore: {_why_nothing(plan)}."
    else:
        yield f"Plan: {writes_text(plan)}, as at {source_text(plan)}."
        written = [each for each in plan["keys"] if each["outcome"] in WRITTEN]
        for each in written if all_keys is None else all_keys:
            yield f"  {VERBS[each['outcome']]}  {_name(each)}"
        if all_keys is None and (more := sum(plan[each] for each in WRITTEN) - len(written)):
            yield f"  and {more} more; -v lists all"
    yield from _left_out(plan, LEFT_OUT)
    if plan["transactions"] > 1:
        yield (
            f"This takes {plan['transactions']} transactions, so it is not atomic. "
            "If it stops, a repetition completes it."
        )


def result_lines(report: RestoredKeys, plan: RestoredKeys | None) -> Iterator[str]:
    """What was written, what has turned out differently from the plan, and the undo."""
    done = ", ".join(f"{report[each]} {each}" for each in WRITTEN if report[each])
    written = counted(sum(report[each] for each in WRITTEN), "key")
    yield f"Restored {written} to {source_text(report)}{f': {done}' if done else ''}."
    is_new = report["expired"] > (plan["expired"] if plan else 0)
    yield from _left_out(report, {**FAILED, **({"expired": LEFT_OUT["expired"]} if is_new else {})})
    if report["undo"]:
        yield f"  to undo: {report['undo']}"


def _why_nothing(plan: RestoredKeys) -> str:
    if plan["expired"] or plan["newer"]:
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
            names = [_name(each) for each in report["keys"] if each["outcome"] == outcome]
            yield f"{counted(count, 'key')} {reason}:"
            yield from (f"  {name}" for name in names)
            if count > len(names):
                yield f"  and {count - len(names)} more"


def _name(key: ListedKey) -> str:
    if "key" in key:
        return printable(key["key"])
    return printable(b64decode(key["key_base64"]).decode(errors="backslashreplace"))
