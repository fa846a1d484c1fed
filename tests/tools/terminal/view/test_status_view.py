"""The status table against documents that the supervisor can send."""

from __future__ import annotations

from typing import Any

import pytest

from conclave.cluster.model.document import Exit, LinkDocument, NodeDocument, StatusDocument
from conclave.tools.terminal.view.status_view import status_lines
from tests.support.status_document import health_document, node_document, status_document


def row_of(lines: list[str], name: str) -> str:
    """The table row of one node."""
    return next(line for line in lines if line.split()[0] == name)


def exit_by(code: int | None = None, signal: str | None = None) -> Exit:
    """How a process ended."""
    return {"code": code, "signal": signal, "expected": False, "reason": "crash", "detail": ""}


def test_status_lines_headline_and_row() -> None:
    lines = status_lines(status_document())

    assert lines[0] == (
        "default  healthy, tolerates 1 failure  READY  leader n2  term 7  commit 18204"
        "  3 of 3 voters up, 2 needed  leaderless 0.31 s total (2 elections)  uptime 4m12s"
    )
    assert lines[1].split()[:3] == ["NODE", "ROLE", "STATE"]
    assert " ".join(row_of(lines, "n1").split()) == (
        "n1 follower running healthy 24112 4m12s 0 18204 0 8.2 ms 0.2 / 0.9 ms 1.8 ms 2% 61M"
        " 20K / 2.0G 3.7.1 127.0.0.1:2379 -"
    )


def test_status_lines_begin_with_the_health_and_its_reasons() -> None:
    document = status_document(health=health_document(5, n3={"report_age_ms": None}))

    first, second, *_ = status_lines(document)

    assert first.startswith("default  degraded, tolerates 1 failure  READY")
    assert second == "  n3 has not reported yet"


@pytest.mark.parametrize(
    ("facts", "shown"),
    [
        ({"state": "paused"}, "PAUSED"),
        ({"state": "exited", "exit": exit_by(code=70)}, "EXITED(70)"),
        ({"state": "exited", "exit": exit_by(signal="SIGKILL")}, "EXITED(SIGKILL)"),
        ({"state": "exited", "exit": None}, "EXITED "),
        ({"state": "stopped", "exit": exit_by(code=0)}, "STOPPED "),
        ({"state": "running"}, "running"),
    ],
)
def test_status_lines_state_by_word(facts: dict[str, Any], shown: str) -> None:
    document = status_document(node_document("n1", **facts))

    assert shown in row_of(status_lines(document), "n1")


def test_status_lines_unexpected_end_says_why() -> None:
    ended = {**exit_by(code=71), "reason": "quarantine", "detail": "db.mark is missing"}
    asked = {**exit_by(signal="SIGKILL"), "reason": "killed", "expected": True}
    nodes = [
        node_document("n1", state="failed", exit=ended),
        node_document("n2", state="exited", exit=asked),
        node_document("n3", exit=exit_by(code=70)),
    ]

    lines = status_lines(status_document(*nodes))

    assert lines[-1] == "n1: quarantine: db.mark is missing"
    assert lines[-2].startswith("n3 ")


def test_status_lines_missing_figures_are_dashes() -> None:
    unknown = {
        key: None
        for key in NodeDocument.__annotations__
        if key not in ("name", "id", "role", "state", "restarts", "hb_rtt", "client", "faults")
    }
    rtt = {"p50_ms": None, "p99_ms": None, "max_ms": None}
    rtt |= {"period_ms": 2000.0, "unanswered_ratio": None}
    node = node_document("n1", **unknown | {"health": "healthy"}, hb_rtt=rtt)

    row = row_of(status_lines(status_document(node)), "n1")

    assert set(row.split()) == {"n1", "follower", "running", "healthy", "0", "127.0.0.1:2379", "-"}


def test_status_lines_stale_figure_carries_its_age() -> None:
    node = node_document("n1", state="paused", age_ms=4_100.0)

    assert "18204 (4s ago)" in row_of(status_lines(status_document(node)), "n1")


