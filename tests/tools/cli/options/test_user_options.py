"""`conclave kv --user`, against a member with authentication enabled."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import click
import pytest

from conclave.tools.cli.framework.exit import Exit
from conclave.tools.cli.options.user_options import read_login
from tests.support.api_client import ApiClient
from tests.support.api_member import ApiMember, ServedMember
from tests.support.auth_client import enable, make_users
from tests.support.command import RunConclave, error_of
from tests.support.terminal import Terminal


@pytest.fixture
def guarded() -> Iterator[ServedMember]:
    """A member that knows root, alice and bob."""
    with ServedMember(ApiMember()) as served:
        with ApiClient(served.address) as client:
            make_users(client)
            enable(client)
        yield served


@pytest.mark.parametrize(
    ("user", "password", "login"),
    [
        (None, None, None),
        ("alice:tea", None, ("alice", "tea")),
        ("alice:", None, ("alice", "")),
        ("alice:te:a", None, ("alice", "te:a")),
        ("alice", "te:a", ("alice", "te:a")),
        ("alice:x", "tea", ("alice:x", "tea")),
    ],
)
def test_user_is_read_as_etcdctl_reads_it(
    user: str | None, password: str | None, login: tuple[str, str] | None
) -> None:
    assert read_login({"user": user, "password": password}) == login


@pytest.mark.parametrize(
    ("user", "password", "complaint"),
    [
        ("", None, "missing a name"),
        (":tea", None, "missing a name"),
        (None, "tea", "requires --user"),
        ("alice", None, "no password for user alice"),
    ],
)
def test_half_a_user_is_refused(user: str | None, password: str | None, complaint: str) -> None:
    with pytest.raises(click.UsageError, match=complaint):
        read_login({"user": user, "password": password})


def test_keys_are_read_and_written_as_a_user(run: RunConclave, guarded: ServedMember) -> None:
    at = ("--endpoints", guarded.address)
    assert run("kv", "put", "a/1", "v", "--user", "alice:tea", *at).exit_code == Exit.DONE
    got = run("kv", "get", "a/1", "--user", "alice", "--password", "tea", *at)
    assert got.stdout == "a/1\nv\n"
    watched = run(
        "kv", "watch", "a/", "--prefix", "--rev", "1", "--count", "1", "--user", "alice:tea", *at
    )
    assert watched.stdout == "PUT\na/1\nv\n"


@pytest.mark.parametrize(
    ("arguments", "message", "hint"),
    [
        (("get", "a/1"), "etcdserver: user name is empty", "--user NAME[:PASSWORD]"),
        (("get", "b", "--user", "alice:tea"), "etcdserver: permission denied", None),
        (
            ("get", "a/1", "--user", "alice:coffee"),
            "etcdserver: authentication failed, invalid user ID or password",
            None,
        ),
    ],
)
def test_refusals_are_etcds(
    run: RunConclave,
    guarded: ServedMember,
    arguments: tuple[str, ...],
    message: str,
    hint: str | None,
) -> None:
    result = run("kv", *arguments, "--json", "--endpoints", guarded.address)

    assert result.exit_code == Exit.FAILED
    error = error_of(result)
    assert (error["message"], error["hint"]) == (message, hint)


def test_watch_of_forbidden_keys_says_why_it_ends(run: RunConclave, guarded: ServedMember) -> None:
    result = run(
        "kv", "watch", "b", "--user", "alice:tea", "--json", "--endpoints", guarded.address
    )

    assert result.exit_code == Exit.FAILED
    assert "permission denied" in error_of(result)["cause"]


def test_password_comes_from_the_variable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CONCLAVE_PASSWORD", "te:a")

    assert read_login({"user": "alice", "password": None}) == ("alice", "te:a")
    assert read_login({"user": "alice:x", "password": None}) == ("alice", "x")
    assert read_login({"user": None, "password": None}) is None


@pytest.mark.parametrize(
    ("arguments", "warned"),
    [
        (("--user", "alice:tea"), True),
        (("--user", "alice", "--password", "tea"), True),
        (("--user", "alice:tea", "-q"), False),
        (("--user", "alice"), False),
    ],
)
def test_password_on_the_command_line_gets_a_hint_on_a_terminal(
    home: Path,
    guarded: ServedMember,
    monkeypatch: pytest.MonkeyPatch,
    arguments: tuple[str, ...],
    warned: bool,
) -> None:
    monkeypatch.setenv("CONCLAVE_PASSWORD", "tea")
    terminal = Terminal("kv", "put", "a/1", "v", "--endpoints", guarded.address, *arguments)

    seen = terminal.read_until("OK")

    assert terminal.close() == Exit.DONE
    assert ("set CONCLAVE_PASSWORD instead" in seen) is warned
