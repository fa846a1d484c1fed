"""Reads and checks an entry of `accept`."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator

import msgspec

from conclave.cluster.model.errors import BadRequest
from conclave.tools.drill.errors import BadDrill
from conclave.tools.drill.plan.drill import AcceptEntry
from conclave.tools.drill.plan.variable import for_shell
from conclave.tools.explore.plan.selector import read_selection

HINT = "a finding prints its entry, with 'reason', 'symptom' and a list of 'runs'"


def read_entry(given: object) -> AcceptEntry:
    """Read a mapping, or its JSON.

    Raises:
        BadRequest: it is not a valid entry.
    """
    try:
        entry = msgspec.convert(json.loads(given) if isinstance(given, str) else given, AcceptEntry)
    except (ValueError, msgspec.ValidationError, RecursionError) as error:
        raise BadRequest(f"invalid entry of 'accept': {error}", hint=HINT) from error
    return _checked(entry)


def checked_entries(entries: Iterable[AcceptEntry]) -> Iterator[AcceptEntry]:
    """Yield the entries of a file.

    Raises:
        BadDrill: one is invalid.
    """
    for number, entry in enumerate(entries):
        try:
            yield _checked(entry)
        except BadRequest as error:
            place = {"key": f"accept[{number}]"}
            raise BadDrill(error.message, hint=error.hint, data=place) from error


def _checked(entry: AcceptEntry) -> AcceptEntry:
    """Return an entry with plain texts, which have the names of variables, as reports do.

    Raises:
        BadRequest: it lacks a part, or the name of a run is invalid.
    """
    given = {
        "a reason": entry.reason.strip(),
        "a symptom": entry.symptom.strip("* "),
        "runs": entry.runs,
    }
    for part in (each for each, value in given.items() if not value):
        raise BadRequest(f"an entry of 'accept' needs {part}", hint=HINT)
    reason, symptom, *runs = map(for_shell, (entry.reason, entry.symptom, *entry.runs))
    for name in runs:
        read_selection(name)
    return AcceptEntry(reason=reason, symptom=symptom, runs=tuple(runs))
