"""`kv restore` brings deleted objects back under a running kube-apiserver."""

import subprocess
from datetime import UTC, datetime

import pytest

from tests.support.control_plane import NEEDS_ALL, ControlPlane
from tests.support.polling import until
from tests.support.recovery import document

pytestmark = [pytest.mark.e2e, pytest.mark.long, NEEDS_ALL]
MAPS = "/api/v1/namespaces/shop/configmaps"


def test_deleted_objects_return_and_a_later_change_stays(fresh, tmp_path):
    schedule = ("--backup-every", "3s", "--backup-keep", "99", "--backup-to", str(tmp_path / "b"))
    cluster = fresh(1, *schedule)

    def kubectl(words):
        command, variables = ["kubectl", *words.split()], plane.environment(tmp_path)
        return subprocess.check_output(command, env=variables, text=True, timeout=120)

    def await_pods(number):
        def has_them():
            lines = kubectl("get pods -n shop --no-headers").splitlines()
            return ["Running" in line for line in lines] == [True] * number

        until(has_them, f"{number} running pods")

    def revision():
        return document(cluster, "kv", "get", "none")["header"]["revision"]

    def restore(kind, *source):
        return ("kv", "restore", f"/registry/{kind}/shop/", "--prefix", *map(str, source))

    def uids():
        return kubectl("get -n shop configmap/prices deployment/web -o jsonpath={..uid}")

    with ControlPlane(cluster, "--fake-nodes=1") as plane:
        kubectl("create namespace shop")
        kubectl("create configmap prices -n shop --from-literal=tea=3")
        kubectl("create deployment web -n shop --image=nginx --replicas=2")
        await_pods(2)
        objects, good = uids(), revision()
        until(lambda: cluster.client.call("kv.revision", at="0s")["revision"] >= good, "the record")
        before = datetime.now(UTC).isoformat()
        kubectl("delete configmaps,deployments --all -n shop")
        await_pods(0)
        kubectl("create configmap later --from-literal=kept=yes")
        events = plane.client.watch(MAPS, plane.client.get(MAPS)["metadata"]["resourceVersion"])

        for kind in ("configmaps", "deployments"):
            assert document(cluster, *restore(kind, "--at", before), "--yes")["created"] == 1

        seen = next(each for each in events if each["object"]["metadata"]["name"] == "prices")
        assert (seen["type"], seen["object"]["data"]) == ("ADDED", {"tea": "3"})
        assert uids() == objects
        await_pods(2)

        # The whole namespace is deleted, and only the backups have the history.
        kubectl("delete namespace shop")
        document(cluster, "compact")
        namespace = ("kv", "restore", "/registry/namespaces/shop", "--at", before)
        for words in (
            namespace,
            *(restore(k, "--at", before) for k in ("configmaps", "deployments")),
        ):
            assert document(cluster, *words, "--yes")["snapshot"]

        await_pods(2)
        assert uids() == objects
        assert kubectl("get configmap later -o jsonpath={.data.kept}") == "yes"
