"""The pytest plug-in, in runs of pytest of their own: as a user has it, with real clusters."""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from textwrap import dedent

import pytest

from conclave.tools.pytest import plugin as pytest_plugin
from tests.support.conclave_process import DEADLINE_S, ConclaveHome, first_lines
from tests.support.live_cluster import processes_in
from tests.support.process_end import wait_ended

pytestmark = pytest.mark.e2e

Start = Callable[..., subprocess.Popen[str]]
ONE_NODE = "import os, pytest\npytestmark = pytest.mark.conclave(nodes=1)\n"


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """Runs pytest on a file of tests; afterwards nothing of any cluster may be left."""
    home = ConclaveHome(tmp_path)
    kept = home.environment.items()
    environment = {name: value for name, value in kept if not name.startswith("PYTEST")}

    def run(tests: str, *options: str) -> subprocess.Popen[str]:
        (tmp_path / "test_it.py").write_text(ONE_NODE + dedent(tests))
        return subprocess.Popen(
            [sys.executable, "-m", "pytest", "-q", "--strict-markers", *options],
            cwd=tmp_path,
            env=environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    try:
        yield run
        wait_ended(processes_in(home.runtime))
        assert list(home.runtime.glob("conclave/*")) == []
        assert list(tmp_path.glob("conclave-*/*")) == []
    finally:
        home.close()


def output_of(run: subprocess.Popen[str]) -> str:
    """All that a run prints."""
    return run.communicate(timeout=DEADLINE_S * 5)[0]


def test_cluster_is_new_for_each_test_and_as_its_markers_say(start: Start) -> None:
    run = start(
        """
        names = set()

        @pytest.mark.conclave(max_txn_ops=77)
        def test_marked(conclave_cluster):
            names.add(conclave_cluster.client.name)
            status = conclave_cluster.status()
            assert (len(status["nodes"]), status["settings"]["max-txn-ops"]) == (1, 77)

        def test_other(conclave_cluster):
            assert conclave_cluster.client.name not in names
        """
    )

    assert "2 passed" in output_of(run)


def test_shared_cluster_is_as_new_for_each_test(start: Start) -> None:
    run = start(
        """
        from conclave.node.client.etcd_client import EtcdClient
        from conclave.node.proto import rpc

        seen = []

        def look(cluster):
            seen.append(cluster.client.name)
            with EtcdClient(cluster.endpoints) as client:
                everything = rpc.RangeRequest(key=b"\\0", range_end=b"\\0")
                assert (list(client.range(everything).kvs), client.leases()) == ([], [])
                client.put(rpc.PutRequest(key=b"k", lease=client.lease_grant(600)))

        def test_first(conclave_cluster_session):
            look(conclave_cluster_session)
            conclave_cluster_session.slow("n1", clock="5s")
            conclave_cluster_session["n1"].kill()

        def test_second(conclave_cluster_session):
            look(conclave_cluster_session)
            assert conclave_cluster_session.faults() == []
            conclave_cluster_session.add(learner=True)

        def test_third(conclave_cluster_session):
            look(conclave_cluster_session)
            first, second, third = seen
            assert first == second != third  # one that has grown is replaced
        """
    )

    assert "3 passed" in output_of(run)


def test_fixtures_of_a_wider_scope_and_asyncio_have_clusters(start: Start) -> None:
    run = start(
        """
        import asyncio

        @pytest.fixture(scope="module")
        def cluster(conclave_cluster_factory):
            return conclave_cluster_factory(nodes=1)

        names = set()

        @pytest.mark.parametrize("time", [1, 2])
        def test_same(cluster, time):
            names.add(cluster.client.name)
            assert len(names) == 1

        def test_async(conclave_cluster_async):
            status = asyncio.run(conclave_cluster_async.status())
            assert status["cluster"] not in names
        """
    )

    assert "3 passed" in output_of(run)


def test_failure_shows_how_the_cluster_stands(start: Start) -> None:
    run = start(
        """
        def test_fails(conclave_cluster):
            conclave_cluster["n1"].kill()
            raise AssertionError("of its own")
        """
    )

    seen = output_of(run)

    assert "1 failed" in seen
    assert "EXITED(SIGKILL)" in seen.partition("`conclave status` of")[2]
    assert "leader.lost" in seen.partition("`conclave events` of")[2]
    assert "serving pid=" in seen.partition("`conclave logs` of")[2]


def test_failure_shows_what_services_wrote(start: Start) -> None:
    """Their logs are deleted with the cluster."""
    run = start(
        """
        def test_fails(conclave_cluster):
            command = ["sh", "-c", "echo no table orders; sleep 1000"]
            with conclave_cluster.service("shop", command):
                raise AssertionError("of its own")
        """
    )

    assert "no table orders" in output_of(run).partition("log of service shop of")[2]


def test_failure_shows_clusters_of_own_fixtures(start: Start) -> None:
    run = start(
        """
        @pytest.fixture(scope="module")
        def shared(conclave_cluster_factory):
            return conclave_cluster_factory(nodes=1)

        @pytest.fixture
        def seeded(conclave_cluster):
            raise AssertionError("of the fixture")

        def test_fails(shared):
            raise AssertionError("of its own")

        def test_is_not_reached(seeded):
            pass
        """
    )

    seen = output_of(run)

    assert "1 failed, 1 error" in seen
    assert seen.count("`conclave status` of") == 2


@pytest.mark.long
def test_workers_do_not_meet(start: Start) -> None:
    run = start(
        """
        @pytest.mark.parametrize("number", range(2))
        def test_name(conclave_cluster, number):
            worker = os.environ["PYTEST_XDIST_WORKER"]
            assert worker in conclave_cluster.client.name
            with open(f"seen-{worker}", "w") as file:
                file.write(conclave_cluster.endpoints[0])
            conclave_cluster.wait_leader()
        """,
        *("-n", "2"),
    )

    assert "2 passed" in output_of(run)


def test_killed_run_leaves_no_cluster_and_no_load(start: Start) -> None:
    run = start(
        """
        import signal

        def test_waits(conclave_cluster):
            with conclave_cluster.load(rate=50):
                print("up", flush=True)
                signal.pause()
        """,
        "-s",
    )
    first_lines(run, 1)

    run.send_signal(signal.SIGKILL)

    run.communicate()  # the fixture looks for what is left


def test_plugin_loads_nothing_until_a_test_wants_a_cluster(start: Start) -> None:
    run = start(
        """
        import sys

        def test_modules():
            loaded = {name for name in sys.modules if name.startswith("conclave")}
            packages = {"conclave", "conclave.tools", "conclave.tools.pytest"}
            assert loaded == {*packages, "conclave.tools.pytest.plugin"}
        """
    )

    assert "1 passed" in output_of(run)


def test_hooks_use_no_option_that_is_newer_than_pluggy_1_0() -> None:
    hooks = [value for name, value in vars(pytest_plugin).items() if name.startswith("pytest_")]

    options = [getattr(hook, "pytest_impl", {}) for hook in hooks]

    assert any(each.get("hookwrapper") for each in options)
    assert not any(each.get("wrapper") for each in options)
