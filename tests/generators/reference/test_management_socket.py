"""The page of the management socket has every route, method, parameter and answer."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

import conclave
from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.unix_http import request
from conclave.cluster.methods.method import Declaration
from conclave.cluster.methods.table import METHODS
from conclave.cluster.model.errors import BadRequest
from tests.generators.reference.command_line import DOCUMENTS
from tests.generators.reference.management_socket import EVENTS, ROUTES, keys_of
from tests.support.cluster_daemon import Daemon

TIMEOUT_S = 30.0
SERVICE = {"name": "sleeper", "run": ["sleep", "1000"], "directory": "/tmp", "trace": True}
CALLS: list[tuple[str, dict[str, Any]]] = [
    ("ping", {}),
    ("status", {}),
    ("health", {}),
    ("history", {}),
    ("diagnose", {"since_ms": 60_000}),
    ("wait", {"condition": "ready"}),
    ("leader", {}),
    ("dashboard", {}),
    ("dashboard", {"close": True}),
    ("token", {}),
    ("resolve", {"selector": "all"}),
    ("logs", {"nodes": ["all"]}),
    ("repair.pause", {}),
    ("pause", {"nodes": ["n1"]}),
    ("resume", {"nodes": ["n1"]}),
    ("partition", {"groups": [["n1"]]}),
    ("partition", {"groups": [["n1"], ["n2"], ["n3"]]}),
    ("link", {"ways": ["n1-n2"], "delay_ms": 1}),
    ("slow", {"nodes": ["n1"], "fsync_ms": 1}),
    ("failpoint", {"nodes": ["n1"], "point": "raft.before-save", "action": "sleep", "sleep_ms": 1}),
    ("faults", {}),
    ("heal", {}),
    ("stop", {"nodes": ["n2"]}),
    ("start", {"nodes": ["n2"]}),
    ("restart", {"nodes": ["n2"]}),
    ("kill", {"nodes": ["n2"]}),
    ("wait", {"condition": "leader"}),
    ("transfer", {"to": "leader"}),
    ("repair", {"dry_run": True}),
    ("promote", {"nodes": ["n1"]}),
    ("remove", {"nodes": ["paused"]}),
    ("replace", {"nodes": ["paused"]}),
    ("service.add", {"settings": SERVICE}),
    ("service.answers", {"name": "sleeper"}),
    ("service.record", {"name": "sleeper", "for_ms": 0}),
    ("service.promises", {"name": "sleeper"}),
    ("service.trace", {"name": "sleeper"}),
    ("trap.set", {"service": "sleeper", "verb": "put", "fault": "delay"}),
    ("trap.release", {}),
    ("trap.deliver", {}),
    ("service.rm", {"name": "sleeper"}),
    ("trace.open", {"name": "shell"}),
    ("traces", {}),
    ("trace.close", {"name": "shell"}),
    ("repair.resume", {}),
]
"""A tour of all methods, except those that need real members, and `down`, which is the last."""
REAL_ONLY = {"add", "defrag", "save", "restore", "recover", "install", "compact", "reconfigure"}
CONNECTED_ONLY = {"plan"}
REAL_ONLY |= CONNECTED_ONLY
REAL_ONLY |= {name for name in METHODS if name.startswith(("snapshot.", "alarm.", "kv."))}


LISTED = {each for names in EVENTS for each in names.split(", ")}
REPORTED = re.compile(r'(?:events\.append|reporter\.report|_append_event)\(\s*"([a-z]+\.[a-z_]+)"')
CHANGES = re.compile(r'self\.tell\(\w+, "([a-z]+)"')
"""Events of nodes and services have the same names."""


@pytest.fixture(scope="module")
def client(clusters: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterClient]:
    with Daemon(tmp_path_factory.mktemp("reference")) as daemon:
        yield daemon.client


def test_page_has_every_method(client: ClusterClient) -> None:
    with pytest.raises(BadRequest) as caught:
        client.call("?")

    assert METHODS.keys() - CONNECTED_ONLY == {*caught.value.data["verbs"]}
    with pytest.raises(BadRequest, match="is not a connected one"):
        client.call("plan")


@pytest.mark.parametrize("name", sorted(METHODS.keys() - CONNECTED_ONLY))
def test_page_has_every_parameter(client: ClusterClient, name: str) -> None:
    with pytest.raises(BadRequest) as caught:
        client.call(name, **{"?": 0})

    assert caught.value.data["parameters"] == list(METHODS[name].params.__struct_fields__)


def test_page_has_every_route(client: ClusterClient) -> None:
    answer = request(client.runtime / "ctl.sock", "GET", "/nothing", timeout_s=TIMEOUT_S)

    known = json.loads(answer.body())["error"]["data"]["paths"]
    assert {*known, "/v1/nodes/{name}/log"} == ROUTES.keys()


@pytest.mark.e2e
def test_methods_answer_what_the_page_says(tmp_path: Path) -> None:
    with Daemon(tmp_path, auto_repair=True) as daemon:
        answers = [(name, daemon.client.call(name, **params)) for name, params in CALLS]
        types = {event["type"] for event in daemon.client.events()}
        answers.append(("authenticate", daemon.client.authenticate("root", "secret")))
        answers.append(("down", daemon.client.call("down")))

    assert {name for name, _ in answers} == METHODS.keys() - REAL_ONLY
    assert [(name, why) for name, each in answers if (why := mismatch(METHODS[name], each))] == []
    assert types <= LISTED


def test_page_has_every_type_of_event() -> None:
    sources = [path.read_text() for folder in ("cluster", "node") for path in files_of(folder)]
    found = {kind for source in sources for kind in REPORTED.findall(source)}
    changes = {change for source in sources for change in CHANGES.findall(source)}
    found |= {f"{process}.{change}" for process in ("node", "service") for change in changes}

    assert "node.starting" in found
    assert {kind for kind in found if not kind.startswith("raft.")} <= LISTED


def files_of(folder: str) -> Iterator[Path]:
    return (Path(conclave.__file__).parent / folder).resolve().rglob("*.py")


def test_add_answers_what_its_command_prints() -> None:
    """Tests of the command line compare that with a real cluster."""
    (printed,) = (each.keys for each in DOCUMENTS if each.commands == "add")

    assert keys_of(METHODS["add"]) == (set(printed.split()), set())


def mismatch(method: Declaration, answer: dict[str, Any]) -> str | None:
    """How a result differs from its declared type."""
    try:
        declared: object = msgspec.to_builtins(msgspec.convert(answer, method.result))
    except msgspec.ValidationError as error:
        return str(error)
    if undeclared := key_paths(answer) - key_paths(declared):  # `convert` drops them
        return f"undeclared keys: {sorted(undeclared)}"
    return None


def key_paths(value: object, path: str = "$") -> set[str]:
    """The paths of all keys in a JSON value."""
    if isinstance(value, dict):
        return {path}.union(*(key_paths(each, f"{path}.{key}") for key, each in value.items()))
    if isinstance(value, list | tuple):
        return {path}.union(*(key_paths(each, path) for each in value))
    return {path}
