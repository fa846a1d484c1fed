"""The points of clean runs have names that hold in the next run."""

import shlex
import sys
from random import Random
from uuid import UUID

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from conclave.cluster.model.point import escaped
from conclave.cluster.traffic.chain.describe import KEY_BYTES_MAX, key_text
from conclave.tools.explore.plan.planned_run import PlannedRun, read_name
from conclave.tools.explore.plan.points import find_points, occurrences
from conclave.tools.scenario.secret.hiding import hide_variables
from conclave.tools.terminal.view.table import printable
from tests.tools.explore.recorded import SECRET, record, run_of

OWNERS = {"app": "app", "web-1": "web", "web-2": "web"}
GENERATED = {
    "lease": (lambda it: f"election/{it.getrandbits(63):x}", "election/*"),
    "uuid": (lambda it: f"jobs/{UUID(int=it.getrandbits(128))}/state", "jobs/*/state"),
    "suffix": (lambda it: f"jobs/job-{it.getrandbits(32):08x}", "jobs/job-*"),
    "letters": (lambda it: f"jobs/{''.join(it.choices('abcdef', k=8))}-a", "jobs/*"),
    "word": (lambda it: f"ns/test-{''.join(it.choices('ghkqxz', k=9))}-db", "ns/test-*"),
    "time": (lambda it: f"log/2026-01-01T00:00:{60 * it.random():09.6f}Z", "log/*"),
    "port": (lambda it: f"nodes/localhost:{it.randrange(1024, 65536)}", "nodes/localhost:*"),
    "address": (lambda it: f"nodes/127.0.0.1:{it.randrange(1024, 65536)}", "nodes/*"),
}


def puts(keys):
    return run_of(record(number, "put", key) for number, key in enumerate(keys))


def points_of(*runs, hide=str):
    """One run stands for three equal ones."""
    return find_points(runs * 3 if len(runs) == 1 else runs, OWNERS, hide).seen


def names(*runs, hide=str):
    return [str(each.point) for each in points_of(*runs, hide=hide)]


@pytest.mark.parametrize("kind", GENERATED)
def test_generated_part_of_a_key_becomes_a_wildcard(kind):
    generate, pattern = GENERATED[kind]
    for random in map(Random, range(200)):
        assert names(*(puts([generate(random)]) for _ in range(3))) == [f"app put {pattern}"]


@pytest.mark.parametrize(
    ("secret", "key", "pattern"),
    [
        (SECRET, f"users/{SECRET}/name", "users/*/name"),
        (SECRET, f"users/by-{SECRET}", "users/*"),
        ("open/sesame", "users/open/sesame/name", "users/*/*/name"),
        ("open sesame", "users/open sesame", "users/*"),
    ],
)
def test_name_has_no_secret(secret, key, pattern):
    assert names(puts([key]), hide=hide_variables({"TOKEN": secret})) == [f"app put {pattern}"]


@given(st.lists(st.binary(max_size=8) | st.text(max_size=8).map(str.encode), max_size=6))
@example([b"", b"a b", b"#2", b"a #2", b"*", b"a", b"\0", b"\xff", "é\u3000".encode(), b"at"])
@example([b"a b", b"a\\x20b", b"\\", b"/", b"//", b"\x1b[2J\n", b"a/#"])
@example([b"k" * KEY_BYTES_MAX + end for end in (b"", b"1", b"2")])
def test_name_leads_back_to_its_request(keys):
    run = puts(map(key_text, keys))

    found = points_of(run)

    assert bool(found) == bool(keys)
    for point, seen in found:
        assert read_name(str(point)) == (None, point)
        assert read_name(str(PlannedRun("lost", point))) == ("lost", point)
        assert occurrences(point, run.records, OWNERS)[point.occurrence - 1] is seen


PIECES = " #2| in step 1|in|'|\"|\\|*|/|\n|#|##[|##VSO[|section_end:|1|\u034f|\ufe0f|\u3164"


@given(st.lists(st.sampled_from(PIECES.split("|")) | st.text(max_size=2)).map("".join))
def test_printed_name_can_be_pasted_between_single_quotes(key):
    for point in find_points([puts([key])] * 3, OWNERS, str).writes:
        (name,) = shlex.split(f"'{printable(str(PlannedRun('lost', point)))}'")

        assert read_name(name) == ("lost", point)
        assert point.fits("put", key)


