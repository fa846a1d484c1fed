"""The variables and files of AWS's tools. The imitation also plays the sources of credentials."""

import json

import pytest

from conclave.cluster.backups.destination.errors import DestinationError
from conclave.cluster.backups.destination.interface import destination_at
from conclave.cluster.backups.destination.s3 import session
from conclave.cluster.model.errors import BadRequest
from tests.support.certificates import ServerCertificates
from tests.support.no_cloud import CLOSED
from tests.support.s3_imitation import imitated_s3
from tests.support.s3_server import ACCESS_KEY, BUCKET

URL = f"s3://{BUCKET}"


@pytest.fixture
def aws(s3, export, tmp_path):
    """The empty `~/.aws` of a shell without keys, on a machine whose role the user has named."""
    export(AWS_ACCESS_KEY_ID=None, AWS_SECRET_ACCESS_KEY=None, AWS_EC2_METADATA_DISABLED=None)
    export(HOME=tmp_path, AWS_CONFIG_FILE=None, AWS_SHARED_CREDENTIALS_FILE=None)
    export(AWS_EC2_METADATA_SERVICE_ENDPOINT=s3.endpoint)
    (tmp_path / ".aws").mkdir()
    return tmp_path / ".aws"


def keys(key_id, section="default"):
    return f"[{section}]\naws_access_key_id = {key_id}\naws_secret_access_key = secret\n"


def works_as(s3, key_id, bucket=None):
    s3.keys = {key_id}
    return (bucket or destination_at(URL)).sizes() == {}


def failure(bucket=None):
    """The reason and the hint."""
    with pytest.raises((DestinationError, BadRequest)) as refused:
        (bucket or destination_at(URL)).sizes()
    return f"{refused.value} {refused.value.hint}"


def test_credentials_file_is_read_again(s3, aws):
    (aws / "credentials").write_text(keys("first"))
    assert works_as(s3, "first", bucket := destination_at(URL))
    (aws / "credentials").write_text(keys("the-second"))
    assert works_as(s3, "the-second", bucket)
    s3.keys = set()

    assert f"renew the credentials of the profile default in {aws}/credentials" in failure(bucket)


def test_profile_has_the_keys_the_region_and_the_server(s3, aws, export):
    (aws / "keys").write_text(keys("other") + keys("own", "backup"))
    (aws / "settings").write_text(f"[profile backup]\nregion=eu-west-3\nendpoint_url={s3.endpoint}")
    export(AWS_SHARED_CREDENTIALS_FILE=aws / "keys", AWS_CONFIG_FILE=aws / "settings")
    export(AWS_PROFILE="backup", AWS_ENDPOINT_URL=None)
    s3.region = "eu-west-3"

    assert (works_as(s3, "own"), len(s3.requests)) == (True, 1)


@pytest.mark.parametrize("name", ["AWS_REGION", "AWS_DEFAULT_REGION"])
def test_region_comes_from_a_variable(s3, export, name):
    export(**{"AWS_DEFAULT_REGION": "eu-west-1", name: "eu-west-3"})
    export(AWS_ENDPOINT_URL=CLOSED, AWS_ENDPOINT_URL_S3=s3.endpoint)
    s3.region = "eu-west-3"

    assert (works_as(s3, ACCESS_KEY), len(s3.requests)) == (True, 1)


def test_credential_process_runs_again_after_a_rejection(s3, aws):
    (aws / "config").write_text(f"[default]\ncredential_process = cat {aws}/output")
    bucket = None
    for key_id in ("first", "second"):
        output = {"Version": 1, "AccessKeyId": key_id, "SecretAccessKey": "secret"}
        (aws / "output").write_text(json.dumps(output))
        assert works_as(s3, key_id, bucket := bucket or destination_at(URL))
        s3.keys = set()
        assert "InvalidAccessKeyId" in failure(bucket)


@pytest.mark.parametrize(
    "program", ["sh -c 'echo hush >&2; false'", "echo hush", "sleep 60", "/no"]
)
def test_failed_credential_process_is_an_error(s3, aws, monkeypatch, program):
    monkeypatch.setattr(session, "PROCESS_S", 0.2)
    (aws / "config").write_text(f"[default]\ncredential_process = {program}")

    said = failure()

    assert ("cannot get the credentials" in said, "hush" in said, s3.requests) == (True, False, [])


def test_web_identity_assumes_its_role(s3, aws, export):
    (aws / "token").write_text("of-the-pod")
    export(AWS_WEB_IDENTITY_TOKEN_FILE=aws / "token", AWS_ROLE_ARN="arn:aws:iam::123456789:role/b")

    assert works_as(s3, "of-the-pod")
    (aws / "token").unlink()
    assert f"{aws}/token" in failure()


def test_container_has_a_role_with_and_without_a_token(s3, aws, export):
    export(AWS_CONTAINER_CREDENTIALS_FULL_URI=f"{s3.endpoint}/role/container")
    assert works_as(s3, "container")

    export(AWS_CONTAINER_AUTHORIZATION_TOKEN="of-the-variable")
    assert works_as(s3, "of-the-variable")

    (aws / "token").write_text("of-the-file")
    export(AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=aws / "token")
    assert works_as(s3, "of-the-file")

    (aws / "token").unlink()
    assert "cannot get the credentials" in failure()


