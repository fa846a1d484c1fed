"""Health follows whether a client with the printed files can connect."""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from conclave.cluster.settings.certificate import LOCAL_NAMES, Authority, certificate_pem, key_pem
from conclave.cluster.settings.config import ClusterConfig
from conclave.cluster.settings.connection_check import ConnectionCheck
from conclave.cluster.settings.tls import Credentials
from tests.support.certificates import ServerCertificates, reissue

ENGINES = ("conclave", "etcd")


@pytest.fixture
def files(tmp_path: Path) -> ServerCertificates:
    return ServerCertificates(tmp_path / "tls")


def follow(files: ServerCertificates, engine: str) -> ConnectionCheck:
    credentials = Credentials(files.server_files(client_cert_auth=True), files.client_files(), 0)
    check = ConnectionCheck(credentials, ClusterConfig(engine=engine))
    check.node_started("n1")
    return check


def said(check: ConnectionCheck) -> str:
    return "".join(f"{each['text']}; {each['hint']}" for each in check.reasons(time.time()))


def install(path: Path, pair: tuple) -> None:
    path.write_bytes(certificate_pem(pair[0]))
    path.with_suffix(".key").write_bytes(pair[1])


def postdate(files: ServerCertificates, path: Path, seconds: float = 3_600) -> None:
    since = datetime.now(UTC) + timedelta(seconds=seconds)
    reissue(path, key_pem(files.authority.key), since=since)


MISTAKES: dict[str, Callable[[ServerCertificates, Path], object]] = {
    "server.crt future": postdate,
    "client.crt future": postdate,
    "ca.crt future": postdate,
    "server.crt other CA": lambda _, path: install(path, Authority("b").server("s", LOCAL_NAMES)),
    "client.crt other CA": lambda _, path: install(path, Authority("b").client("c")),
    "ca.crt other CA": lambda _, path: path.write_bytes(
        certificate_pem(Authority("b").certificate)
    ),
    "server.crt other name": lambda files, path: install(path, files.authority.server("s", ["b"])),
    "client.crt usage": lambda files, path: install(path, files.authority.server("s", ["b"])),
    "ca.crt deleted": lambda _, path: path.unlink(),
    "client.key empty": lambda _, path: path.write_text(""),
}


@pytest.mark.parametrize("engine", ENGINES)
@pytest.mark.parametrize("mistake", MISTAKES)
def test_reason_names_the_file_until_it_is_fixed(
    files: ServerCertificates, engine: str, mistake: str
) -> None:
    check, path = follow(files, engine), files.directory / mistake.split()[0]
    good = shutil.copytree(files.directory, files.directory.with_name("good"))

    MISTAKES[mistake](files, path)

    (reason,) = check.reasons(time.time())
    assert str(path) in reason["text"]
    assert str(path) in reason["hint"]
    shutil.copytree(good, files.directory, dirs_exist_ok=True)
    assert said(check) == ""


def test_half_written_renewal_stops_only_a_real_etcd(files: ServerCertificates) -> None:
    own, etcd = follow(files, "conclave"), follow(files, "etcd")

    files.cert.write_bytes(certificate_pem(files.authority.server("s", LOCAL_NAMES)[0]))

    assert said(own) == ""
    assert "does not match" in said(etcd)


def test_real_etcd_accepts_a_new_authority_after_a_restart(files: ServerCertificates) -> None:
    own, etcd = follow(files, "conclave"), follow(files, "etcd")
    other = ServerCertificates(files.directory.with_name("other"))

    shutil.copytree(other.directory, files.directory, dirs_exist_ok=True)

    assert said(own) == ""
    assert "client.crt is rejected" in said(etcd)
    etcd.node_started("n1")
    assert said(etcd) == ""


def test_certificate_becomes_valid_with_time(files: ServerCertificates) -> None:
    check, deadline = follow(files, "conclave"), time.monotonic() + 30

    postdate(files, files.cert, 2)

    assert "clock" in said(check)
    while said(check):
        assert time.monotonic() < deadline
        time.sleep(0.05)
