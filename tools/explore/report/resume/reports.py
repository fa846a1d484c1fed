"""Reads the results of earlier searches from their JSON reports."""

from __future__ import annotations

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import msgspec

from conclave.cluster.model.errors import BadRequest
from conclave.tools.explore.report.document import SCHEMA, RunRow, SearchReport
from conclave.transport.text_file import BadText, read_text

BYTES_MAX: Final = 1 << 28
WRITE_HINT: Final = "conclave explore … --report FILE writes a report"
ANEW_HINT: Final = "start a new search without --resume"


def earlier_rows(paths: Iterable[Path], scenario_digest: str, engine: str) -> list[RunRow]:
    """Return the newest result of each run.

    Raises:
        BadRequest: a file is not a report of this scenario.
    """
    newest = dict[str, RunRow]()
    for path in paths:
        report = _read(path)
        if difference := _difference(report, scenario_digest, engine):
            raise _refusal(path, difference, ANEW_HINT)
        for row in (*report.runs, *report.other_runs):
            if row.outcome != "left" and row.performed >= newest.get(row.name, row).performed:
                newest[row.name] = row
    return list(newest.values())


def _read(path: Path) -> SearchReport:
    try:
        if not (text := read_text(path, BYTES_MAX)).strip():
            raise _refusal(path, "it is empty", WRITE_HINT)
        return msgspec.convert(json.loads(text), SearchReport)
    except OSError as error:
        raise _refusal(path, error.strerror or str(error), WRITE_HINT) from error
    except BadText as error:
        raise BadRequest(error.message, hint=error.hint) from error
    except (ValueError, msgspec.ValidationError, RecursionError) as error:
        raise _refusal(path, f"it is not a search's JSON report ({error})", WRITE_HINT) from error


def _difference(report: SearchReport, scenario_digest: str, engine: str) -> str:
    if report.schema != SCHEMA:
        return f"it has the schema {report.schema!r}, but this version reads {SCHEMA}"
    if not report.scenario_digest:
        return "it does not identify its scenario, because an earlier version or pytest wrote it"
    if report.scenario_digest != scenario_digest:
        return (
            f"it is the report of another scenario, or of another version of {report.name!r}:"
            " the services, the steps or the settings differ"
        )
    return "" if report.engine == engine else f"it has the engine {report.engine}, not {engine}"


def _refusal(path: Path, reason: str, hint: str) -> BadRequest:
    return BadRequest(f"cannot resume from {path}: {reason}", hint=hint)
