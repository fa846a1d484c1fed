"""The imitation of S3, with its variables in the environment of the test."""

import pytest
from botocore.retries.standard import ExponentialBackoff

from tests.support.s3_imitation import imitated_s3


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
