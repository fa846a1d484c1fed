"""A command that has guessed its cluster says so, and its hints lead to no other cluster."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest

from conclave.cluster.host.places import data_root
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import again, command, then
from conclave.cluster.settings.config import ClusterConfig, Identity, save
from conclave.tools.cli.framework.chosen_cluster import chosen_name
from conclave.tools.cli.framework.exit import Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.quick.line import QuickCommand
from tests.support.command import RunConclave, document_of, error_of
from tests.support.management_server import ManagementServer, raising
from tests.support.status_document import status_document


def store(directory: Path, **settings: Any) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    config = ClusterConfig(**settings)
    save(directory / "cluster.json", config, Identity.draw(config.names))


@pytest.fixture
def stopped_default(home: Path) -> None:
    store(data_root() / "default")


@pytest.fixture
def shop(home: Path) -> Iterator[ManagementServer]:
    with ManagementServer(home / "shop", status_document(), name="shop") as running:
        yield running


@pytest.mark.usefixtures("stopped_default", "shop")
@pytest.mark.parametrize("option", ["-q", "--json"])
def test_guess_is_named_on_stderr(
    run: RunConclave, option: str, capsys: pytest.CaptureFixture[str]
) -> None:
    result = run("status", option)
    QuickCommand(["status", option]).run()

    assert result.stderr.startswith("note: using cluster shop")
    assert "using cluster" not in result.stdout
    assert capsys.readouterr().err == result.stderr


@pytest.mark.usefixtures("stopped_default")
def test_error_with_json_has_the_guess_in_its_cause(run: RunConclave, shop) -> None:
    shop.verbs["kill"] = raising(BadRequest("there is no n9"))

    assert "using cluster shop" in error_of(run("kill", "n9", "--json"))["cause"]


WRITES = [
    "kv put k v",
    "kv del k",
    "kv restore k --rev 2 --yes",
    "compact",
    "snapshot restore any.db --yes",
    "down --wipe --yes",
    "rm --yes",
]


@pytest.mark.usefixtures("stopped_default")
@pytest.mark.parametrize("line", WRITES)
def test_write_does_not_guess_beside_a_stopped_default(
    run: RunConclave, home: Path, shop: ManagementServer, line: str
) -> None:
    (home / "any.db").touch()

    result = run(*line.split(), "--json")

    assert (result.exit_code, error_of(result)["hint"]) == (2, "add -c shop or -c default")


@pytest.mark.parametrize(
    ("endpoints", "is_own"),
    [
        ("127.0.0.1:2379", True),
        ("http://localhost:22379/", True),
        ("https://etcd.example:2379,127.0.0.1:2379", True),
        ("0.0.0.0:2379", True),
        ("127.0.0.2:2379", True),
        ("127.0.0.1:2479", False),
        ("https://etcd.example:2379", False),
        ("192.0.2.1:2379", False),
        ("unix:///run/etcd.sock", False),
    ],
)
def test_write_does_not_guess_beside_the_endpoints_of_etcdctl(
    home: Path, monkeypatch: pytest.MonkeyPatch, endpoints: str, is_own: bool
) -> None:
    store(data_root() / "default")
    (data_root() / "default/ports.json").write_text('{"ports": [2379, 22379]}')
    monkeypatch.setenv("ETCDCTL_ENDPOINTS", endpoints)

    assert chosen_name(Session()) == chosen_name(Session(cluster="default"), writes=True)
    with nullcontext() if is_own else pytest.raises(Failure, match="unclear which cluster"):
        chosen_name(Session(), writes=True)


@pytest.mark.usefixtures("shop")
def test_only_cluster_is_chosen_silently(run: RunConclave) -> None:
    result = run("status", "--json")

    assert (document_of(result)["state"], result.stderr) == ("READY", "")


@pytest.mark.parametrize(
    ("name", "settings", "is_temporary"),
    [
        ("run-12", {"ephemeral": True}, True),
        ("pytest-gw1-12-3", {"ephemeral": True}, True),
        ("mine", {"ephemeral": True, "unsafe_no_fsync": True}, True),
        ("mine", {"ephemeral": True}, False),
        ("run-12", {}, False),
    ],
)
def test_temporary_cluster_is_not_guessed_for_a_wipe_or_beside_default(
    home: Path, name: str, settings: dict[str, bool], is_temporary: bool
) -> None:
    with ManagementServer(home / name, status_document(), name=name):
        store(home / name, name=name, **settings)
        alone, for_wipe = chosen_name(Session()), chosen_name(Session(), wipes=True)
        store(data_root() / "default")
        beside_default = chosen_name(Session())

    assert alone == name
    assert for_wipe == beside_default == ("default" if is_temporary else name)


def test_hint_of_a_failure_names_default(run: RunConclave, server: ManagementServer) -> None:
    server.verbs["kill"] = raising(BadRequest("no", hint=then(command("recover"), again())))

    hint = error_of(run("kill", "n1", "--json"))["hint"]

    assert hint == "conclave recover -c default, then run the command again"


@pytest.mark.usefixtures("shop")
def test_repetition_names_the_cluster_that_was_guessed() -> None:
    session = Session()
    chosen_name(session)

    assert str(session.addressed(again(yes=True))) == "run the command again with --yes -c shop"


def test_result_is_printed_as_it_is(home: Path, capsys: pytest.CaptureFixture[str]) -> None:
    session = Session(cluster="default", json=True)
    chosen_name(session)

    session.result({"hint": "conclave recover"}, [])

    assert json.loads(capsys.readouterr().out) == {"hint": "conclave recover"}
