"""Restored owners and custom resources under a running garbage collector.

With `--endpoints`, the restore treats the control plane as that of a real cluster, whose controller
manager it cannot stop.
"""

import json
import re

import pytest

from conclave.tools.cli.framework.exit import Exit
from tests.support.control_plane import NEEDS_ALL, ControlPlane, Kubectl
from tests.support.polling import until
from tests.support.recovery import conclave, document

pytestmark = [pytest.mark.e2e, NEEDS_ALL]
WIDGETS = "widgets.example.com"
FAMILY = "deployments,replicasets,cronjobs,jobs,pods,configmaps,secrets"


def restore(cluster, *words, is_external=False):
    endpoints = ["--endpoints", cluster.status()["endpoints"][0]] if is_external else []
    return conclave(cluster, "kv", "restore", *words, *endpoints, "--yes")


def owned_by(*owners):
    return [
        {name: each[name] for name in ("apiVersion", "kind")}
        | {name: each["metadata"][name] for name in ("name", "uid")}
        for each in owners
    ]


def create(kubectl, kind, name, *owners, version="v1", **fields):
    metadata = {"name": name, "namespace": "shop", "ownerReferences": owned_by(*owners)}
    return kubectl.apply({"apiVersion": version, "kind": kind, "metadata": metadata} | fields)


def create_shared(kubectl):
    """`only-a` shows when the garbage collector has handled the deletion of `a`."""
    a, b = create(kubectl, "ConfigMap", "a"), create(kubectl, "ConfigMap", "b")
    create(kubectl, "Secret", "shared", a, b)
    create(kubectl, "Secret", "only-a", a)


def assert_shared_survives_an_owner(kubectl):
    kubectl("delete configmap a -n shop")
    kubectl("wait --for=delete secret/only-a -n shop --timeout=2m")

    def owners():
        return kubectl("get secret shared -n shop -o jsonpath={.metadata.ownerReferences[*].name}")

    until(lambda: owners() == "b", "the removal of the reference")


def define(kubectl, *versions):
    """The last version is the one for storage."""
    schema = {"openAPIV3Schema": {"type": "object"}}
    listed = [
        {"name": each, "served": True, "storage": each == versions[-1], "schema": schema}
        for each in versions
    ]
    names = {"plural": "widgets", "kind": "Widget"}
    spec = {"group": "example.com", "scope": "Namespaced", "names": names, "versions": listed}
    kind = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
    kubectl.apply(kind | {"metadata": {"name": WIDGETS}, "spec": spec})
    kubectl(f"wait --for=condition=Established crd/{WIDGETS}")


def lose_namespace(kubectl):
    """The garbage collector remembers the owners that are deleted before their dependents."""
    kubectl("delete namespace shop --wait=false")
    kubectl("delete deployments,configmaps --all -n shop")
    kubectl("wait --for=delete namespace/shop --timeout=2m")


@pytest.mark.long
def test_owners_return_under_controllers_that_run_and_then_under_stopped_ones(fresh, tmp_path):
    cluster = fresh(1)
    with ControlPlane(cluster, "--fake-nodes=1") as plane:
        kubectl = Kubectl(plane, tmp_path)
        kubectl("create namespace shop")
        kubectl("create deployment web -n shop --image=none")
        create_shared(kubectl)
        pod = {"restartPolicy": "Never", "containers": [{"name": "a", "image": "none"}]}
        template = {"metadata": {"annotations": {"conclave/exit-after": "1h"}}, "spec": pod}
        jobs = {"schedule": "@every 1s", "concurrencyPolicy": "Forbid"}
        jobs["jobTemplate"] = {"spec": {"template": template}}
        create(kubectl, "CronJob", "report", version="batch/v1", spec=jobs)
        kubectl.await_pods(2)
        objects = kubectl.uids(FAMILY)
        active = "get cronjob report -n shop -o jsonpath={.status.active[*].uid}"
        job = until(lambda: kubectl(active), "an active Job")
        lose_namespace(kubectl)

        ran = restore(cluster, "--namespace", "shop", is_external=True)

        assert ran.returncode == Exit.PARTLY_DONE, ran.stderr
        assert "/registry/secrets/shop/shared" in ran.stderr
        assert "restart the process kube-controller-manager" in ran.stderr
        kubectl.await_pods(2)
        assert (kubectl.uids(FAMILY), kubectl(active)) == (objects, job)

        lose_namespace(kubectl)
        ran = restore(cluster, "--namespace", "shop")

        assert ran.returncode == Exit.DONE, ran.stderr
        assert kubectl.uids(FAMILY) == objects
        assert_shared_survives_an_owner(kubectl)


