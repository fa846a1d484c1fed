"""The roster, the state machine's list of members: valid changes, removed IDs, and restarts."""

from __future__ import annotations

from conclave.node.machine.answer import Operation
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.errors import (
    MemberExists,
    MemberNotFound,
    MemberNotLearner,
    PeerUrlExists,
    Refusal,
    TooManyLearners,
)
from conclave.node.machine.roster import Roster
from conclave.node.proto import rpc
from tests.support.memory.view import MemoryView

ADD, REMOVE, PROMOTE = (
    RequestKind.MEMBER_ADD,
    RequestKind.MEMBER_REMOVE,
    RequestKind.MEMBER_PROMOTE,
)
FIRST, SECOND, LEARNER = 1, 2, 3


class StoredRoster:
    """A roster, and the memory that stores its changes. Two voters have published their names."""

    def __init__(self) -> None:
        self.view = MemoryView()
        self.roster = Roster(self.view)
        for number in (FIRST, SECOND):
            self.stage(self.roster.publish(member_of(number, f"n{number}")))

    def stage(self, operations: list[Operation] | Refusal) -> None:
        assert isinstance(operations, list)
        self.view.stage(operations)

    def check(self, kind: int, member: rpc.Member, learners: tuple[int, ...] = ()) -> object:
        return self.roster.check(kind, member, (FIRST, SECOND), learners)


def member_of(number: int, name: str = "", *, url: str = "", learner: bool = False) -> rpc.Member:
    urls = [url or f"unix://n{number}"]
    return rpc.Member(ID=number, name=name, peerURLs=urls, isLearner=learner)


def test_new_member_is_checked() -> None:
    stored = StoredRoster()

    assert stored.check(ADD, member_of(LEARNER)) is None
    assert stored.check(ADD, member_of(SECOND)) == MemberExists()
    assert stored.check(ADD, member_of(LEARNER, url="unix://n1")) == PeerUrlExists()
    assert stored.check(ADD, member_of(4, learner=True), (LEARNER,)) == TooManyLearners()
    assert stored.check(ADD, member_of(4), (LEARNER,)) is None


def test_change_of_an_unknown_member_is_refused() -> None:
    stored = StoredRoster()

    assert stored.check(REMOVE, member_of(9)) == MemberNotFound()
    assert stored.check(PROMOTE, member_of(9)) == MemberNotFound()
    assert stored.check(PROMOTE, member_of(FIRST)) == MemberNotLearner()
    assert stored.check(PROMOTE, member_of(LEARNER), (LEARNER,)) is None
    assert stored.roster.update(member_of(9)) == MemberNotFound()
    assert stored.roster.update(member_of(FIRST, url="unix://n2")) == PeerUrlExists()


def test_removed_member_never_comes_back_also_after_a_restart() -> None:
    stored = StoredRoster()
    stored.stage(stored.roster.remove(SECOND))

    for roster in (stored.roster, Roster(stored.view)):
        assert [record.id for record in roster.members()] == [FIRST]
        assert roster.check(ADD, member_of(SECOND), (FIRST,), ()) == MemberNotFound()
        assert roster.publish(member_of(SECOND, "n2")) == []
        assert roster.check(ADD, member_of(7, url="unix://n2"), (FIRST,), ()) is None


def test_member_publishes_its_name_and_keeps_the_urls_it_was_given() -> None:
    stored = StoredRoster()
    stored.stage(stored.roster.add(member_of(LEARNER, "ignored", url="http://h:1")))
    unstarted = stored.roster.members()[-1]
    stored.stage(stored.roster.publish(member_of(LEARNER, "n3")))
    started = stored.roster.members()[-1]
    stored.stage(stored.roster.update(member_of(LEARNER, url="http://h:2")))

    assert (unstarted.name, unstarted.peer_urls) == ("", ("http://h:1",))
    assert (started.name, started.peer_urls) == ("n3", ("http://h:1",))
    assert stored.roster.members()[-1].peer_urls == ("http://h:2",)
    assert Roster(stored.view).members() == stored.roster.members()


def test_published_peer_url_replaces_a_unix_socket_but_not_a_tcp_address() -> None:
    view = MemoryView()
    roster = Roster(view)
    for url, published, expected in (
        ("unix://n7", "unix:///run/a/7", "unix:///run/a/7"),
        ("unix:///run/a/7", "unix:///run/b/7", "unix:///run/b/7"),
        ("http://127.0.0.1:7", "http://127.0.0.1:8", "http://127.0.0.1:7"),
    ):
        roster.add(rpc.Member(ID=7, peerURLs=[url]))

        roster.publish(rpc.Member(ID=7, name="n7", peerURLs=[published], clientURLs=["http://c"]))

        assert roster.members()[0].peer_urls == (expected,)
