"""Prepares a search for the runners of tests, so that a suite needs no change."""

from __future__ import annotations

import mmap
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from conclave.tools.explore.backend.files import nearest_entries
from conclave.tools.explore.model.scenario import Scenario

ENVTEST: Final = b"sigs.k8s.io/controller-runtime/pkg/envtest"
BUILDS_GO: Final = frozenset({"go", "ginkgo", "gotestsum", "make"})
SCRIPT_BYTES_MAX: Final = 64 << 10
GO_ENV_S: Final = 10.0


def runner_variables(scenario: Scenario) -> dict[str, str]:
    """Return the variables that let a test really run, and against the search's server."""
    if not scenario.has_test:
        return {}
    # Otherwise `go test` prints the cached result of the first run.
    found = {"GOFLAGS": f"{_go_flags()} -count=1".lstrip()}
    if scenario.drill.kubernetes:
        found["USE_EXISTING_CLUSTER"] = "true"
    return found


def _go_flags() -> str:
    """The variable replaces the flags that `go env -w` has stored."""
    with suppress(OSError, subprocess.SubprocessError):
        environment = {**os.environ, "GOTOOLCHAIN": "local"}  # download nothing
        command = ["go", "env", "GOFLAGS"]
        return subprocess.check_output(
            command, env=environment, stderr=subprocess.DEVNULL, text=True, timeout=GO_ENV_S
        ).strip()
    return os.environ.get("GOFLAGS", "")


def uses_envtest(scenario: Scenario) -> bool:
    """Whether the program is a test whose binary or Go source imports envtest."""
    if not (scenario.has_test and scenario.is_one_shot):
        return False
    commands = " ".join(plan.run for plan in scenario.drill.services.values())
    return any(map(_imports_envtest, _files_of(commands)))


def _files_of(command: str) -> Iterator[str]:
    """Yield the programs that a command or its script names, and the source that it may build."""
    words = _words(command)
    for script in list(filter(os.path.isfile, words)):
        with suppress(OSError), open(script, errors="replace") as file:
            if script.endswith(".sh") or file.read(2) == "#!":
                words += _words(file.read(SCRIPT_BYTES_MAX))
    directories = {".", *(each for each in words if each != "/" and os.path.isdir(each))}
    builds_go = not BUILDS_GO.isdisjoint(map(os.path.basename, words))
    for directory in directories:
        named = (os.path.join(directory, word) for word in words)
        yield from (each for each in named if os.access(each, os.X_OK))
        if builds_go:
            yield from (each for each in nearest_entries(directory) if each.endswith(".go"))


def _words(text: str) -> list[str]:
    return re.findall(r"[\w./+@-]+", os.path.expandvars(text))


def _imports_envtest(path: str) -> bool:
    if not os.path.isfile(path):
        return False
    with (
        suppress(OSError, ValueError),  # an empty file cannot be mapped
        open(path, "rb") as file,
        mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content,
    ):
        return content.find(ENVTEST) >= 0
    return False
