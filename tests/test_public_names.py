"""The Python names and modules that the manual promises. All other names can change."""

from __future__ import annotations

import inspect
import subprocess
import sys
from pathlib import Path

import pytest

import conclave
from conclave.tools.api.async_kv import AsyncKeyValues
from conclave.tools.api.events import EventStream
from conclave.tools.api.handle import Fault, NodeHandle
from conclave.tools.api.kube import KubeControlPlane
from conclave.tools.api.kv import KeyValues
from conclave.tools.api.service_handle import ServiceHandle
from conclave.tools.api.watcher import Watcher
from conclave.tools.drill.load import Load
from conclave.tools.pytest.clusters import PytestCluster
from conclave.tools.pytest.kube import PytestKube

PROMISED = Path(__file__).with_name("public_names.txt").read_text().splitlines()[1:]
RETURNED = {
    kind.__name__: kind
    for kind in (
        *(AsyncKeyValues, EventStream, Fault, KeyValues, KubeControlPlane, Load, NodeHandle),
        *(PytestCluster, PytestKube, ServiceHandle, Watcher),
    )
}
"""Classes whose objects a program gets from the API. Their modules are internal."""
FIXTURES = (
    "conclave_cluster",
    "conclave_cluster_async",
    "conclave_cluster_factory",
    "conclave_cluster_session",
    "conclave_kube",
)


def run(directory: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run Python in a user's project, outside of this repository."""
    command = [sys.executable, *arguments]
    return subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)


def attributes(kind: type) -> set[str]:
    """The attributes that a class defines or declares, or that its constructor assigns."""
    assigned = kind.__init__.__code__.co_names if inspect.isfunction(kind.__init__) else ()
    return {*dir(kind), *inspect.get_annotations(kind), *assigned}


@pytest.mark.parametrize("line", PROMISED)
def test_promised_name_exists_with_its_parameters(line: str) -> None:
    name, is_call, parameters = line.removesuffix(")").partition("(")
    top, _, attribute = name.partition(".")
    owner = RETURNED.get(top) or getattr(conclave, top)
    if not is_call:
        assert not attribute or attribute in attributes(owner)
        return
    promised = parameters.split(", ") if parameters else []
    named = [each for each in promised if not each.startswith("*")]
    positional = parameters.partition("*")[0].replace(",", " ").split()

    found = inspect.signature(getattr(owner, attribute) if attribute else owner).parameters

    assert set(named) <= found.keys()
    in_order = [key for key, each in found.items() if each.kind is each.POSITIONAL_OR_KEYWORD]
    given = {"self", "nodes"} if owner in (NodeHandle, ServiceHandle) else {"self"}
    assert [key for key in in_order if key not in given][: len(positional)] == positional


def test_pytest_finds_the_fixtures_and_the_marker(tmp_path: Path) -> None:
    fixtures = run(tmp_path, "-m", "pytest", "--fixtures").stdout.split()
    markers = run(tmp_path, "-m", "pytest", "--markers").stdout

    assert set(FIXTURES) <= set(fixtures)
    assert "@pytest.mark.conclave(" in markers


def test_checker_of_histories_runs_as_a_module(tmp_path: Path) -> None:
    result = run(tmp_path, "-m", "conclave.tools.check", "--help")

    assert "check a recorded history" in result.stdout


def test_installation_takes_no_common_name(tmp_path: Path) -> None:
    names = ("cluster", "node", "store", "tests", "tools", "transport")
    program = f"from importlib.util import find_spec; print(*filter(find_spec, {names}))"

    result = run(tmp_path, "-c", program)

    assert (result.stdout, result.stderr) == ("\n", "")
