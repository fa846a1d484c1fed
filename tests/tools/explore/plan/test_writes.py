"""A point names the same write in each run, and each request is a point or has a reason."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from conclave.cluster.model.digest import digest_fits
from conclave.cluster.model.trace import KUBERNETES
from conclave.cluster.traffic.writes.digest import digest
from conclave.tools.explore.plan.coverage import CONTENTS_IN_STEP_MAX
from conclave.tools.explore.plan.planned_run import read_name
from conclave.tools.explore.plan.points import find_points
from conclave.tools.explore.plan.writes import WriteMatch
from tests.tools.explore.recorded import record, run_of

KINDS = {
    "?": {"outcome": "error", "response": "404 NotFound"},
    "=": {"unchanged": True},
    "!": {"outcome": "error", "response": "409 Conflict: the object has been modified"},
}


def run(script):
    """A word is the content of an update. A sign before it is in `KINDS`. `|` begins a step."""
    words = list(enumerate(script.split()))
    updates = (
        record(
            at,
            "update",
            "pods/a",
            protocol=KUBERNETES,
            content=word.lstrip("=!?"),
            **KINDS.get(word[0], {}),
        )
        for at, word in words
        if word != "|"
    )
    return run_of(updates, [at for at, word in words if word == "|"])


def points_of(*scripts):
    return find_points([run(each) for each in scripts], {"app": "app"}, str)


def names(*scripts):
    return [
        str(it.point).removeprefix("app update pods/a").strip() for it in points_of(*scripts).seen
    ]


def match(name, *scripts):
    return points_of(*scripts).match(read_name(f"app update pods/a {name}")[1])


def left_out(points):
    return {each.reason: each.count for each in points.left_out}


@pytest.mark.parametrize(
    "scripts",
    [["a b c d e"], ["a a a a a"], ["a b c d e", "v w x y z"]],
    ids=["different", "timestamps", "random"],
)
def test_each_write_with_a_new_content_is_a_point(scripts):
    assert names(*scripts) == ["", "#2", "#3", "#4", "#5"]


def test_plan_does_not_depend_on_the_writes_that_change_nothing():
    one = names("a =a | b c", "a | !b b c", "a =a =a | b =b c")

    assert one == ["", "in step 1", "in step 1 #2"] == names("a =a | b c")


@pytest.mark.parametrize(
    ("name", "scripts", "expected"),
    [
        ("in step 1", ["a | b | c", "a =a | b | c"], WriteMatch(1, content="b")),
        ("#3", ["a =a | b"], WriteMatch(1, content="b")),
        ("in step 2", ["a =a | =a | a"], WriteMatch(1, from_step=2, content="a")),
        ("", ["| a | b a"], WriteMatch(1, content="a", last_step=1)),
        ("#3", ["a | b | a", "a | b a |"], WriteMatch(2, content="a")),
        ("in step 1 #3", ["p | q =q a r", "x | y a z"], WriteMatch(2, from_step=1, unlike=("a",))),
        ("#3", ["| p a p", "| x a x"], WriteMatch(3)),
        ("#2", ["a | b", "a =a | b"], None),
    ],
    ids=[
        "content",
        "old-name",
        "step",
        "later-twin",
        "varying-step",
        "random",
        "random-again",
        "old-name-of-no-write",
    ],
)
def test_write_is_found_by_its_content_and_step(name, scripts, expected):
    assert match(name, *scripts) == expected


@pytest.mark.parametrize(
    ("scripts", "expected"),
    [
        (["a =a !b b"], {"no-change": 1, "conflict": 1}),
        (["a b", "a"], {"not-in-all-runs": 1}),
        (["a", "a b"], {"not-in-all-runs": 1}),
        ([" ".join(map(str, range(CONTENTS_IN_STEP_MAX + 5)))], {"too-many": 4}),
    ],
)
def test_write_that_is_not_a_point_has_a_reason(scripts, expected):
    assert left_out(points_of(*scripts)) == expected


@pytest.mark.parametrize("scripts", [["a b", "a"], ["a", "a b"]])
def test_write_that_a_clean_run_lacks_is_named(scripts):
    assert [(it.changes, it.writes) for it in points_of(*scripts).left_out] == [
        (1, ("update pods",))
    ]


@pytest.mark.parametrize(("contents", "expected"), [("aaaaa", {"repeated": 2}), ("ababa", {})])
def test_put_is_a_repetition_only_if_its_key_has_that_value(contents, expected):
    clean = run_of(record(at, "put", "k", content=each) for at, each in enumerate(contents))

    assert left_out(find_points([clean], {"app": "app"}, str)) == expected


def test_write_with_a_random_field_is_known_by_its_other_fields():
    def content(phase, token):
        return digest(f'{{"id":"{token}","phase":"{phase}"}}')

    def script(waits):
        return " ".join(
            [*(content("wait", f"{waits}.{n}") for n in range(waits)), content("done", waits)]
        )

    found = match("in step 0 #2", script(2), script(3), script(4))

    assert found.occurrence == 1
    assert digest_fits(content("done", "new"), found.content)
    assert not digest_fits(content("wait", "new"), found.content)


@pytest.mark.parametrize("script", ["| a b", "| a a a b", "| ?b ?b a b"])
def test_name_does_not_count_repeated_and_failed_writes(script):
    assert match("in step 1 #2", script) == WriteMatch(1, content="b")


def test_put_after_the_deletion_of_its_prefix_is_not_a_repetition():
    requests = [("put", "q/a"), ("delete", "q/")] * 5
    clean = run_of(record(at, *each, content=each[0]) for at, each in enumerate(requests))

    assert len(find_points([clean], {"app": "app"}, str).seen) == len(requests)


@pytest.mark.parametrize("resource", ["events", "leases"])
def test_custom_resource_with_a_built_in_name_is_explored(resource):
    facts = {"protocol": KUBERNETES, "group": "example.com"}
    clean = run_of(record(n, "update", f"{resource}/a", content=f"{n}", **facts) for n in range(5))

    assert len(find_points([clean], {"app": "app"}, str).seen) == 5


@given(
    st.lists(
        st.fixed_dictionaries(
            {
                "verb": st.sampled_from(
                    ["http", "progress", "event", "get", "update", "keep-alive"]
                ),
                "key": st.sampled_from(["events/a", "leases/a", *(f"pods/{n}" for n in range(6))]),
                "group": st.sampled_from(["", "coordination.k8s.io"]),
                "protocol": st.sampled_from(["grpc", KUBERNETES]),
                "content": st.sampled_from("ab"),
                "unchanged": st.booleans(),
            }
        ),
        max_size=40,
    )
)
def test_each_request_is_counted_once(requests):
    records = [record(at, **each) for at, each in enumerate(requests)]
    runs = [run_of(each, (5, 10), ended_ms=30) for each in (records, records[2:])]

    points = find_points(runs, {"app": "app"}, str)

    assert len(points.seen) + sum(left_out(points).values()) == len(records)
    assert len({each.point for each in points.seen}) == len(points.seen)
