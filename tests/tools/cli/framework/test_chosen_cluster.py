"""A command that has guessed its cluster says so, and its hints lead to no other cluster."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from conclave.cluster.host.places import data_root
from conclave.cluster.settings.config import ClusterConfig, Identity, save
from conclave.tools.cli.framework.chosen_cluster import chosen_name
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.quick.line import QuickCommand
from tests.support.command import RunConclave, document_of, error_of
from tests.support.management_server import ManagementServer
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


@pytest.mark.usefixtures("stopped_default", "shop")
def test_error_with_json_has_the_guess_in_its_cause(run: RunConclave) -> None:
    assert "using cluster shop" in error_of(run("rm", "--json"))["cause"]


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


@pytest.mark.usefixtures("stopped_default", "shop")
def test_hints_in_results_name_default_while_another_cluster_runs(
    capsys: pytest.CaptureFixture[str],
) -> None:
    commands = ["conclave recover", "conclave snapshot restore FILE --bump-revision"]
    for session in (Session(cluster="default"), Session(cluster="default", json=True)):
        chosen_name(session)
        session.result({"plan": {"instead": commands}}, [f"  next: {', then '.join(commands)}"])

    text, document = capsys.readouterr().out.splitlines()

    named = [f"{command} -c default" for command in commands]
    assert text == f"  next: {', then '.join(named)}"
    assert json.loads(document) == {"plan": {"instead": named}}


@pytest.mark.usefixtures("stopped_default")
@pytest.mark.parametrize("in_file", [False, True])
def test_hint_names_default_if_a_setting_names_another_cluster(
    home: Path, monkeypatch: pytest.MonkeyPatch, in_file: bool
) -> None:
    if in_file:
        (home / "conclave.toml").write_text('cluster = "shop"')
    else:
        monkeypatch.setenv("CONCLAVE_CLUSTER", "shop")
    session = Session(cluster="default")
    chosen_name(session)

    assert session.safe_hint("conclave recover") == "conclave recover -c default"