@pytest.mark.usefixtures("aws")
@pytest.mark.parametrize("name", session.METADATA)
def test_instance_has_a_role_if_its_service_is_named(s3, export, name):
    export(**{"AWS_EC2_METADATA_SERVICE_ENDPOINT": None, name: s3.endpoint})

    assert works_as(s3, "instance")


@pytest.mark.parametrize("config", ["", "role_arn = arn\ncredential_source = Ec2InstanceMetadata"])
def test_metadata_service_is_not_asked_unless_it_is_named(s3, aws, export, monkeypatch, config):
    monkeypatch.setattr("botocore.utils.METADATA_BASE_URL", f"{s3.endpoint}/")  # its default
    export(AWS_EC2_METADATA_SERVICE_ENDPOINT=None, AWS_DEFAULTS_MODE="auto")
    (aws / "config").write_text(f"[default]\n{config}")

    assert ("credentials" in failure(), s3.requests) == (True, [])


@pytest.mark.usefixtures("aws")
@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("AWS_ACCESS_KEY_ID", ""),
        ("AWS_ACCESS_KEY_ID", "without-a-secret"),
        ("AWS_PROFILE", "missing"),
        ("AWS_SHARED_CREDENTIALS_FILE", "/missing"),
    ],
)
def test_named_credentials_are_not_replaced_by_a_role(s3, export, name, value):
    export(**{"AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{s3.endpoint}/role/container", name: value})

    assert ("AWS_" in failure(), s3.requests) == (True, [])


@pytest.mark.parametrize("rest", [None, "", "[default]", "[broken"])
def test_vanished_credentials_are_not_replaced_by_a_role(s3, aws, rest):
    (aws / "credentials").write_text(keys("own"))
    assert works_as(s3, "own", bucket := destination_at(URL))
    (aws / "credentials").unlink()
    if rest is not None:
        (aws / "credentials").write_text(rest)

    assert (f"{aws}/credentials" in failure(bucket), len(s3.requests)) == (True, 1)
    (aws / "credentials").write_text(keys("back"))
    assert works_as(s3, "back", bucket)


@pytest.mark.usefixtures("s3")
@pytest.mark.parametrize(
    ("name", "value"),
    [
        *(
            ("AWS_ENDPOINT_URL", each)
            for each in ("127.0.0.1:9", "localhost", "http://", "ftp://h")
        ),
        *(("AWS_ENDPOINT_URL_S3", f"http://{each}") for each in ("a:hush@h", "h:x", "[h", "a b")),
        ("AWS_REGION", "Europe (Paris)"),
        ("AWS_CA_BUNDLE", "/missing"),
        ("AWS_CA_BUNDLE", __file__),
    ],
)
def test_invalid_setting_is_a_usage_error_that_names_its_variable(export, name, value):
    export(**{name: value})

    with pytest.raises(BadRequest) as refused:
        destination_at(URL)

    assert name in refused.value.hint
    assert "hush" not in refused.value.message


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("AWS_SESSION_TOKEN", "hush\n"),
        ("AWS_SECRET_ACCESS_KEY", "hush\udcff"),
        ("AWS_METADATA_SERVICE_TIMEOUT", "soon"),
        ("AWS_METADATA_ENDPOINT", "not a URL"),
        ("AWS_REQUEST_MIN_COMPRESSION_SIZE_BYTES", "many"),
    ],
)
def test_malformed_variable_is_explained(s3, export, name, value):
    export(**{name: value})

    assert ("hush" in failure(), s3.requests) == (False, [])


@pytest.mark.parametrize("name", ["AWS_CA_BUNDLE", "SSL_CERT_FILE", "REQUESTS_CA_BUNDLE"])
def test_private_ca_is_trusted_only_if_it_is_named(s3, export, tmp_path, name):
    certificates = ServerCertificates(tmp_path / "tls")
    with imitated_s3(certificates) as s3:
        export(**s3.environment, AWS_CA_BUNDLE="", **dict.fromkeys(session.CA_BUNDLES))
        assert "export AWS_CA_BUNDLE" in failure()

        export(**{name: certificates.ca})
        destination_at(URL).write("file", b"content")

        assert s3.contents == {"file": b"content"}


def test_profile_chooses_the_addressing_style_and_a_variable_the_proxy(s3, aws, export):
    (aws / "config").write_text(keys("own") + "s3 =\n  addressing_style = virtual")
    export(AWS_ENDPOINT_URL="http://localhost:1", http_proxy=s3.endpoint, no_proxy="", NO_PROXY="")

    assert (works_as(s3, "own"), s3.requests[0].host) == (True, f"{BUCKET}.localhost:1")
    export(http_proxy=CLOSED)
    assert "HTTPS_PROXY" in failure()
