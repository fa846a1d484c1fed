"""etcd's procedures with `conclave-etcd`: a restore, a conversion, and a forced new cluster."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from contextlib import closing
from hashlib import sha256
from pathlib import Path

import grpc
import pytest

from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from conclave.node.storage.salvage import Salvaged
from conclave.store.config import OFFLINE
from conclave.store.leveldb import LevelDBEngine
from conclave.tools.etcd.data_directory import DataDirectory
from conclave.tools.etcd.procedures.convert import main
from conclave.tools.etcd.procedures.etcd_data import EtcdData
from tests.support.dropin import ETCD, Fixture, Seat, Started, Trio, get, put, written
from tests.support.etcd_choice import packaged
from tests.support.etcdutl import etcdutl
from tests.support.polling import until

pytestmark = pytest.mark.e2e
FORCE = "--force-new-cluster"
PAIR = (("data-dir", ""), ("to", ".new"))
ALL = rpc.RangeRequest(key=b"\0", range_end=b"\0")


@pytest.fixture
def fixture(tmp_path: Path) -> Iterator[Fixture]:
    fixture = Fixture(tmp_path)
    yield fixture
    fixture.close()


@pytest.fixture
def etcd(tmp_path: Path) -> Iterator[Fixture]:
    """A real etcd with the same data directories, and other log files."""
    (tmp_path / "etcd").mkdir()
    for name in ("m1", "m2", "m3"):
        (tmp_path / f"{name}.etcd").mkdir(mode=0o700)
        (tmp_path / f"etcd/{name}.etcd").symlink_to(tmp_path / f"{name}.etcd")
    fixture = Fixture(tmp_path / "etcd", ETCD)
    yield fixture
    fixture.close()


def snapshot_of(fixture: Fixture, seat: Seat, path: Path) -> str:
    """The snapshot of a member with one key."""
    started = fixture.start(*seat.flags(), "--data-dir=saved").ready()
    with seat.client() as client:
        put(client, "key", "saved")
    seat.etcdctl.done("snapshot", "save", str(path))
    started.kill()
    return str(path)


def restore_three(saved: str, directory: Path) -> list[Seat]:
    seats = [Seat(name) for name in ("m1", "m2", "m3")]
    for seat in seats:
        own = [each for each in seat.flags(*seats) if each.startswith(("--name", "--initial"))]
        data = f"--data-dir={directory / seat.name}.etcd"
        etcdutl("snapshot", "restore", saved, data, *own, "--initial-cluster-token=restored")
    return seats


def contents(client: EtcdClient) -> tuple[object, ...]:
    found = client.range(ALL)
    members = sorted((each.ID, each.name, *each.peerURLs) for each in client.members())
    return found.header.cluster_id, found.header.revision, list(found.kvs), members


def digests(directory: Path) -> dict[Path, bytes]:
    paths = directory.rglob("*")
    return {each: sha256(each.read_bytes()).digest() if each.is_file() else b"" for each in paths}


def refusal(fixture: Fixture, *flags: str) -> dict[str, str]:
    ran = fixture.run(*flags)
    [said] = [json.loads(line) for line in ran.stderr.splitlines() if '"fatal"' in line]
    assert ran.returncode == 1
    return dict(said)


def obey(fixture: Fixture, hint: str) -> list[str]:
    """Run the command of a hint, and return the flag with which each member starts afterwards."""
    ran = fixture.run(*shlex.split(hint.partition("conclave-etcd ")[2]))
    assert ran.returncode == 0, ran.stderr
    return ["=".join(shlex.split(line)[-2:]) for line in ran.stdout.splitlines()[1:]]


def check_no_alarm(seat: Seat) -> None:
    assert seat.etcdctl.done("alarm", "list").strip() == ""


def test_member_restored_without_flags_starts_as_etcd_does(
    fixture: Fixture, etcd: Fixture, tmp_path: Path
) -> None:
    seat, seen = Seat("m1"), []
    saved = snapshot_of(etcd, seat, tmp_path / "saved.db")
    for program, name in ((etcd, "for-etcd"), (fixture, "for-conclave")):
        data = f"--data-dir={tmp_path / name}"
        etcdutl("snapshot", "restore", saved, data)
        started = program.start(*seat.flags(), data).ready()
        with seat.client() as client:
            seen.append(contents(client))
        started.kill()

    assert seen[0] == seen[1]
    assert etcd.run(*seat.flags(), data).returncode != 0
    fixture.start(*seat.flags(), data).ready()
    with seat.client() as client:
        assert contents(client) == seen[0]


@pytest.mark.long
def test_three_restored_members_form_a_cluster(fixture: Fixture, tmp_path: Path) -> None:
    seats = restore_three(snapshot_of(fixture, Seat("m0"), tmp_path / "saved.db"), tmp_path)

    started = [fixture.start(*seat.flags()) for seat in seats[:2]]
    with seats[0].client() as client:
        started[0].ready()
        written(client, "later", "written")
    fixture.start(*seats[2].flags()).ready()

    with seats[2].client() as client:
        assert (get(client, "key"), get(client, "later")) == ("saved", "written")
    assert seats[2].known("m1", "m2", "m3").keys() == {"m1", "m2", "m3"}
    check_no_alarm(seats[2])


@pytest.mark.long
def test_directory_on_which_etcd_had_no_quorum_is_refused(
    fixture: Fixture, etcd: Fixture, tmp_path: Path
) -> None:
    seat, *_ = restore_three(snapshot_of(fixture, Seat("m0"), tmp_path / "saved.db"), tmp_path)
    started = etcd.start(*seat.flags())
    until(lambda: any(tmp_path.glob("m1.etcd/member/wal/*.tmp")))

    running = refusal(fixture, *Seat("m1").flags())
    started.terminate()
    stopped = refusal(fixture, *seat.flags())

    assert "etcd is running on it" in running["error"]
    assert "etcd has run on it" in stopped["error"]
    assert len(obey(fixture, stopped["hint"])) == 3


def test_conversion_keeps_the_writes_that_are_only_in_the_log(
    fixture: Fixture, etcd: Fixture, tmp_path: Path
) -> None:
    seat, directory = Seat("m1"), tmp_path / "m1.etcd"
    etcd.start(*seat.flags()).ready().terminate()
    early = EtcdData(directory).database.read_bytes()
    started = etcd.start(*seat.flags()).ready()
    with seat.client() as client:
        lease = client.lease_grant(600)
        client.put(rpc.PutRequest(key=b"leased", lease=lease))
        for value in "123":
            put(client, "key", value)
        client.compact(3)
        put(client, "deleted", "")
        client.delete_range(rpc.DeleteRangeRequest(key=b"deleted"))
        expected = contents(client)
    seat.etcdctl.done("user", "add", "root:secret")
    seat.etcdctl.done("auth", "enable")
    seat.etcdctl.done("--user=root:secret", "role", "add", "reader")
    started.kill()
    EtcdData(directory).database.write_bytes(early)
    before = digests(directory)

    [flag] = obey(fixture, refusal(fixture, *seat.flags())["hint"])
    fixture.start(*seat.flags(), flag).ready()

    assert digests(directory) == before
    assert "reader" in seat.etcdctl.done("--user=root:secret", "role", "list")
    seat.etcdctl.done("--user=root:secret", "auth", "disable")
    with seat.client() as client:
        assert contents(client) == expected
    assert f"{lease:x}" in seat.etcdctl.done("lease", "list")


@pytest.mark.long
def test_conversion_gives_a_lagging_member_the_writes_of_the_others(
    fixture: Fixture, etcd: Fixture
) -> None:
    trio = Trio(etcd)
    m1, m2, _ = trio.seats
    trio.started[0].terminate()
    with m2.client() as client:
        written(client, "key", "without m1")
        expected = contents(client)
    for started in trio.started[1:]:
        started.kill()

    alone = fixture.run("convert", "--data-dir=m1.etcd", "--to=alone")
    flags = obey(fixture, refusal(fixture, *m1.flags())["hint"])
    members = [
        fixture.start(*seat.flags(), *(flag for flag in flags if f"/{seat.name}." in flag))
        for seat in trio.seats
    ]

    assert alone.returncode == 1
    assert "the cluster has more members" in alone.stderr
    for seat, started in zip(trio.seats, members, strict=True):
        started.ready()
        with seat.client() as client:
            assert contents(client) == expected
    check_no_alarm(m1)


@pytest.mark.long
def test_only_members_of_one_conversion_form_a_cluster(
    fixture: Fixture, etcd: Fixture, tmp_path: Path
) -> None:
    m1, m2, m3 = Seat("m1"), Seat("m2"), Seat("m3")
    for run in ("old", "new"):
        members = [etcd.start(*seat.flags(m1, m2)) for seat in (m1, m2)]
        with m1.client() as client:
            members[0].ready()
            written(client, run, "written")
        kill_all(members)
        pairs = [f"--data-dir=m{n}.etcd --to={run}{n}" for n in (1, 2)]
        assert fixture.run("convert", *" ".join(pairs).split()).returncode == 0
    log = tmp_path / "mixed.log"

    first = fixture.start(*m1.flags(), "--data-dir=new1", "--strict-reconfig-check=false")
    stale = fixture.start(*m2.flags(), "--data-dir=old2", f"--log-outputs={log}")
    until(lambda: log.exists() and "began with other data" in log.read_text(), "the refusal", 60)
    stale.kill()
    fixture.start(*m2.flags(), "--data-dir=new2").ready()
    first.ready()
    m1.etcdctl.done("member", "add", "m3", f"--peer-urls={m3.peer_url}")
    fixture.start(*m3.flags(m1, m2, m3, existing=True), "--data-dir=added").ready()

    assert "ready to serve" not in log.read_text()
    with m3.client() as client:
        assert get(client, "new") == "written"


@pytest.mark.parametrize(
    "flags", [(), ("--snapshot-count=5",)], ids=["in the log", "in a Raft snapshot"]
)
def test_conversion_keeps_a_peer_url_that_etcd_3_5_1_has_updated(
    tmp_path: Path, flags: tuple[str, ...]
) -> None:
    seat, moved = Seat("m1"), Seat("moved").peer_url
    with closing(Fixture(tmp_path, (str(packaged("etcd")),))) as old:
        started = old.start(*seat.flags(), *flags).ready()
        member = f"{seat.members()['m1']['ID']:x}"
        for url in (Seat("between").peer_url, moved):
            seat.etcdctl.done("member", "update", member, f"--peer-urls={url}")
        with seat.client() as client:
            for number in range(20):
                put(client, "key", str(number))
        started.terminate()

    assert main([f"--data-dir={tmp_path / 'm1.etcd'}", f"--to={tmp_path / 'new'}"]) == 0

    assert any(tmp_path.glob("m1.etcd/member/snap/*.snap")) is bool(flags)
    [converted] = DataDirectory(tmp_path / "new").load().identity.members
    assert converted.peer_urls == (moved,)


def test_conversion_passes_over_members_that_differ_or_have_an_alarm(
    etcd: Fixture, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    trio, directories = Trio(etcd), [tmp_path / f"m{number}.etcd" for number in (1, 2, 3)]
    with trio.client() as client:
        written(client, "key", "the right value")
    named = EtcdData(directories[1]).ids()[1]
    alarm = rpc.AlarmRequest(action="ACTIVATE", alarm="CORRUPT", memberID=named)
    with grpc.insecure_channel(trio.seats[1].endpoint) as channel:
        channel.unary_unary("/etcdserverpb.Maintenance/Alarm")(alarm.SerializeToString(), 60)
    for seat in trio.seats:
        seat.etcdctl.done("alarm", "list")  # a write, so the member has applied the others
    for started in trio.started:
        started.terminate()
    database = EtcdData(directories[0]).database
    database.write_bytes(database.read_bytes().replace(b"the right value", b"the wrong value"))

    assert main([f"--{flag}={each}{end}" for each in directories for flag, end in PAIR]) == 0

    result = capsys.readouterr().out.splitlines()[0]
    assert "m1.etcd differs from the majority" in result
    assert "m2.etcd has a CORRUPT alarm" in result
    with closing(
        LevelDBEngine(DataDirectory(Path(f"{directories[0]}.new")).database, OFFLINE)
    ) as new:
        Salvaged(new).export(tmp_path / "new.db")
    assert b"the right value" in (tmp_path / "new.db").read_bytes()


def kill_all(members: list[Started]) -> None:
    for started in members:
        started.kill()


def test_forced_member_continues_alone_and_can_grow(fixture: Fixture, tmp_path: Path) -> None:
    trio, m4 = Trio(fixture), Seat("m4")
    m1 = trio.seats[0]
    with m1.client() as client:
        written(client, "key", "acknowledged")
        before = client.range(ALL)
    kill_all(trio.started)

    fixture.start(*m1.flags(*trio.seats), FORCE).ready().kill()
    fixture.start(*m1.flags(*trio.seats), FORCE).ready()

    assert len(list(tmp_path.glob("m1.etcd/member/removed/*"))) == 1
    assert m1.members().keys() == {"m1"}
    m1.etcdctl.done("member", "add", "m4", f"--peer-urls={m4.peer_url}")
    fixture.start(*m4.flags(m1, m4, existing=True)).ready()
    with m1.client() as client, m4.client() as added:
        header = client.range(ALL).header
        assert added.range(ALL).kvs == before.kvs
    for field in ("cluster_id", "member_id", "revision"):
        assert getattr(header, field) == getattr(before.header, field)


@pytest.mark.long
def test_former_members_with_a_quorum_do_not_change_the_forced_one(fixture: Fixture) -> None:
    trio = Trio(fixture)
    m1, m2, _ = trio.seats
    trio.started[0].kill()
    for at in (1, 2, 1, 2):  # their terms pass that of the forced member
        trio.started[at].terminate()
        trio.started[at] = trio.start(trio.seats[at]).ready()
        with m2.client() as client:
            written(client, "key", "of the old cluster")

    forced = fixture.start(*m1.flags(*trio.seats), FORCE).ready()

    for started in trio.started[1:]:
        assert started.ended() == 0
    with m1.client() as client:
        written(client, "other", "of the new cluster")
        assert get(client, "key") == ""
    assert m1.members().keys() == {"m1"}
    assert forced.process.poll() is None


@pytest.mark.long
def test_forced_learner_becomes_the_only_voter(fixture: Fixture) -> None:
    m1, m2 = Seat("m1"), Seat("m2")
    first = fixture.start(*m1.flags()).ready()
    with m1.client() as client:
        put(client, "key", "replicated")
    m1.etcdctl.done("member", "add", "m2", "--learner", f"--peer-urls={m2.peer_url}")
    kill_all([fixture.start(*m2.flags(m1, m2, existing=True)).ready(), first])

    fixture.start(*m2.flags(m1, m2, existing=True), FORCE).ready()

    with m2.client() as client:
        written(client, "later", "written")
        assert get(client, "key") == "replicated"
    assert m2.members().keys() == {"m2"}
