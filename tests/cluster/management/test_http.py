"""The management socket from outside: routes, errors, event streams, and access control."""

from __future__ import annotations

import json
import os
import resource
import socket
import stat
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from time import monotonic, sleep
from typing import Any

import pytest

from conclave.cluster.client.unix_http import request, request_json
from conclave.cluster.host.ownership import peer_uid
from conclave.cluster.model.errors import ClusterError, NotRunning
from tests.support.cluster_daemon import Daemon

PATIENCE_S = 20.0
NOBODY = 65_534


@pytest.fixture(scope="module")
def daemon(clusters: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    # A long election timeout, so that a busy machine adds no events about health.
    with Daemon(tmp_path_factory.mktemp("management"), nodes=1, election_ticks=6_000) as running:
        yield running


def ask(daemon: Daemon, method: str, target: str, body: bytes = b"") -> tuple[int, bytes]:
    answer = request(daemon.paths.socket, method, target, body, timeout_s=PATIENCE_S)
    return answer.status, answer.body()


def rpc(daemon: Daemon, body: bytes) -> tuple[int, dict[str, Any]]:
    status, content = ask(daemon, "POST", "/v1/rpc", body)
    document: dict[str, Any] = json.loads(content)
    return status, document


def test_status_node_history_are_documents(daemon: Daemon) -> None:
    status, content = ask(daemon, "GET", "/v1/status")
    assert (status, json.loads(content)["schema"]) == (200, "conclave/status.v1")

    status, content = ask(daemon, "GET", "/v1/nodes/n1")
    assert (status, json.loads(content)["name"]) == (200, "n1")

    status, content = ask(daemon, "GET", "/v1/history")
    assert (status, json.loads(content)["reigns"][0]["leader"]) == (200, "n1")


def test_unknown_path_is_answered_with_all_paths(daemon: Daemon) -> None:
    _, content = ask(daemon, "GET", "/v2/status")
    paths = json.loads(content)["error"]["data"]["paths"]

    assert "/v1/nodes/{name}/log" in paths
    for path in set(paths) - {"/v1/rpc"}:
        assert ask(daemon, "GET", path.format(name="n1"))[0] == 200, path


def test_health_says_ok(daemon: Daemon) -> None:
    assert ask(daemon, "GET", "/livez") == (200, b"ok\n")
    assert ask(daemon, "GET", "/readyz") == (200, b"ok\n")
    status, content = ask(daemon, "GET", "/health")
    assert (status, json.loads(content)["state"]) == (200, "healthy")


@pytest.mark.parametrize(
    ("method", "target", "status"),
    [
        ("GET", "/v2/status", 404),
        ("GET", "/v1/nodes/n9", 404),
        ("GET", "/v1/nodes/", 404),
        ("POST", "/v1/status", 400),
        ("GET", "/v1/rpc", 400),
        ("GET", "/v1/events?since=yesterday", 400),
        ("GET", "/v1/events?since=-1", 400),
    ],
)
def test_invalid_request_gets_an_error_document(
    daemon: Daemon, method: str, target: str, status: int
) -> None:
    got, content = ask(daemon, method, target)

    assert got == status
    assert set(json.loads(content)["error"]) == {"code", "message", "hint", "hint_parts", "data"}


def test_each_route_refuses_an_unknown_query_parameter(daemon: Daemon) -> None:
    paths = json.loads(ask(daemon, "GET", "/v2/status")[1])["error"]["data"]["paths"]

    for path in paths:
        verb, body = ("POST", b'{"method": "ping"}') if path == "/v1/rpc" else ("GET", b"")
        status, content = ask(daemon, verb, f"{path.format(name='n1')}?colour=blue", body)

        assert (status, b"colour" in content) == (400, True), path


def test_refusal_of_a_query_names_the_known_parameters(daemon: Daemon) -> None:
    error = json.loads(ask(daemon, "GET", "/v1/events?folow=1")[1])["error"]

    assert error["data"]["parameters"] == ["since", "follow", "status_ms", "summary"]
    assert error["hint"] == "known parameters: since, follow, status_ms, summary"


@pytest.mark.parametrize("target", ["/health?strict=", "/v1/events?follow="])
@pytest.mark.parametrize(
    ("value", "is_valid"),
    [*((each, True) for each in ("true", "false", "1", "0")), ("yes", False), ("2", False)],
)
def test_routes_read_booleans_alike(
    daemon: Daemon, target: str, value: str, is_valid: bool
) -> None:
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(PATIENCE_S)
        connection.connect(str(daemon.paths.socket))
        connection.sendall(f"GET {target}{value} HTTP/1.1\r\nHost: x\r\n\r\n".encode())

        assert connection.recv(4096).startswith(b"HTTP/1.1 400") != is_valid


@pytest.mark.parametrize("value", ["", "100ms", "-1", "null", "nan", "inf"])
def test_invalid_heartbeat_limit_is_refused(daemon: Daemon, value: str) -> None:
    status, content = ask(daemon, "GET", f"/health?heartbeat_max_ms={value}")

    assert (status, b"heartbeat_max_ms" in content) == (400, True)


def test_null_params_are_no_params(daemon: Daemon) -> None:
    assert rpc(daemon, b'{"method": "ping", "params": null}')[0] == 200


ON_NODES = "kill start stop restart pause resume logs heal replace promote remove defrag"


@pytest.mark.parametrize(
    ("method", "params"),
    [
        *((method, {"nodes": ["n9"]}) for method in ON_NODES.split()),
        ("wait", {"condition": "node n9=paused", "timeout_ms": 100}),
        ("transfer", {"to": "n9"}),
        ("partition", {"groups": [["n9"]]}),
        ("link", {"ways": ["n1-n9"], "delay_ms": 1}),
        ("heal", {"ways": ["n9:n1"]}),
        ("slow", {"nodes": ["n9"], "fsync_ms": 1}),
        ("failpoint", {"nodes": ["n9"], "point": "raft.before-save", "action": "panic"}),
        ("resolve", {"selector": "n9"}),
    ],
)
def test_unknown_node_has_one_code(daemon: Daemon, method: str, params: dict[str, Any]) -> None:
    status, document = rpc(daemon, json.dumps({"method": method, "params": params}).encode())

    assert (status, document["error"]["code"]) == (404, "no-such-node")


@pytest.mark.parametrize("target", ["/v1/nodes/n9", "/v1/nodes/n9/log"])
def test_unknown_node_in_a_path_has_the_same_code(daemon: Daemon, target: str) -> None:
    status, content = ask(daemon, "GET", target)

    assert (status, json.loads(content)["error"]["code"]) == (404, "no-such-node")
    assert json.loads(content)["error"]["hint"].startswith("conclave status -c ")


def test_hint_of_an_error_names_the_cluster(daemon: Daemon) -> None:
    name = daemon.client.status()["cluster"]

    error = rpc(daemon, b'{"method": "heal", "params": {"faults": [99]}}')[1]["error"]

    assert error["hint"] == f"conclave faults -c {name}"
    assert error["hint_parts"][0]["cluster"] == name


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"null",
        b"{",
        b"[]",
        b'{"params": {}}',
        b'{"method": 7}',
        b'{"method": "ping", "colour": "blue"}',
        b'{"method": "ping", "params": []}',
        b'{"method": "explode"}',
        b"\xff\xfe",
        b"[" * 100_000,
    ],
    ids=lambda body: body[:24].decode("latin-1"),
)
def test_rpc_that_cannot_be_read_is_a_bad_request(daemon: Daemon, body: bytes) -> None:
    status, document = rpc(daemon, body)

    assert status == 400
    assert document["error"]["code"] == "bad-request"


