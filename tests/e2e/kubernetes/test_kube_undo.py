"""`kv restore` brings deleted objects back under a running control plane."""

import json
import os
import subprocess
import time
from base64 import b64encode
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

import pytest

from conclave.tools.cli.framework.exit import Exit
from tests.e2e.conftest import ENGINES
from tests.support.control_plane import NEEDS_ALL, SEARCH_PATH, ControlPlane, Kubectl, needs
from tests.support.explored_plane import NEEDS_KOPF
from tests.support.polling import until
from tests.support.recovery import conclave, document
from tests.support.terminal import Terminal

pytestmark = [pytest.mark.e2e, NEEDS_ALL]
ROOT = Path(__file__).parents[3]
SHOP = Path(__file__).with_name("shop")
MAPS = "/api/v1/namespaces/shop/configmaps"
KINDS = "all,secrets,configmaps,serviceaccounts,pvc,ingresses,endpointslices,controllerrevisions"
RESTORE = ("kv", "restore", "--namespace", "shop")


def backed_up(fresh, tmp_path, *options):
    return fresh(1, *options, "--backup-every", "1h", "--backup-to", str(tmp_path / "backups"))


@contextmanager
def running_operator(kubectl, log):
    kubectl(f"create -f {ROOT}/docs/guide/examples/operator/crd.yaml")
    kubectl("wait --for=condition=Established crd/databases.example.com")
    command = [ROOT / ".cache/kopf-1.42.2/bin/kopf", "run", "--all-namespaces", SHOP / "caches.py"]
    with (
        open(log, "w") as file,
        subprocess.Popen(command, env=kubectl.variables, stdout=file, stderr=file) as operator,
    ):
        try:
            yield
        finally:
            operator.kill()


def test_namespace_returns_from_the_backups_with_its_uids(fresh, tmp_path):
    cluster = backed_up(fresh, tmp_path)
    with ControlPlane(cluster, "--fake-nodes=1") as plane:
        kubectl = Kubectl(plane, tmp_path)
        kubectl("create namespace shop")
        kubectl("create secret generic db -n shop --from-literal=password=first-password")
        kubectl("create deployment web -n shop --image=none")
        kubectl("create service nodeport web -n shop --tcp=80 --node-port=30080")
        owner = {"apiVersion": "v1", "kind": "Namespace", "name": "shop"}
        owner["uid"] = kubectl("get namespace shop -o jsonpath={.metadata.uid}")
        owned = json.dumps({"metadata": {"ownerReferences": [owner]}}, separators=",:")
        kubectl("create clusterrole shop --verb=get --resource=pods")
        role = kubectl(f"patch clusterrole shop -p {owned} -o jsonpath={{.metadata.uid}}")
        kubectl.await_pods(1)
        objects = kubectl.uids(KINDS)
        # The garbage collector then remembers this owner as deleted.
        kubectl("delete namespace shop --wait=false")
        kubectl("delete deployment web -n shop --ignore-not-found")
        kubectl("wait --for=delete namespace/shop clusterrole/shop --timeout=2m")
        assert cluster.client.call("snapshot.flush")["saved"]
        document(cluster, "compact")

        ran = conclave(cluster, *RESTORE, "--yes")

        assert ran.returncode == Exit.DONE, ran.stderr
        assert "warning" not in ran.stderr
        assert "to undo: kubectl delete namespace shop" in ran.stdout
        kubectl.await_pods(1)
        assert kubectl.uids(KINDS) == objects
        assert kubectl("get clusterrole shop -o jsonpath={.metadata.uid}") == role
        taken = kubectl.run("create service nodeport other --tcp=80 --node-port=30080")
        assert "provided port is already allocated" in taken.stderr

        good = document(cluster, "kv", "get", "none")["header"]["revision"]
        kubectl('patch secret db -n shop -p {"stringData":{"password":"second-password"}}')
        plan = conclave(cluster, *RESTORE, "--kind", "secret", "--rev", good, "--dry-run").stdout
        assert plan.splitlines()[-2:] == [
            "  change  /registry/secrets/shop/db",
            " " * 12 + "data.password",
        ]
        get = cluster.home.command("-c", cluster.name, "kv", "get", "/registry/secrets/shop/db")
        terminal = Terminal(command=get, environment=cluster.home.environment)
        _, line = terminal.read_screen()
        assert terminal.close() == Exit.DONE
        assert line.startswith("Secret shop/db, age ")
        assert "last written by kubectl-patch" in line


