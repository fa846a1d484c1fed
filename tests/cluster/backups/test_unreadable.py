"""A file that is archived, forbidden or foreign affects only the states that need it."""

import pyrage
import pytest

from conclave.cluster.backups import catalogue, wipe
from conclave.cluster.backups.destination.interface import destination_at
from conclave.cluster.backups.schedule.recording import _has_snapshot
from conclave.cluster.backups.shortfall import remember_shortfall
from conclave.cluster.backups.state import Wanted
from conclave.cluster.backups.verification import orphans
from conclave.cluster.keys.objects import deletion
from conclave.cluster.keys.request import Request
from conclave.cluster.model.errors import BadRequest, Conflict, NotExact
from conclave.tools.terminal.view.backup_view import list_lines


@pytest.fixture
def host(new_host, place):
    return new_host(place)


def refusal(host, name, **wanted):
    """Check that it names a file, and return the revisions of its candidates."""
    with pytest.raises(NotExact) as raised:
        host.revision(**wanted)
    assert f"cannot read {host.place.location}/{name}: " in raised.value.data["cause"]
    return [each["revision"] for each in raised.value.data["candidates"]]


def paths(files):
    return [each["path"].rpartition("/")[2] for each in files]


def test_old_snapshot_blocks_neither_backups_nor_restores_nor_retention(host, place):
    host.keep = 2
    place.archive(old := host.snapshot(2))

    names = [host.snapshot(revision) for revision in range(3, 7)]

    assert place.names() == {old, *names[-2:]}
    assert host.revision() == host.revision("latest") == 6
    assert len({name.split("-")[1] for name in [old, *names]}) == 5


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_unreadable_snapshot_is_not_deleted_and_lets_no_other_expire(host, place, is_encrypted):
    host.keep = 2
    host.encrypt_to = str(pyrage.x25519.Identity.generate().to_public()) if is_encrypted else ""
    first, second = host.snapshot(2), host.snapshot(3)
    place.archive(second)

    host.snapshot(4)
    assert first in place.names()
    host.snapshot(5)

    assert {first, second} & place.names() == {second}


def test_idle_cluster_replaces_its_only_snapshot_in_the_same_history(host, place):
    place.archive(old := host.snapshot(3))

    new = host.snapshot(3)

    assert (new != old, host.snapshot(3), host.revision()) == (True, new, 3)
    place.unarchive()
    assert len({each["history"] for each in host.listing()["snapshots"]}) == 1


def test_snapshot_does_not_need_the_changes_that_were_saved_before_it(host, place):
    host.record(2)
    host.snapshot(2)
    host.changes(4)
    place.archive(*place.names())

    host.snapshot(4)

    assert host.revision() == 4


def test_idle_cluster_gets_a_snapshot_if_its_changes_cannot_be_read(host, place):
    host.record(2)
    old = host.snapshot(2)
    place.archive(host.changes(2))

    assert host.snapshot(2) != old
    assert host.revision() == 2


@pytest.mark.parametrize("reader", ["writer", "other"])
def test_newest_state_is_refused_if_only_an_unreadable_snapshot_has_it(host, new_host, reader):
    host.snapshot(2)
    host.place.archive(newest := host.snapshot(3))

    assert refusal(host if reader == "writer" else new_host(host.place, reader), newest) == [2]


def test_refusal_after_a_wipe_names_the_snapshot_with_the_last_writes(host, new_host, place):
    host.snapshot(2)
    place.archive(newest := host.snapshot(3))
    remember_shortfall("c", host.data)

    assert refusal(new_host(place, "wiped"), newest, source="latest") == [2]


def test_earlier_snapshot_and_its_changes_stand_in_for_an_unreadable_one(host, new_host, place):
    host.record(2)
    host.snapshot(2)
    host.changes(4)
    place.archive(host.snapshot(4))
    assert host.revision("latest") == 4

    host.changes(6, later_s=2)

    other = new_host(place, "other")
    assert other.revision() == 6
    assert [each["first_time"] for each in other.listing()["unreadable"]] == [None]


def test_unreadable_changes_refuse_only_the_states_behind_them(host, place):
    host.record(2)
    host.snapshot(2)
    host.changes(4)
    place.archive(name := host.changes(6))
    host.changes(8)

    assert refusal(host, name) == refusal(host, name, revision=7) == [4]
    assert host.revision(revision=3) == 3
    host.snapshot(8)
    assert host.revision() == 8


def test_refusal_of_an_old_state_names_the_snapshot_that_has_it(host, new_host, place):
    host.record(2)
    old = host.snapshot(2)
    moment = host.outcome["newest"]["time"]
    host.changes(4)
    place.archive(*place.names())
    host.value = b"restored"
    host.record(3)
    host.snapshot(3)

    refusal(new_host(place, "other"), old, at=moment)
    refusal(host, old, revision=4)


def test_unreadable_snapshot_of_another_host_may_be_the_newest_state(host, new_host, place):
    host.snapshot(2)
    place.archive(later := new_host(place, "successor").snapshot(5))

    assert refusal(new_host(place, "third"), later) == [2]
    assert host.revision("latest") == 2


def test_empty_cluster_does_not_replace_one_whose_snapshots_are_archived(host, new_host, place):
    place.archive(old := host.snapshot(5))

    (wiped := new_host(place, "wiped")).snapshot(1)

    assert refusal(wiped, old, source="latest") == [1]


def test_other_cluster_is_not_taken_for_one_without_a_readable_snapshot(host, place):
    host.snapshot(2)
    place.put(name := "d-000007-20200101T000000Z-abcdef.db.gz", b"any")
    place.archive(name)

    assert refusal(host, name, cluster="d") == []


