"""The key filter never changes the result of a request."""

from __future__ import annotations

from hypothesis import given, settings
from hypothesis import strategies as st

from conclave.node.machine.key_filter import PLACES, KeyFilter
from conclave.node.machine.state_hash import StateHash
from tests.support.machine import Replica

keys = st.sampled_from([b"a", b"b", b"c", b"d"])
actions = st.tuples(st.sampled_from(["put", "put", "delete", "restart", "walk", "read"]), keys)


@settings(max_examples=200, deadline=None)
@given(st.lists(actions, max_size=40))
def test_machine_that_knows_all_names_writes_what_one_writes_that_knows_none(
    steps: list[tuple[str, bytes]],
) -> None:
    wise, simple = Replica(), Replica()
    walk: StateHash | None = None
    for act, key in steps:
        match act:
            case "put" | "delete":
                simple.restart()
                assert getattr(wise, act)(key) == getattr(simple, act)(key)
            case "restart":
                wise.restart()
                walk = None
            case "walk":
                walk = wise.machine.state_hash()
            case "read" if walk is not None:
                walk.step()

    assert list(wise.view.scan(b"", b"\xff")) == list(simple.view.scan(b"", b"\xff"))


def test_absence_is_proved_once_a_walk_has_come_by_all_keys() -> None:
    replica = Replica()
    replica.put(b"old")
    replica.restart()
    known = replica.machine._keyspace.key_filter
    before = known.definitely_absent(b"cnew")
    walk = replica.machine.state_hash()
    assert walk is not None
    replica.put(b"late")
    while not walk.step():
        assert not known.definitely_absent(b"cnew")

    assert [before, known.definitely_absent(b"cnew")] == [False, True]
    assert [known.definitely_absent(name) for name in (b"cold", b"clate")] == [False, False]


def test_most_names_have_a_place_of_their_own() -> None:
    known = KeyFilter(complete=True)
    for number in range(1_000):
        known.add(b"%d" % number)

    taken = sum(not known.definitely_absent(b"x%d" % number) for number in range(1_000))
    assert taken < 20, f"{taken} of 1,000 with {PLACES} places"
