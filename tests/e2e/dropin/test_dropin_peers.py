"""Clusters of `conclave-etcd` with peer TLS, and with each kind of peer URL."""

from __future__ import annotations

import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import psutil
import pytest

from conclave.node.proto import rpc
from conclave.tools.etcd.bootstrap import PEERS_FROM
from conclave.transport.mesh.mesh import MEMBER_LIST_QUERY
from conclave.transport.mesh.zeromq import ask
from tests.support.certificates import ServerCertificates
from tests.support.dropin import TERMINATED, Fixture, Seat, Started, Trio, get, written
from tests.support.etcd_cluster import free_ports
from tests.support.installation import PREVIOUS, Installation, package_of
from tests.support.other_host import ONLY_ROOT, OtherHost, own_network
from tests.support.polling import until

HTTPS = "https://127.0.0.1"
REJECTED = "rejected connection on peer endpoint"


@pytest.fixture
def fixture(clusters: None, tmp_path: Path) -> Iterator[Fixture]:
    with closing(Fixture(tmp_path)) as fixture:
        yield fixture


@pytest.fixture
def authority(tmp_path: Path) -> ServerCertificates:
    return ServerCertificates(tmp_path / "pki")


def fixture_of(release: str, tmp_path: Path) -> Fixture:
    """Install a release. Its members keep their data in the directory `old`."""
    (tmp_path / "old").mkdir()
    old = Installation(tmp_path / "venv", package_of(release, tmp_path / "old"))
    return Fixture(tmp_path / "old", (str(old.python), "-I", "-m", "conclave.tools.etcd"))


def assert_replicates(seats: list[Seat], value: str) -> None:
    for writer in seats:
        with writer.client() as client:
            written(client, writer.name, value)
    for reader in seats:
        with reader.client() as client:
            assert [get(client, seat.name) for seat in seats] == [value] * len(seats)


def errors_of(member: Started, message: str) -> str:
    return "\n".join(line["error"] for line in member.lines() if line["msg"] == message)


def assert_rejects_plain_query(seat: Seat, member: Started) -> None:
    def is_logged() -> bool:
        assert ask(seat.peer_url.replace("https", "tcp"), MEMBER_LIST_QUERY, 0.2) is None
        return "does not look like a TLS handshake" in errors_of(member, REJECTED)

    until(is_logged)


def has_ended(process: psutil.Process) -> bool:
    try:
        return process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def test_members_with_peer_tls_survive_a_kill_and_exclude_strangers(
    fixture: Fixture, authority: ServerCertificates
) -> None:
    trio = Trio(fixture, *authority.peer_flags("member"), peers=HTTPS)
    leader = trio.leader()
    [tunnel] = psutil.Process(trio.started[leader].pid).children()

    trio.started[leader].kill()
    until(lambda: has_ended(tunnel))
    trio.started[leader] = trio.start(trio.seats[leader]).ready()

    assert_replicates(trio.seats, "x" * 1_000_000)
    assert_rejects_plain_query(trio.seats[0], trio.started[0])


@pytest.mark.long
@pytest.mark.parametrize(
    "peers",
    [
        "unix://localhost",
        "unixs://localhost",
        "https://localhost",
        "https://[::1]",
        "http://0.0.0.0",
    ],
)
def test_members_form_a_cluster_at_each_kind_of_url(
    fixture: Fixture, authority: ServerCertificates, peers: str
) -> None:
    trio = Trio(fixture, *authority.peer_flags("member"), peers=peers)

    trio.started[0].kill()
    trio.started[0] = trio.start(trio.seats[0]).ready()

    assert_replicates(trio.seats, "1")
    assert [started.terminate() for started in trio.started] == [TERMINATED] * 3
    assert not [path for path in fixture.directory.rglob("*") if path.is_socket()]


@pytest.mark.long
def test_members_generate_their_peer_certificates(fixture: Fixture) -> None:
    trio = Trio(fixture, "--peer-auto-tls", peers=HTTPS)

    assert_replicates(trio.seats, "1")
    assert (fixture.directory / "m1.etcd/fixtures/peer/server.crt").exists()


@pytest.mark.long
def test_member_listens_at_all_its_peer_urls(fixture: Fixture) -> None:
    seat, (plain, secure) = Seat("m1"), free_ports(2)
    urls = f"{seat.peer_url},http://127.0.0.1:{plain},{HTTPS}:{secure},unix://peer.sock"
    fixture.start(*seat.flags(), f"--listen-peer-urls={urls}", "--peer-auto-tls").ready()

    for address in (f"tcp://127.0.0.1:{plain}", str(fixture.directory / "peer.sock")):
        assert b"m1" in (ask(address, MEMBER_LIST_QUERY, 60) or b"")
    assert ask(f"tcp://127.0.0.1:{secure}", MEMBER_LIST_QUERY, 0.3) is None


