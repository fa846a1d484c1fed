"""`drill validate`, `--dry-run` and the run refuse the same drills, with the same words."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.tools.cli.framework.exit import Exit
from tests.support.command import RunConclave
from tests.support.live_cluster import LiveCluster, running_cluster

COMMANDS = (("validate",), ("run", "--dry-run"), ("run",))
KILL = "steps: [{kill: n1}]"


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("steps: [{kill: n4}]", "no node matches 'n4'"),
        (f"services: {{web: {{}}}}\n{KILL}", "has no service 'web'"),
        (f"cluster: {{settings: {{engine: etcd, etcd: /no/etcd}}}}\n{KILL}", "/no/etcd"),
        ("cluster: {settings: {engine: etcd}}\nsteps: [{slow: {nodes: n1, disk: full}}]", "disk"),
    ],
)
def test_drill_that_cannot_work_on_a_new_cluster_is_refused(
    run: RunConclave, home: Path, text: str, said: str
) -> None:
    Path("it.yaml").write_text(text)

    results = [run("drill", *words, "it.yaml") for words in COMMANDS]

    (error,) = {each.stderr for each in results}
    assert said in error
    assert all(each.exit_code for each in results)


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LiveCluster]:
    options = "--timeout", "55s", "--engine", "etcd"
    with running_cluster(tmp_path_factory.mktemp("preflight"), "real", 1, *options) as running:
        running.home.done("service", "add", "web", "--run", "sleep 600")
        yield running


@pytest.mark.e2e
@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("steps: [{slow: {nodes: n1, fsync: 5ms}}]", "the etcd engine does not support fsync"),
        ("steps: [{kill: n2}]", "no node matches 'n2'"),
        ("services: {web: {}}\nsteps: [compact]", "add --allow-compaction"),
        *(
            pytest.param(*each, marks=pytest.mark.long)
            for each in [
                ("steps: [{kill: {nodes: n1, power_loss: true}}]", "power loss"),
                ("services: {web: {}}\nsteps: [{link: {ways: web-n1, answer: lost}}]", "traced"),
                (f"services: {{shop: {{}}}}\n{KILL}", "service 'shop' not found"),
            ]
        ),
    ],
)
def test_drill_that_cannot_work_on_the_running_cluster_is_refused(
    etcd: LiveCluster, text: str, said: str
) -> None:
    (etcd.home.directory / "it.yaml").write_text(text)

    results = [etcd.home("drill", *words, "it.yaml") for words in COMMANDS]

    ((code, error),) = {(each.returncode, each.stderr) for each in results}
    assert (code, said in error) == (Exit.USAGE, True), error


@pytest.mark.e2e
def test_options_choose_the_cluster_and_the_faults_that_it_supports(etcd: LiveCluster) -> None:
    assert "can run on 3 nodes" in etcd.home.done("drill", "validate", "slow-disk", "--own")
    assert "pause" in etcd.home.done("drill", "chaos", "--dry-run", "--seed", "1", "--for", "5m")
