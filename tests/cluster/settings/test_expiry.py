"""The expiry of the certificates that clients depend on."""

from __future__ import annotations

import shutil
import time
from pathlib import Path

import pytest

from conclave.cluster.settings.certificate import key_pem
from conclave.cluster.settings.config import ClusterConfig
from conclave.cluster.settings.expiry import Expiries
from conclave.cluster.settings.tls import Credentials
from tests.support.certificates import ServerCertificates, expire


@pytest.fixture
def files(tmp_path: Path) -> ServerCertificates:
    return ServerCertificates(tmp_path / "tls")


def follow(files: ServerCertificates, *, reloads: bool = True) -> Expiries:
    credentials = Credentials(files.server_files(client_cert_auth=True), files.client_files(), 0)
    return Expiries(credentials, reloads_authorities=reloads)


def expired(expiries: Expiries) -> list[str]:
    return [Path(e.path).name for e in expiries.current() if e.not_after.timestamp() < time.time()]


@pytest.mark.parametrize("name", ["ca.crt", "server.crt", "client.crt"])
def test_certificate_is_expired_until_it_is_renewed(files: ServerCertificates, name: str) -> None:
    expiries, path = follow(files), files.directory / name
    valid = path.read_bytes()

    expire(path, key_pem(files.authority.key))
    assert expired(expiries) == [name]
    path.write_text("not a certificate")
    assert expired(expiries) == [name]
    path.write_bytes(valid)
    assert expired(expiries) == []


def test_unchanged_files_expire_with_time(files: ServerCertificates) -> None:
    expiries, config = follow(files), ClusterConfig()

    assert expiries.reasons(config, time.time() + 19 * 86_400) == []
    assert len(expiries.reasons(config, time.time() + 20 * 86_400)) == 3


def test_unneeded_authorities_in_a_bundle_do_not_count(files: ServerCertificates) -> None:
    other, valid = ServerCertificates(files.directory / "old", expired=True), files.ca.read_bytes()
    expire(files.ca, key_pem(files.authority.key))

    files.ca.write_bytes(other.ca.read_bytes() + files.ca.read_bytes() + valid)

    assert (len(follow(files).current()), expired(follow(files))) == (3, [])


def test_real_etcd_keeps_the_authority_of_its_start(files: ServerCertificates) -> None:
    valid = files.ca.read_bytes()
    expire(files.ca, key_pem(files.authority.key))
    expiries = follow(files, reloads=False)

    files.ca.write_bytes(valid)

    assert expired(expiries) == ["ca.crt"]
    other = ServerCertificates(files.directory.with_name("other"))
    shutil.copytree(other.directory, files.directory, dirs_exist_ok=True)
    assert expired(expiries) == ["ca.crt"]
