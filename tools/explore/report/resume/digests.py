"""Digests of a scenario and of its program. They do not depend on the checkout's place."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Collection, Iterator
from contextlib import suppress
from hashlib import pbkdf2_hmac, sha256
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from conclave.tools.drill.plan.variable import as_written, variables_in
from conclave.tools.explore.backend.files import command_texts, nearest_entries
from conclave.tools.explore.model.scenario import ONE_NODE, Scenario

SOURCES: Final = re.compile(
    r"\.(py|go|mod|rs|java|kt|scala|jar|[cm]?[jt]s|c|cc|cpp|h|cs|rb|php|exs?|sh|ya?ml|toml|lock)$"
)
DIGITS: Final = 16
FILE_BYTES_MAX: Final = 1 << 28
ROUNDS: Final = 100_000
"""A variable may be a password, so its digest has to be slow."""


def scenario_digest(scenario: Scenario) -> str:
    """Return a digest of the keys that decide the result of a run. A report names its engine."""
    cluster = scenario.drill.cluster or ONE_NODE
    settings = {key: it for key, it in cluster.settings.items() if key not in ("engine", "etcd")}
    bare = scenario.with_keys(
        name="",
        title="",
        jobs="",
        faults=None,
        accept=(),
        cluster=replace(cluster, settings=settings),
    )
    return sha256(ascii(_written(bare.drill)).encode()).hexdigest()[:DIGITS]


def program_digest(scenario: Scenario, *, without: Collection[str]) -> str:
    """Return a digest of the program's files, and of the values of the scenario's variables.

    Args:
        without: the real paths of files that do not count.
    """
    contents = list[bytes]()
    for path in {*map(os.path.realpath, _program_files(scenario))}.difference(without):
        if os.path.isfile(path):
            with suppress(OSError), open(path, "rb") as file:
                contents.append(sha256(file.read(FILE_BYTES_MAX)).digest())
    variables = variables_in(scenario.drill).items()
    values = sorted(each for each in variables if each[0] not in ("TMPDIR", "KUBECONFIG", "PWD"))
    digest = pbkdf2_hmac("sha256", ascii(values).encode(), b"".join(sorted(contents)), ROUNDS)
    return digest.hex()[:DIGITS]


def _program_files(scenario: Scenario) -> Iterator[str]:
    """Yield the repository's source files, and the programs that commands name."""
    here, services = Path.cwd(), scenario.drill.services.values()
    root = next((it for it in (here, *here.parents) if os.path.exists(it / ".git")), here)
    for directory in {root, here}:
        yield from filter(SOURCES.search, nearest_entries(str(directory)))
    words = re.findall(r"[\w./+-]+", " ".join(command_texts(scenario)))
    for base in {"", *(plan.directory for plan in services)}:
        paths = (os.path.join(base, word) for word in words)
        yield from (it for it in paths if SOURCES.search(it) or os.access(it, os.X_OK))
    yield from filter(None, (shutil.which(word) for it in services for word in it.run.split()))


def _written(value: object) -> object:
    """Fields with their default are left out, so a new key changes no digest."""
    match value:
        case msgspec.Struct():
            fields = ((it, getattr(value, it.name)) for it in msgspec.structs.fields(value))
            given = {it.name: own for it, own in fields if own not in (it.default, {})}
            return type(value).__name__, _written(given)
        case dict():
            return sorted((key, _written(each)) for key, each in value.items())
        case tuple():
            return list(map(_written, value))
        case _:
            return as_written(value) if isinstance(value, str) else value
