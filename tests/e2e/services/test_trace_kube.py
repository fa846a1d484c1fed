"""Traces and traps between real clients and a real kube-apiserver."""

import json
import ssl
import subprocess
import time
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from http.client import HTTPSConnection, IncompleteRead
from itertools import count
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import yaml
from msgspec.structs import replace
from wsproto.events import CloseConnection, Ping

from conclave.cluster.host.trace_file import read_trace
from conclave.cluster.kubernetes.built_in import GROUPS, WITH_STATUS
from conclave.cluster.kubernetes.objects import (
    JSON,
    PROTOBUF,
    READ_BYTES_MAX,
    items_of,
    object_of,
)
from conclave.cluster.model.point import REPLAY_PAUSE_S
from conclave.cluster.model.trace import CONNECT, DISCONNECT, FROM_NOW, HTTP
from conclave.cluster.traffic.chain.kube_stale import PACED_MAX
from conclave.cluster.traffic.kubernetes.frames import Frames
from conclave.tools.kube.control_plane.part import APISERVER, SCHEDULER
from conclave.tools.kube.control_plane.programs import find
from conclave.tools.terminal.view.trace_view import folded
from tests.support.control_plane import DEADLINE_S, PLACES, SEARCH_PATH, ControlPlane, needs
from tests.support.live_cluster import running_cluster
from tests.support.ports import free_block
from tests.support.websocket_watch import SocketWatch

pytestmark = [pytest.mark.e2e, needs("kubectl", APISERVER.program, SCHEDULER.program)]
LONG_MS = 600_000.0
IMAGE = "spec.template.spec.containers[name=web].image"
numbers = count(1)


@pytest.fixture(scope="module")
def cluster(clusters, tmp_path_factory):
    with running_cluster(tmp_path_factory.mktemp("kube"), "trace-kube", 1) as made:
        yield made


@pytest.fixture(scope="module")
def only_api_server(tmp_path_factory):
    """Options of `kube up`. No controller changes the objects of a test."""
    folder = tmp_path_factory.mktemp("bin")
    (folder / APISERVER.program).symlink_to(find(APISERVER.program, PLACES))
    return "--bin", str(folder), "--timeout", f"{DEADLINE_S:g}s"


@pytest.fixture(scope="module")
def plane(cluster, only_api_server):
    with ControlPlane(cluster, *only_api_server, "--fake-nodes", "1") as made:
        yield made


class App:
    """A tap with a namespace of the same name, and a client that keeps one connection."""

    def __init__(self, cluster, plane, home):
        self.name = f"app{next(numbers)}"
        self.maps = f"/api/v1/namespaces/{self.name}/configmaps"
        self.cluster, self.direct = cluster, plane.client
        self.direct.create("/api/v1/namespaces", self.name)
        opened = cluster.client.trace_open(self.name)
        self.path, self.kubeconfig = Path(opened["path"]), Path(opened["variables"]["KUBECONFIG"])
        self.environment = {
            "PATH": SEARCH_PATH,
            "HOME": str(home),
            "KUBECONFIG": str(self.kubeconfig),
        }
        config = yaml.safe_load(self.kubeconfig.read_text())
        self.port = urlsplit(config["clusters"][0]["cluster"]["server"]).port
        self.token = config["users"][0]["user"]["token"]
        self.tls = ssl.create_default_context(cafile=plane.folder / "ca.crt")
        self.exits = ExitStack()
        self.http = self.connect()
        self.later = self.exits.enter_context(ThreadPoolExecutor()).submit
        self._since = 0

    def connect(self):
        """Return a connection that fails instead of connecting again."""
        http = HTTPSConnection("127.0.0.1", self.port, timeout=DEADLINE_S, context=self.tls)
        http.connect()
        http.auto_open = False
        return self.exits.enter_context(closing(http))

    def send(self, method, path, document=None, *, http=None, **headers):
        http = http or self.http
        usual = {"Authorization": f"Bearer {self.token}", "Content-Type": JSON}
        named = {name.replace("_", "-").title(): value for name, value in headers.items()}
        http.request(method, path, document and json.dumps(document), usual | named)
        return http.getresponse()

    def ask(self, method, path, document=None, **headers):
        response = self.send(method, path, document, **headers)
        return response.status, json.load(response)

    def create(self, name):
        return self.ask("POST", self.maps, {"metadata": {"name": name}})

    def listed(self):
        """List through the proxy, and return the version."""
        return self.ask("GET", self.maps)[1]["metadata"]["resourceVersion"]

    def watch(self, version="", query="", **more):
        return self.send("GET", f"{self.maps}?watch=1&resourceVersion={version}{query}", **more)

    def socket_watch(self, version, query="", **headers):
        target = f"{self.maps}?watch=1&resourceVersion={version}{query}"
        return SocketWatch(
            self.connect().sock, target, Authorization=f"Bearer {self.token}", **headers
        )

    def make(self, name, **content):
        """Create a ConfigMap without the proxy, and return its version."""
        return self.direct.create(self.maps, name, **content)["metadata"]["resourceVersion"]

    def kubectl(self, *arguments):
        return subprocess.run(
            [find("kubectl", PLACES), "-n", self.name, *arguments],
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=DEADLINE_S,
        )

    def trap(self, fault, verb, name="", **more):
        key = more.pop("key", "/".join(filter(None, ("configmaps", self.name, name))))
        self._since = self.cluster.last_event()
        self.cluster.client.trap_set(self.name, verb, fault, key=key, **more)

    def held(self, field="key"):
        return self.cluster.await_event(self._since, "trap.held", self.name)[field]

    def release(self):
        self.cluster.client.trap_release()

    def records(self, *verbs):
        """By default, all records about resources."""
        self.cluster.client.traces([self.name])
        found = read_trace(self.path) if self.path.exists() else []
        others = (CONNECT, DISCONNECT, HTTP)
        return [
            each for each in found if (each.verb in verbs if verbs else each.verb not in others)
        ]

    def until(self, verb, key=None):
        def found():
            ended = (each for each in self.records(verb) if each.outcome != "pending")
            return [each for each in ended if key in (None, each.key)]

        self.cluster.await_true(found, f"the trace has {verb} {key}")
        return found()[0]


