"""What `top` shows of a status: the same in words as in colours."""

from __future__ import annotations

from conclave.tools.terminal.top.cell import (
    commit_rates,
    event_row,
    headline,
    link_rows,
    node_row,
    round_trips,
)
from tests.support.status_document import health_document, node_document, status_document


def plain(row: list[object]) -> list[str]:
    return [str(cell) for cell in row]


def test_headline_and_rows_say_who_leads() -> None:
    status = status_document()
    status["leader"] = "n2"

    assert str(headline(status)).startswith(
        "default  healthy, tolerates 1 failure  READY  3 of 3 voters up, 2 needed\n"
    )
    assert "leader n2" in str(headline(status))
    assert [str(node_row(node)[0]) for node in status["nodes"]] == ["n1", "n2", "n3"]


def test_link_shows_its_fault_or_its_round_trips() -> None:
    status = status_document()
    status["links"] = [
        {
            "from": "n1",
            "to": "n2",
            "p50_ms": 0.42,
            "p99_ms": 12.6,
            "max_ms": 13.0,
            "age_ms": 3.0,
            "count": 9,
        }
    ]
    fault = {"id": 1, "since_ms": 0.0, "ends_ms": None, "hits": 0}
    status["faults"] = [
        {**fault, "kind": "link", "target": "n2:n1", "text": "blocked"},  # type: ignore[typeddict-item]
        {**fault, "kind": "link", "target": "n3:n1", "text": "delay 20ms"},  # type: ignore[typeddict-item]
    ]

    rows = [[str(cell) for cell in row] for row in link_rows(status)]

    assert rows == [
        ["n1", "·", "0.4/13", "·"],
        ["n2", "cut", "·", "·"],
        ["n3", "delay 20ms", "·", "·"],
    ]


def test_event_cannot_reach_the_terminal() -> None:
    event = {"type": "x\x1b[2J", "node": None, "ts": "never", "key": "\x07"}

    assert "\x1b" not in str(event_row(event))
    assert "\x07" not in str(event_row(event))


def test_curves_are_of_the_last_minute() -> None:
    samples = [
        {"t_ms": at * 1e3, "commit": at * 7, "links": {"n1:n2": (0.1, at / 10)}}
        for at in range(100)
    ]

    assert commit_rates(samples) == [7.0] * 60  # type: ignore[arg-type]
    assert round_trips(samples)[-1] == 9.9  # type: ignore[arg-type]
    assert len(round_trips(samples)) == 60  # type: ignore[arg-type]


def test_stalled_disk_is_shown_in_the_row_of_its_node() -> None:
    node = node_document("n1", disk_stalled_ms=7_000.0)

    assert str(node_row(node)[2]) == "disk stalled"


def test_cluster_that_does_not_serve_is_not_called_degraded() -> None:
    status = status_document(state="DEGRADED", health=health_document(leader=None))

    assert str(headline(status)).startswith("default  unavailable  NOT SERVING")
