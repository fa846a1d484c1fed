"""Traces of real clients, as users record and read them."""

from __future__ import annotations

import json
import shutil
import signal
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from conclave import Cluster, Conflict
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.kube.control_plane.part import APISERVER
from tests.e2e.conftest import on_every_engine
from tests.support.conclave_process import DEADLINE_S, first_lines
from tests.support.control_plane import ControlPlane, needs
from tests.support.etcdctl import BINARY, Etcdctl
from tests.support.home import at_home
from tests.support.live_cluster import LiveCluster
from tests.support.other_host import ONLY_ROOT, OtherHost, own_network

pytestmark = pytest.mark.e2e
needs_curl = pytest.mark.skipif(not shutil.which("curl"), reason="curl is not installed")
ETCDCTL = f"{BINARY} --dial-timeout=60s --command-timeout=60s"
CURL = 'curl -sS --noproxy "*" "${ETCDCTL_ENDPOINTS%%,*}"'


def records(cluster: LiveCluster, name: str, verb: str) -> list[dict[str, Any]]:
    lines = cluster.home.done("trace", name, "--json").splitlines()
    return [each for each in map(json.loads, lines) if each["verb"] == verb]


@contextmanager
def waiting_service(cluster: LiveCluster, name: str, script: str) -> Iterator[Path]:
    """A traced service that runs a script when the yielded file exists."""
    go = cluster.home.directory / f"{name}.go"
    waits = f"until [ -e {go} ]; do sleep 0.05; done; {script}; echo finished; sleep 600"
    cluster.home.done("service", "add", name, "--trace", "--run", waits)
    try:
        yield go
    finally:
        cluster.client.service_rm(name)


def await_finished(cluster: LiveCluster, name: str) -> str:
    """Wait for the script of `waiting_service`, and return its output."""
    log = cluster.data / "services" / name / "log"
    cluster.await_true(lambda: "finished" in log.read_text(), f"{name} has finished")
    return log.read_text()


@pytest.mark.first_in_ci
@needs_curl
@on_every_engine
def test_trace_has_the_requests_of_grpc_and_json(cluster: LiveCluster) -> None:
    read = f"""{CURL}/v3/kv/range -d '{{"key": "L2E="}}'"""
    with waiting_service(cluster, "app", f"{ETCDCTL} put /a one; {read}") as go:
        go.touch()
        await_finished(cluster, "app")

    (put,), (found,) = records(cluster, "app", "put"), records(cluster, "app", "range")
    assert (put["key"], put["outcome"], put["protocol"]) == ("/a", "ok", "grpc")
    assert (found["key"], found["member"], found["protocol"]) == ("/a", "n1", "http")
    assert f'/a  "one" → rev {put["revision"]}' in cluster.home.done("trace", "app")


@pytest.mark.first_in_ci
@on_every_engine
def test_lost_response_is_applied_and_the_trace_says_so(cluster: LiveCluster) -> None:
    with waiting_service(cluster, "payer", f"{ETCDCTL} put /paid 1; {ETCDCTL} put /next 1") as go:
        cluster.home.done("link", "payer-all", "--answer", "lost", "--count", "1")
        go.touch()
        output = await_finished(cluster, "payer")

    lost, following = records(cluster, "payer", "put")
    assert "etcdserver: request timed out" in output
    assert Etcdctl(cluster.endpoints).done("get", "/paid", "--print-value-only") == "1\n"
    assert (lost["outcome"], lost["injected"], following["outcome"]) == ("error", "lost", "ok")
    text = cluster.home.done("trace", "payer")
    assert text.index("── fault: answer lost") < text.index("the lost response was: rev ")


@pytest.mark.first_in_ci
@on_every_engine
def test_blocked_link_holds_up_only_its_service(cluster: LiveCluster) -> None:
    direct = Etcdctl(cluster.endpoints)
    with (
        waiting_service(cluster, "cut", f"{ETCDCTL} put /cut 1") as cut,
        waiting_service(cluster, "free", f"{ETCDCTL} put /free 1") as free,
    ):
        since = cluster.last_event()
        cluster.home.done("link", "cut-all", "--block")
        cut.touch()
        cluster.await_event(since, "fault.hit")
        free.touch()
        assert "OK" in await_finished(cluster, "free")
        assert direct.done("get", "/cut") == ""

        cluster.client.heal()
        assert "OK" in await_finished(cluster, "cut")


def test_follow_finds_a_later_service_and_ends_with_ctrl_c(cluster: LiveCluster) -> None:
    with cluster.home.start("trace", "-f", "-n", "0") as following:
        try:
            # The service repeats its request, so it does not matter when the command has started.
            with waiting_service(cluster, "late", f"while {ETCDCTL} get /late; do :; done") as go:
                go.touch()
                lines = first_lines(following, 12)
        finally:
            following.send_signal(signal.SIGINT)
            _, errors = following.communicate(timeout=DEADLINE_S)

    assert any(" late " in line and "/late  → no key" in line for line in lines)
    assert following.returncode == Exit.INTERRUPTED
    assert "Traceback" not in errors