def test_rpc_too_large_is_refused(daemon: Daemon) -> None:
    pid = daemon.client.ping()["pid"]
    body = b" " * (1 << 20) + b"{}"
    head = f"POST /v1/rpc HTTP/1.1\r\nHost: x\r\nContent-Length: {len(body)}\r\n\r\n".encode()

    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(PATIENCE_S)
        connection.connect(str(daemon.paths.socket))
        with suppress(ConnectionError):  # the supervisor may close before the body is sent
            connection.sendall(head + body)
        response = connection.recv(4096)

    assert response.startswith(b"HTTP/1.1 413")
    assert daemon.client.ping()["pid"] == pid


def test_rpc_answers_carry_the_callers_id(daemon: Daemon) -> None:
    status, document = rpc(daemon, b'{"id": "abc", "method": "ping"}')
    assert (status, document["id"], document["ok"]) == (200, "abc", True)

    status, document = rpc(daemon, b'{"id": 9, "method": "resolve", "params": {"selector": "n7"}}')
    assert (status, document["id"], document["ok"]) == (404, 9, False)


def test_ping_tells_the_start_on_the_monotonic_clock(daemon: Daemon) -> None:
    before_ms, ping = time.monotonic() * 1e3, daemon.client.ping()

    assert before_ms < ping["started_monotonic_ms"] + ping["uptime_ms"] < time.monotonic() * 1e3