@pytest.fixture
def app(cluster, plane, tmp_path):
    made = App(cluster, plane, tmp_path)
    with made.exits:
        yield made
        made.release()
    cluster.client.trace_close(made.name)


def event_of(response):
    event = json.loads(response.readline())
    return event["type"], event["object"]["metadata"].get("name") or event["object"].get("code")


def is_expired(response):
    """Whether a watch has only the error 410 left."""
    return (response.status, event_of(response), response.read()) == (200, ("ERROR", 410), b"")


# Records.


def test_table_of_built_in_groups_has_each_stored_resource_of_the_api_server(plane):
    groups = plane.client.get("/apis")["groups"]
    paths = [("", "/api/v1")]
    paths += [(it["name"], f"/apis/{v['groupVersion']}") for it in groups for v in it["versions"]]
    served = [(name, it) for name, path in paths for it in plane.client.get(path)["resources"]]

    assert {group for group, resource in served if "watch" in resource["verbs"]} <= GROUPS
    assert {(group, it["name"]) for group, it in served if it["name"].endswith("/status")} <= {
        (group, f"{plural}/status") for group, plurals in WITH_STATUS.items() for plural in plurals
    }


def test_requests_of_kubectl_are_recorded_without_secrets(app):
    secret, key = b64encode(b"hunter2").decode(), f"secrets/{app.name}/db"
    app.kubectl("create", "secret", "generic", "db", "--from-literal=a=hunter2")
    app.kubectl("patch", "secret", "db", "-p", json.dumps({"stringData": {"b": "hunter2"}}))
    refused = app.kubectl("patch", "secret", "db", "-p", json.dumps({"type": "hunter2"}))
    listed = app.kubectl("get", "secrets")
    app.kubectl("create", "secret", "generic", "db", "--dry-run=server")

    assert "hunter2" in refused.stderr
    assert "db" in listed.stdout
    created, patched, invalid, found, again = app.records("create", "patch", "list")
    assert (created.key, created.member, created.protocol) == (key, "apiserver", "kubernetes")
    assert created.response == f"created db, version {created.revision}"
    assert 0 < created.revision < patched.revision <= found.revision
    assert (invalid.outcome, invalid.response[:12]) == ("error", "422 Invalid:")
    assert (found.key, found.response[:7]) == (f"secrets/{app.name}", "1 item,")
    assert (again.request, again.response[:18]) == ("dry run", "409 AlreadyExists:")
    assert not [each for each in ("hunter2", secret, app.token) if each in app.path.read_text()]
    assert f"{key}  data.a=(hidden) → created db" in app.cluster.home.done("trace", app.name)


