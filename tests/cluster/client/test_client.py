"""The blocking client: its signatures follow the supervisor's, and commands get their time."""

from __future__ import annotations

import inspect
import json
from pathlib import Path
from typing import Any

import msgspec
import pytest

from conclave.cluster.client import client
from conclave.cluster.client.client import ClusterClient
from conclave.cluster.methods.table import METHODS
from conclave.cluster.model.errors import BadRequest
from conclave.tools.api.cluster import Cluster

PARAMS = {name: method.params for name, method in METHODS.items()}
del PARAMS["logs"]  # the methods of this name have arguments of their own


def arguments(method: Any) -> dict[str, Any]:
    """The names of arguments, with their defaults; None = no default."""
    _, *found = inspect.signature(method).parameters.values()
    return {
        each.name.replace("selectors", "nodes").rstrip("_"): (
            None if each.default is inspect.Parameter.empty else each.default
        )
        for each in found
    }


@pytest.mark.parametrize(
    "name", [name for name in PARAMS if hasattr(ClusterClient, name) and name != "link"]
)
def test_client_has_the_parameters_and_defaults_of_each_command(name: str) -> None:
    fields = {field.name: field for field in msgspec.structs.fields(PARAMS[name])}
    given = arguments(getattr(ClusterClient, name))
    fields.pop("reconnect", None)  # only `connect` sends it, and does not wait as `down` does

    assert given.keys() == fields.keys()
    for argument, default in given.items():
        assert default in (None, fields[argument].default)


@pytest.mark.parametrize(
    "name", [name for name in PARAMS if callable(getattr(Cluster, name, None))]
)
def test_python_api_has_the_parameters_and_defaults_of_each_command(name: str) -> None:
    """With seconds in place of milliseconds, and its own defaults for `nodes`."""
    fields = {each.name.removesuffix("_ms"): each for each in msgspec.structs.fields(PARAMS[name])}
    given = arguments(getattr(Cluster, name))
    given.pop("report", None)  # the caller writes that file

    assert given.keys() <= fields.keys()
    for argument in given.keys() - {"nodes"}:
        field, default = fields[argument], given[argument]
        if default is not None and field.name.endswith("_ms"):
            default *= 1e3
        assert default in (None, field.default)


def test_command_has_more_time_than_its_own_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    """So that the supervisor's answer says what happened."""
    sent: list[dict[str, Any]] = []

    def answer(*request: Any, **_: Any) -> dict[str, Any]:
        sent.append(json.loads(request[3]))
        return {"result": {}}

    monkeypatch.setattr(client, "request_json", answer)
    stopping = ClusterClient("default", socket=Path("/nowhere"))

    stopping.stop(["n1"], timeout_ms=60_000)
    stopping.wait("ready", timeout_ms=30_000)

    assert [call["deadline_ms"] > call["params"]["timeout_ms"] for call in sent] == [True, True]


def test_command_that_an_earlier_version_lacks_is_refused_with_a_hint(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def refuse(*_: Any, **__: Any) -> dict[str, Any]:
        raise BadRequest("unknown verb 'restore'", data={"verbs": ["start", "stop"]})

    monkeypatch.setattr(client, "request_json", refuse)

    with pytest.raises(BadRequest, match="does not support the command 'restore'") as refused:
        ClusterClient("demo", socket=Path("/nowhere")).restore("before")

    assert "conclave down -c demo" in refused.value.hint


@pytest.mark.parametrize(
    ("known", "text"),
    [
        (["name"], "does not support the parameter 'disable_auth' of 'restore'"),
        (["name", "disable_auth"], "in other words"),
    ],
)
def test_unknown_parameter_is_found_in_the_data_of_the_refusal(
    monkeypatch: pytest.MonkeyPatch, known: list[str], text: str
) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise BadRequest("in other words", data={"parameters": known})

    monkeypatch.setattr(client, "request_json", refuse)

    with pytest.raises(BadRequest, match=text):
        ClusterClient("demo", socket=Path("/nowhere")).call("restore", name="a", disable_auth=True)
