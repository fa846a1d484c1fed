r"""A real kube-apiserver and kube-controller-manager on three nodes.

    KUBE_APISERVER=/path/kube-apiserver KUBE_CONTROLLER_MANAGER=/path/kube-controller-manager \
        pytest tests/e2e/kubernetes/test_kube_apiserver.py

The variables are not needed for programs on PATH. Without the programs, the tests are skipped.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from conclave.tools.kube.control_plane.programs import require
from tests.e2e.kubernetes.kube_objects import ConfigMaps
from tests.support.control_plane import NEEDS_BOTH, PLACES, ControlPlane
from tests.support.kube_client import Document, KubeClient, Refused
from tests.support.live_cluster import LiveCluster
from tests.support.polling import until

pytestmark = [pytest.mark.e2e, NEEDS_BOTH]

DEFAULT = "/api/v1/namespaces/default"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
REPLICA_SETS = "/apis/apps/v1/namespaces/default/replicasets"
LABELS = {"app": "web"}
GONE = 410
PAUSE_MS = 2_000
STORE_FLAGS = ("--etcd-compaction-interval=5s", "--event-ttl=5s")
"""Both happen within the time of a test."""


@pytest.fixture
def only_api_server(tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    """Options of `kube up` that start no other part."""
    folder = tmp_path_factory.mktemp("programs")
    (folder / "kube-apiserver").symlink_to(require("kube-apiserver", PLACES))
    return ["--bin", str(folder)]


@pytest.mark.long
def test_objects_and_control_plane_return_with_a_real_etcd_over_tls(
    fresh: Callable[..., LiveCluster], only_api_server: list[str]
) -> None:
    cluster = fresh(1, "--engine=etcd", "--tls")
    with ControlPlane(cluster, *only_api_server) as plane:
        plane.client.create("/api/v1/namespaces", "kept")
        cluster.down()
        cluster.up()
        until(plane.ready, "the API server is ready")

        assert "kept" in plane.client.names("/api/v1/namespaces")


def test_lists_are_right_after_a_restore_over_tls(
    fresh: Callable[..., LiveCluster], only_api_server: list[str], tmp_path: Path
) -> None:
    cluster, file, path = fresh(1, "--tls"), str(tmp_path / "saved.db"), f"{DEFAULT}/configmaps"
    with ControlPlane(cluster, *only_api_server) as plane:
        until(lambda: plane.client.text(DEFAULT)[0] == 200, "the default namespace")
        plane.client.create(path, "before")
        cluster.home.done("-c", cluster.name, "snapshot", "save", file)
        plane.client.create(path, "later")
        plane.client.delete(f"{path}/before")

        told = cluster.home.done("-c", cluster.name, "snapshot", "restore", file, "--yes")

        assert "apiserver" in told
        assert plane.client.names(path) == ["before"]
        assert refused(plane.client, f"{path}/later") == 404


# The other tests share one control plane. They come last, so that it does not idle meanwhile.


@pytest.fixture(scope="module")
def plane(shared: LiveCluster) -> Iterator[ControlPlane]:
    with ControlPlane(shared, "--", *STORE_FLAGS) as running:
        yield running


@pytest.fixture
def client(plane: ControlPlane) -> KubeClient:
    return plane.client


def test_every_check_is_passed(client: KubeClient) -> None:
    code, report = client.text("/livez?verbose")

    assert code == 200
    checks = [line for line in report.splitlines() if line.startswith("[")]
    assert "[+]etcd ok" in checks
    assert [line for line in checks if not line.startswith("[+]")] == []


def test_deployment_makes_pods_scales_and_is_collected(plane: ControlPlane) -> None:
    client = plane.client
    client.create(DEPLOYMENTS, "web", spec=deployment(3))
    await_pods(plane, 3)
    client.patch(f"{DEPLOYMENTS}/web", spec={"replicas": 10})
    await_pods(plane, 10)
    client.patch(f"{DEPLOYMENTS}/web", spec={"replicas": 1})
    await_pods(plane, 1)

    client.delete(f"{DEPLOYMENTS}/web")

    await_pods(plane, 0)
    until(lambda: client.names(REPLICA_SETS) == [], "no replica set")


@pytest.mark.long
def test_namespace_is_emptied_and_deleted(plane: ControlPlane) -> None:
    client = plane.client
    client.create("/api/v1/namespaces", "short")
    client.create("/api/v1/namespaces/short/configmaps", "within")

    client.delete("/api/v1/namespaces/short")

    until(lambda: "short" not in client.names("/api/v1/namespaces"), "no namespace")


def test_event_expires_by_a_lease(plane: ControlPlane) -> None:
    about = {"kind": "Namespace", "name": "default", "namespace": "default"}
    events = f"{DEFAULT}/events"

    plane.client.create(events, "brief", involvedObject=about, reason="Test")

    assert "brief" in plane.client.names(events)
    until(lambda: "brief" not in plane.client.names(events), "the event's end")


@pytest.mark.long
def test_pages_are_of_one_revision_until_it_is_compacted(plane: ControlPlane) -> None:
    client = plane.client
    client.create("/api/v1/namespaces", "pages")
    path = "/api/v1/namespaces/pages/configmaps"
    names = {f"page-{number:03}" for number in range(50)}
    for name in names:
        client.create(path, name)

    first = client.get(f"{path}?limit=20")
    rest = f"{path}?limit=500&continue={first['metadata']['continue']}"
    client.create(path, "page-too-late")
    found = [item["metadata"]["name"] for item in first["items"]] + client.names(rest)

    assert [name for name in found if name.startswith("page-")] == sorted(names)
    until(lambda: refused(client, rest) == GONE, "a compaction")


def kill(cluster: LiveCluster) -> None:
    cluster.client.kill(["leader"])


def pause(cluster: LiveCluster) -> None:
    """Pause the leader for a while. It returns as a follower."""
    cluster.client.pause(["leader"], for_ms=PAUSE_MS)


def restart_all(cluster: LiveCluster) -> None:
    for name in [*cluster.followers, cluster.leader]:
        cluster.client.restart([name])
        cluster.client.wait("ready")


@pytest.mark.first_in_ci
@pytest.mark.parametrize("deed", [kill, pause, restart_all])
def test_work_goes_on(
    plane: ControlPlane, cluster: LiveCluster, deed: Callable[[LiveCluster], None]
) -> None:
    """No acknowledged object is lost, watches are complete, and the controllers continue."""
    name = deed.__name__.replace("_", "-")
    leader = cluster.leader

    with ConfigMaps(plane.client, name) as config_maps:
        plane.client.create(DEPLOYMENTS, name, spec=deployment(10))
        deed(cluster)
        cluster.new_leader(leader)
        config_maps.more()
        await_pods(plane, 10)
        cluster.heal()
        config_maps.more()

    config_maps.assert_nothing_lost()
    until(plane.ready, "the API server is ready")
    plane.client.delete(f"{DEPLOYMENTS}/{name}")
    await_pods(plane, 0)


def deployment(replicas: int) -> Document:
    """Pods that stay Pending, because there are no kubelets."""
    pod = {"containers": [{"name": "web", "image": "web"}]}
    return {
        "replicas": replicas,
        "selector": {"matchLabels": LABELS},
        "template": {"metadata": {"labels": LABELS}, "spec": pod},
    }


def await_pods(plane: ControlPlane, count: int) -> None:
    until(lambda: len(plane.client.names(f"{DEFAULT}/pods")) == count, f"{count} pods")


def refused(client: KubeClient, path: str) -> int:
    try:
        client.get(path)
    except Refused as error:
        return error.code
    return 0
