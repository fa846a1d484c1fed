"""Authorisation of browsers for the dashboard: tokens, tickets, keys and proofs."""

from __future__ import annotations

import hmac

import pytest

from conclave.cluster.dashboard.browser_auth import INVITATION_S, INVITATIONS_MAX, BrowserAuth
from conclave.transport.http1 import Request

PORT = 2378


class Clock:
    """Seconds that a test moves."""

    def __init__(self) -> None:
        self.now = 1_000.0

    def __call__(self) -> float:
        return self.now


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def auth(clock: Clock) -> BrowserAuth:
    return BrowserAuth(PORT, "the secret", clock)


def asked(**headers: str) -> Request:
    return Request("GET", "/", "/", {}, headers, b"")


def test_token_works_once(auth: BrowserAuth) -> None:
    token = auth.invite()

    assert auth.admit(token)
    assert not auth.admit(token)
    assert not auth.admit("")
    assert not auth.admit("ünknown")


def test_token_and_ticket_expire(auth: BrowserAuth, clock: Clock) -> None:
    token, ticket = auth.invite(), auth.issue("/report")
    assert auth.redeem(ticket) == auth.redeem(ticket) == "/report"

    clock.now += INVITATION_S + 1

    assert not auth.admit(token)
    assert auth.redeem(ticket) is None


def test_oldest_is_dropped_when_there_are_too_many(auth: BrowserAuth) -> None:
    tokens = [auth.invite() for _ in range(INVITATIONS_MAX + 1)]
    tickets = [auth.issue(f"/{number}") for number in range(INVITATIONS_MAX + 1)]

    assert [auth.admit(token) for token in tokens] == [False] + [True] * INVITATIONS_MAX
    assert auth.redeem(tickets[0]) is None
    assert auth.redeem(tickets[-1]) == f"/{INVITATIONS_MAX}"


@pytest.mark.parametrize(
    "shown", ["", "{}", "Bearer", "Bearer {}s", "bearer {}", "Bearer the secret"]
)
def test_only_the_whole_key_is_accepted(auth: BrowserAuth, shown: str) -> None:
    assert auth.has_key(asked(authorization=f"Bearer {auth.key}"))
    assert not auth.has_key(asked(authorization=shown.format(auth.key)))
    assert not auth.has_key(asked())


def test_each_instance_has_another_key_and_the_same_secret(auth: BrowserAuth, clock: Clock) -> None:
    next_door = BrowserAuth(PORT, auth.secret, clock)

    assert next_door.key != auth.key
    assert next_door.admit(auth.secret)


@pytest.mark.parametrize(
    ("headers", "meant"),
    [
        ({"host": "127.0.0.1:2378"}, True),
        ({"host": "localhost:2378", "origin": "http://localhost:2378"}, True),
        ({}, False),
        ({"host": "127.0.0.1"}, False),
        ({"host": "127.0.0.1:2379"}, False),
        ({"host": "evil.example:2378"}, False),
        ({"host": "127.0.0.1:2378", "origin": "http://evil.example"}, False),
        ({"host": "127.0.0.1:2378", "origin": "https://127.0.0.1:2378"}, False),
        ({"host": "127.0.0.1:2378", "origin": "null"}, False),
    ],
)
def test_request_is_meant_for_this_port_and_comes_from_its_page(
    auth: BrowserAuth, headers: dict[str, str], meant: bool
) -> None:
    assert auth.names_this_server(asked(**headers)) is meant


def test_proof_depends_on_the_secret_and_the_port(auth: BrowserAuth) -> None:
    assert auth.prove("n") == hmac.new(b"the secret", b"2378:n", "sha256").hexdigest()
