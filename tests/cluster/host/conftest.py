"""Hints depend on whether the user has clusters, so these tests must not see the developer's."""

import pytest


@pytest.fixture(autouse=True)
def empty_data_home(monkeypatch, tmp_path_factory):
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path_factory.mktemp("data")))
