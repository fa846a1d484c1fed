"""A location that looks remote is never a path."""

import pytest

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.location import check_spelling, remote_part


@pytest.mark.parametrize(
    "location",
    [
        *("s3:vault/eu", "s3:/vault/eu", "S3://vault/eu", "s3a://vault/eu"),
        *("s3//vault/eu", "s3::vault/eu", "s3:vault:/eu", "arn:aws:s3:::vault/eu"),
        *(" s3://vault/eu", "s3://vault/eu\n", '"s3://vault/eu"', "s3://vault/eu'"),
    ],
)
def test_misspelled_url_is_refused_with_its_spelling(location):
    with pytest.raises(BadRequest, match="looks remote") as refused:
        check_spelling(location)

    assert str(refused.value.advice).startswith("use s3://vault/eu")


@pytest.mark.parametrize(
    ("location", "advice"),
    [
        *((each, "mount") for each in ("ops@nas:/srv", "nas:/srv", "nas:", "sftp:nas:/srv")),
        *((each, "mount") for each in ("rclone:far:etcd", ":s3:vault", "b2:vault", "nfs://nas")),
        *((each, "mount") for each in ("[fd00::1]:/srv", "10.0.0.12:22/srv", "nas01:22/srv")),
        *((each, "mount") for each in ("//nas/share", r"\\nas\share", r"\nasshare", r"D:\etcd")),
        ("vault.s3.amazonaws.com/eu", "use s3://BUCKET/PREFIX"),
        ("s3:s3.amazonaws.com/vault", "use s3://BUCKET/PREFIX"),
        ("s3:https://minio/vault", "use s3://BUCKET/PREFIX"),
        ("https://minio:9000/vault", "AWS_ENDPOINT_URL"),
        ("file:///srv/etcd", "use the path /srv/etcd"),
        ("nas:etcd", "for a local path, use ./nas:etcd"),
    ],
)
def test_other_remote_place_is_refused_with_the_next_step(location, advice):
    with pytest.raises(BadRequest, match="looks remote") as refused:
        check_spelling(location)

    assert advice in str(refused.value.advice)


@pytest.mark.parametrize(
    "location",
    ["sftp://ops:hunter2@nas/a", "s3:ID:hunter2@vault", "https://a/b?X-Amz-Signature=hunter2"],
)
def test_refusal_does_not_repeat_a_secret(location):
    with pytest.raises(BadRequest) as refused:
        check_spelling(location)

    assert "hunter2" not in str(refused.value.document())


@pytest.mark.parametrize(
    "location",
    [
        *("s3://vault", "s3://vault/a:b/", "backups", "s3", "s3/eu", "my backups", "ops@eu.db"),
        *("./nas:/srv", "../s3:vault", "/mnt/nas:1", "backups/nas:1.db", "-", "10:00/a.db"),
        *("backup-2027-01-09T10:00:00.db", "2027-01-09 10:00:00+01:00", "etcd_9:05.snap.zst"),
    ],
)
def test_path_or_url_is_accepted(location):
    assert check_spelling(location) is None


def test_path_that_an_earlier_release_has_made_of_a_url_is_recognized():
    assert remote_part("/home/ops/s3:vault/eu") == "s3:vault"
    assert remote_part("/root/ops@nas:/srv") == "ops@nas:"
    assert remote_part("/backups/2027-01-09T10:00:00") is None
    assert remote_part("/run/user/1/gvfs/sftp:host=nas/etcd") is None
