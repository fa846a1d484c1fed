"""Finding the etcd program for the engine `etcd`."""

import subprocess

import pytest

from conclave.cluster.engine.binary import (
    VARIABLE,
    find_etcd,
    find_etcdutl,
    flags_of,
    skipped_script,
)
from conclave.cluster.model.errors import StartFailed
from tests.support.etcd_choice import packaged


@pytest.fixture
def on_path(monkeypatch):
    def use(*directories):
        monkeypatch.delenv(VARIABLE)
        monkeypatch.setenv("PATH", ":".join(map(str, directories)))

    return use


def script_in(directory):
    script = directory / "etcd"
    script.write_text(f'#!/bin/sh\nexec {packaged("etcd")} "$@"\n')
    script.chmod(0o700)
    return script


def binary_in(directory, version):
    """A compiled program that reports a version as etcd does."""
    directory.mkdir()
    source = f'#include <stdio.h>\nint main(void) {{ puts("etcd Version: {version}"); }}'
    try:
        subprocess.run(
            ["cc", "-xc", "-o", directory / "etcd", "-"], input=source.encode(), check=True
        )
    except FileNotFoundError:
        pytest.skip("needs a C compiler")
    return directory


def test_release_that_loses_writes_runs_only_if_it_is_named(on_path, monkeypatch):
    old = str(packaged("etcd"))
    on_path(packaged("etcd").parent)

    with pytest.raises(StartFailed, match=r"etcd 3\.5\.1, which can lose"):
        find_etcd("")
    assert find_etcd(old).release.text == "3.5.1"
    monkeypatch.setenv(VARIABLE, old)
    assert {"name", "socket-reuse-port"} <= flags_of(find_etcd("").path)


def test_installed_package_is_not_searched(on_path, tmp_path):
    on_path(tmp_path)

    with pytest.raises(StartFailed, match="not found") as failure:
        find_etcd("")
    assert "distro" not in failure.value.hint


def test_only_a_script_on_path_is_named_in_the_error(on_path, tmp_path):
    script = script_in(tmp_path)
    on_path(tmp_path)

    with pytest.raises(StartFailed, match=f"{script} is a script"):
        find_etcd("")


def test_binary_behind_a_script_is_taken_and_the_script_is_named(on_path, tmp_path):
    script, later = script_in(tmp_path), binary_in(tmp_path / "later", "3.8.0-alpha.0")
    on_path(tmp_path, later)

    found = find_etcd("")

    assert (found.path, found.release.text) == (str(later / "etcd"), "3.8.0-alpha.0")
    assert skipped_script("") == str(script)


def test_release_before_3_5_is_refused_even_if_it_is_named(tmp_path):
    with pytest.raises(StartFailed, match=r"etcd 3\.4\.23, which is too old"):
        find_etcd(str(binary_in(tmp_path / "old", "3.4.23") / "etcd"))


def test_file_that_is_no_program_is_refused(tmp_path):
    with pytest.raises(StartFailed, match="not an executable"):
        find_etcd(str(tmp_path / "absent"))


def test_etcdutl_beside_etcd_goes_before_path(on_path, tmp_path):
    script_in(tmp_path).rename(tmp_path / "etcdutl")
    on_path(tmp_path)

    assert find_etcdutl(str(packaged("etcd"))) == str(packaged("etcdutl"))
