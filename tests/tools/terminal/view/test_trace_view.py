"""Folding the records of a trace, and the words of a row."""

from __future__ import annotations

from typing import Any

import pytest

from conclave.cluster.host.trace_file import dropped
from conclave.cluster.model.trace import Record
from conclave.tools.terminal.view.trace_view import Repeated, folded, summary


def record(time_s: float, verb: str, **fields: Any) -> Record:
    usual = {"service": "app", "member": "n1", "key": "", "outcome": "ok", "took_ms": 1.0}
    return Record(time_ms=time_s * 1000, verb=verb, **(usual | fields))


def renewal(time_s: float, lease: str = "694d", **fields: Any) -> Record:
    usual = {"request": f"lease {lease}", "response": "ttl 10s", "lease": lease, "ttl_s": 10}
    return record(time_s, "keep-alive", **(usual | fields))


def counts(rows: list[Repeated]) -> list[int]:
    return [row.count for row in rows]


def test_keep_alives_fold_across_other_requests() -> None:
    put = record(1.5, "put", key="/a")
    rows = folded([renewal(0), renewal(1), put, renewal(2)])
    assert rows == [Repeated(renewal(0), 3, 2000), Repeated(put, 1, 1500)]
    assert summary(rows[0]) == "lease 694d → ttl 10s (3 times, the last 2.00 s later)"


@pytest.mark.parametrize("other", [{"lease": "1"}, {"member": "n2"}, {"service": "web"}])
def test_each_service_member_and_lease_has_its_own_run(other: dict[str, str]) -> None:
    records = [renewal(0), renewal(0.5, **other), renewal(1), renewal(1.5, **other), renewal(2)]
    assert counts(folded(records)) == [3, 2]


@pytest.mark.parametrize(
    "odd", [{"outcome": "error"}, {"outcome": "pending"}, {"took_ms": 900.0}], ids=str
)
def test_failed_or_slow_keep_alive_ends_the_run(odd: dict[str, Any]) -> None:
    records = [renewal(0), renewal(1), renewal(2, **odd), renewal(3), renewal(4)]
    assert counts(folded(records)) == [2, 1, 2]


@pytest.mark.parametrize(
    ("times_s", "expected"),
    [((0, 1, 2, 3.4), [4]), ((0, 1, 2, 5, 6), [3, 2]), ((0, 11), [1, 1]), ((0, 6, 17), [2, 1])],
)
def test_gap_ends_the_run(times_s: tuple[float, ...], expected: list[int]) -> None:
    assert counts(folded(map(renewal, times_s))) == expected


def test_fault_ends_the_run() -> None:
    assert counts(folded(map(renewal, range(5)), [2500.0])) == [3, 2]


def test_progress_folds_whatever_its_revision() -> None:
    records = [record(at**3, "progress", response=f"rev {at}", took_ms=None) for at in range(4)]
    assert counts(folded(records)) == [4]


def test_polls_fold_until_the_value_changes() -> None:
    values = enumerate("aaabba")
    reads = [record(at, "range", key="/a", response=f'"{it}", rev {at}') for at, it in values]
    assert counts(folded(reads)) == [1] * 6
    assert counts(folded(reads, polls=True)) == [3, 2, 1]


def test_writes_fold_only_if_they_have_failed() -> None:
    failed = [record(at, "put", outcome="error", response="no leader") for at in range(3)]
    applied = [record(at, "put", response="rev 5") for at in range(3, 5)]
    assert counts(folded([*failed, *applied], polls=True)) == [3, 1, 1]


def test_only_routine_connections_of_http_are_left_out() -> None:
    kept = [
        record(2, "connect", protocol="grpc"),
        record(3, "connect", protocol="http", outcome="error"),
        record(4, "disconnect", protocol="http", outcome="broken"),
    ]
    routine = [record(0, "connect", protocol="http"), record(1, "disconnect", protocol="http")]
    assert [row.first for row in folded([*routine, *kept])] == kept


@pytest.mark.parametrize(
    ("given", "text"),
    [
        (record(0, "put", request='"1"', response="rev 4"), '"1" → rev 4'),
        (record(0, "range", response="no key, rev 4"), "→ no key, rev 4"),
        (record(0, "event", response="delete, rev 4", took_ms=None), "delete, rev 4"),
        (record(0, "put", request='"1"', outcome="pending"), '"1" → no response yet'),
        (record(0, "lock", outcome="cancelled"), "→ cancelled by the service"),
        (record(0, "put", outcome="error", response="no leader"), "→ error: no leader"),
        (record(0, "connect"), ""),
        (dropped("app", 0, "7 records: too slow"), "missing from the trace: 7 records: too slow"),
    ],
)
def test_summary_has_request_and_outcome(given: Record, text: str) -> None:
    assert summary(Repeated.once(given)) == text


def of_kubernetes(time_s: float, verb: str, key: str, **fields: Any) -> Record:
    return record(time_s, verb, key=key, member="apiserver", protocol="kubernetes", **fields)


@pytest.mark.parametrize(("key", "rows"), [("leases/a/b", [3]), ("pods/a/b", [1, 1, 1])])
def test_only_the_updates_of_a_kubernetes_lease_fold(key: str, rows: list[int]) -> None:
    records = [
        of_kubernetes(n, "update", key, request=f"if version {n}", response=f"version {n + 1}")
        for n in range(3)
    ]
    assert counts(folded([of_kubernetes(0, "connect", ""), *records])) == rows


def test_equal_lists_of_kubernetes_are_polls() -> None:
    lists = [of_kubernetes(n, "list", "pods", response=f"1 item, version {n}") for n in range(3)]
    assert counts(folded(lists, polls=True)) == [3]


def test_patches_of_a_lease_fold_with_their_reads_and_events() -> None:
    key = "leases/a/lead"
    records = [
        each
        for n in range(3)
        for each in (
            of_kubernetes(n, "get", key, response=f"version {n}"),
            of_kubernetes(n, "patch", key, request=f"json [{n}]", response=f"version {n + 1}"),
            of_kubernetes(n, "event", key, response=f"modified, version {n + 1}"),
        )
    ]
    deleted = of_kubernetes(3, "event", key, response="deleted, version 4")
    assert counts(folded([*records, deleted])) == [3, 3, 3, 1]


def test_writes_of_a_custom_resource_named_lease_do_not_fold() -> None:
    records = [of_kubernetes(n, "patch", "leases/a/car", group="cars.io") for n in range(2)]
    assert counts(folded(records)) == [1, 1]


@pytest.mark.parametrize(
    ("words", "changes", "text"),
    [
        ('dry run, apply {"kind…', "a=1", "dry run, apply a=1"),
        ('apply {"kind…', "", 'apply {"kind…'),
        ('merge {"a":1}', "a=1", 'merge {"a":1}'),
        ("merge (9 bytes)", "a=(hidden)", "merge a=(hidden)"),
        ("if version 7", "a=1", "if version 7: a=1"),
        ("", "a=1", "a=1"),
    ],
)
def test_write_shows_its_changes(words: str, changes: str, text: str) -> None:
    write = of_kubernetes(0, "patch", "pods/a/b", request=words, changes=changes)
    assert summary(Repeated.once(write)) == text
