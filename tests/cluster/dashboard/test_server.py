"""The dashboard's port of a real supervisor, with and without authorisation."""

from __future__ import annotations

import http.client
import json
import socket
import stat
from base64 import b64encode
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from conclave.cluster.dashboard.server import CONNECTIONS_MAX
from conclave.cluster.model.errors import Conflict
from tests.support.cluster_daemon import Daemon

PATIENCE_S = 20.0


class Answer(NamedTuple):
    """An HTTP response."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def document(self) -> Any:
        return json.loads(self.body)


class Browser:
    """An HTTP client that acts like the page in a browser."""

    def __init__(self, port: int, key: str = "") -> None:
        self.port = port
        self.key = key

    def ask(self, method: str, path: str, body: object = None, **headers: str) -> Answer:
        """One request on a connection of its own."""
        given = {"authorization": f"Bearer {self.key}"} if self.key else {}
        content = None if body is None else json.dumps(body)
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE_S)
        try:
            connection.request(method, path, content, {**given, **headers})
            answer = connection.getresponse()
            return Answer(answer.status, dict(answer.getheaders()), answer.read())
        finally:
            connection.close()

    def call(self, method: str, **params: object) -> Answer:
        """Call a command of the management API."""
        return self.ask("POST", "/v1/rpc", {"method": method, "params": params})


def invited(daemon: Daemon, **params: Any) -> Browser:
    """A browser that `conclave dashboard` has authorised."""
    opened = daemon.client.call("dashboard", **params)
    token = opened["url"].partition("#token=")[2]
    browser = Browser(opened["port"])
    browser.key = browser.ask("POST", "/session", {"token": token}).document["key"]
    return browser


@pytest.fixture(scope="module")
def daemon(clusters: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    with Daemon(tmp_path_factory.mktemp("dashboard"), nodes=1) as running:
        yield running


@pytest.fixture
def browser(daemon: Daemon) -> Browser:
    return invited(daemon)


def test_page_needs_no_key_and_loads_nothing_from_elsewhere(browser: Browser) -> None:
    page = Browser(browser.port).ask("GET", "/")

    assert page.status == 200
    assert b"<title>conclave</title>" in page.body
    policy = page.headers["content-security-policy"]
    assert policy.startswith("default-src 'none'; script-src 'self'")
    for path in ("/main.js", "/style.css", "/cluster/plot.js"):
        assert Browser(browser.port).ask("HEAD", path).status == 200


@pytest.mark.parametrize("path", ["/v1/status", "/v1/events", "/drills", "/no/such/page"])
def test_client_without_a_key_gets_no_data(browser: Browser, path: str) -> None:
    stranger = Browser(browser.port)

    assert stranger.ask("GET", path).status == 401
    assert stranger.ask("POST", "/v3/kv/range", {}).status == 401
    assert stranger.call("ping").status == 401
    assert Browser(browser.port, "wrong").ask("GET", path).status == 401


@pytest.mark.parametrize(
    ("method", "path"),
    [
        *(("GET", path) for path in ("/hello", "/session", "/drills", "/health", "/v1/status")),
        *(("POST", path) for path in ("/session", "/ticket", "/undo", "/v3/kv/range")),
    ],
)
def test_unknown_query_parameter_is_refused(browser: Browser, method: str, path: str) -> None:
    answer = browser.ask(method, f"{path}?colour=blue", {} if method == "POST" else None)

    assert (answer.status, "colour" in answer.document["error"]["message"]) == (400, True)


def test_hints_name_the_cluster(daemon: Daemon, browser: Browser) -> None:
    name = daemon.client.status()["cluster"]

    refusal = Browser(browser.port).ask("GET", "/session").document["error"]

    assert refusal["hint"] == f"conclave dashboard -c {name}"
    assert browser.ask("GET", "/session").document["cluster"] == name


def test_token_lets_in_once(daemon: Daemon) -> None:
    opened = daemon.client.call("dashboard")
    token = {"token": opened["url"].partition("#token=")[2]}
    stranger = Browser(opened["port"])

    first, second = (stranger.ask("POST", "/session", token) for _ in range(2))

    assert (first.status, second.status) == (200, 401)
    assert stranger.ask("POST", "/session", {"token": 7}).status == 400
    assert stranger.ask("GET", "/session").status == 401


def test_request_for_or_from_another_site_is_refused(browser: Browser) -> None:
    assert browser.ask("GET", "/v1/status", host="evil.example").status == 403
    assert browser.ask("GET", "/", host="evil.example").status == 403
    assert browser.ask("GET", "/v1/status", origin="http://evil.example").status == 403


def test_authorised_browser_can_use_the_management_api(browser: Browser) -> None:
    assert browser.ask("GET", "/v1/status").document["schema"] == "conclave/status.v1"
    assert browser.call("ping").document["ok"]
    assert browser.call("explode").document["error"]["code"] == "bad-request"
    assert browser.ask("GET", "/v1/nodes/n1/log").headers["content-type"].startswith("text/plain")


def test_actions_follow_the_state_of_a_node(daemon: Daemon, browser: Browser) -> None:
    daemon.client.pause(["n1"])
    try:
        actions = browser.ask("GET", "/v1/actions").document
    finally:
        daemon.client.resume(["n1"])
        daemon.client.wait("healthy")

    idle = {name for name, applies in actions["subjects"]["n1"].items() if not applies}
    assert (idle, actions["refused"]) == ({"pause", "restart", "start", "transfer"}, {})


def test_metrics_need_no_key(browser: Browser) -> None:
    assert b"conclave_has_leader" in Browser(browser.port).ask("GET", "/metrics").body
    assert Browser(browser.port).ask("GET", "/readyz").body == b"ok\n"
    assert Browser(browser.port).ask("GET", "/health").document["schema"] == "conclave/health.v1"


def test_server_proves_that_it_knows_the_secret(browser: Browser) -> None:
    import hmac

    proof = Browser(browser.port).ask("GET", "/hello?nonce=abc").document["proof"]

    secret = browser.ask("GET", "/session").document["secret"]
    told = f"{browser.port}:abc".encode()
    assert proof == hmac.new(secret.encode(), told, "sha256").hexdigest()


def test_ticket_opens_one_path_in_a_sandbox(browser: Browser) -> None:
    ticket = browser.ask("POST", "/ticket", {"path": "/v1/nodes/n1"}).document["path"]

    shown = Browser(browser.port).ask("GET", ticket)

    assert shown.document["name"] == "n1"
    assert shown.headers["content-security-policy"].startswith("sandbox")
    assert Browser(browser.port).ask("GET", "/ticket/other").status == 401
    assert Browser(browser.port).ask("POST", ticket).status == 401


@pytest.mark.parametrize("path", ["", "noslash"])
def test_ticket_is_for_a_path_only(browser: Browser, path: str) -> None:
    """Opening a ticket for anything else must not hang."""
    assert browser.ask("POST", "/ticket", {"path": path}).status == 400


def test_request_without_a_path_is_answered(browser: Browser) -> None:
    assert browser.ask("GET", "noslash").status == 404


def test_idle_connections_make_room_for_the_owner(daemon: Daemon, browser: Browser) -> None:
    """Every program of the machine can connect. The oldest idle connection is closed first."""
    idle = [
        socket.create_connection(("127.0.0.1", browser.port)) for _ in range(CONNECTIONS_MAX + 5)
    ]
    assert browser.ask("GET", "/v1/status").status == 200
    turned_away = 0
    for visitor in idle[:5]:
        visitor.settimeout(PATIENCE_S)
        try:
            turned_away += visitor.recv(1) == b""
        except ConnectionResetError:
            turned_away += 1
    for visitor in idle:
        visitor.close()

    assert turned_away == 5
    assert daemon.client.ping()


def test_largest_value_is_passed_on(browser: Browser) -> None:
    """The limit is --max-request-bytes, which may be above 1 MiB."""
    value = b64encode(bytes(1_500_000)).decode()
    put = {"request_put": {"key": "YQ==", "value": value}}

    answer = browser.ask("POST", "/v3/kv/txn", {"success": [put]})

    assert (
        "the member has disconnected" in answer.document["error"]["message"]
    )  # no real node is here


def test_unknown_drills_are_refused(browser: Browser) -> None:
    document = browser.ask("GET", "/drills").document

    assert "leader-kill" in [drill["name"] for drill in document["drills"]]
    assert (document["running"], document["reports"]) == (None, [])
    assert browser.ask("POST", "/drills", {"name": "leader-kiss"}).status == 400
    assert browser.ask("GET", "/drills/reports/../../secret/report.json").status == 400
    assert browser.ask("GET", "/drills/reports/none/report.html").status == 404


def test_page_cannot_add_a_service(daemon: Daemon, browser: Browser) -> None:
    settings = {"name": "intruder", "run": ["sleep", "60"]}

    assert browser.call("service.add", settings=settings).status == 403
    assert browser.call("snapshot.save", path="/tmp/backup.db").status == 403
    assert browser.call("kv.restore", key="a", revision=1, list_to="/tmp/keys").status == 403
    assert daemon.client.status()["services"] == []


def test_own_drills_are_offered_by_the_command_line_only(
    daemon: Daemon, browser: Browser, tmp_path: Path
) -> None:
    (tmp_path / "drills").mkdir()
    (tmp_path / "drills" / "mine.yaml").write_text("title: <b>Mine</b>\nsteps: heal\n")
    (tmp_path / "other.yaml").write_text("steps: heal\n")
    offer = {"directory": str(tmp_path), "drills": "drills"}

    def own() -> list[dict[str, str]]:
        return [row for row in browser.ask("GET", "/drills").document["drills"] if "file" in row]

    assert browser.call("dashboard", **offer).status == 403
    assert own() == []
    daemon.client.call("dashboard", **offer)
    assert own() == [{"name": "mine", "title": "<b>Mine</b>", "file": "drills/mine.yaml"}]
    for name in ("other.yaml", f"{tmp_path}/other.yaml", "drills/../other.yaml", "mine"):
        assert browser.ask("POST", "/drills", {"name": name}).status == 400
    (tmp_path / "drills" / "mine.yaml").rename(tmp_path / "drills" / "yours.yaml")
    assert [row["file"] for row in own()] == ["drills/yours.yaml"]


@pytest.mark.e2e
def test_dashboard_returns_with_the_cluster_until_it_is_closed(tmp_path: Path) -> None:
    with Daemon(tmp_path, nodes=1) as daemon:
        browser = invited(daemon)
        note = daemon.paths.dashboard
        assert stat.S_IMODE(note.stat().st_mode) == 0o600
        secret = browser.ask("GET", "/session").document["secret"]
        daemon.client.down()

    with Daemon(tmp_path, nodes=1) as daemon:
        # Another program had the port meanwhile.
        assert browser.ask("GET", "/v1/status").status == 401
        browser.key = browser.ask("POST", "/session", {"token": secret}).document["key"]
        assert browser.ask("GET", "/v1/status").status == 200
        assert daemon.client.call("dashboard", close=True)["closed"]
        with pytest.raises(ConnectionRefusedError):
            browser.ask("GET", "/")
        assert not note.exists()


def test_port_that_is_taken_leaves_the_dashboard_where_it_was(
    daemon: Daemon, browser: Browser
) -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as other,
        pytest.raises(Conflict, match="cannot use port"),
    ):
        daemon.client.call("dashboard", port=other.getsockname()[1])

    assert browser.ask("GET", "/v1/status").status == 200


@pytest.mark.e2e
def test_damaged_dashboard_file_is_ignored(tmp_path: Path) -> None:
    (tmp_path / "dashboard.json").write_bytes(b'{"port": "here"')

    with Daemon(tmp_path, nodes=1) as daemon:
        assert invited(daemon).ask("GET", "/v1/status").status == 200
