"""Writes entries of `accept` so that the user can paste them."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from conclave.tools.drill.plan.drill import AcceptEntry
from conclave.tools.explore.report.document import SearchReport

WEAK: Final = (
    "this entry of 'accept' has the weaker form of version 0.6.0, which may accept a second bug in"
    " a long field, or contain a part or the hash of a secret"
)
PLAIN_REASON: Final = re.compile(r"[A-Za-z]+,? [\w ,.-]*\w")
"""YAML reads such a text without quotes."""


def entry_lines(report: SearchReport, entries: Sequence[AcceptEntry]) -> Iterator[str]:
    """Yield the place for these entries, and then the entries."""
    if entries:
        noun = "findings" if report.findings[1:] else "finding"
        yield from _lines(report, entries, f"To accept the {noun}, add this, with your reason,")


def replacement_lines(report: SearchReport, entries: Sequence[AcceptEntry]) -> Iterator[str]:
    """Yield the entries that replace a weak one."""
    if entries:
        yield f"note: {WEAK}"
        yield from _lines(report, entries, "Remove that entry, and add this")


def _lines(report: SearchReport, entries: Sequence[AcceptEntry], begin: str) -> Iterator[str]:
    mappings = [_json(each) for each in entries]
    match report.source:
        case "pytest":
            yield f"{begin} to explore(…):"
            yield f"  accept=[{', '.join(mappings)}]"
        case "options":
            yield f"{begin} to the options:"
            yield "  " + " ".join(f"--accept {shlex.quote(each)}" for each in mappings)
        case "json":
            yield f'{begin} to the list "accept" of the scenario:'
            yield f"  {_without_variables(', '.join(mappings))}"
        case "toml":
            yield f"{begin} to the end of the scenario:"
            yield from (_without_variables(line) for each in entries for line in _toml(each))
        case "yaml":
            yield f"{begin} to the scenario{', under accept' if report.accepted else ''}:"
            yield from () if report.accepted else ["accept:"]
            yield from (_without_variables(line) for each in entries for line in _yaml(each))


def _yaml(entry: AcceptEntry) -> Iterator[str]:
    is_plain = PLAIN_REASON.fullmatch(entry.reason)
    yield f"  - reason: {entry.reason if is_plain else _json(entry.reason)}"
    yield f"    symptom: {_json(entry.symptom)}"
    yield "    runs:"
    yield from (f"      - {_json(name)}" for name in entry.runs)


def _toml(entry: AcceptEntry) -> Iterator[str]:
    yield "[[accept]]"
    yield from (f"{key} = {_json(value)}" for key, value in msgspec.structs.asdict(entry).items())


def _json(value: object) -> str:
    """The result is also valid YAML, TOML and Python."""
    return json.dumps(msgspec.to_builtins(value), ensure_ascii=False)


def _without_variables(text: str) -> str:
    return re.sub(r"\$\{[A-Za-z_]\w*\}", r"$\g<0>", text, flags=re.ASCII)
