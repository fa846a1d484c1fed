"""Retention in a destination that refuses to delete some files."""

import pyrage

from conclave.cluster.backups.archive import archive_at
from conclave.cluster.backups.record import read_record
from conclave.cluster.backups.schedule import deletion
from conclave.cluster.backups.verification.orphans import orphan_problems


def test_locked_files_are_reported_until_they_are_gone_and_hold_up_no_other(new_host, bucket):
    host = new_host(bucket)
    host.keep = 1
    host.record(2)
    locked = host.snapshot(2), host.changes(3, later_s=-60)
    bucket.s3.locked |= {f"prod/{name}" for name in locked}
    for revision in (4, 5):
        host.changes(revision)
        last, newest = host.changes(revision + 1), host.snapshot(revision + 1)

    undeleted = host.outcome["undeleted"]

    assert bucket.names() == {*locked, last, newest}
    assert (undeleted["path"], undeleted["files"]) == (f"{bucket.location}/{locked[0]}", 2)
    assert read_record(host.data).undeleted == undeleted
    bucket.remove(locked[0])
    archive = archive_at(bucket.location, host.data, is_named=True)
    assert orphan_problems(archive, "c", host.data, bool) == []
    bucket.s3.locked.clear()
    host.snapshot(6)
    assert (host.outcome["undeleted"], bucket.names()) == (None, {last, newest})


def test_locked_encrypted_snapshot_keeps_its_label(new_host, bucket):
    host = new_host(bucket)
    host.keep, host.encrypt_to = 1, str(pyrage.x25519.Identity.generate().to_public())
    old = host.snapshot(2)
    bucket.s3.locked.add(f"prod/{old}")

    host.snapshot(3)

    assert f"{old}.json" in bucket.names()


def test_read_only_folder_is_reported_with_the_next_step(new_host, directory):
    host = new_host(directory)
    host.keep = 1
    first = host.record(2)
    host.snapshot(2)
    host.changes(3)
    (directory.root / first).parent.chmod(0o500)

    newest = host.snapshot(3)

    assert directory.names() >= {first, newest}
    assert host.outcome["undeleted"]["path"].endswith(first)
    assert "permissions" in host.outcome["undeleted"]["hint"]


def test_attempts_that_fail_have_a_limit(new_host, bucket, monkeypatch):
    monkeypatch.setattr(deletion, "FAILING_S_MAX", 1e-9)
    host = new_host(bucket)
    host.keep = 1
    bucket.s3.deny("DeleteObject")
    for revision in range(2, 6):
        host.snapshot(revision)
    bucket.s3.requests.clear()

    host.snapshot(6)

    assert host.outcome["undeleted"]["files"] == 4
    assert sum(each.action.startswith("Delete") for each in bucket.s3.requests) == 1
