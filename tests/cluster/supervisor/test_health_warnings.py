"""The rules of the warnings, and their effect on a strict health."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from conclave.cluster.model.expiry import Expiry
from conclave.cluster.supervisor.health_warnings import (
    Certificate,
    Database,
    Disk,
    Outlook,
    expired,
    nearly_full,
    of_backups,
    strictly,
    warnings_of,
)
from conclave.tools.terminal.view.health_view import health_lines
from conclave.tools.terminal.view.status_view import status_lines
from tests.support.status_document import health_document, status_document

MIB, GIB, TIB = 1 << 20, 1 << 30, 1 << 40
NOW = datetime(2030, 1, 1, tzinfo=UTC)
DISK = Disk(path="/my data", nodes=("n1", "n2"), total_bytes=100 * GIB, free_bytes=3 * GIB)


def found(**facts):
    return warnings_of(Outlook(now_s=NOW.timestamp(), **facts))


def expiry(life_days, left_days, path=""):
    end = NOW + timedelta(days=left_days)
    return Expiry(end, path, "CN=etcd", end - timedelta(days=life_days))


@pytest.mark.parametrize(
    ("total", "free", "needed", "is_low"),
    [
        (100 * GIB, 3 * GIB, 0, True),
        (100 * GIB, 11 * GIB, 0, False),
        (10 * TIB, 300 * GIB, 0, False),
        (10 * TIB, 9 * GIB, 0, True),
        (10 * TIB, 15 * GIB, 16 * GIB, True),
        (256 * MIB, 200 * MIB, 16 * MIB, False),
        (256 * MIB, 100 * MIB, 192 * MIB, True),
        (GIB, 0, 0, True),
        (0, 0, 16 * MIB, False),
    ],
)
def test_disk_is_low_by_its_size_and_by_what_maintenance_needs(total, free, needed, is_low):
    disk = replace(DISK, total_bytes=total, free_bytes=free, needed_bytes=needed)

    assert [each["code"] for each in found(disks=[disk])] == ["disk-low"] * is_low


@pytest.mark.parametrize(
    ("total", "free", "is_low"),
    [(0, 0, False), (1_000, 500, False), (1_000, 99, True), (10**8, 10**5, False)],
)
def test_disk_is_low_without_inodes(total, free, is_low):
    disk = replace(DISK, free_bytes=50 * GIB, total_inodes=total, free_inodes=free)

    hints = [each["hint"] for each in found(disks=[disk])]

    assert hints == ["free some inodes (df -i '/my data')"] * is_low


@pytest.mark.parametrize(
    ("sizes", "contents"),
    [
        ((79, 79, 100), None),
        ((900, 900, 0), None),
        ((0, 0, 100), None),
        ((80, 20, 100), "fragmentation"),
        ((80, 0, 100), "unknown"),
        ((2_000, 1_900, 2_048), "unknown"),
    ],
)
def test_sizes_show_only_free_pages_of_a_nearly_full_database(sizes, contents):
    databases = [Database("n1", *(each * MIB for each in sizes))]

    space = nearly_full(Outlook(now_s=0.0, databases=databases))

    assert (space and space.contents) == contents
    assert len(found(databases=databases)) == bool(contents)


def test_quota_names_only_the_fullest_database():
    sizes = {"n1": 85, "n2": 95, "n3": 10}

    (warning,) = found(databases=[Database(n, s * MIB, 0, 100 * MIB) for n, s in sizes.items()])

    assert warning["member"] == "n2"
    assert warning["text"] == "the database of n2 has 95.0 MiB, 95 % of the quota"


@pytest.mark.parametrize(
    ("life_days", "left_days", "is_near"),
    [
        (3_650, 31, False),
        (3_650, 29, True),
        (90, 29, False),
        (90, 17, True),
        (1, 0.9, False),
        (1, 0.1, True),
        (1, -1, False),
    ],
)
def test_certificate_is_named_at_the_end_of_its_life(life_days, left_days, is_near):
    certificate = Certificate(expiry(life_days, left_days, "/tls/ca.crt"), "renew it")

    assert len(found(certificates=[certificate])) == is_near


@pytest.mark.parametrize(("left_days", "members"), [(0.1, []), (-1, ["a"])])
def test_expired_certificate_is_a_reason(left_days, members):
    certificate = Certificate(expiry(1, left_days), "renew it", "https://a:1", "a")

    reasons = expired([certificate], NOW.timestamp())

    assert [each["member"] for each in reasons] == members
    assert all("of https://a:1 expired at 2029-12-31" in each["text"] for each in reasons)


def test_mixed_versions_are_named():
    (warning,) = found(versions={"a": "3.6.1", "b": "3.5.9", "c": "3.6.1"})

    assert warning["text"].endswith("different versions: 3.6.1 on a and c; 3.5.9 on b")
    assert found(versions={"a": "3.6.1", "b": "3.6.1"}) == []


def test_certificate_of_several_members_is_named_once():
    shared = [Certificate(expiry(365, 2), "renew it", f"https://{n}:1", n) for n in "ab"]

    (warning,) = found(certificates=shared)

    assert (warning["member"], warning["text"]) == (
        None,
        "the certificate 'CN=etcd' of https://a:1 and https://b:1 "
        "expires at 2030-01-03 00:00:00 UTC",
    )


@pytest.mark.parametrize(
    ("facts", "disks", "state"),
    [({}, [], "healthy"), ({}, [DISK], "degraded"), ({"leader": None}, [DISK], "unavailable")],
)
def test_strict_health_is_degraded_by_warnings(facts, disks, state):
    health = health_document(**facts) | {"warnings": found(disks=disks)}

    strict = strictly(health)

    added = strict["reasons"][len(health["reasons"]) :]
    assert (strict["state"], strict["may_fail"]) == (state, health["may_fail"])
    assert [each["code"] for each in added] == ["warning"] * len(disks)


def test_text_has_each_warning_once():
    health = health_document() | {"warnings": found(disks=[DISK])}
    line = "  warning: the disk of n1 and n2 is 97 % full: 3.0 GiB are left"

    assert health_lines(health)[1:] == [line, "  try: free some space (df -h '/my data')"]
    assert health_lines(strictly(health))[1:] == health_lines(health)[1:]
    assert status_lines(status_document(health=health))[1] == line


def test_verification_without_the_key_is_a_warning_that_degrades_nothing():
    warnings = [*of_backups("prod", {"encrypted": 3, "unreadable": []}, None)]

    health = strictly({"state": "healthy", "reasons": [], "warnings": warnings})

    assert "only the checksums of 3 encrypted files" in warnings[0]["text"]
    assert warnings[0]["hint"] == "conclave snapshot verify --identity FILE -c prod"
    assert (health["state"], health["reasons"]) == ("healthy", [])
    assert not [*of_backups("prod", {"encrypted": 0, "unreadable": []}, None)]
    assert not [*of_backups("prod", None, None)]


def test_file_that_retention_cannot_delete_fails_the_strict_check_unlike_an_archived_one():
    file = {"path": "/b/old.db.gz", "reason": "it is locked", "hint": "unlock it"}
    verified = {"encrypted": 0, "unreadable": [file]}
    warnings = [*of_backups("prod", verified, file | {"files": 2})]

    health = strictly({"state": "healthy", "reasons": [], "warnings": warnings})

    assert [each["code"] for each in warnings] == ["backup-unreadable", "backup-not-deleted"]
    [reason] = health["reasons"]
    assert reason["text"].endswith(
        "2 expired files of the backups, such as /b/old.db.gz: it is locked"
    )
    assert reason["hint"].startswith("unlock it")