def test_run_prints_only_its_own_requests_and_keeps_the_exit_code(cluster: LiveCluster) -> None:
    run = ("run", "-c", cluster.name, "--trace", "--show-values", "--")
    first = cluster.home(*run, *cluster.home.command("kv", "put", "/first", "1"))
    second = cluster.home(*run, "sh", "-c", f"{ETCDCTL} put /second 2; exit 7")

    assert '/first  "1" → rev' in first.stderr
    assert (second.returncode, second.stdout) == (7, "OK\n")
    assert '/second  "2" → rev' in second.stderr
    assert "/first" not in second.stderr
    assert cluster.client.traces(["cmd"])["untraced"] == ["cmd"]


def test_second_run_has_its_own_trace_and_ctrl_c_prints_the_first(cluster: LiveCluster) -> None:
    run = ("run", "-c", cluster.name, "--trace", "--", "sh", "-c")
    with cluster.home.start(*run, f"{ETCDCTL} put /slow 1; exec sleep 600") as slow:
        try:
            first_lines(slow, 1)
            quick = cluster.home(*run, f"{ETCDCTL} put /quick 1").stderr
        finally:
            slow.send_signal(signal.SIGINT)
            _, interrupted = slow.communicate(timeout=DEADLINE_S)

    assert slow.returncode == Exit.INTERRUPTED
    assert ("/slow" in interrupted, "/quick" in interrupted) == (True, False)
    assert (" cmd2 " in quick, "/quick" in quick, "/slow" in quick) == (True, True, False)


@needs_curl
def test_passwords_and_tokens_are_in_no_trace(fresh: Callable[..., LiveCluster]) -> None:
    cluster, password = fresh(1), "s3cret-word"
    login = json.dumps({"name": "root", "password": password})
    result = cluster.home.shell(f"""set -e
        eval "$(conclave env --trace admin)"
        {ETCDCTL} user add root:{password} >&2
        {ETCDCTL} auth enable >&2
        {ETCDCTL} --user root:{password} put /a 1 >&2
        {ETCDCTL} --user root:wrong-{password} get /a >&2 || true
        token=$({CURL}/v3/auth/authenticate -d '{login}' | sed 's/.*"token": *"//; s/".*//')
        {CURL}/v3/kv/range -H "Authorization: $token" -d '{{"key": "L2E="}}' >&2
        conclave trace admin --close >&2
        echo "$token"
    """)

    assert result.returncode == 0, result.stderr
    logins = records(cluster, "admin", "authenticate")
    assert {(each["request"], each["outcome"]) for each in logins} == {
        ("root", "ok"),
        ("root", "error"),
    }
    assert [each["outcome"] for each in records(cluster, "admin", "range")] == ["ok"]
    text = cluster.home.done("trace") + (cluster.data / "services/admin/trace.jsonl").read_text()
    for secret in (password, b64encode(password.encode()).decode(), result.stdout.strip()):
        assert secret not in text


@pytest.mark.usefixtures("clusters")
def test_python_reads_the_trace_of_its_own_service(tmp_path: Path) -> None:
    def write(key: str) -> list[tuple[str, str]]:
        script = f"{ETCDCTL} put {key} 1 && touch {key}-$PORT && sleep 600"
        keys: dict[str, Any] = {"ready": f"test -e {key}-$PORT", "ready_timeout": DEADLINE_S}
        with cluster.service(
            "app", script, replicas=2, trace=True, directory=tmp_path, **keys
        ) as app:
            pass
        return sorted((each.service, each.key) for each in app.trace() if each.verb == "put")

    with at_home(tmp_path), Cluster.up(1, ephemeral=True) as cluster:
        assert write("a") == [("app-1", "a"), ("app-2", "a")]
        assert write("b") == [("app-1", "b"), ("app-2", "b")]
        with pytest.raises(Conflict, match="plain is not traced"):
            cluster.service("plain", "sleep 600").trace()


@pytest.mark.long
@needs(APISERVER.program)
def test_api_server_goes_through_the_proxy(fresh: Callable[..., LiveCluster]) -> None:
    cluster = fresh(1, "--tls", "--client-cert-auth")
    with ControlPlane(cluster, "--trace") as plane:
        plane.client.create("/api/v1/namespaces", "traced")

        written = {(each["key"], each["outcome"]) for each in records(cluster, "apiserver", "txn")}
        assert ("/registry/namespaces/traced", "ok") in written


@ONLY_ROOT
@pytest.mark.usefixtures("clusters")
def test_container_is_traced_at_the_endpoints_of_env(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none.sock")
    with own_network(), at_home(tmp_path) as home, OtherHost("guest") as container:
        home.done("up", "1", "--ports", "auto", "--listen", "containers")
        lines = home.done("env", "--for", "container", "--trace", "shop", "--shell", "env-file")
        written = container.run("env", *lines.split(), *ETCDCTL.split(), "put", "/price", "5")

        assert written.stdout == "OK\n", written.stderr
        assert 'shop  n1  put         /price  "5" → rev 2' in home.done("trace", "shop")