def test_rpc_past_its_deadline_is_a_time_out(daemon: Daemon) -> None:
    body = b'{"method": "wait", "params": {"condition": "term>99"}, "deadline_ms": 5}'

    status, document = rpc(daemon, body)

    assert (status, document["error"]["code"]) == (504, "timeout")


def test_supervisor_outlives_a_crowd_that_takes_all_descriptors(daemon: Daemon) -> None:
    pid = daemon.client.status()["supervisor"]["pid"]
    usual = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    held = len(os.listdir(f"/proc/{pid}/fd"))
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (held + 2, usual[1]))
    with ExitStack() as stack:
        stack.callback(resource.prlimit, pid, resource.RLIMIT_NOFILE, usual)
        for _ in range(10):
            stack.enter_context(socket.socket(socket.AF_UNIX)).connect(str(daemon.paths.socket))
        deadline = monotonic() + PATIENCE_S
        while len(os.listdir(f"/proc/{pid}/fd")) < held + 2:
            assert monotonic() < deadline, "the supervisor did not accept the connections"
            sleep(0.01)
        sleep(0.1)  # for the one that finds no room

    assert daemon.client.ping()["pid"] == pid


def test_events_since_gives_later_ones_only(daemon: Daemon) -> None:
    everything = list(daemon.client.events())
    later = list(daemon.client.events(since=everything[1]["seq"]))

    assert later == everything[2:]


def test_events_followed_begin_with_a_snapshot_and_go_on(daemon: Daemon) -> None:
    stream = daemon.client.events(follow=True)
    snapshot = next(stream)
    daemon.client.kill(["n1"], signal="SIGCONT")
    event = next(stream)

    assert snapshot["type"] == "snapshot"
    assert snapshot["status"]["schema"] == "conclave/status.v1"
    assert event["type"] == "node.signalled"
    assert event["seq"] == snapshot["seq"] + 1


def test_events_followed_since_tell_what_was_missed(daemon: Daemon) -> None:
    known = list(daemon.client.events())
    stream = daemon.client.events(since=known[0]["seq"], follow=True)
    next(stream)

    assert [next(stream) for _ in known[1:]] == known[1:]


def test_connection_serves_many_requests(daemon: Daemon) -> None:
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(PATIENCE_S)
        connection.connect(str(daemon.paths.socket))
        for _ in range(3):
            connection.sendall(b"GET /livez HTTP/1.1\r\nHost: x\r\n\r\n")
            assert connection.recv(4096).startswith(b"HTTP/1.1 200")


def test_garbage_gets_an_answer_and_a_closed_connection(daemon: Daemon) -> None:
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(PATIENCE_S)
        connection.connect(str(daemon.paths.socket))
        connection.sendall(b"\x00\x01garbage\r\n\r\n")
        answer = b"".join(iter(lambda: connection.recv(4096), b""))

    assert answer.startswith(b"HTTP/1.1 400")
    assert daemon.client.status()["state"] == "READY"


def test_socket_is_closed_to_others_by_its_modes(daemon: Daemon) -> None:
    assert stat.S_IMODE(daemon.paths.socket.stat().st_mode) == 0o600
    assert stat.S_IMODE(daemon.paths.runtime.stat().st_mode) == 0o700


