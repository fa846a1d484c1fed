"""`StatusWriter` proposes a member's name once, and rewrites its status page periodically."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from conclave.node.config import Limits
from conclave.node.machine.answer import Answer
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.errors import Refusal
from conclave.node.member.status_writer import (
    PAGE_INTERVAL_SECONDS,
    UNCHANGED_INTERVAL_SECONDS,
    StatusWriter,
)
from conclave.node.metrics.status_page import NodeStatus, StatusPage, StatusPageReader, create_page
from conclave.node.proto import rpc
from tests.support.member_cluster import TICK_SECONDS, Call, MemberCluster, Node


@pytest.fixture
def page(tmp_path: Path) -> Path:
    path = tmp_path / "page"
    path.touch()
    create_page(str(path))
    return path


@pytest.fixture
def reader(page: Path) -> Iterator[StatusPageReader]:
    reader = StatusPageReader(str(page))
    yield reader
    reader.close()


def writer_of(node: Node, page: Path, reported: list[str] | None = None) -> StatusWriter:
    return StatusWriter(
        node.member,
        node.loop,
        node.parts,
        StatusPage(str(page)),
        node.config.spec,
        NodeStatus(pid=77, member_id=node.id, incarnation=5, started_at_ns=1, updated_at_ns=0),
        (reported if reported is not None else []).append,
    )


def run(cluster: MemberCluster, writer: StatusWriter, ticks: int) -> None:
    for _ in range(ticks):
        cluster.tick()
        writer.tick(cluster.now)


def test_name_is_published_once(page: Path) -> None:
    cluster = MemberCluster()
    node = cluster.elect()
    writer = writer_of(node, page)
    before = node.parts.core.status().last_index

    run(cluster, writer, 200)
    cluster.converge()

    for member in cluster:
        [record] = member.machine.members()
        assert (record.id, record.name) == (node.id, f"n{node.id}")
        assert record.client_urls == (node.config.spec.client_url,)
    assert node.parts.core.status().last_index == before + 1


def test_published_is_reported_once_with_a_leader_and_a_roster_entry(page: Path) -> None:
    cluster = MemberCluster(start=False)
    node = cluster[1]
    node.start()
    reported: list[str] = []
    writer = writer_of(node, page, reported)
    run(cluster, writer, 100)
    without_leader = list(reported)

    cluster[2].start()
    cluster.elect()
    run(cluster, writer, 100)

    assert without_leader == []
    assert reported == ["published"]


def test_name_that_arrives_in_a_snapshot_is_reported_at_once(page: Path) -> None:
    """Its proposal gets no answer until it times out."""
    cluster = MemberCluster(limits=Limits(snapshot_count=4, log_entries_kept=1))
    leader = cluster.elect()
    node = cluster.followers()[0]
    reported: list[str] = []
    writer = writer_of(node, page, reported)
    writer.tick(cluster.now)
    node.turn()
    leader.turn()
    cluster.cut_off(node.id)
    for number in range(20):
        leader.put(b"%d" % number, b"v")
    cluster.until(lambda: leader.parts.disk.first_index() > node.applied + 10)

    cluster.network.heal()
    cluster.converge()
    run(cluster, writer, 50)

    assert (reported, node.parts.proposals.pending) == (["published"], 1)


def test_configured_addresses_are_published(page: Path) -> None:
    cluster = MemberCluster()
    node = cluster.elect()
    node.config = replace(
        node.config,
        members=tuple(
            replace(spec, peer_urls=("http://p",), advertised_urls=("http://c1", "http://c2"))
            for spec in node.config.members
        ),
    )

    run(cluster, writer_of(node, page), 50)

    [record] = node.machine.members()
    assert record.peer_urls == ("http://p",)
    assert record.client_urls == ("http://c1", "http://c2")


def test_name_is_published_once_there_is_a_leader(page: Path) -> None:
    cluster = MemberCluster(start=False)
    node = cluster[1]
    node.start()
    writer = writer_of(node, page)
    run(cluster, writer, 100)
    without = node.parts.proposals.pending

    cluster[2].start()
    cluster.elect()
    run(cluster, writer, 50)

    assert without == 0
    assert [record.name for record in node.machine.members()] == ["n1"]


def test_page_shows_the_member(page: Path, reader: StatusPageReader) -> None:
    cluster = MemberCluster()
    node = cluster.elect()
    writer = writer_of(node, page)
    cluster.put(3)

    run(cluster, writer, 30)

    status = reader.status()
    assert status is not None
    assert (status.pid, status.member_id, status.incarnation) == (77, node.id, 5)
    assert status.leader == node.id
    assert status.term == node.loop.term
    assert status.applied == node.applied
    assert status.updated_at_ns > 0


@pytest.mark.parametrize(
    ("busy", "seconds"), [(True, PAGE_INTERVAL_SECONDS), (False, UNCHANGED_INTERVAL_SECONDS)]
)
def test_page_is_written_more_often_while_something_changes(
    page: Path, reader: StatusPageReader, busy: bool, seconds: float
) -> None:
    cluster = MemberCluster()
    node = cluster.elect()
    writer = writer_of(node, page)
    run(cluster, writer, 100)
    stamps = set()
    for number in range(200):
        if busy:
            node.put(b"%d" % number, b"")
        run(cluster, writer, 1)
        status = reader.status()
        assert status is not None
        stamps.add(status.updated_at_ns)

    wanted = 200 * TICK_SECONDS / seconds
    assert 0.7 * wanted <= len(stamps) <= wanted + 2


class Client:
    """A client that waits for its answer."""

    over = False
    credential = None


def test_write_times_cover_recent_writes_only(page: Path, reader: StatusPageReader) -> None:
    cluster = MemberCluster()
    node = cluster.elect()
    writer = writer_of(node, page)
    request = rpc.PutRequest(key=b"k", value=b"v").SerializeToString()
    put: Call[Answer | Refusal] = Call()

    node.member.propose(RequestKind.PUT, request, put, Client())
    cluster.now += 0.25
    cluster.settle()
    run(cluster, writer, int(2 / TICK_SECONDS))
    lately = reader.status()
    run(cluster, writer, int(12 / TICK_SECONDS))
    later = reader.status()

    assert lately is not None
    assert later is not None
    assert lately.write_p50_ns == lately.write_p99_ns == pytest.approx(250e6, rel=0.1)
    assert later.write_p50_ns == 0


def test_page_shows_a_stalled_disk_until_it_writes_again(
    page: Path, reader: StatusPageReader
) -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    node = cluster.followers()[0]
    writer = writer_of(node, page)

    node.stalled = True
    leader.put(b"k", b"v")
    run(cluster, writer, int(3 / TICK_SECONDS))
    stalled = reader.status()
    node.stalled = False
    run(cluster, writer, int(0.2 / TICK_SECONDS))
    later = reader.status()

    assert stalled is not None
    assert later is not None
    assert (stalled.disk_wait_ns, later.disk_wait_ns) == (pytest.approx(3e9, rel=0.1), 0)
