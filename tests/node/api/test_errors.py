"""The error table is complete and equals etcd's."""

from __future__ import annotations

from pathlib import Path

import pytest

from conclave.node.api.errors import DEADLINE_EXCEEDED, ETCD_ERRORS, REFUSALS, GrpcError, error_of
from conclave.node.machine import errors as refusals
from conclave.node.machine.errors import Malformed, Refusal
from conclave.transport.grpc import Status

TABLE = Path(__file__).parent / "testdata" / "errors.txt"


def rows() -> list[tuple[str, int, str]]:
    """The table's rows: name, code, text."""
    lines = TABLE.read_text().splitlines()
    cells = [line.split("|") for line in lines if line and not line.startswith("#")]
    return [(name.strip(), int(code), text.strip()) for name, code, text in cells]


@pytest.mark.parametrize(("name", "code", "text"), rows())
def test_error_has_etcds_code_and_text(name: str, code: int, text: str) -> None:
    grpc_error = DEADLINE_EXCEEDED if name == "DeadlineExceeded" else ETCD_ERRORS[name]

    assert (int(grpc_error.status), grpc_error.text) == (code, text)


def test_table_has_no_error_that_etcd_lacks() -> None:
    assert set(ETCD_ERRORS) <= {name for name, _, _ in rows()}


def test_every_refusal_has_a_row() -> None:
    named = {value for value in vars(refusals).values() if isinstance(value, type)}
    refusable = {kind for kind in named if issubclass(kind, Refusal) and kind is not Refusal}

    assert set(REFUSALS) | {Malformed, refusals.CannotDefragment} == refusable


def test_malformed_message_tells_its_reason() -> None:
    grpc_error = error_of(Malformed("wrong wire type"))

    assert grpc_error == GrpcError(
        Status.INTERNAL, "grpc: error unmarshalling request: wrong wire type"
    )


@pytest.mark.parametrize("refusal", list(REFUSALS))
def test_error_texts_are_distinct(refusal: type[Refusal]) -> None:
    """Go clients distinguish errors by text alone, so no two refusals may have the same."""
    same = [
        other for other, grpc_error in REFUSALS.items() if grpc_error.text == REFUSALS[refusal].text
    ]

    assert same == [refusal]
