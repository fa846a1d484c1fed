"""Metrics that need a cluster: of several members, and all that docs/observability uses."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families

from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from tests.support.live_cluster import LiveCluster
from tests.support.scrape import families_of, samples_of

pytestmark = [pytest.mark.e2e, pytest.mark.stable_leader]

UNLABELLED = ()
FILES = Path(__file__).parents[3] / "docs" / "observability"
NAME = re.compile(r"\b(?:conclave|etcd|grpc|process)_[a-z0-9_]+")
SUFFIXES = ("_bucket", "_count", "_sum", "_total", "")


def test_puts_are_counted_by_every_member(cluster: LiveCluster) -> None:
    before = [samples_of(endpoint) for endpoint in cluster.endpoints]
    with EtcdClient(cluster.endpoints) as client:
        for number in range(7):
            client.put(rpc.PutRequest(key=b"counted", value=b"%d" % number))
    for node in cluster.names:
        cluster.contents(node)  # has applied them all

    after = [samples_of(endpoint) for endpoint in cluster.endpoints]

    puts = ("etcd_mvcc_put_total", UNLABELLED)
    assert [now[puts] - then[puts] for then, now in zip(before, after, strict=True)] == [7, 7, 7]


def test_peers_know_each_other_and_notice_a_loss(cluster: LiveCluster) -> None:
    leader, victim = cluster.leader, cluster.followers[0]
    ids = {node["name"]: node["id"] for node in cluster.status()["nodes"]}

    def peer(name: str, of: str) -> float:
        (value,) = (
            value
            for (sample, labels), value in samples_of(cluster.endpoint(leader)).items()
            if sample == name and (("To", of) in labels or ("Remote", of) in labels)
        )
        return value

    gone = ids[victim]
    cluster.await_true(
        lambda: peer("etcd_network_peer_round_trip_time_seconds_count", gone) > 0, "a round trip"
    )
    assert peer("etcd_network_active_peers", gone) == 1
    assert peer("etcd_network_peer_sent_bytes_total", gone) > 0
    failures = peer("etcd_network_peer_sent_failures_total", gone)

    cluster.client.kill([victim])

    cluster.await_true(lambda: peer("etcd_network_active_peers", gone) == 0, "noticed")
    cluster.await_true(
        lambda: peer("etcd_network_peer_sent_failures_total", gone) > failures, "counted"
    )


def expressions(document: Any) -> Iterator[str]:
    if isinstance(document, dict):
        for key, value in document.items():
            if key == "expr":
                yield value
            else:
                yield from expressions(value)
    elif isinstance(document, list):
        for value in document:
            yield from expressions(value)


def names_in(document: Any) -> set[str]:
    texts = " ".join(expressions(document))
    return set(NAME.findall(re.sub(r"\{[^}]*\}|\bby \([^)]*\)", "", texts)))


def test_documented_metrics_are_exported(cluster: LiveCluster) -> None:
    asked = names_in(json.loads((FILES / "grafana.json").read_text()))
    asked |= names_in(yaml.safe_load((FILES / "alerts.yml").read_text()))
    families = {
        *(family.name for family in text_string_to_metric_families(cluster.client.metrics())),
        *families_of(cluster.endpoints[0]),
    }

    unknown = {
        name
        for name in asked
        if not any(name.removesuffix(suffix) in families for suffix in SUFFIXES)
    }

    assert len(asked) > 20
    assert unknown == set()
