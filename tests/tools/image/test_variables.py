"""A variable of an etcd image has its effect, or is refused by its name."""

from pathlib import Path

import pytest

from conclave.tools.etcd.errors import Refused
from conclave.tools.image.variables import member_variables, read_variables


def test_only_variables_for_a_member_count():
    environment = {"ETCD_PORT": "tcp://10.0.0.1:2379", "ETCD_VERSION": "3", "ETCD_NAME": ""}
    meant = {
        "ALLOW_NONE_AUTHENTICATION": "yes",
        "ETCD_DATA_DIR": "/a",
        "ETCD_ROOT_PASSWORD_FILE": "/b",
    }

    assert member_variables(environment | meant) == list(meant)


def test_password_comes_from_a_file_and_is_not_passed_on(tmp_path):
    (tmp_path / "secret").write_text("tea time\r\n")
    environment = {"ETCD_ROOT_PASSWORD_FILE": str(tmp_path / "secret"), "ETCD_KEY_FILE": "/a.key"}

    found = read_variables(environment)

    assert (found.root_password, found.of_etcd) == ("tea time", {"ETCD_KEY_FILE": "/a.key"})


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("ETCD_ON_K8S", "yes"),
        ("ETCD_CLUSTER_DOMAIN", "etcd.example"),
        ("ETCD_CFG_NAME", "a"),
        ("ALLOW_NONE_AUTHENTICATION", "no"),
        ("ETCD_START_FROM_SNAPSHOT", "yes"),
        ("ETCD_ROOT_PASSWORD_FILE", "/no/such/file"),
        ("ETCD_ROOT_PASSWORD_FILE", "/dev/null"),
    ],
)
def test_variable_without_its_effect_is_refused(name, value):
    with pytest.raises(Refused, match=name):
        read_variables({name: value})


def test_variable_that_says_no_is_accepted():
    assert read_variables({"ETCD_ON_K8S": "no", "ETCD_START_FROM_SNAPSHOT": "no"}).snapshot is None


def test_snapshot_is_in_its_folder():
    environment = {"ETCD_START_FROM_SNAPSHOT": "Yes", "ETCD_INIT_SNAPSHOT_FILENAME": "a.db"}

    assert read_variables(environment).snapshot == Path("/init-snapshot/a.db")