@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.parametrize("engine", ENGINES)
@needs("helm")
@NEEDS_KOPF
def test_release_with_an_operator_and_volumes_returns(fresh, tmp_path, record_property, engine):
    cluster, kinds = backed_up(fresh, tmp_path, *ENGINES[engine]), f"{KINDS},databases,pv"
    with ControlPlane(cluster, "--fake-nodes=2") as plane:
        kubectl = Kubectl(plane, tmp_path)
        with running_operator(kubectl, tmp_path / "operator.log"):
            kubectl(f"install shop {SHOP}/chart -n shop --create-namespace --wait", "helm")
            kubectl("create namespace shop-2")
            kubectl("create configmap prices -n shop-2 --from-literal=tea=3")
            kubectl.await_pods(5)
            objects = kubectl.uids(kinds)
            kubectl("delete namespace shop")
            until(lambda: not kubectl.items("pv"), "the deletion of the volumes")
            kubectl('patch configmap prices -n shop-2 -p {"data":{"tea":"4"}}')
            assert cluster.client.call("snapshot.flush")["saved"]
            document(cluster, "compact")

            began_s = time.monotonic()
            ran = conclave(cluster, *RESTORE, "--yes")
            record_property("restore_s", time.monotonic() - began_s)
            record_property("output", ran.stderr + ran.stdout)

            assert ran.returncode == Exit.DONE, ran.stderr
            assert "The content of a volume is not in etcd" in ran.stderr
            assert kubectl.uids(kinds) == objects
            time.sleep(120)  # nothing marks the end of the controllers' work
            assert kubectl.uids(kinds) == objects
            kubectl.await_pods(5)
            assert {each["status"]["phase"] for each in kubectl.items("pvc,pv")} == {"Bound"}
            assert "shop/web" in kubectl("get ipaddresses")
            assert kubectl("get configmap prices -n shop-2 -o jsonpath={.data.tea}") == "4"
            kubectl('patch database cache -n shop --type merge -p {"spec":{"size":2}}')
            kubectl.await_pods(6)
            kubectl('patch database cache -n shop --type merge -p {"spec":{"size":1}}')
            kubectl(f"upgrade shop {SHOP}/chart -n shop --set replicas=3 --wait", "helm")
            kubectl.await_pods(6)
            assert json.loads(kubectl("status shop -n shop -o json", "helm"))["version"] == 2


@pytest.mark.long
def test_deleted_objects_return_to_an_existing_namespace(fresh, tmp_path):
    cluster, kinds = fresh(1), "configmaps,deployments,replicasets"
    with ControlPlane(cluster, "--fake-nodes=1") as plane:
        kubectl = Kubectl(plane, tmp_path)
        kubectl("create namespace shop")
        kubectl("create configmap prices -n shop --from-literal=tea=3")
        kubectl("create deployment web -n shop --image=nginx --replicas=2")
        kubectl.await_pods(2)
        objects, good = (
            kubectl.uids(kinds),
            document(cluster, "kv", "get", "x")["header"]["revision"],
        )
        until(lambda: cluster.client.call("kv.revision", at="0s")["revision"] >= good, "the record")
        before = datetime.now(UTC).isoformat()
        kubectl("delete configmap/prices deployment/web -n shop")
        kubectl.await_pods(0)
        events = plane.client.watch(MAPS, plane.client.get(MAPS)["metadata"]["resourceVersion"])

        report = document(cluster, *RESTORE, "--at", before, "--yes")

        assert (report["created"], report["transactions"], report["warnings"]) == (3, 1, [])
        seen = next(each for each in events if each["object"]["metadata"]["name"] == "prices")
        assert (seen["type"], seen["object"]["data"]) == ("ADDED", {"tea": "3"})
        kubectl.await_pods(2)
        assert kubectl.uids(kinds) == objects

        # By now the controllers have written the status of what was restored.
        undone = cluster.home.shell(f"{report['undo']} --yes")
        assert undone.returncode == Exit.DONE, undone.stderr
        kubectl.await_pods(0)
        assert [*kubectl.uids(kinds)] == [("ConfigMap", "kube-root-ca.crt")]


@pytest.mark.long
def test_encrypted_secret_returns_and_a_control_plane_needs_its_key(fresh, tmp_path, monkeypatch):
    def configuration(secret):
        keys = [{"name": "key1", "secret": b64encode(secret * 32).decode()}]
        resources = [{"resources": ["secrets"], "providers": [{"aesgcm": {"keys": keys}}]}]
        content = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration"}
        (file := tmp_path / f"{secret.hex()}.json").write_text(
            json.dumps(content | {"resources": resources})
        )
        return "--", f"--encryption-provider-config={os.path.relpath(file)}"

    cluster = fresh(1)
    monkeypatch.chdir(cluster.home.directory)
    with ControlPlane(cluster, *configuration(b"a")) as plane:
        kubectl = Kubectl(plane, tmp_path)
        kubectl("create namespace shop")
        kubectl("create secret generic db -n shop --from-literal=password=first-password")
        before = kubectl.items("secrets")[0]
        kubectl("delete namespace shop")

        report = document(cluster, *RESTORE, "--yes")

        after = kubectl.items("secrets")[0]
        assert (after["data"], after["metadata"]["uid"]) == (
            before["data"],
            before["metadata"]["uid"],
        )
        assert any("Encrypted objects" in note and "Secret" in note for note in report["notes"])

    cluster.home.environment["PATH"] = SEARCH_PATH
    for flags in (), ("--timeout", "15s", *configuration(b"b")):
        ran = conclave(cluster, "kube", "up", *flags)

        assert ran.returncode != Exit.DONE
        assert "encrypted with aesgcm" in ran.stderr
        assert "--encryption-provider-config" in ran.stderr
        assert "increase the timeout" not in ran.stderr
