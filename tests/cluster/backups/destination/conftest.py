"""The object stores. The imitation of S3 also puts its variables into the environment."""

import pytest
from botocore.retries.standard import ExponentialBackoff

from tests.support.azurite import running_azurite
from tests.support.s3_imitation import imitated_s3
from tests.support.s3_server import running_s3


@pytest.fixture
def export(monkeypatch):
    """Sets variables. None removes one."""

    def set_all(**variables):
        for name, value in variables.items():
            monkeypatch.setenv(name, str(value))
            if value is None:
                monkeypatch.delenv(name)

    return set_all


@pytest.fixture
def s3(export, monkeypatch):
    monkeypatch.setattr(ExponentialBackoff, "delay_amount", lambda *_: 0)
    with imitated_s3() as server:
        export(**server.environment)
        yield server


@pytest.fixture(scope="module")
def seaweedfs(tmp_path_factory):
    with running_s3(tmp_path_factory.mktemp("s3")) as server:
        yield server


@pytest.fixture(scope="module")
def azurite(tmp_path_factory):
    with running_azurite(tmp_path_factory.mktemp("azure")) as server:
        yield server