def test_changes_of_an_earlier_history_stay_while_its_snapshot_is_archived(host, place):
    host.keep = 1
    host.record(2)
    old, changes = host.snapshot(2), host.changes(4)
    host.value = b"restored"
    host.record(3)
    host.snapshot(3)
    place.archive(old)

    host.snapshot(5)

    assert changes in place.names()


@pytest.mark.parametrize(("keep", "stays"), [(0, True), (1, False)])
def test_changes_after_an_archived_snapshot_expire_when_they_would_have(host, place, keep, stays):
    host.keep = keep
    host.record(2)
    place.archive(host.snapshot(2))
    changes = host.changes(4)
    host.changes(6)

    host.snapshot(6)

    assert (changes in place.names()) == stays


def test_foreign_files_affect_nothing(host, place):
    folder = host.record(2).rpartition("/")[0]
    host.snapshot(2)
    lookalike = "c-000001-20200101T000000Z-000000.db.gz.age"
    foreign = {"a.db.gz": b"", "b.db.gz": b"x", "c.db.gz.age": b"x", "c.db.gz.age.json": b""}
    foreign |= {lookalike: b"x", f"{lookalike}.json": b"", "changes/notes": b"x"}
    foreign |= {"closed.db.gz": b"x", f"{folder}/notes": b"x", f"{folder}_$folder$": b""}
    for name, content in foreign.items():
        place.put(name, content)
    place.archive("closed.db.gz", f"{folder}/notes")
    host.keep = 1

    host.changes(4)
    host.snapshot(4)

    assert (host.revision(), host.listing()["unreadable"]) == (4, [])
    assert place.names() >= foreign.keys()


def test_key_that_may_read_only_below_the_prefix_restores(new_host, bucket):
    (host := new_host(bucket)).snapshot(2)
    bucket.s3.deny("GetObject", "prod")

    assert host.revision() == 2


def test_archived_snapshot_that_is_named_has_the_next_step(new_host, bucket):
    bucket.archive(name := (host := new_host(bucket)).snapshot(2))

    with pytest.raises(BadRequest, match=name) as raised:
        host.revision(f"{bucket.location}/{name}")

    assert "archive class" in str(raised.value.advice)


def test_changes_are_recorded_while_the_newest_snapshot_cannot_be_read(host, place):
    recording = host.record(2).split("/")[1]
    place.archive(host.snapshot(2))

    assert _has_snapshot(host.data, destination_at(place.location), recording)


def test_last_deletion_of_a_namespace_may_be_in_the_unreadable_snapshot(host, place):
    host.snapshot(2)
    place.archive(newest := host.snapshot(3))
    backups = deletion.Backups(Wanted(place.location), "c", host.data)

    with pytest.raises(NotExact) as raised:
        deletion.in_backups(Request(key=b"", namespace="shop"), backups)

    assert newest in raised.value.data["cause"]


def test_closed_folder_of_changes_refuses_the_newest_state_until_a_new_recording(
    new_host, directory
):
    host = new_host(directory)
    folder = host.record(2).rpartition("/")[0]
    host.snapshot(2)
    host.changes(4)
    directory.archive(folder)

    assert refusal(host, folder) == [2]
    host.record(5)
    host.snapshot(5)
    assert host.revision() == 5


def test_list_names_the_files_and_the_periods_that_need_them(host, place):
    host.record(2)
    old = host.snapshot(2)
    host.changes(4)
    host.snapshot(4)
    host.changes(6, later_s=1)
    place.archive(old, changes := host.changes(8, later_s=2))

    found = host.listing()

    assert paths(found["unreadable"]) == [old, changes.rpartition("/")[2]]
    assert all(each["first_time"] < each["last_time"] for each in found["unreadable"])
    assert [(e["first_revision"], e["last_revision"]) for e in found["periods"]] == [(4, 6)]
    assert "2 files cannot be read:" in list_lines(found)


def test_list_marks_the_newest_snapshot_that_cannot_be_read(host, place):
    place.archive(host.snapshot(2))

    assert [each["kept"] for each in host.listing()["snapshots"]] == [catalogue.UNREADABLE]


def test_wipe_is_refused_only_if_the_newest_state_cannot_be_read(host, place):
    host.record(2)
    place.archive(host.snapshot(2))
    host.changes(4)
    host.snapshot(4)
    changes = host.changes(6)
    wipe.check_stopped("c", host.data, place.location, 6)

    place.archive(changes)

    with pytest.raises(Conflict) as raised:
        wipe.check_stopped("c", host.data, place.location, 6)
    assert changes in raised.value.data["cause"]


def test_verification_has_a_problem_only_if_the_newest_state_needs_the_file(new_host, bucket):
    host = new_host(bucket)
    host.encrypt_to = str(pyrage.x25519.Identity.generate().to_public())  # starts no cluster
    old, newest = host.snapshot(2), host.snapshot(3)
    bucket.archive(old, f"{old}.json")
    assert (host.verification()["problems"], paths(host.verification()["unreadable"])) == (
        [],
        [f"{old}.json"],
    )

    bucket.archive(newest)

    [problem] = host.verification()["problems"]
    assert newest in problem["text"]
    assert "corrupt" not in problem["text"]
    assert "archive" in problem["hint"]


def test_changes_whose_snapshot_has_expired_by_age_are_no_problem(host, place):
    expired = host.record(2), host.snapshot(2)
    host.changes(4, later_s=-60)
    host.changes(6)
    host.snapshot(6)
    for name in expired:
        place.remove(name)

    archive = catalogue.archive_at(place.location, host.data, is_named=True)

    assert orphans.orphan_problems(archive, "c", host.data, bool) == []
    [warning] = orphans.expired_changes(archive, host.data, bool)
    assert "revisions 3 to 4" in warning
    assert host.revision() == 6
