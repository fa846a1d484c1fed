"""A variable of an etcd image has its effect, or is refused by its name."""

import re
from pathlib import Path

import pytest

from conclave.node.flags.errors import Refused
from conclave.tools.image.container import BITNAMI_DATA
from conclave.tools.image.member import warnings_for
from conclave.tools.image.variables import (
    has_settings,
    member_variables,
    protecting_variables,
    read_variables,
)
from tests.support.saved_text import SAVED


def test_only_variables_for_a_member_count():
    environment = {"ETCD_PORT": "tcp://10.0.0.1:2379", "ETCD_VERSION": "3", "ETCD_NAME": ""}
    meant = {
        "ALLOW_NONE_AUTHENTICATION": "yes",
        "ETCD_DATA_DIR": "/a",
        "ETCD_ROOT_PASSWORD_FILE": "/b",
    }

    assert member_variables(environment | meant) == list(meant)


@pytest.mark.parametrize(
    ("variables", "protects"),
    [
        ("ETCD_ROOT_PASSWORD=no ALLOW_NONE_AUTHENTICATION=yes", True),
        ("ETCD_ROOT_PASSWORD=", True),
        ("ETCD_ROOT_PASSWORD_FILE=/a", True),
        ("ALLOW_NONE_AUTHENTICATION=no", True),
        ("ETCD_CLIENT_CERT_AUTH=true", True),
        ("ETCD_CERT_FILE=/a", True),
        ("ETCD_AUTO_TLS=true", True),
        ("ETCD_CONFIG_FILE=/a", True),
        ("ETCD_LISTEN_CLIENT_URLS=https://0.0.0.0:2379", True),
        ("ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379", False),
        ("ETCD_ROOT_PASSWORD= ALLOW_NONE_AUTHENTICATION=yes", False),
        ("ETCD_CLIENT_CERT_AUTH=false ETCD_NAME=a ETCD_AUTO_COMPACTION_MODE=revision", False),
    ],
)
def test_variables_for_passwords_and_tls_are_told_from_the_others(variables, protects):
    environment = dict(each.split("=") for each in variables.split())

    assert bool(protecting_variables(environment)) == protects


@pytest.mark.parametrize(
    ("content", "counts"), [("", False), ("# name: a\n\n", False), ("name: a # b", True)]
)
def test_mounted_configuration_file_counts_only_with_settings(tmp_path, content, counts):
    (tmp_path / "etcd.yaml").write_text(content)

    assert has_settings(tmp_path / "etcd.yaml") == counts


@pytest.mark.parametrize("form", SAVED)
def test_password_comes_from_a_file_and_is_not_passed_on(tmp_path, form):
    (tmp_path / "secret").write_bytes(SAVED[form]("tea time\n"))
    environment = {"ETCD_ROOT_PASSWORD_FILE": str(tmp_path / "secret"), "ETCD_KEY_FILE": "/a.key"}

    found = read_variables(environment)

    assert (found.root_password, found.of_etcd) == ("tea time", {"ETCD_KEY_FILE": "/a.key"})


def test_password_file_in_utf_16_is_refused(tmp_path):
    (tmp_path / "secret").write_bytes("tea".encode("utf-16-le"))

    with pytest.raises(Refused, match="secret:1: the file is not UTF-8 text"):
        read_variables({"ETCD_ROOT_PASSWORD_FILE": str(tmp_path / "secret")})


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("ETCD_ON_K8S", "yes"),
        ("ETCD_CLUSTER_DOMAIN", "etcd.example"),
        ("ETCD_CFG_NAME", "a"),
        ("ALLOW_NONE_AUTHENTICATION", "no"),
        ("ALLOW_NONE_AUTHENTICATION", ""),
        ("ETCD_ROOT_PASSWORD", ""),
        ("ETCD_ROOT_PASSWORD_FILE", ""),
        ("ETCD_START_FROM_SNAPSHOT", "yes"),
        ("ETCD_ROOT_PASSWORD_FILE", "/no/such/file"),
        ("ETCD_ROOT_PASSWORD_FILE", "/dev/null"),
    ],
)
def test_variable_without_its_effect_is_refused(name, value):
    with pytest.raises(Refused, match=name):
        read_variables({name: value})
    assert member_variables({name: value}) == [name]


def test_empty_password_may_be_allowed():
    found = read_variables({"ETCD_ROOT_PASSWORD": "", "ALLOW_NONE_AUTHENTICATION": "yes"})

    assert (found.root_password, found.allows_no_password) == ("", True)


@pytest.mark.parametrize(
    ("environment", "arguments", "named"),
    [
        ({}, [], {"ETCD_ROOT_PASSWORD"}),
        ({"ALLOW_NONE_AUTHENTICATION": "yes", "ETCD_NAME": "a"}, [], set()),
        ({"ETCD_ROOT_PASSWORD": "a", "ETCD_DATA_DIR": "/stale"}, [], {"ETCD_DATA_DIR"}),
        ({"ETCD_ROOT_PASSWORD": "a", "ETCD_NAME": "a"}, ["--config-file=/a"], {"ETCD_NAME"}),
    ],
)
def test_warning_names_the_variable(environment, arguments, named):
    found = warnings_for(read_variables(environment), arguments, BITNAMI_DATA)

    assert set(re.findall(r"ETCD_\w+", str(list(found)))) == named


def test_variable_that_says_no_is_accepted():
    assert read_variables({"ETCD_ON_K8S": "no", "ETCD_START_FROM_SNAPSHOT": "no"}).snapshot is None


def test_snapshot_is_in_its_folder():
    environment = {"ETCD_START_FROM_SNAPSHOT": "Yes", "ETCD_INIT_SNAPSHOT_FILENAME": "a.db"}

    assert read_variables(environment).snapshot == Path("/init-snapshot/a.db")
