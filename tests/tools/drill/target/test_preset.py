"""A member that would not return from its end is not ended."""

from __future__ import annotations

import json
from typing import Any

import pytest

from conclave.tools.drill.target.preset import container_preset, pod_obstacle, unit_preset

OWNED = {"ownerReferences": [{"kind": "StatefulSet", "controller": True}]}
CLAIM = {"name": "data", "persistentVolumeClaim": {"claimName": "data-etcd-0"}}
EMPTY = {"name": "scratch", "emptyDir": {}}
MOUNTS = [{"name": "data", "mountPath": "/var/lib"}, {"name": "scratch", "mountPath": "/var/lib/x"}]


def obstacle(metadata: Any = OWNED, volumes: Any = (CLAIM, EMPTY), **container: Any) -> str:
    spec = {"volumes": volumes, "containers": [{"volumeMounts": MOUNTS, **container}]}
    return pod_obstacle("Warning: a notice\n" + json.dumps({"metadata": metadata, "spec": spec}))


@pytest.mark.parametrize(
    "pod",
    [
        {"args": ["--data-dir=/var/lib/etcd"]},
        {"command": ["sh", "-c", "exec etcd --data-dir /var/lib/xy --name a"]},
        {"env": [{"name": "ETCD_DATA_DIR", "value": "/var/lib"}]},
        {"volumes": [CLAIM]},
    ],
)
def test_pod_with_lasting_data_may_be_deleted(pod: dict[str, Any]) -> None:
    assert obstacle(**pod) == ""


@pytest.mark.parametrize(
    ("pod", "reason"),
    [
        ({"metadata": {}}, "not owned by a StatefulSet"),
        ({"metadata": {"ownerReferences": [{"kind": "ReplicaSet"}]}}, "not owned by a StatefulSet"),
        ({"metadata": {"annotations": {"kubernetes.io/config.mirror": "1"}}}, "static pod"),
        ({"args": ["--data-dir", "/var/lib/x/etcd"]}, "is in an emptyDir"),
        ({"args": ["--data-dir=/data"]}, "ephemeral storage"),
        ({"args": ["--data-dir=/var/lib/e", "--wal-dir=/var/lib/x/w"]}, "is in an emptyDir"),
        ({}, "may be in an emptyDir"),
        ({"volumes": []}, "or in the container"),
    ],
)
def test_pod_that_would_not_return_with_its_data_stays(pod: dict[str, Any], reason: str) -> None:
    assert reason in obstacle(**pod)


def test_container_and_unit_that_vanish_at_their_end_stay() -> None:
    container, unit = container_preset("podman:etcd"), unit_preset("etcd")

    assert "without --rm" in container.obstacle("rm=true")
    assert "transient" in unit.obstacle("Transient=yes")
    assert container.obstacle("rm=false") == unit.obstacle("Transient=no") == ""
