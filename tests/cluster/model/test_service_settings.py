"""Parsing and validation of the settings of a service."""

import pytest

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.service_settings.settings import (
    Check,
    ServiceSettings,
    filled,
    start_order,
)
from conclave.cluster.model.service_settings.validation import validate
from conclave.tools.settings.service_declaration import build_settings
from conclave.tools.settings.shell_command import shell_command


def declared_check(text):
    return build_settings("app", "true", ready=text).ready


def test_check_is_a_url_or_a_command():
    assert declared_check("tcp://127.0.0.1:{port}").url == "tcp://127.0.0.1:{port}"
    assert declared_check("./check.sh 'two words'").command == (
        "/bin/sh",
        "-c",
        "./check.sh 'two words'",
    )


def test_services_are_in_the_given_order_after_those_they_need():
    assert start_order({"a": ["c"], "b": (), "c": ["elsewhere"]}) == ["c", "a", "b"]


def test_services_that_need_each_other_are_refused():
    with pytest.raises(BadRequest, match="a → b → a"):
        start_order({"a": ["b"], "b": ["a"]})


def test_port_replaces_only_its_placeholder():
    assert filled(["--port={port}", "{name}", "{}"], 8100) == ["--port=8100", "{name}", "{}"]


@pytest.mark.parametrize("name", ["n1", "leader", "client", "", "Big", "a b", "../x"])
def test_name_that_means_something_else_is_refused(name):
    with pytest.raises(BadRequest, match="invalid service name"):
        validate(ServiceSettings(name=name, run=("true",)))


@pytest.mark.parametrize(
    "check",
    [
        Check(url="ftp://127.0.0.1/"),
        Check(url="http://"),
        Check(url="tcp://127.0.0.1"),
        Check(url="http://127.0.0.1:99999/"),
        Check(),
        Check(url="tcp://127.0.0.1:1", every_ms=0),
        Check(url="tcp://127.0.0.1:1", every_ms=10, timeout_ms=60_000),
    ],
)
def test_check_that_cannot_work_is_refused(check):
    with pytest.raises(BadRequest, match="probe of service lockd"):
        validate(ServiceSettings(name="lockd", run=("true",), probe=check))


@pytest.mark.parametrize("command", ["", "  ", "python 'lockd.py"])
def test_command_without_words_is_refused(command):
    with pytest.raises(BadRequest):
        shell_command(command)
