"""A control plane in tests: the objects of Kubernetes come back by ordinary writes."""

import pytest

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import StartFailed
from conclave.tools.api.kube import start_parts
from conclave.tools.api.kube_objects import KEYS_MAX, batches, changes_to, has_deleted, newer_events


def test_restore_writes_what_differs_and_leaves_what_lives():
    mine, renewed = b"/registry/configmaps/default/", b"/registry/leases/kube-node-lease/fake-1"
    saved = {mine + b"kept": b"1", mine + b"changed": b"1", mine + b"gone": b"1", renewed: b"1"}
    found = {mine + b"kept": b"1", mine + b"changed": b"2", mine + b"new": b"2", renewed: b"2"}

    changes = changes_to(saved, found)

    assert changes == {mine + b"changed": b"1", mine + b"gone": b"1", mine + b"new": None}


def test_newer_events_are_deleted_and_expired_ones_stay_away():
    saved, found = {b"/registry/events/expired": b"1"}, {b"/registry/events/newer": b"1"}

    assert changes_to(saved, found) == {}
    assert newer_events(saved, found) == {b"/registry/events/newer": None}


@pytest.mark.parametrize(
    "form", [b'{"metadata": {"uid": "%s"}, "data": "%s"}', b"k8s\0\x0a\x01x\x2a\x24%s\x12%s"]
)
def test_object_with_another_uid_counts_as_deleted(form):
    key, uid, other = b"/registry/secrets/default/x", b"1" * 36, b"2" * 36
    saved = {key: form % (uid, b"a")}

    assert not has_deleted(saved, {key: form % (uid, b"b"), key + b"new": b""})
    assert has_deleted(saved, {key: form % (other, b"a")})
    assert has_deleted(saved, {})


def test_owners_change_before_what_they_own():
    kinds = ["pods", "replicasets", "deployments", "example.com/databases"]
    changed = {f"/registry/{kind}/default/x".encode(): None for kind in kinds}

    (batch,) = batches(changed)

    assert [key.split(b"/")[2] for key in batch] == [
        b"example.com",
        b"deployments",
        b"replicasets",
        b"pods",
    ]


def test_transactions_are_small_enough_for_etcd():
    many = {b"/registry/configmaps/%d" % number: b"x" for number in range(KEYS_MAX + 1)}
    large = {b"/registry/secrets/%d" % number: b"x" * (1 << 19) for number in range(3)}

    assert [len(batch) for batch in batches(many)] == [KEYS_MAX, 1]
    assert [len(batch) for batch in batches(large)] == [2, 1]


@pytest.mark.parametrize(
    ("given", "said"),
    [
        ({}, "kube-apiserver not found"),
        ({"bin_folder": "/no/such/folder"}, "'/no/such/folder' is not a directory"),
        ({"fake_nodes": -1}, "must be between 0 and 1000"),
        ({"node_timeout_ms": -1}, "node_timeout must not be negative"),
    ],
)
def test_control_plane_that_cannot_start_says_why(given, said, tmp_path):
    usual = {"fake_nodes": 3, "node_timeout_ms": None, "bin_folder": str(tmp_path), "flags": ()}

    with pytest.raises(StartFailed, match=said):
        start_parts(ClusterClient("no-such-cluster"), **usual | given)


@pytest.mark.parametrize("source", ["variable", "file"])
def test_programs_that_are_nowhere_else_are_taken_from_the_settings(tmp_path, monkeypatch, source):
    program = tmp_path / "programs" / "kube-apiserver"
    program.parent.mkdir()
    program.write_text("#!/bin/sh\necho Kubernetes v1.2.3\n")
    program.chmod(0o700)
    monkeypatch.chdir(tmp_path)
    for name in ("PATH", "HOME", "XDG_DATA_HOME", "XDG_CONFIG_HOME", "KUBEBUILDER_ASSETS"):
        monkeypatch.setenv(name, str(tmp_path))
    if source == "file":
        (tmp_path / "conclave.toml").write_text('[kube.up]\nbin = "programs"')
    else:
        monkeypatch.setenv("CONCLAVE_KUBE_UP_BIN", "programs")

    with pytest.raises(StartFailed, match=r"v1\.2\.3"):  # too old
        start_parts(
            ClusterClient("none"), fake_nodes=0, node_timeout_ms=None, bin_folder=None, flags=()
        )
