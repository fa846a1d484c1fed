"""`kv get` and `kv put` of one key give the same results through the gateway as through gRPC."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.cluster.model.document import StatusDocument
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.quick.gateway import read_key, write_key
from tests.support.api_member import ApiMember, ServedMember
from tests.support.command import RunConclave
from tests.support.management_server import ManagementServer
from tests.support.status_document import status_document


def status_with(*endpoints: str) -> StatusDocument:
    return {**status_document(), "endpoints": list(endpoints)}


@pytest.fixture
def silent() -> Iterator[socket.socket]:
    """A port that refuses connections, or after `listen` never responds."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield bound


def test_gateway_and_grpc_print_the_same(run: RunConclave, home: Path) -> None:
    lines = [
        *("put a \udcff", "put a 2 --prev-kv --json", "put b 1 --prev-kv", "put a 3 --lease 7"),
        *("get a", "get a --json", "get a --rev 2 --hex", "get a --rev 99", "get none --json"),
        *("get a --count-only", "get a --keys-only --json", "put none --ignore-value"),
    ]
    with (
        ServedMember(ApiMember()) as one,
        ServedMember(ApiMember()) as other,
        ManagementServer(home / "default", status_with(one.address)),
    ):
        for line in lines:
            quick = run("kv", *line.split())
            usual = run("kv", *line.split(), "--endpoints", other.address)

            assert quick.exit_code == usual.exit_code, line
            assert (quick.stdout_bytes, quick.stderr) == (usual.stdout_bytes, usual.stderr), line
        assert read_key(status_with(one.address), {"key": b"a"}, 30) is not None


def test_refused_connection_is_left_to_grpc(silent: socket.socket) -> None:
    status = status_with(f"127.0.0.1:{silent.getsockname()[1]}")

    assert write_key(status, {"key": b"a"}, 30) is None


def test_write_without_response_is_not_repeated(silent: socket.socket) -> None:
    silent.listen()

    with pytest.raises(Failure) as raised:
        write_key(status_with(f"127.0.0.1:{silent.getsockname()[1]}"), {"key": b"a"}, 0.3)

    assert raised.value.code == Exit.TIMED_OUT
    assert raised.value.cause.endswith("the write may or may not have been committed")
