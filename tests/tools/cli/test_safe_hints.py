"""A hint that is pasted keeps the quorum and the data, and reaches the cluster that was meant."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest

from conclave.cluster.host.places import data_root
from conclave.cluster.model.errors import NoSuchNode
from conclave.cluster.settings.config import ClusterConfig, Identity, save
from conclave.tools.cli.framework.exit import Exit
from tests.support.command import RunConclave, error_of
from tests.support.management_server import ManagementServer, raising


def store(name: str) -> Path:
    directory, config = data_root() / name, ClusterConfig(name=name)
    (directory / "n1").mkdir(parents=True)
    (directory / "n1/log").touch()
    save(directory / "cluster.json", config, Identity.draw(config.names))
    return directory


def hint_of(run: RunConclave, typed: str) -> str:
    return run(*shlex.split(typed)).stderr.splitlines()[-1].removeprefix("  try: ")


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("restart", "restart NODE"),
        ("restart --rolling", "restart NODE --rolling"),
        ("reboot", "restart NODE"),
        ("service restart", "restart NODE"),
        ("restart --all", "restart all --rolling"),
        ("restart -a --rolling", "restart all --rolling"),
        ("rstart all", "restart all --rolling"),
        ("reload n1 n2", "restart n1 n2 --rolling"),
        ("reload 'n*'", "restart 'n*' --rolling"),
        ("reload -- followers", "restart --rolling -- followers"),
        ("restart all --roling", "restart all --rolling"),
        ("restart all --timeout soon", "restart --help"),
        ("shutdown n1", "down --help"),
        ("destroy other", "down --help"),
        ("create other", "up --help"),
        ("destroy prod", "down --wipe -c prod"),
        ("destroy prod -c other", "down --help"),
        ("status prod", "status -c prod"),
        ("down --al", "down --help"),
        ("compaction", "compact --help"),
        ("compaction 5", "compact 5"),
    ],
)
def test_suggestion_does_no_more_than_was_asked(run: RunConclave, typed: str, meant: str) -> None:
    store("prod")

    assert hint_of(run, typed) == f"conclave {meant}"


@pytest.mark.parametrize("option", ["-c prod", "-cprod", "--cluster prod", "--cluster=prod"])
def test_suggestion_for_etcdctl_keeps_the_cluster(run: RunConclave, option: str) -> None:
    hint = hint_of(run, f"{option} lease revoke 1f")

    assert hint == 'eval "$(conclave env -c prod)"; etcdctl lease revoke 1f'


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("restart", "restart NODE -c prod"),
        ("set -- -a b", "kv put -c prod -- -a b"),
        ("kube get pods", "-c prod kube kubectl get pods"),
        ("ps -c other", "status -c other"),
        ("up --name other", "up --cluster other"),
        ("clusters", "ls"),
        ("top", "status --watch -c prod; add --json for machine-readable output"),
    ],
)
def test_usage_error_names_the_cluster_of_the_variable(
    run: RunConclave, monkeypatch: pytest.MonkeyPatch, typed: str, meant: str
) -> None:
    monkeypatch.setenv("CONCLAVE_CLUSTER", "prod")

    assert hint_of(run, typed) == f"conclave {meant}"


def test_usage_error_names_the_cluster_of_the_option(run: RunConclave) -> None:
    assert hint_of(run, "down n1 -c prod").endswith("for a node: conclave stop n1 -c prod")


def test_argument_of_down_leads_to_commands_with_a_cluster(run: RunConclave) -> None:
    assert hint_of(run, "down b") == (
        "for a cluster: conclave down -c b; for a node: conclave stop b -c default"
    )


@pytest.mark.parametrize("line", ["health", "status", "logs", "events", "kv get a", "restart n1"])
def test_unknown_name_leads_to_the_list_and_to_connect(run: RunConclave, line: str) -> None:
    error = error_of(run(*line.split(), "-c", "prod", "--json"))

    assert (error["exit"], error["message"]) == (3, "no cluster named 'prod' is known")
    assert error["hint"].startswith("conclave ls; for an external etcd: conclave connect prod ")


def test_stopped_cluster_leads_to_up(run: RunConclave) -> None:
    store("prod")

    assert hint_of(run, "health -c prod") == "conclave up -c prod, or conclave ls"


def test_new_user_is_led_to_up(run: RunConclave) -> None:
    assert hint_of(run, "status") == "conclave up -c default, or conclave ls"


def test_user_of_other_clusters_is_led_to_their_list(run: RunConclave) -> None:
    store("prod")

    assert hint_of(run, "status").startswith("conclave ls; ")


@pytest.mark.parametrize(
    "line", ["kill n9", "replace n9 --dry-run", "logs n9", "logs n9 -c prod", "trace n9 -c prod"]
)
def test_unknown_node_has_one_code(run: RunConclave, server: ManagementServer, line: str) -> None:
    store("prod")
    server.verbs |= dict.fromkeys(("kill", "logs"), raising(NoSuchNode("no node matches 'n9'")))

    error = error_of(run(*line.split(), "--json"))

    assert (error["exit"], error["code"], error["socket_code"]) == (2, "usage", "no-such-node")


def test_role_in_a_stopped_cluster_is_not_an_unknown_node(run: RunConclave) -> None:
    store("prod")

    assert run("logs", "leader", "-c", "prod").exit_code == Exit.NOT_RUNNING
