"""Reads the JSON reports from which a search resumes.

Digests tell whether a report has the same scenario, and the same program. They do not depend on the
checkout's place.
"""

from __future__ import annotations

import json
import os
import re
import shutil
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from hashlib import pbkdf2_hmac, sha256
from itertools import pairwise
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import Hint, command
from conclave.tools.explore.backend.files import command_texts, nearest_entries
from conclave.tools.explore.model.scenario import ONE_NODE, Scenario
from conclave.tools.explore.report.document import SCHEMA, Finding, RunRow, SearchReport
from conclave.tools.explore.report.earlier_plan import EarlierPlan
from conclave.tools.explore.report.resume import Origin
from conclave.tools.scenario.plan.variable import as_written, variables_in
from conclave.transport.text_file import BadText, read_bytes

SOURCES: Final = re.compile(
    r"\.(py|go|mod|rs|java|kt|scala|jar|[cm]?[jt]s|c|cc|cpp|h|cs|rb|php|exs?|sh|ya?ml|toml|lock)$"
)
DIGITS: Final = 16
BYTES_MAX: Final = 1 << 28
ROUNDS: Final = 100_000
"""A variable may be a password, so its digest has to be slow."""
WRITE_HINT: Final = Hint(command("explore"), " … --report FILE writes a report")
ANEW_HINT: Final = "start a new search without --resume"


def scenario_digest(*scenarios: Scenario) -> str:
    """Return a digest of the keys that decide the result of a run. A report names its engine."""
    return sha256("".join(sorted(map(_deciding_keys, scenarios))).encode()).hexdigest()[:DIGITS]


def _deciding_keys(scenario: Scenario) -> str:
    cluster = scenario.drill.cluster or ONE_NODE
    settings = {key: it for key, it in cluster.settings.items() if key not in ("engine", "etcd")}
    bare = scenario.with_keys(
        name="",
        title="",
        jobs="",
        faults=None,
        properties=(),
        accept=(),
        cluster=replace(cluster, settings=settings),
    )
    return ascii(_written(bare.drill))


def program_digest(*scenarios: Scenario, without: Collection[str]) -> str:
    """Return a digest of the program's files, and of the values of the scenario's variables.

    Args:
        without: the real paths of files that do not count.
    """
    contents = list[bytes]()
    for path in {*map(os.path.realpath, _program_files(scenarios))}.difference(without):
        if os.path.isfile(path):
            with suppress(OSError), open(path, "rb") as file:
                contents.append(sha256(file.read(BYTES_MAX)).digest())
    variables = sorted(variables_in([each.drill for each in scenarios]).items())
    values = [(name, it) for name, it in variables if name not in ("TMPDIR", "KUBECONFIG", "PWD")]
    digest = pbkdf2_hmac("sha256", ascii(values).encode(), b"".join(sorted(contents)), ROUNDS)
    return digest.hex()[:DIGITS]


def _program_files(scenarios: Sequence[Scenario]) -> Iterator[str]:
    """Yield the repository's source files, the manifests, and the programs that commands name."""
    here = Path.cwd()
    checkouts = [it for it in (here, *here.parents) if os.path.exists(it / ".git")]
    for directory in {here, *checkouts[:1]}:
        yield from filter(SOURCES.search, nearest_entries(str(directory)))
    services = [plan for each in scenarios for plan in each.drill.services.values()]
    texts = (text for each in scenarios for text in command_texts(each))
    words = re.findall(r"[\w./+-]+", " ".join(texts))
    for base in {"", *(plan.directory for plan in services)}:
        paths = (os.path.join(base, word) for word in words)
        yield from (it for it in paths if SOURCES.search(it) or os.access(it, os.X_OK))
    for kubernetes in (each.drill.kubernetes for each in scenarios):
        if kubernetes:
            yield from kubernetes.install
            yield from (word for flag, word in pairwise(words) if flag in ("-f", "--filename"))
    for plan in services:
        yield from filter(None, map(shutil.which, plan.run.split()))


def _written(value: object) -> object:
    """Fields with their default are left out, so a new key changes no digest."""
    match value:
        case msgspec.Struct():
            given = dict[str, object]()
            for field in msgspec.structs.fields(value):
                if getattr(value, field.name) not in (field.default, {}):
                    given[field.name] = getattr(value, field.name)
            return type(value).__name__, _written(given)
        case dict():
            return sorted((key, _written(each)) for key, each in value.items())
        case tuple():
            return list(map(_written, value))
        case _:
            return as_written(value) if isinstance(value, str) else value


def read_reports(paths: Iterable[Path], digest: str, engine: str) -> Iterator[SearchReport]:
    """Yield the report in each file.

    Raises:
        BadRequest: a file is not a report of this scenario.
    """
    for path in paths:
        report = _read(path)
        if difference := _difference(report, digest, engine):
            raise _refusal(path, difference, ANEW_HINT)
        yield report


def origin_from(reports: Iterable[SearchReport], scenario: str, program: str) -> Origin:
    """Return the newest result of each run, or else its row if this program was swept. Pure.

    Args:
        scenario, program: the digests of the new search.
    """
    reports = list(reports)
    results = [
        (_with_reason(row), _finding_of(row, report))
        for report in reports
        for row in (*report.runs, *report.other_runs)
        if row.outcome != "left" or (row.swept and report.program_digest == program)
    ]
    # Another shard may have a copy of a failed row, without its finding.
    results.sort(key=lambda each: (each[0].performed, each[1] is not None))
    newest = {row.title: (row, finding) for row, finding in results}.values()
    findings = {row.title: finding for row, finding in newest if finding}
    return Origin(scenario, program, [row for row, _ in newest], findings, EarlierPlan(reports))


def _with_reason(row: RunRow) -> RunRow:
    """A stored row may have its reason and its command only in `note`."""
    reason, _, command = row.note.partition("\n")
    return row if row.reason else row.explained(reason, command)


def _finding_of(row: RunRow, report: SearchReport) -> Finding | None:
    """A row of `other_runs` may still have its number from an earlier report."""
    numbered = (each for each in report.findings if each.number == row.finding)
    return next((each for each in numbered if row.name in (each.run, *each.also)), None)


def _read(path: Path) -> SearchReport:
    try:
        if not (content := read_bytes(path, BYTES_MAX)).strip():
            raise _refusal(path, "it is empty", WRITE_HINT)
        return msgspec.convert(json.loads(content), SearchReport)
    except OSError as error:
        raise _refusal(path, error.strerror or str(error), WRITE_HINT) from error
    except BadText as error:
        raise BadRequest(error.message, hint=error.hint) from error
    except (ValueError, msgspec.ValidationError, RecursionError) as error:
        raise _refusal(path, f"it is not a search's JSON report ({error})", WRITE_HINT) from error


def _difference(report: SearchReport, digest: str, engine: str) -> str | None:
    if report.schema != SCHEMA:
        return f"it has the schema {report.schema!r}, but this version reads {SCHEMA}"
    if not report.scenario_digest:
        return "it does not identify its scenario; pytest writes such reports"
    if report.scenario_digest != digest:
        return (
            f"it is the report of another scenario, or of another version of {report.name!r}:"
            " the services, the steps or the settings differ"
        )
    return None if report.engine == engine else f"it has the engine {report.engine}, not {engine}"


def _refusal(path: Path, reason: str, hint: Hint | str) -> BadRequest:
    return BadRequest(f"cannot resume from {path}: {reason}", hint=hint)
