"""A password stays out of the variables, the errors and the log of shell commands."""

import shlex

import pytest

from conclave.cluster.process.password import environment_for, erase, masked

PASSWORD = "it's (secret)"
SECRET = {"PW": PASSWORD, "LOGIN": f"root:{PASSWORD}", "ETCDCTL_PASSWORD": "x"}
HARMLESS = {"PATH": f"/opt/{PASSWORD}/bin", "ETCDCTL_USER": "root"}


@pytest.mark.parametrize(("command", "named"), [("pwd $PWD", []), ('login "$PW"', ["PW"])])
def test_command_gets_a_variable_with_a_password_only_if_it_names_it(command, named):
    assert [*environment_for(command, SECRET | HARMLESS, PASSWORD)] == [*named, *HARMLESS]


def test_etcdctls_password_is_withheld_from_a_connection_without_one():
    assert environment_for("start", {"ETCDCTL_USER": "root:x", "EMPTY": ""}, "") == {"EMPTY": ""}


def test_password_is_masked_also_in_a_quoted_command():
    text = f"{shlex.quote(f'echo {PASSWORD}')}: {PASSWORD}"

    assert masked(text, PASSWORD) == "'echo (hidden)': (hidden)"


def test_password_is_overwritten_in_a_log(tmp_path):
    (log := tmp_path / "log").write_text("a word b word\n")

    erase(log, "word")

    assert log.read_text() == "a **** b ****\n"
