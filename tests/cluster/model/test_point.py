"""A point tells which requests count for it."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from conclave.cluster.model.point import Point, escaped


@pytest.mark.parametrize(
    ("pattern", "key", "fits"),
    [
        ("", "", True),
        ("", "a", False),
        ("a/*", "a/b", True),
        ("a/*", "a/", True),
        ("a/*", "a", False),
        ("a/*", "a/b/c", False),
        ("job-*/state", "job-8f/state", True),
        ("job-*/state", "task-8f/state", False),
        ("a*a", "a", False),
        ("a*b*c", "a-b-b-c", True),
        ("a*b*c", "a-c-b", False),
        ("a.c", "abc", False),
        (r"\x2a", "*", True),
        (r"\x2a", "b", False),
        (r"a\x20b", "a b", True),
    ],
)
def test_key_fits_its_pattern(pattern, key, fits):
    assert Point("app", "put", pattern).fits("put", key) is fits


def test_other_verb_does_not_fit():
    assert not Point("app", "put", "k").fits("range", "k")


def test_many_wildcards_need_no_backtracking():
    assert not Point("app", "put", "a*" * 100 + "b").fits("put", "a" * 512)


@given(st.text())
def test_escaped_key_is_one_printable_word_that_fits_the_key(key):
    word = escaped(key)

    assert word.isprintable()
    assert word.split() == [word] * bool(key)
    assert "*" not in word
    assert not word.startswith("#")
    assert Point("app", "put", word).fits("put", key)