@pytest.mark.parametrize("state", ["running", "paused"])
def test_status_lines_name_the_leaders_that_running_nodes_see(state: str) -> None:
    nodes = [node_document("n1", leader="n1", state=state), node_document("n2")]

    text = "\n".join(status_lines(status_document(*nodes)))

    assert ("nodes disagree on the leader: n1 follow n1; n2 follow n2" in text) is (
        state == "running"
    )


def test_status_lines_wide_adds_own_views_and_links() -> None:
    link: LinkDocument = {
        "from": "n1",
        "to": "n2",
        "p50_ms": 0.2,
        "p99_ms": 0.9,
        "max_ms": 3.0,
        "age_ms": 12.0,
        "count": 4711,
        "unanswered_ratio": None,
    }

    lines = status_lines(status_document(links=[link]), wide=True)

    assert {"TERM", "LEADER"} <= set(lines[1].split())
    assert " ".join(lines[-1].split()) == "n1→n2 0.2 ms 0.9 ms 3.0 ms 12 ms 4 711 -"


def test_status_lines_foreign_text_cannot_steer_the_terminal() -> None:
    document: StatusDocument = status_document(node_document("n1\x1b[2J"), cluster="x\x1b]0;y\x07")

    assert "\x1b" not in "\n".join(status_lines(document))


def test_status_lines_corrupt_node_with_the_way_out() -> None:
    """The alarm is the cluster's and shows everywhere; the state is one node's."""
    nodes = [node_document(name, faults=["alarm"]) for name in ("n1", "n3")]
    lines = status_lines(status_document(node_document("n2", faults=["corrupt", "alarm"]), *nodes))

    assert lines[-1].startswith("n2: corrupt")
    assert lines[-1].endswith("conclave replace n2 -c default")


def test_status_lines_full_store_with_the_way_out() -> None:
    """Once: the alarm shows at every node."""
    full = [node_document(name, faults=["alarm", "nospace"]) for name in ("n1", "n2", "n3")]
    status, hint = status_document(*full), "conclave defrag running && conclave alarm disarm"
    status["health"]["reasons"] = [{"member": None, "code": "alarm", "text": "", "hint": hint}]
    lines = status_lines(status)

    assert [line for line in lines if "the database quota is exceeded" in line] == lines[-1:]
    assert hint in lines[-1]
    assert "full" not in "\n".join(status_lines(status_document()))


def test_status_lines_states_that_differ_without_a_majority() -> None:
    torn = [node_document(name, faults=["corrupt", "alarm"]) for name in ("n1", "n2")]
    lines = status_lines(status_document(*torn))

    assert "no majority" in lines[-1]
    assert "conclave alarm disarm --force" in lines[-1]
    assert not any("conclave replace n1" in line for line in lines)


def test_status_lines_do_not_offer_to_replace_the_only_copy() -> None:
    """In a cluster of two, n2 is being replaced. n1 still has the alarm of the whole cluster."""
    kept = node_document("n1", role="leader", faults=["corrupt", "alarm"])
    quorum = {"voters": 1, "needed": 1, "up": 1}
    joining = node_document("n2", role="learner", state="starting")

    for nodes in ((kept,), (kept, joining)):
        line = status_lines(status_document(*nodes, quorum=quorum, operation="replace"))[-1]

        assert "conclave replace" not in line
        assert line.endswith("conclave alarm disarm --force -c default")


def test_status_lines_let_a_node_that_is_down_decide_whose_data_is_right() -> None:
    torn = [node_document(name, faults=["corrupt", "alarm"]) for name in ("n1", "n2")]

    line = status_lines(status_document(*torn, node_document("n3", state="stopped")))[-1]

    assert "conclave replace" not in line
    assert line.endswith("conclave start n3 -c default")


def test_members_that_etcdctl_has_added_are_named() -> None:
    document = status_document(
        external_members=[
            {"id": "a1", "learner": False, "up": True},
            {"id": "b2", "learner": True, "up": False},
        ]
    )

    assert status_lines(document)[-2:] == [
        "member a1 (voter) was added by etcdctl",
        "member b2 (learner) was added by etcdctl and is not running: start it with the settings"
        " that etcdctl printed",
    ]