@pytest.mark.parametrize(
    "accept",
    [
        JSON,
        PROTOBUF,
        f"{JSON};as=Table;v=v1;g=meta.k8s.io",
        f"{PROTOBUF};as=PartialObjectMetadata;v=v1;g=meta.k8s.io",
    ],
    ids=["json", "protobuf", "table", "metadata"],
)
def test_watch_has_a_record_for_each_change(app, accept):
    app.make("initial")
    initial = "&sendInitialEvents=true&allowWatchBookmarks=true&resourceVersionMatch=NotOlderThan"
    response = app.watch(query=initial, Accept=accept)
    watch = app.until("watch")
    version = app.make("a")
    app.direct.delete(f"{app.maps}/a")
    app.cluster.await_true(lambda: len(app.records("event")) == 2, "both events are recorded")
    response.close()
    app.http.close()
    end, (added, deleted) = app.until("end"), app.records("event")

    assert (watch.key, watch.outcome) == (f"configmaps/{app.name}", "ok")
    assert FROM_NOW in watch.request
    assert (added.key, added.response) == (f"{watch.key}/a", f"added, version {version}")
    assert (deleted.key, deleted.response[:7]) == (added.key, "deleted")
    assert (end.key, end.connection, end.outcome) == (watch.key, watch.connection, "cancelled")


def test_applies_show_the_field_in_which_they_differ(app, tmp_path):
    file = tmp_path / "web.yaml"
    for image in ("web:1", "web:2", "web:2"):
        made = app.kubectl(
            "create", "deploy", "web", "--image", image, "--dry-run=client", "-oyaml"
        )
        file.write_text(made.stdout)
        app.kubectl("apply", "--server-side", "--validate=false", "-f", file)

    first, second, third = (each.changes for each in app.records("patch"))
    assert f'{IMAGE}="web:1"' in first
    assert (second, third) == (f'{IMAGE}="web:2"', "(no change)")
    assert f"apply {second} → version" in app.cluster.home.done("trace", app.name)


def test_new_trace_is_not_compared_with_the_objects_of_a_deleted_one(app):
    app.ask("POST", app.maps, {"metadata": {"name": "a"}, "data": {"x": "1"}})
    app.until("create")
    app.path.unlink()
    assert not app.records()

    app.ask("PUT", f"{app.maps}/a", {"metadata": {"name": "a"}, "data": {"y": "2"}})

    assert app.until("update").changes == 'data.y="2"'


@pytest.mark.parametrize("encoding", [JSON, PROTOBUF])
@pytest.mark.parametrize("source", ["get", "list", "watch"])
def test_update_shows_how_it_differs_from_the_received_object(app, encoding, source):
    path = f"/apis/apps/v1/namespaces/{app.name}/deployments"
    labels, pod = {"app": "web"}, {"containers": [{"name": "web", "image": "web:1"}]}
    template = {"metadata": {"labels": labels}, "spec": pod}
    app.direct.create(path, "web", spec={"selector": {"matchLabels": labels}, "template": template})
    query = {"get": "/web", "list": "", "watch": "?watch=1"}[source]
    response = app.send("GET", path + query, http=app.connect(), Accept=encoding)
    if source == "watch":
        frames = Frames(encoding)
        frame, _ = next(it for data in iter(response.read1, b"") for it in frames.feed(data))
        body = object_of(encoding, frame)
    else:
        body = response.read() if source == "get" else next(items_of(encoding, response.read()))
    headers = {"Authorization": f"Bearer {app.token}", "Content-Type": encoding}

    app.http.request("PUT", f"{path}/web", body.replace(b"web:1", b"web:2"), headers)

    update = app.until("update")
    assert (update.outcome, update.changes) == ("ok", f'{IMAGE}="web:2"')


