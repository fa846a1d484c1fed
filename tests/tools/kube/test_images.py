"""The patterns of `images`, the pods that they give a stand-in, and its private files."""

from pathlib import Path

import pytest

from conclave.tools.kube.images import Images, matches, pattern_for
from conclave.tools.kube.stand_in.files.layer import private_mounts
from conclave.tools.kube.stand_in.files.mounts import Mount


@pytest.mark.parametrize(
    ("pattern", "image", "is_match"),
    [
        ("*/etcd:*", "gcr.io/etcd-development/etcd:v3.5.21", True),
        ("*/etcd:*", "etcd", True),
        ("*/etcd:*", "registry.test:5000/etcd@sha256:" + 64 * "a", True),
        ("*/etcd:*", "quay.io/coreos/etcd-operator:1", False),
        ("redis", "docker.io/library/redis:7", True),
        ("redis", "oliver006/redis_exporter", False),
        ("redis:6*", "redis:7", False),
        ("bitnami/redis", "docker.io/bitnami/redis:7", True),
        ("bitnami/redis", "redis:7", False),
        ("*", "not valid:", False),
    ],
)
def test_pattern_may_leave_out_the_tag_and_the_registry(pattern, image, is_match):
    assert matches(pattern, image) == is_match


@pytest.mark.parametrize("image", ["redis", "a/b:1", "r.test:5000/a/b:1@sha256:" + 64 * "a"])
def test_suggested_pattern_matches_its_image(image):
    assert matches(pattern_for(image), image)


def test_private_directory_does_not_hide_a_volume(tmp_path):
    volumes = [Mount(Path(each), tmp_path, "v") for each in ("/var/run", "/data", "/var/lib/db")]

    paths = {each.path for each in private_mounts(tmp_path, volumes)}

    assert Path("/var/lib") in paths
    assert paths.isdisjoint({Path("/var/run").resolve(), Path("/data")})


def pod(name="db-0", owner=("StatefulSet", "db")):
    metadata = {"name": name, "namespace": "shop", "labels": {"pod-template-hash": "5d9"}}
    metadata["ownerReferences"] = [{"kind": owner[0], "name": owner[1]}] if owner else []
    containers = [{"name": each, "image": each} for each in ("exporter", "db")]
    return {"metadata": metadata, "spec": {"containers": containers}}


def test_first_pattern_chooses_the_container():
    images = Images({"db": ("first",), "exporter": ("second",)})

    assert images.choose(pod()) == ({"name": "db", "image": "db"}, ("first",))


@pytest.mark.parametrize(
    ("served", "own"),
    [
        ("shop/statefulset/db:exporter", pod()),
        ("op", pod("op-5d9-x2k4f", ("ReplicaSet", "op-5d9"))),
        ("deployment/op", pod("op-local-1", None)),
    ],
)
def test_pod_of_a_service_gets_no_second_stand_in(served, own):
    assert Images({"db": ("program",)}, served=(served,)).choose(own) is None
    assert Images({"db": ("program",)}, served=("other",)).choose(own) is not None