@pytest.mark.long
def test_member_of_another_authority_does_not_get_in(
    fixture: Fixture, authority: ServerCertificates, tmp_path: Path
) -> None:
    first, joiner = Seat("m1", HTTPS), Seat("m2", HTTPS)
    member = fixture.start(*first.flags(), *authority.peer_flags("m1")).ready()
    first.etcdctl.done("member", "add", "m2", "--learner", f"--peer-urls={joiner.peer_url}")
    flags = joiner.flags(first, joiner, existing=True)
    foreign = ServerCertificates(tmp_path / "other").peer_flags("m2")

    stranger = fixture.start(*flags, *foreign, f"--peer-trusted-ca-file={authority.ca}")

    assert stranger.ended() == 1
    assert "remote error: tls:" in errors_of(stranger, "failed to connect to peer")
    assert "failed to verify certificate" in errors_of(member, REJECTED)
    assert "m2" not in first.members()
    fixture.start(*flags, *authority.peer_flags("m2")).ready()


@pytest.mark.long
def test_cluster_moves_to_tls_one_member_at_a_time(
    fixture: Fixture, authority: ServerCertificates
) -> None:
    trio = Trio(fixture, *authority.peer_flags("member"))
    rows = trio.seats[0].members()

    for at, seat in enumerate(trio.seats):
        seat.peer_url = seat.peer_url.replace("http", "https")
        update = ["member", "update", f"{rows[seat.name]['ID']:x}", f"--peer-urls={seat.peer_url}"]
        until(lambda seat=seat, update=update: seat.etcdctl.run(update).code == 0)
        trio.started[at].terminate()
        trio.started[at] = trio.start(seat).ready()

        assert_replicates(trio.seats, seat.name)


@pytest.mark.first_in_ci
@pytest.mark.parametrize("release", [PREVIOUS, PEERS_FROM])
def test_members_of_an_earlier_release_are_upgraded_one_at_a_time(
    fixture: Fixture, tmp_path: Path, release: str
) -> None:
    with closing(fixture_of(release, tmp_path)) as former:
        trio = Trio(former)

        for at, seat in enumerate(trio.seats):
            trio.started[at].terminate()
            data = f"--data-dir=old/{seat.name}.etcd"
            fixture.start(*seat.flags(*trio.seats), data).ready()

            assert_replicates(trio.seats, seat.name)


@pytest.mark.parametrize("lists_its_peers", [True, False])
@pytest.mark.first_in_ci
def test_member_refuses_to_start_beside_an_older_release(
    fixture: Fixture, tmp_path: Path, lists_its_peers: bool
) -> None:
    with closing(fixture_of("0.9.0", tmp_path)) as former:
        trio = Trio(former)
        seat = trio.seats[0]
        trio.started[0].terminate()
        flags = seat.flags(*trio.seats) if lists_its_peers else seat.flags()

        refused = fixture.start(*flags, f"--data-dir=old/{seat.name}.etcd")

        assert refused.ended() == 1
        assert "release of conclave before 0.10.0" in errors_of(refused, "failed to start etcd")
        trio.started[0] = trio.start(seat).ready()
        assert_replicates(trio.seats, "kept")

        for started in trio.started:
            started.terminate()
        upgraded = [
            fixture.start(*each.flags(*trio.seats), f"--data-dir=old/{each.name}.etcd")
            for each in trio.seats
        ]
        for started in upgraded:
            started.ready()
        with trio.client() as client:
            assert get(client, seat.name) == "kept"


