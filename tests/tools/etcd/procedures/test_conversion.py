"""`convert` on the directory of a real etcd: where it writes, for whom, and with which members."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from conclave.node.flags.errors import Refused
from conclave.tools.etcd.data_directory import DataDirectory
from conclave.tools.etcd.identity import InitialMember
from conclave.tools.etcd.procedures.convert import main
from conclave.tools.etcd.procedures.etcd_data import EtcdData, Membership
from tests.support.dropin import ETCD, Fixture, Seat
from tests.tools.etcd.procedures.test_start import FORCE, files, restore

OTHER = 65_534
as_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can act for another account")


@pytest.fixture(scope="module")
def source(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return restore(tmp_path_factory.mktemp("etcd") / "m2")


@pytest.fixture
def public() -> Iterator[Path]:
    """A directory that other accounts can reach."""
    with TemporaryDirectory(dir="/tmp") as directory:
        os.chmod(directory, 0o755)
        yield Path(directory)


def test_each_run_has_its_own_origin(source: Path, tmp_path: Path) -> None:
    identities = []
    for target in (tmp_path / "first", tmp_path / "second"):
        assert main([f"--data-dir={source}", f"--to={target}", FORCE]) == 0
        record = DataDirectory(target).load()
        assert record is not None
        identities.append(record.identity)

    assert {(each.cluster_id, each.member_id) for each in identities} == {EtcdData(source).ids()}
    assert identities[0].origin != identities[1].origin


@pytest.mark.parametrize("place", ["m2/new", "m2/member/snap/new", "link/new", "wal/a/new"])
def test_target_in_the_original_is_refused(
    place: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    wal = f"--wal-dir={tmp_path / 'wal'}"
    source = restore(tmp_path / "m2", wal)
    (tmp_path / "link").symlink_to(source / "member")
    before = files(tmp_path)

    assert main([f"--data-dir={source}", wal, f"--to={tmp_path / place}", FORCE]) == 1

    assert "is inside" in capsys.readouterr().err
    assert files(tmp_path) == before


@pytest.mark.slow
def test_learner_is_left_out(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    seat = Seat("m1")
    with closing(Fixture(tmp_path, ETCD)) as etcd:
        started = etcd.start(*seat.flags()).ready()
        seat.etcdctl.done("member", "add", "m2", "--learner", f"--peer-urls={Seat('m2').peer_url}")
        started.kill()

    assert main([f"--data-dir={tmp_path / 'm1.etcd'}", f"--to={tmp_path / 'new'}"]) == 0

    assert "was left out" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("names", "given", "needed"),
    [
        (("a", ""), {0}, set()),
        (("a", "b"), {0}, {1}),
        (("a", "b", ""), {0, 1}, set()),
        (("a", "", ""), {0}, {1, 2}),
    ],
)
def test_unstarted_voters_are_not_needed_unless_they_are_a_majority(
    names: tuple[str, ...], given: set[int], needed: set[int]
) -> None:
    membership = Membership()
    membership.members = {at: InitialMember(at, name, ()) for at, name in enumerate(names)}

    assert membership.needed_besides(given) == needed


@as_root
def test_copy_belongs_to_the_owner_of_the_original(tmp_path: Path) -> None:
    source, parent = restore(tmp_path / "m2"), tmp_path / "parent"
    os.chown(source / "member", OTHER, OTHER)

    assert main([f"--data-dir={source}", f"--to={parent / 'new'}", FORCE]) == 0

    found = [each.stat() for each in (parent, *parent.rglob("*"))]
    assert {(each.st_uid, each.st_gid) for each in found} == {(OTHER, OTHER)}
    assert tmp_path.stat().st_uid == 0


@as_root
@pytest.mark.parametrize("mode", [0o700, 0o755])
def test_directory_of_another_account_is_refused_with_its_owner(public: Path, mode: int) -> None:
    data_dir = DataDirectory(public / "m1")
    data_dir.directory.mkdir(mode=mode)

    os.seteuid(OTHER)
    try:
        with pytest.raises(Refused, match="m1 belongs to the user root") as refusal:
            data_dir.lock()
    finally:
        os.seteuid(0)

    assert "chown -R" in refusal.value.hint
