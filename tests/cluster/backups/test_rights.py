"""The trial of the rights that a schedule needs."""

import os
import re

import pytest

from conclave.cluster.backups import rights
from conclave.cluster.backups.rights import check_rights
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.settings.config import ClusterConfig


def scheduled(place):
    return ClusterConfig(backup_every_ms=1_000, backup_to=place.location)


def test_destination_with_all_rights_is_left_as_it_was(place):
    assert (check_rights(scheduled(place), None), place.names()) == ([], set())


@pytest.mark.parametrize(
    "denied", [["ListBucket"], ["PutObject"], ["GetObject"], ["PutObject", "DeleteObject"]]
)
def test_missing_right_refuses_a_new_schedule_but_not_a_restart(bucket, denied):
    for action in denied:
        bucket.s3.deny(action)
    config = scheduled(bucket)

    with pytest.raises(BadRequest) as raised:
        check_rights(config, None)

    named = re.findall(r"\((s3:\w+)\)", raised.value.message)
    assert named == [f"s3:{action}" for action in denied]
    assert check_rights(config, config)[0].startswith(raised.value.message)


def test_rejected_key_is_not_a_missing_right_and_does_not_concern_a_running_cluster(bucket):
    bucket.s3.rotate("another")
    config = scheduled(bucket)

    with pytest.raises(BadRequest, match="InvalidAccessKeyId") as raised:
        check_rights(config, None)

    assert "(s3:" not in raised.value.message
    assert check_rights(config, config, is_running=True) == []


def test_missing_right_counts_although_a_later_request_fails(bucket):
    key = f"prod/.conclave-trial-{os.getuid()}"
    bucket.s3.contents[key], bucket.s3.lost = b"of an earlier trial", {key}
    bucket.s3.deny("PutObject")

    with pytest.raises(BadRequest, match="s3:PutObject"):
        check_rights(scheduled(bucket), None)


def test_missing_bucket_is_not_a_missing_right(bucket):
    with pytest.raises(BadRequest, match="NoSuchBucket"):
        check_rights(ClusterConfig(backup_every_ms=1_000, backup_to="s3://missing/prod"), None)

    assert [each.action for each in bucket.s3.requests] == ["ListBucket"]


def test_warning_for_a_running_cluster_says_whose_credentials_are_refused(bucket):
    bucket.s3.deny("PutObject")
    config = scheduled(bucket)

    [warning] = check_rights(config, config, is_running=True)

    assert warning.startswith("with the credentials of this command, ")


def test_missing_right_to_delete_is_a_warning_and_leaves_one_file(bucket):
    bucket.s3.deny("DeleteObject")

    warnings = [check_rights(scheduled(bucket), None) for _ in range(3)]

    assert all("pile up" in text and "(s3:DeleteObject)" in text for [text] in warnings)
    assert len(bucket.names()) == 1


def test_file_of_an_earlier_trial_does_not_hide_that_writing_is_refused(bucket):
    bucket.s3.deny("DeleteObject")
    check_rights(scheduled(bucket), None)
    [left] = bucket.names()

    bucket.s3.deny("PutObject", f"prod/{left}")
    assert "PutObject" not in check_rights(scheduled(bucket), None)[0]

    bucket.s3.deny("PutObject")
    with pytest.raises(BadRequest, match="s3:PutObject"):
        check_rights(scheduled(bucket), None)


@pytest.mark.parametrize(("mode", "right"), [(0o500, "write"), (0o300, "list")])
def test_directory_is_tried_too(directory, mode, right):
    directory.root.chmod(mode)

    with pytest.raises(BadRequest, match=f"refuses to {right}: "):
        check_rights(scheduled(directory), None)


def test_missing_directory_is_not_created(directory):
    directory.root.rmdir()
    config = scheduled(directory)

    assert check_rights(config, None) == []
    assert "does not exist" in check_rights(config, config)[0]
    assert not directory.root.exists()


def test_restart_does_not_wait_for_a_bucket_that_hangs(bucket, monkeypatch):
    monkeypatch.setattr(rights, "KNOWN_S", 0.05)
    bucket.s3.is_stalled, config = True, scheduled(bucket)

    [warning] = check_rights(config, config)

    assert "could not be tried: no response" in warning