@pytest.mark.parametrize("command", ["apply", "apply --server-side", "replace"])
def test_renewals_of_a_lease_fold_with_each_verb(app, tmp_path, command):
    file, head = tmp_path / "lease.json", {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease"}
    app.direct.create(f"/apis/{head['apiVersion']}/namespaces/{app.name}/leases", "lead")
    for second, holder in enumerate("aaab"):
        spec = {"holderIdentity": holder, "renewTime": f"2030-01-01T00:00:0{second}.000000Z"}
        file.write_text(json.dumps(head | {"metadata": {"name": "lead"}, "spec": spec}))
        app.kubectl(*command.split(), "--validate=false", "-f", file)

    punctual = (replace(it, time_ms=0, took_ms=1) for it in app.records("patch", "update"))
    assert [row.count for row in folded(punctual)] == [3, 1]


def test_large_and_compressed_lists_pass(app):
    text = "x" * 1_000_000
    names = [f"m{number}" for number in range(READ_BYTES_MAX // len(text) + 1)]
    for name in names:
        app.make(name, data={"a": text})

    _, whole = app.ask("GET", app.maps)
    page = app.send("GET", f"{app.maps}?limit=2", Accept=PROTOBUF, Accept_Encoding="gzip")
    page.read()
    packed = app.send("GET", app.maps, Accept=PROTOBUF, Accept_Encoding="gzip").read()

    assert [each["metadata"]["name"] for each in whole["items"]] == names
    assert page.getheader("Content-Encoding") == "gzip"
    large, compressed, both = app.records("list")
    assert both.response == f"({len(packed)} bytes compressed, not decoded)"
    assert "not decoded" in large.response
    assert (large.undecoded, compressed.undecoded) == (True, False)
    assert compressed.response == f"2 items, more follow, version {compressed.revision}"


def test_client_keeps_its_own_identity(app):
    told = app.kubectl("--as=bob", "--as-group=a", "--as-group=b", "auth", "whoami", "-o=json")
    status, _ = app.ask("GET", app.maps, Authorization="")

    user = json.loads(told.stdout)["status"]["userInfo"]
    assert (user["username"], user["groups"][:2]) == ("bob", ["a", "b"])
    assert status == 403
    assert app.kubeconfig.stat().st_mode & 0o077 == 0


def test_logs_and_upgraded_connections_pass(app):
    app.kubectl("run", "web", "--image=none", "--annotations=conclave/logs=hello")
    app.kubectl("wait", "--for=condition=Ready", "pod/web", f"--timeout={DEADLINE_S:g}s")

    log = app.send("GET", f"/api/v1/namespaces/{app.name}/pods/web/log?follow=true")
    ran = app.kubectl("exec", "web", "--", *map(str, range(100)))

    assert log.readline() == b"hello\n"
    assert app.until("get", f"pods/{app.name}/web/log").outcome == "ok"
    assert "fake nodes run no containers" in ran.stderr
    assert "101 Switching Protocols" in [each.response for each in app.records(HTTP)]
    assert all(it.undecoded == it.response.startswith("101") for it in app.records(HTTP))


def test_service_gets_its_own_kubeconfig_and_its_check_the_direct_one(app, plane, tmp_path):
    def kubeconfigs(name, *options):
        run = f'echo "$KUBECONFIG" > {tmp_path}/run; sleep 600'
        ready = f'test -s {tmp_path}/run && echo "$KUBECONFIG" > {tmp_path}/ready'
        (tmp_path / "run").unlink(missing_ok=True)
        add = ("service", "add", name, "--trace", "--run", run, "--ready", ready)
        app.cluster.home.done(*add, "--ready-timeout", "1m", *options)
        app.cluster.client.service_rm(name)
        return [Path((tmp_path / each).read_text().strip()) for each in ("run", "ready")]

    own, direct = kubeconfigs("plain")

    assert own == app.cluster.data / "services" / "plain" / "kubeconfig"
    assert not own.exists()
    assert direct == plane.folder / "programs.kubeconfig"
    assert kubeconfigs("chosen", "--env", "KUBECONFIG=/mine")[0] == Path("/mine")


@pytest.mark.parametrize(
    "accept",
    [
        JSON,
        PROTOBUF,
        f"{JSON};as=Table;v=v1;g=meta.k8s.io",
        f"{PROTOBUF};as=PartialObjectMetadata;v=v1;g=meta.k8s.io",
    ],
    ids=["json", "protobuf", "table", "metadata"],
)
def test_only_a_patch_without_effect_is_unchanged(app, accept):
    def patch(*finalizers):
        document, merge = {"metadata": {"finalizers": finalizers}}, "application/merge-patch+json"
        app.send("PATCH", f"{app.maps}/a", document, Content_Type=merge, Accept=accept).read()

    app.create("a")
    patch("example.com/disk")
    patch("example.com/disk")
    app.ask("DELETE", f"{app.maps}/a")
    patch("example.com/disk")
    patch()

    assert app.direct.names(app.maps) == []
    assert [each.unchanged for each in app.records("patch")] == [False, True, True, False]
    assert len({each.content for each in app.records("patch")}) == 2


def test_finalizing_a_namespace_is_a_change(app):
    path = f"/api/v1/namespaces/{app.name}"
    _, namespace = app.ask("DELETE", path)

    app.ask("PUT", f"{path}/finalize", namespace | {"spec": {}})

    assert (app.ask("GET", path)[0], app.until("update").unchanged) == (404, False)


def test_objects_that_differ_only_in_their_names_have_one_digest(app):
    for name, image in (("web", "v1"), ("other", "v1"), ("third", "v2")):
        app.kubectl("create", "deployment", name, f"--image={image}")

    first, second, third = app.records("create")

    assert first.content == second.content != third.content
    assert (first.group, first.undecoded) == ("apps", False)


# Watches over a WebSocket.


def test_socket_watch_has_the_records_of_a_watch(app):
    watch = app.socket_watch(app.listed())
    app.make("a", data={"large": "ä" * 200_000})
    assert watch.take(2) == [101, ("ADDED", "a")]

    watch.send(CloseConnection(1000))

    assert (watch.next(), app.until("end").outcome) == (1000, "cancelled")
    assert [each.verb for each in app.records()] == ["list", "watch", "event", "end"]


@pytest.mark.parametrize(("fault", "status"), [("reject", 429), ("delay", 101), ("crash", 101)])
def test_socket_watch_is_held_at_its_handshake(app, fault, status):
    app.trap(fault, "watch")
    watch = app.socket_watch(app.listed())
    app.held()
    assert app.records("watch")[0].outcome == "pending"
    app.release()

    assert watch.next() == status


def test_pong_overtakes_a_held_event(app):
    app.trap("delay", "event", "a")
    watch = app.socket_watch(app.listed())
    assert watch.next() == 101
    app.make("a")
    app.held()

    watch.send(Ping())

    assert watch.next() == "pong"
    app.release()
    assert watch.next() == ("ADDED", "a")


def test_close_frame_waits_behind_a_held_event(app):
    start = app.listed()
    app.make("a")
    app.trap("delay", "event", "a")
    watch = app.socket_watch(start, "&timeoutSeconds=2")
    app.held()
    app.until(DISCONNECT)
    app.release()

    assert watch.take(3) == [101, ("ADDED", "a"), 1000]
    assert app.until("end").outcome == "ok"


@pytest.mark.parametrize("accept", [JSON, PROTOBUF])
def test_gap_ends_a_socket_watch_and_expires_its_version(app, accept):
    start = app.listed()
    app.trap("gap", "event", "a")
    watch = app.socket_watch(start, Accept=accept)
    app.make("first")
    assert (watch.take(2), watch.encoding) == ([101, ("ADDED", "first")], accept)
    app.make("a")
    app.held()
    app.release()

    resumed = app.socket_watch(start, Accept=accept)
    assert resumed.next() == 101
    for each in (watch, resumed):
        assert each.take(2) == [("ERROR", 410), 1000]
        assert each.encoding == accept
    assert [each.injected for each in app.records("end")] == ["gap", "gap"]


# Traps.


def test_trap_for_changes_lets_a_dry_run_and_an_error_pass(app):
    app.make("a")
    app.trap("lost", "create", "*", changes=True, unlike=[])
    assert app.create("a")[0] == 409
    assert app.ask("POST", f"{app.maps}?dryRun=All", {"metadata": {"name": "b"}})[0] == 201

    app.later(app.create, "c")

    assert app.held() == f"configmaps/{app.name}/c"


@pytest.mark.parametrize(("fault", "applied"), [("crash", ["a"]), ("delay", [])])
def test_write_is_held_and_then_passes(app, fault, applied):
    app.trap(fault, "create", "*")
    creating = app.later(app.create, "a")

    assert app.held() == f"configmaps/{app.name}/a"
    assert app.direct.names(app.maps) == applied
    assert not creating.done()
    app.release()
    assert creating.result()[0] == 201


def test_trap_holds_the_first_of_several_writes(app):
    maps = f"configmaps/{app.name}"
    writes = [
        ("delete", f"{maps}/a", ""),
        ("create", f"{maps}/a", "0"),
        ("create", f"{maps}/b", ""),
    ]
    app.trap("crash", "create", "a", writes=writes)

    assert app.create("a")[0] == 201
    creating = app.later(app.create, "b")

    assert (app.held("verb"), app.held()) == ("create", f"{maps}/b")
    app.release()
    assert creating.result()[0] == 201
    assert app.held("content") == app.records("create")[-1].content


def test_lost_write_is_applied_and_times_out(app):
    app.trap("lost", "create", "a")
    creating = app.later(app.send, "POST", app.maps, {"metadata": {"name": "a"}})
    app.held()
    app.release()

    response = creating.result()
    assert (response.status, json.load(response)["reason"]) == (504, "Timeout")
    assert response.getheader("Retry-After") is None
    assert app.create("a")[0] == 409
    lost = app.records("create")[0]
    assert (lost.injected, lost.response[:12]) == ("lost", "504 Timeout:")
    assert "the lost response was: created a" in lost.response


def test_rejected_request_gets_429_and_its_retry_500(app):
    app.trap("reject", "create", "a", reject_ms=LONG_MS)
    creating = app.later(app.send, "POST", app.maps, {"metadata": {"name": "a"}})
    app.held()
    app.release()

    first = creating.result()
    assert (first.status, first.getheader("Retry-After")) == (429, "1")
    assert first.read() == b"Too many requests, please try again later.\n"
    status, error = app.create("a")
    assert (status, error.get("reason")) == (500, None)
    assert "etcdserver: request timed out" in app.kubectl("create", "configmap", "a").stderr
    assert app.create("b")[0] == 201
    assert app.direct.names(app.maps) == ["b"]
    app.trap("reject", "create", "other")
    assert app.create("a")[0] == 201


def test_events_wait_behind_a_delayed_one(app):
    response = app.watch(app.listed())
    app.trap("delay", "event", "*", occurrence=2)
    app.make("a")
    app.make("b", data={"large": "x" * 900_000})
    app.make("c", data={"large": "x" * 900_000})
    app.make("d")

    assert app.held() == f"configmaps/{app.name}/b"
    assert [each.key[-1] for each in app.records("event")] == ["a"]
    app.release()
    assert [event_of(response)[1] for _ in range(4)] == ["a", "b", "c", "d"]


def test_gap_at_an_event_expires_older_versions(app):
    start = app.listed()
    response = app.watch(start)
    app.trap("gap", "event", "b")
    seen = app.make("a")
    app.make("b")
    app.held()
    app.release()

    assert event_of(response) == ("ADDED", "a")
    assert is_expired(response)
    assert is_expired(app.watch(seen))
    assert event_of(app.watch("0", http=app.connect()))[0] == "ADDED"
    fresh = app.listed()
    assert is_expired(app.watch(start))
    response = app.watch(fresh)
    app.make("c")
    assert event_of(response) == ("ADDED", "c")
    end = app.records("end")[0]
    assert (end.outcome, end.injected, end.response[:12]) == ("error", "gap", "410 Expired:")


def test_gap_at_an_initial_event_expires_the_versions_of_the_others(app):
    versions = {name: app.make(name) for name in "cba"}
    listed = app.listed()
    app.trap("gap", "event", "*", occurrence=3)
    response = app.watch()
    app.held()
    app.release()

    seen = [versions[event_of(response)[1]] for _ in range(2)]
    assert is_expired(response)
    assert is_expired(app.watch(max(seen, key=int)))
    assert int(app.listed()) >= int(listed)


def test_gap_at_a_watch_lasts_until_the_next_list(app):
    start = app.listed()
    app.trap("gap", "watch")
    watching = app.later(app.watch, start)
    app.held()
    app.release()

    assert is_expired(watching.result())
    assert is_expired(app.watch(start))
    app.listed()
    app.make("a")
    assert event_of(app.watch(start)) == ("ADDED", "a")


def test_held_request_has_the_path_of_its_object(app):
    path = f"/apis/apps/v1/namespaces/{app.name}/deployments/web"
    app.trap("delay", "update", key="deployments/*/web/status")

    app.later(app.ask, "PUT", f"{path}/status?fieldManager=test")

    assert app.held("path") == path


def test_late_write_gets_the_real_response_after_its_retry(app):
    app.trap("late", "create", "a")
    creating = app.later(app.create, "a")
    assert app.held("path") == f"{app.maps}/a"
    app.release()
    assert (creating.result()[0], app.create("a")[0]) == (504, 201)

    assert [app.cluster.client.trap_deliver()["delivered"] for _ in range(2)] == [True, False]

    first, _, late = app.records("create")
    assert (first.injected, late.key, late.response[:3]) == ("late", first.key, "409")
    assert first.response.endswith("(injected; still on its way)")
    assert late.response.endswith("(arrived late)")


@pytest.mark.parametrize("deleted", ["/a", ""], ids=["object", "collection"])
def test_late_create_arrives_before_the_deletion_of_its_object(app, deleted):
    app.trap("late", "create", "a")
    creating = app.later(app.create, "a")
    app.held()
    app.release()
    assert (creating.result()[0], app.create("a")[0]) == (504, 201)

    assert app.ask("DELETE", app.maps + deleted)[0] == 200

    assert app.cluster.client.trap_deliver() == {"delivered": True}
    assert app.direct.names(app.maps) == []
    first, _, late = app.records("create")
    assert ("delayed in the network" in first.response, late.response[:3]) == (True, "409")


def test_late_write_outlives_its_client(app):
    app.trap("late", "create", "a")
    headers = {"Authorization": f"Bearer {app.token}", "Content-Type": JSON}
    app.http.request("POST", app.maps, json.dumps({"metadata": {"name": "a"}}), headers)
    app.held()
    app.http.close()
    first = app.until("create")
    app.release()
    assert (first.outcome, first.injected, app.direct.names(app.maps)) == ("cancelled", "late", [])

    assert app.cluster.client.trap_deliver() == {"delivered": True}

    late = app.records("create")[1]
    assert late.response == f"created a, version {late.revision} (arrived late)"
    assert app.direct.names(app.maps) == ["a"]


@pytest.mark.parametrize("point", [("watch",), ("event", "a")], ids=["watch", "event"])
def test_cut_ends_a_watch_regularly_and_keeps_its_history(app, point):
    start = app.listed()
    app.make("a")
    app.trap("cut", *point)
    watching = app.later(app.watch, start)
    app.held()
    app.release()

    assert (watching.result().status, watching.result().read()) == (200, b"")
    assert event_of(app.watch(start)) == ("ADDED", "a")
    end = app.until("end")
    assert (end.outcome, end.injected) == ("ok", "cut")
    assert "the stream was cut" in end.response


@pytest.mark.parametrize("point", [("watch",), ("event", "a")], ids=["watch", "event"])
def test_cut_closes_a_socket_watch_regularly(app, point):
    start = app.listed()
    app.make("a")
    app.trap("cut", *point)
    watch = app.socket_watch(start)
    app.held()
    app.release()

    assert (watch.take(2), app.until("end").injected) == ([101, 1000], "cut")


@pytest.mark.parametrize("point", [("watch",), ("event", "a")], ids=["watch", "event"])
def test_break_ends_a_watch_in_the_middle_of_its_response(app, point):
    start = app.listed()
    app.make("a")
    app.trap("break", *point)
    watching = app.later(app.watch, start)
    app.held()
    app.release()

    assert watching.result().status == 200
    with pytest.raises((IncompleteRead, ConnectionResetError)):
        watching.result().read()
    end = app.until("end")
    assert (end.outcome, end.injected) == ("broken", "break")


def test_break_closes_a_socket_watch_without_a_close_frame(app):
    start = app.listed()
    app.make("a")
    app.trap("break", "event", "a")
    watch = app.socket_watch(start)
    app.held()
    app.release()

    assert (watch.take(2), app.until("end").injected) == ([101, 1006], "break")


def list_stale(app, *newer, **content):
    """Get a list that lacks these ConfigMaps, and return its version."""
    version = app.make("old")
    for name in newer:
        app.make(name, **content)
    app.trap("stale", "list", version=int(version))
    _, found = app.ask("GET", f"{app.maps}?resourceVersion=0")
    app.held()
    return found["metadata"]["resourceVersion"]


def test_only_the_first_list_of_any_version_is_stale(app):
    *_, version, _ = map(app.make, "abcd")
    app.trap("stale", "list", version=int(version))
    target = f"{app.maps}?limit=1&resourceVersion=0&fieldSelector=metadata.name%21%3Da"
    app.listed()

    _, found = app.ask("GET", target)

    assert [each["metadata"]["name"] for each in found["items"]] == ["b", "c"]
    assert app.held("path") == app.maps
    app.ask("GET", target)
    before, stale, after = app.records("list")
    assert (before.injected, stale.injected, after.injected) == ("", "stale", "")
    assert stale.request == after.request
    assert stale.response == f"2 items, version {version} (injected; stale)"


def test_stale_list_that_fails_is_not_reported(app):
    app.trap("stale", "list", version=1)

    assert app.ask("GET", f"{app.maps}?resourceVersion=0", Authorization="")[0] == 403

    app.until("list")
    events = app.cluster.client.events()
    assert app.name not in [each["node"] for each in events if each["type"] == "trap.held"]


def test_watch_after_a_stale_list_replays_its_backlog_at_the_release(app):
    response = app.watch(list_stale(app, *"abc", data={"large": "x" * 700_000}))
    other = app.watch(app.make("d"), http=app.connect())
    app.make("e")
    assert event_of(other) == ("ADDED", "e")
    assert len(app.records("event")) == 1
    began = time.monotonic()

    app.release()

    assert [event_of(response)[1] for _ in range(5)] == [*"abcde"]
    assert time.monotonic() - began > REPLAY_PAUSE_S


@pytest.mark.long
def test_watch_that_begins_after_the_release_is_paced_up_to_a_limit(app):
    names = [f"m{number}" for number in range(2 * PACED_MAX)]
    version = list_stale(app, *names)
    app.release()

    response = app.watch(version)

    assert [event_of(response)[1] for _ in names] == names
    first, *_, last = times = [each.time_ms / 1e3 for each in app.records("event")]
    assert times[PACED_MAX] - first > PACED_MAX * REPLAY_PAUSE_S / 2 > last - times[PACED_MAX]


def test_end_of_a_watch_waits_behind_its_replay(app):
    watch = app.socket_watch(list_stale(app, *"ab"), "&timeoutSeconds=2")
    assert watch.next() == 101
    app.until(DISCONNECT)
    assert app.records("event", "end") == []

    app.release()

    assert watch.take(3) == [("ADDED", "a"), ("ADDED", "b"), 1000]


def test_new_trap_lets_a_stale_watch_catch_up(app):
    response = app.watch(list_stale(app, "a"))

    app.trap("delay", "delete")

    assert event_of(response) == ("ADDED", "a")


def test_trap_that_was_never_reached_has_no_effect(app):
    app.trap("reject", "create", "a", reject_ms=LONG_MS)
    app.release()

    assert app.create("a")[0] == 201


def test_scheduler_reads_the_error_in_protobuf_and_lists_again(app, tmp_path):
    """At -v=8, client-go logs the headers of each response."""
    log = tmp_path / "log"
    options = (f"--kubeconfig={app.kubeconfig}", "--secure-port=0", "--leader-elect=false", "-v=8")
    app.trap("gap", "event", key="namespaces/dropped")
    with log.open("wb") as output:
        scheduler = subprocess.Popen([find(SCHEDULER.program, PLACES), *options], stderr=output)
    app.exits.callback(scheduler.wait)
    app.exits.callback(scheduler.kill)

    def watches():
        return [e for e in app.records("watch") if (e.key, e.outcome) == ("namespaces", "ok")]

    app.cluster.await_true(watches, "the scheduler watches")
    app.direct.create("/api/v1/namespaces", "dropped")
    app.held()
    before = len(watches())
    app.release()
    app.cluster.await_true(lambda: len(watches()) > before, "the scheduler watches again")
    app.direct.create("/api/v1/namespaces", "later")

    assert app.until("event", "namespaces/later").response.startswith("added")
    text = log.read_text(errors="replace")
    assert f"{PROTOBUF};stream=watch" in text
    assert "provided watch is too old" in text
    assert len([each for each in app.records("end") if each.injected]) == 1


# The last test, because it replaces the API server.


@pytest.mark.long
def test_tap_follows_the_api_server_to_another_port(app, plane, only_api_server):
    def is_refused():
        try:
            app.connect()
        except OSError as error:
            return isinstance(error, ConnectionRefusedError)
        return False

    app.exits.enter_context(app.watch(app.listed()))
    socket_watch = app.socket_watch("0")
    assert socket_watch.next() == 101
    app.cluster.client.kill([APISERVER.name])
    end = app.until("end")
    plane.run("down")
    try:
        app.cluster.await_true(is_refused, "the tap refuses connections")
    finally:
        plane.run("up", *only_api_server, "--fake-nodes", "0", "--port", str(free_block(1)))

    assert end.outcome == "broken"
    assert [each.outcome for each in app.records("end")] == ["broken", "broken"]
    app.cluster.await_true(lambda: not is_refused(), "the tap listens")
    assert app.kubectl("create", "configmap", "a").returncode == 0
    assert app.until("create").outcome == "ok"
