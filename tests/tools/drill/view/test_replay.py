"""The replay of an election, from the nodes' logs."""

from __future__ import annotations

import msgspec
import pytest

from conclave.tools.drill.report.replay import Message, Replay, encode
from conclave.tools.drill.view.directory import writable
from conclave.tools.drill.view.replay import replay_of
from tests.support.drill_report import hostile, leader_kill, split_vote

LOGS = {
    "n1": (
        "2026-01-31T09:21:08.500Z raft.vote_granted peer=b2 detail='PreVote term 8'",
        "2026-01-31T09:21:08.520Z raft.role_changed detail='follower at term 8'",
        "2026-01-31T09:21:08.520Z raft.vote_granted peer=b2 detail='Vote term 8'",
        "2026-01-31T09:21:08.540Z raft.role_changed peer=b2 detail='follower at term 8'",
        "no line of Raft's",
    ),
    "n2": (
        "2026-01-31T09:21:08.490Z raft.campaign detail=pre-vote",
        "2026-01-31T09:21:08.490Z raft.role_changed detail='pre-candidate at term 7'",
        "2026-01-31T09:21:08.510Z raft.campaign detail=election",
        "2026-01-31T09:21:08.510Z raft.role_changed detail='candidate at term 8'",
        "2026-01-31T09:21:08.530Z raft.role_changed detail='leader at term 8'",
    ),
}
EVENTS = (
    {
        "ts": "2026-01-31T09:21:08.123Z",
        "at_ms": 1_000.0,
        "type": "leader.lost",
        "node": "n3",
        "term": 7,
    },
    {"ts": "2026-01-31T09:21:08.124Z", "at_ms": 1_001.0, "type": "node.exited", "node": "n3"},
)


def election() -> Replay:
    return replay_of(msgspec.structs.replace(leader_kill(), logs=LOGS, events=EVENTS))


def step(replay: Replay, text: str) -> int:
    (found,) = [at for at, step in enumerate(replay.steps) if step.text == text]
    return found


def test_replay_begins_with_the_leader() -> None:
    roles = [(step.node, step.state and step.state.role) for step in election().steps[:3]]

    assert roles == [("n1", "follower"), ("n2", "follower"), ("n3", "leader")]


def test_replay_shows_requests_and_votes() -> None:
    replay = election()
    asks, grants = step(replay, "campaigns (election)"), step(replay, "grants n2 Vote term 8")
    leads = step(replay, "becomes leader in term 8")

    sent = [message for message in replay.messages if message.sent in (asks, grants, leads)]

    assert sent == [
        Message(sender="n2", to="n1", text="election", sent=asks, arrived=grants),
        Message(sender="n2", to="n3", text="election", sent=asks, arrived=None),
        Message(sender="n1", to="n2", text="grants Vote term 8", sent=grants, arrived=leads),
        Message(
            sender="n2", to="n1", text="is the leader in term 8", sent=leads, arrived=leads + 1
        ),
    ]
    assert replay.steps[asks].at_ms == 1_387.0


@pytest.mark.parametrize("has_ids", [True, False])
def test_split_vote_names_each_candidate(has_ids: bool) -> None:
    report = split_vote() if has_ids else msgspec.structs.replace(split_vote(), before=None)
    replay = replay_of(report)

    refusals = [(step.node, step.text) for step in replay.steps if "refuses" in step.text]
    assert refusals == [("n2", "refuses n3 Vote term 8"), ("n3", "refuses n2 Vote term 8")]
    asked = [each for each in replay.messages if each.text == "election"]
    assert {each.to for each in asked if each.arrived is None} == {"n1"}


def test_votes_are_recorded_without_pre_votes() -> None:
    votes = [(step.node, step.vote) for step in election().steps if step.vote]

    assert votes == [("n2", ("n2", 8)), ("n1", ("n2", 8))]


def test_leader_that_resumes_without_an_election_leads_again() -> None:
    kinds = "node.paused", "leader.lost", "node.resumed", "leader.regained"
    events = tuple({"at_ms": 1.0, "type": kind, "node": "n1", "term": 7} for kind in kinds)
    replay = replay_of(msgspec.structs.replace(split_vote(), logs={}, events=events))

    roles = [step.state.role for step in replay.steps if step.node == "n1" and step.state]
    assert roles == ["leader", "paused", "follower", "leader"]


def test_replay_shows_cut_links() -> None:
    def fault(kind: str, target: str) -> dict[str, object]:
        return {"at_ms": 1.0, "type": kind, "kind": "link", "target": target, "text": "blocked"}

    kinds = ("fault.set", "fault.hit", "fault.cleared")
    events = tuple(fault(kind, "n1:n2") for kind in kinds)
    replay = replay_of(msgspec.structs.replace(leader_kill(), logs={}, events=events))

    assert [step.cut for step in replay.steps] == [("n1:n2",), None, ()]


def test_election_without_log_lines_changes_the_leader() -> None:
    def event(at_ms: float, kind: str, node: str, term: int) -> dict[str, object]:
        return {"at_ms": at_ms, "type": kind, "node": node, "term": term}

    events = (event(1, "leader.lost", "n3", 7), event(2, "leader.elected", "n1", 8))
    replay = replay_of(msgspec.structs.replace(leader_kill(), logs={}, events=events))

    roles = [(step.node, step.state and step.state.role) for step in replay.steps[-2:]]
    assert roles == [("n3", "follower"), ("n1", "leader")]


def test_services_are_no_members() -> None:
    """They do not vote, and have states of their own."""
    event = {"at_ms": 1.0, "type": "service.unavailable", "node": "lockd", "error": "refused"}
    replay = replay_of(msgspec.structs.replace(leader_kill(), logs=LOGS, events=(*EVENTS, event)))

    assert (replay.nodes, replay.services) == (("n1", "n2", "n3"), ("lockd",))
    assert "lockd" not in {message.to for message in replay.messages}
    states = [step.state and step.state.role for step in replay.steps if step.node == "lockd"]
    assert states == ["unavailable"]


def test_replay_of_anything_can_be_written() -> None:
    assert encode(replay_of(writable(hostile())))
    assert msgspec.json.decode(encode(replay_of(leader_kill())), type=Replay).title