@pytest.mark.long
@pytest.mark.parametrize("leader_is_upgraded", [True, False])
def test_raft_snapshot_passes_between_this_release_and_the_previous_one(
    fixture: Fixture, tmp_path: Path, leader_is_upgraded: bool
) -> None:
    """A state check begins a new running digest, so the checks leave time to compare digests."""
    flags = "--snapshot-count=20", "--corrupt-check-time=3s"
    values = {f"k{number}": "v" * (700 + 10 * number) for number in range(800)}
    with closing(fixture_of(PREVIOUS, tmp_path)) as former:
        trio = Trio(former, *flags)
        leader, _, late = trio.seats

        def start(seat: Seat, *, upgraded: bool) -> Started:
            data = f"--data-dir={tmp_path}/old/{seat.name}.etcd"
            return (fixture if upgraded else former).start(*seat.flags(*trio.seats), *flags, data)

        with trio.client() as client:
            written(client, "before", "v" * 1_000)
        trio.started[0].terminate()
        trio.started[0] = start(leader, upgraded=leader_is_upgraded).ready()
        with leader.client() as client:
            new_id = client.status().header.member_id
            assert trio.seats[trio.leader()].etcdctl.run(["move-leader", f"{new_id:x}"]).code == 0
            trio.started[2].terminate()
            time.sleep(3)  # the leader keeps its log for a follower that it has just heard from
            for key, value in values.items():
                written(client, key, value)

        start(late, upgraded=not leader_is_upgraded).ready()

        with late.client() as client:
            assert {key: get(client, key) for key in values} == values
            assert get(client, "before") == "v" * 1_000
            for key, value in values.items():
                put = rpc.RequestOp(
                    request_put=rpc.PutRequest(key=key.encode(), value=value.encode())
                )
                client.txn(rpc.TxnRequest(success=[put]))
            index = client.status().raftAppliedIndex
            until(lambda: client.status().raftAppliedIndex > index + 2)  # only checks are written
            assert not client.status().errors
            assert client.status().leader == new_id


@pytest.mark.long
def test_paused_leader_is_replaced_and_catches_up(fixture: Fixture) -> None:
    trio = Trio(fixture, "--peer-auto-tls", peers=HTTPS)
    leader = trio.leader()

    trio.started[leader].process.send_signal(signal.SIGSTOP)
    assert_replicates([seat for seat in trio.seats if seat is not trio.seats[leader]], "x" * 10**6)
    trio.started[leader].process.send_signal(signal.SIGCONT)

    assert_replicates(trio.seats, "1")


@pytest.mark.long
def test_tunnel_outlasts_the_members_signals_but_not_the_member(fixture: Fixture) -> None:
    seat = Seat("m1", HTTPS)
    member = fixture.start(*seat.flags(), "--peer-auto-tls").ready()
    [tunnel] = psutil.Process(member.pid).children()

    tunnel.terminate()
    assert_rejects_plain_query(seat, member)
    tunnel.kill()

    assert member.ended() == 72
    assert "the peer TLS process has exited" in errors_of(member, "etcd failed")


def test_member_does_not_start_with_a_certificate_that_its_peers_would_refuse(
    fixture: Fixture, authority: ServerCertificates
) -> None:
    seats = Seat("m1", HTTPS), Seat("m2", HTTPS)
    only_for_servers = f"--peer-cert-file={authority.cert}", f"--peer-key-file={authority.key}"

    result = fixture.run(*seats[0].flags(*seats), *authority.peer_flags("m1"), *only_for_servers)

    assert result.returncode == 1
    assert f"OpenSSL does not accept {authority.cert}" in result.stderr


@pytest.mark.long
def test_missing_peer_key_is_named_at_the_start(
    fixture: Fixture, authority: ServerCertificates
) -> None:
    flags = (*Seat("m1", HTTPS).flags(), *authority.peer_flags("m1"), "--peer-key-file=gone.key")

    result = fixture.run(*flags)

    assert result.returncode == 1
    assert "cannot use peer TLS: cannot read key gone.key" in result.stderr


@pytest.mark.long
@ONLY_ROOT
@pytest.mark.parametrize("scheme", ["http", "https"])
def test_address_of_this_machine_serves_only_this_machine(fixture: Fixture, scheme: str) -> None:
    with own_network(), OtherHost("machine") as other:
        seats = [Seat(name, f"{scheme}://{other.gateway}") for name in ("m1", "m2")]
        members = [
            fixture.start(
                *seat.flags(*seats),
                f"--listen-peer-urls={seat.peer_url.replace(other.gateway, '0.0.0.0')}",
                "--peer-auto-tls",
            )
            for seat in seats
        ]
        for member in members:
            member.ready()
        assert_replicates(seats, "1")

        port = seats[0].peer_url.rpartition(":")[2]
        script = f"exec 3<>/dev/tcp/{other.gateway}/{port} && head -c1 <&3 | wc -c"
        greeting = subprocess.check_output(other.command(["bash", "-c", script]), timeout=60)

        assert greeting == b"0\n"
        if scheme == "https":
            assert members[0].line(REJECTED)["error"] == "all members must run on one machine"
