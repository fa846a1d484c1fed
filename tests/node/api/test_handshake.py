"""The time budget of TLS handshakes, the reload of certificates, and the log of refused clients."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from conclave.node.api.handshake import (
    HANDSHAKE_SECONDS,
    LOG_SECONDS,
    RELOAD_CHECK_SECONDS,
    HandshakeQueue,
    RefusedClients,
)
from conclave.node.api.handshake import ServerCertificates as PortPapers
from conclave.transport.tls import ServerFiles
from conclave.transport.tls.context import BadCertificate
from tests.support.certificates import ServerCertificates
from tests.support.tls_client import Socket


class Time:
    """A clock that stands still, the calls that wait for the next pass, and a log."""

    def __init__(self) -> None:
        self.now = 100.0
        self.soon: list[Callable[[], None]] = []
        self.said: list[tuple[str, dict[str, object]]] = []

    def log(self, event: str, **facts: object) -> None:
        self.said.append((event, facts))

    def pass_once(self) -> None:
        """One pass of the event loop."""
        due, self.soon = self.soon, []
        for call in due:
            call()


@pytest.fixture
def time() -> Time:
    return Time()


def handshakes(time: Time) -> HandshakeQueue:
    refusals = RefusedClients(time.log, lambda: time.now)
    return HandshakeQueue(refusals, lambda: time.now, lambda go_on: time.soon.append(go_on))


# Pace.


@pytest.mark.parametrize(
    ("share", "each_pass"),
    [
        pytest.param(0.0, [12], id="quick ones go on at once"),
        pytest.param(0.3, [4, 4, 4], id="a pass has room for some"),
        pytest.param(3.0, [1] * 12, id="a slow one has a pass of its own"),
    ],
)
def test_handshakes_share_the_time_of_a_pass(
    time: Time, share: float, each_pass: list[int]
) -> None:
    order: list[int] = []
    pace = handshakes(time)

    def shake(number: int) -> Callable[[], None]:
        def go_on() -> None:
            order.append(number)
            time.now += share * HANDSHAKE_SECONDS

        return go_on

    for number in range(12):
        pace.admit(shake(number), begun=False)
    found = [len(order)]
    while pace.waiting:
        time.pass_once()
        found.append(len(order) - sum(found))

    assert order == list(range(12))
    assert found == each_pass


def test_begun_handshakes_go_before_new_ones(time: Time) -> None:
    pace, order = handshakes(time), list[str]()

    def slow() -> None:
        order.append("first")
        time.now += 2 * HANDSHAKE_SECONDS

    pace.admit(slow, begun=False)
    pace.admit(lambda: order.append("new"), begun=False)
    time.now -= 2 * HANDSHAKE_SECONDS  # as if there were time again
    pace.admit(lambda: order.append("newer"), begun=False)
    pace.admit(lambda: order.append("begun"), begun=True)
    before = list(order)
    time.pass_once()

    assert (before, order) == (["first"], ["first", "begun", "new", "newer"])


# What is said.


def test_log_has_a_line_a_second_and_counts_the_rest(time: Time) -> None:
    refusals = RefusedClients(time.log, lambda: time.now)
    for _ in range(1_000):
        refusals.note(Socket(), "not tls", "http request")
    time.now += LOG_SECONDS
    refusals.note(Socket(), "timed out", "TLS handshake timed out")

    reported = [(facts["peer"], facts["cause"], facts["count"]) for _, facts in time.said]
    assert reported == [
        ("127.0.0.1:40000", "'not tls'", 1),
        ("127.0.0.1:40000", "'timed out'", 1_000),
    ]
    assert refusals.causes == {"not tls": 1_000, "timed out": 1}


# Certificates.


def test_changed_certificates_serve_the_next_client(time: Time, tmp_path: Path) -> None:
    old, new = ServerCertificates(tmp_path / "old"), ServerCertificates(tmp_path / "new")
    certificates = PortPapers(old.server_files(), lambda: time.now, time.log)
    before = certificates.context()
    os.replace(new.cert, old.cert)
    os.replace(new.key, old.key)
    at_once = certificates.context()
    time.now += RELOAD_CHECK_SECONDS

    assert at_once is before
    assert certificates.context() is not before
    assert [event for event, _ in time.said] == ["tls.renewed"]


def test_certificates_that_become_unusable_change_nothing(time: Time, tmp_path: Path) -> None:
    files = ServerCertificates(tmp_path / "p")
    certificates = PortPapers(files.server_files(), lambda: time.now, time.log)
    before = certificates.context()
    files.key.unlink()
    time.now += RELOAD_CHECK_SECONDS
    after = certificates.context()
    time.now += RELOAD_CHECK_SECONDS
    certificates.context()

    assert after is before
    assert [event for event, _ in time.said] == ["tls.unchanged"]  # once for each change


def test_unusable_certificates_are_refused_at_once(time: Time, tmp_path: Path) -> None:
    missing = ServerFiles(cert_file=str(tmp_path / "no.crt"), key_file=str(tmp_path / "no.key"))

    with pytest.raises(BadCertificate, match=r"no\.crt"):
        PortPapers(missing, lambda: time.now, time.log)