def test_peer_uid_is_what_the_kernel_says() -> None:
    ours, theirs = socket.socketpair()

    assert peer_uid(ours) == os.getuid()
    ours.close()
    theirs.close()


STRANGER = """
import os, sys
from pathlib import Path
from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import Forbidden
os.setuid(int(sys.argv[2]))
for _ in range(20):
    try:
        print(ClusterClient(socket=Path(sys.argv[1])).status())
    except Forbidden as refusal:
        print(refusal.code)
"""


@pytest.mark.skipif(os.getuid() != 0, reason="only root can become another user")
@pytest.mark.e2e
def test_other_user_is_refused_even_with_the_modes_open(tmp_path: Path) -> None:
    with Daemon(tmp_path, nodes=1) as daemon:
        for path in (daemon.runtime, daemon.runtime / "conclave", daemon.paths.runtime):
            path.chmod(0o755)
        daemon.paths.socket.chmod(0o666)

        stranger = subprocess.run(
            [sys.executable, "-c", STRANGER, str(daemon.paths.socket), str(NOBODY)],
            capture_output=True,
            timeout=PATIENCE_S,
            check=False,
        )

        assert stranger.stdout.split() == [b"forbidden"] * 20, stranger.stderr
        assert daemon.client.status()["state"] == "READY"


def test_client_fails_at_once_if_no_process_listens(tmp_path: Path) -> None:
    with pytest.raises(NotRunning) as refusal:
        request_json(tmp_path / "ctl.sock", "GET", "/v1/status", timeout_s=PATIENCE_S)

    assert refusal.value.exit_code == 3


@pytest.mark.parametrize("answer", [b"220 smtp ready\r\n", b"", b"HTTP/1.1 200 OK\r\n\r\n{"])
def test_client_fails_if_the_server_is_no_supervisor(answer: bytes) -> None:
    with tempfile.TemporaryDirectory(dir="/tmp", prefix="c") as directory:
        path = Path(directory, "ctl.sock")
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(str(path))
            listener.listen()
            listener.settimeout(PATIENCE_S)
            thread = threading.Thread(target=answer_once, args=(listener, answer))
            thread.start()
            with pytest.raises(ClusterError):
                request_json(path, "GET", "/v1/status", timeout_s=PATIENCE_S)
            thread.join()


def answer_once(listener: socket.socket, answer: bytes) -> None:
    connection, _ = listener.accept()
    with connection:
        connection.settimeout(PATIENCE_S)
        connection.recv(4096)
        connection.sendall(answer)


def test_status_is_repeated_as_often_as_wanted(daemon: Daemon) -> None:
    stream = daemon.client.events(follow=True, status_ms=1)

    kinds = [next(stream)["type"] for _ in range(4)]

    assert kinds == ["snapshot"] * 4


def test_trend_has_a_sample_a_second_and_filters_by_time(daemon: Daemon) -> None:
    stream = daemon.client.events(follow=True, status_ms=100)
    deadline = monotonic() + PATIENCE_S
    while len(samples := daemon.client.trend()) < 3:
        assert monotonic() < deadline, samples
        next(stream)

    later = daemon.client.trend(since_ms=int(samples[1]["t_ms"]) + 1)

    assert samples[-1]["leader"] == "n1"  # the first may be older than the first election
    assert set(samples[0]["nodes"]) == {"n1"}
    assert samples[0]["t_ms"] < samples[1]["t_ms"] < later[0]["t_ms"]


def test_end_of_a_nodes_log_is_served(daemon: Daemon) -> None:
    log = Path(daemon.client.logs(["n1"])["paths"]["n1"])
    log.parent.mkdir(exist_ok=True)
    log.write_text("".join(f"line {number}\n" for number in range(500)))

    status, content = ask(daemon, "GET", "/v1/nodes/n1/log")

    assert status == 200
    assert content.splitlines()[-1] == b"line 499"
    assert len(content.splitlines()) == 200
    assert ask(daemon, "GET", "/v1/nodes/n9/log")[0] == 404
