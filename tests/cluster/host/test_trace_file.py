"""A trace has a size limit, and is read whole while it grows."""

import pytest

from conclave.cluster.host.trace_file import TraceReader, append_records, read_trace
from conclave.cluster.model.trace import Record


@pytest.fixture
def path(tmp_path):
    return tmp_path / "trace.jsonl"


def record(time_ms, outcome="ok", **more):
    return Record(
        time_ms=time_ms, service="app", member="n1", verb="put", key="k", outcome=outcome, **more
    )


def test_records_are_ordered_and_an_outcome_replaces_its_pending_record(path):
    late = record(1.0, id=7, took_ms=5.0)
    append_records(path, [record(2.0), record(1.0, "pending", id=7), late])

    assert read_trace(path) == [late, record(2.0)]


def test_request_has_not_ended_while_it_waits(path):
    waiting = [record(2.0, "pending", id=1), record(3.0, took_ms=8.0)]
    append_records(path, [record(1.0, took_ms=1.0), *waiting])

    assert [each for each in read_trace(path) if each.ended_ms >= 10.0] == waiting


def test_full_trace_drops_its_oldest_records_and_says_so(path):
    for time_ms in range(100):
        append_records(path, [record(float(time_ms))], bytes_max=1_000)

    note, *kept = read_trace(path)

    assert note.verb == "dropped"
    assert [each.time_ms for each in kept] == list(range(100 - len(kept), 100))
    assert sum(file.stat().st_size for file in path.parent.iterdir()) < 2_500


@pytest.mark.parametrize("every", [1, 7, 15])
def test_reader_gets_each_record_once_across_new_files(path, every):
    found = []
    with TraceReader(path) as reader:
        for time_ms in range(105):
            append_records(path, [record(float(time_ms))], bytes_max=1_000)
            found += reader.read() if (time_ms + 1) % every == 0 else []

    assert [each.time_ms for each in found if each.verb == "put"] == list(range(105))


def test_line_that_was_cut_costs_no_other_record(path):
    append_records(path, [record(1.0)])
    with path.open("ab") as file:
        file.write(b'{"time_ms": 2')
    append_records(path, [record(3.0)])

    assert read_trace(path) == [record(1.0), record(3.0)]