@pytest.mark.first_in_ci
@pytest.mark.parametrize("is_external", [False, True])
def test_deleted_definition_returns_from_the_backups_with_its_family(fresh, tmp_path, is_external):
    backups, kinds = tmp_path / "backups", "widgets,secrets,services"
    cluster = fresh(1, "--backup-every", "1h", "--backup-to", str(backups))
    with ControlPlane(cluster) as plane:
        kubectl = Kubectl(plane, tmp_path)
        kubectl("create namespace shop")
        define(kubectl, "v1")
        first = create(kubectl, "Widget", "first", version="example.com/v1")
        part = create(kubectl, "Widget", "part", first, version="example.com/v1")
        create(kubectl, "Secret", "password", part)
        create(kubectl, "Service", "web", first, spec={"ports": [{"port": 80}]})
        objects = kubectl.uids(kinds)
        document(cluster, "restart", "controller-manager")  # else it finds the kind after 30 s
        # The collector never deletes the dependents of a kind that was gone before it has seen it.
        probe = create(kubectl, "Widget", "probe", version="example.com/v1")
        create(kubectl, "Secret", "probe", probe)
        kubectl("delete widget probe -n shop")
        until(lambda: kubectl.uids(kinds) == objects, "the garbage collector's first deletion")
        kubectl(f"delete crd {WIDGETS}")
        until(lambda: not kubectl.items("secrets,services"), "the garbage collection")
        assert cluster.client.call("snapshot.flush")["saved"]
        document(cluster, "compact")

        source = ("--from", backups) if is_external else ()
        ran = restore(cluster, "--kind", "Widget", *source, is_external=is_external)

        if is_external:
            assert ran.returncode == Exit.PARTLY_DONE, ran.stderr
            document(cluster, "restart", "controller-manager")
            ran = cluster.home.shell(re.findall("then (conclave .*)", ran.stderr)[0] + " --yes")
        assert ran.returncode == Exit.DONE, ran.stderr
        assert kubectl.uids(kinds) == objects
        kubectl("delete widget part -n shop")
        until(lambda: not kubectl.items("secrets"), "the garbage collection")
        assert [*kubectl.uids(kinds)] == [("Widget", "first"), ("Service", "web")]


@pytest.mark.long
@pytest.mark.parametrize("has_cbor", [False, True])
def test_object_in_a_dropped_version_returns_after_the_steps_of_the_hint(fresh, tmp_path, has_cbor):
    cluster, key = fresh(1), "/registry/example.com/widgets/shop/first"
    gates = f"--feature-gates=CBORServingAndStorage={json.dumps(has_cbor)}"
    with ControlPlane(cluster, "--", gates) as plane:
        kubectl = Kubectl(plane, tmp_path)
        kubectl("create namespace shop")
        define(kubectl, "v1alpha1")
        uid = create(kubectl, "Widget", "first", version="example.com/v1alpha1")["metadata"]["uid"]
        assert ("value_base64" in document(cluster, "kv", "get", key)["kvs"][0]) == has_cbor
        kubectl("delete namespace shop")
        define(kubectl, "v1alpha1", "v1")
        stored = '{"status":{"storedVersions":["v1"]}}'
        kubectl(f"patch crd {WIDGETS} --subresource=status --type=merge -p {stored}")
        define(kubectl, "v1")

        ran = restore(cluster, "--namespace", "shop")

        assert ran.returncode == Exit.PARTLY_DONE, ran.stderr
        assert plane.client.names("/apis/example.com/v1/widgets") == []
        define(kubectl, "v1alpha1", "v1")
        kubectl.shell(re.findall("then (kubectl patch .*)", ran.stdout)[0])
        ran = cluster.home.shell(re.findall("then (conclave .*)", ran.stderr)[0] + " --yes")
        assert ran.returncode == Exit.DONE, ran.stderr
        assert kubectl.uids("widgets.v1.example.com") == {("Widget", "first"): uid}
