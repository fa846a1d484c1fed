"""The refusals of S3: which concern one object, and what the hint says."""

import pytest

from conclave.cluster.backups.destination.errors import DestinationError, NotDeleted, ObjectError
from conclave.cluster.backups.destination.interface import destination_at
from conclave.cluster.backups.destination.s3 import objects
from tests.support.s3_imitation import PART_BYTES_MIN
from tests.support.s3_server import BUCKET

URL = f"s3://{BUCKET}/prod"


@pytest.fixture
def bucket(s3):
    s3.contents |= {f"prod/{name}": b"content" for name in "abc"}
    return destination_at(URL)


@pytest.mark.parametrize(
    ("refuse", "reason", "hint"),
    [
        (lambda s3: s3.archived.add("prod/a"), "InvalidObjectState", "restore the object"),
        (lambda s3: s3.with_disabled_kms_key.add("prod/a"), "KMS.Disabled", "enable the KMS key"),
        (lambda s3: s3.deny("GetObject", "prod/a"), "AccessDenied", "allow s3:GetObject"),
        (lambda s3: s3.lost.add("prod/a"), "InternalError", "check the server"),
        (lambda s3: s3.lost_from.update({"prod/a": 0}), "breaks off", "check the server"),
    ],
)
def test_unreadable_object_is_named_and_leaves_the_others(s3, bucket, refuse, reason, hint):
    refuse(s3)

    for read in (lambda: bucket.read("a", 0, 1), lambda: bucket.opened("a")):
        with pytest.raises(ObjectError, match=reason) as refused:
            read()
        assert (refused.value.url, hint in str(refused.value.hint)) == (f"{URL}/a", True)
    assert (bucket.read("b", 0, 7), len(bucket.sizes())) == (b"content", 3)


def test_object_whose_end_is_lost_is_named(s3, bucket):
    s3.lost_from["prod/a"] = 3

    with pytest.raises(ObjectError, match="breaks off") as refused:
        bucket.opened("a").read()

    assert refused.value.url == f"{URL}/a"


@pytest.mark.parametrize(
    ("refuse", "hint"),
    [
        (lambda s3: s3.rotate("other"), "export new values of AWS_ACCESS_KEY_ID"),
        (lambda s3: s3.expired_tokens.add("the-token"), "export new values of AWS_ACCESS_KEY_ID"),
        (lambda s3: setattr(s3, "failures", 100), "check the server"),
    ],
)
def test_failure_of_all_requests_is_not_blamed_on_an_object(s3, bucket, export, refuse, hint):
    export(AWS_SESSION_TOKEN="the-token")
    refuse(s3)

    for request in (lambda: bucket.read("a", 0, 1), lambda: bucket.delete(["a", "b"])):
        with pytest.raises(DestinationError) as refused:
            request()
        assert not isinstance(refused.value, ObjectError)
        assert hint in str(refused.value.hint)
        assert "the-token" not in refused.value.strerror


@pytest.mark.usefixtures("s3")
def test_missing_bucket_is_not_a_missing_file():
    with pytest.raises(DestinationError, match="NoSuchBucket"):
        destination_at("s3://missing").read("a", 0, 1)


def test_passing_failure_is_retried(s3, bucket):
    s3.failures = 2

    bucket.write("new", b"whole")

    assert s3.contents["prod/new"] == b"whole"


@pytest.mark.parametrize("has_bulk_deletion", [True, False])
def test_locked_object_stays_alone(s3, bucket, has_bulk_deletion):
    s3.has_bulk_deletion, s3.locked = has_bulk_deletion, {"prod/a"}

    with pytest.raises(NotDeleted, match="Object Lock") as refused:
        bucket.delete(["a", "b", "c"])

    assert ([*refused.value.stayed], [*s3.contents]) == (["a"], ["prod/a"])
    assert len(s3.requests) == (1 if has_bulk_deletion else 4)


def test_directory_deletes_the_other_files_too(tmp_path):
    (tmp_path / "a").mkdir()
    (tmp_path / "b").touch()

    with pytest.raises(NotDeleted) as refused:
        destination_at(str(tmp_path)).delete(["a", "b"])

    assert (refused.value.url, [*tmp_path.iterdir()]) == (str(tmp_path / "a"), [tmp_path / "a"])


def test_keys_of_other_programs_do_not_break_a_list(s3, bucket):
    s3.contents |= dict.fromkeys(("prod/", "prod//x", "prod/../x", "prod/\x01", "prod-2/x"), b"")

    assert (bucket.sizes().keys(), bucket.folders("")) == ({*"abc\x01"}, [])


@pytest.mark.parametrize("redirects", [True, False])
def test_wrong_region_is_followed_once(s3, bucket, redirects):
    s3.region, s3.redirects = "ap-south-1", redirects

    bucket.write("new", b"whole")

    assert (bucket.read("new", 0, 5), len(s3.requests)) == (b"whole", 3)


def test_failed_upload_leaves_no_parts(s3, bucket, tmp_path, monkeypatch):
    monkeypatch.setattr(objects, "PART_BYTES", PART_BYTES_MIN // 5)
    (tmp_path / "draft").write_bytes(bytes(PART_BYTES_MIN // 2))

    with pytest.raises(DestinationError, match="EntityTooSmall"):
        bucket.adopt(tmp_path / "draft", "new")

    assert (s3.uploads, "new" in bucket.sizes()) == ({}, False)