def test_name_has_no_character_that_a_view_replaces():
    signs = (it for it in map(chr, range(sys.maxunicode + 1)) if it.isprintable())
    (name,) = names(puts(["".join(it for it in signs if printable(it) != it)]))

    assert name.isascii()


@pytest.mark.parametrize("key", ["o'brien", "\u2764\ufe0f", "a##[b]", "section_end:1"])
def test_name_without_escapes_selects_the_same_point(key):
    assert read_name(f"app put {key}")[1] == points_of(puts([key]))[0].point


def test_wildcard_in_a_name_with_a_step_selects_the_only_key_that_fits():
    run = puts(["finalizers/a", "finalizers/b"])
    points = find_points([run] * 3, OWNERS, hide_variables({"STEP": "finalizer"}))
    step = run.step_at(run.records[0].time_ms)

    assert points.write_at(read_name(f"app put */a in step {step}")[1]) is run.records[0]
    assert points.write_at(read_name(f"app put */* in step {step}")[1]) is None


def test_occurrence_counts_the_keys_that_have_a_point_of_their_own():
    runs = [puts(["a/fixed", f"a/{number}"]) for number in range(3)]

    assert names(*runs) == ["app put a/fixed", "app put a/* #2"]


def test_few_numbered_keys_are_points_of_their_own():
    assert names(puts(["a/1", "a/2"])) == ["app put a/1", "app put a/2"]


@pytest.mark.parametrize(
    ("form", "pattern"),
    [
        ("jobs/{}", "jobs/*"),
        ("jobs/job-{}/state", "jobs/job-*/state"),
        ("/v1/jobs/{}", "/v1/jobs/*"),
    ],
)
def test_many_numbered_keys_are_three_points(form, pattern):
    found = names(puts(map(form.format, range(1_000))))

    assert found == [f"app put {pattern}{number}" for number in ("", " #2", " #1000")]


def test_many_siblings_are_three_points():
    found = names(puts(f"users/{letter}" for letter in "abcdefghijklmnopqrstuvwxyz"))

    assert found == ["app put users/*", "app put users/* #2", "app put users/* #26"]


def test_few_keys_with_escaped_signs_are_not_numbered():
    keys = ["red apple", "green pear", "blue plum", "big melon", "old fig"]

    assert names(puts(keys)) == [f"app put {escaped(key)}" for key in keys]


def test_points_of_heartbeats_do_not_depend_on_the_length_of_a_run():
    def beating(count):
        beats = (record(10 * each, "keep-alive", request="lease 1a") for each in range(count))
        return run_of(beats, steps_ms=(0, 35, 55))

    found = names(beating(12), beating(9), beating(10))

    assert found == ["app keep-alive", "app keep-alive #2"]


@pytest.mark.parametrize(
    ("other", "steps_ms"),
    [({}, (0, 3)), ({"service": "web-2"}, (0,)), ({"request": '"done"'}, (0,))],
    ids=["step", "replica", "content"],
)
def test_first_request_of_another_kind_is_a_point(other, steps_ms):
    fields = [{"service": "web-1"} | (other if number >= 3 else {}) for number in range(8)]
    run = run_of((record(at, "put", "k", **each) for at, each in enumerate(fields)), steps_ms)

    assert [each.point.occurrence for each in points_of(run)] == [1, 2, 4, 8]


def test_request_that_a_run_lacks_is_not_a_point():
    usual = [record(1, "put", "a")]

    assert names(run_of([*usual, record(2, "delete", "a")]), run_of(usual), run_of(usual)) == [
        "app put a"
    ]


def test_discovery_and_requests_after_the_end_are_not_points():
    verbs = "connect", "member-list", "status", "http", "range", "unwatch", "end", "revoke"
    run = run_of((record(at, verb) for at, verb in enumerate(verbs)), ended_ms=6)

    assert names(run) == ["app range"]


@pytest.mark.slow
def test_long_run_with_many_wildcards_is_searched_without_comparing_all_pairs():
    """That would take minutes."""
    random = Random(1)
    tables = ["".join(random.choices("ghijklmnop", k=12)) for _ in range(6_000)]

    def run():
        return puts(f"{table}/{random.getrandbits(63):x}" for table in tables * 3)

    assert len(points_of(run(), run())) == 3 * len(tables)
