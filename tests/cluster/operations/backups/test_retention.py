"""A backup is expendable only if enough backups succeed it."""

import random
from pathlib import Path

import pytest

from conclave.cluster.operations.backups.label import Backup, Label
from conclave.cluster.operations.backups.retention import expendable

KINDS = {
    "a": {},
    "q": {"quorum": False},
    "h": {"history": 0},
    "w": {"writer": "another"},
    "d": {},
    "e": {"keys": 0},
    "n": {"keys": 0, "quorum": False},
}
"""Ordinary, without a quorum, of an earlier history, of another writer, damaged, empty, and empty
without a quorum."""


def backups(kinds):
    usual = {"name": "", "cluster": "c", "home": "", "writer": "we", "history": 1, "quorum": True}
    usual |= {"revision": 1, "compacted": 0, "keys": 1, "size_bytes": 1, "sha256": ""}
    return [
        Backup(Path(), Label(**usual | KINDS[kind], sequence=n, time=str(-n)), 1, kind == "d")
        for n, kind in enumerate(kinds)
    ]


@pytest.mark.parametrize(
    ("kinds", "keep", "left"),
    [
        ("a", 1, "a"),
        ("aaa", 3, "aaa"),
        ("aaaa", 2, "--aa"),
        ("aaa", 1, "--a"),
        ("hhhaa", 1, "hhh-a"),
        ("wawawa", 2, "w-wawa"),
        ("adda", 2, "adda"),
        ("daaa", 2, "d-aa"),
        ("aaqqq", 2, "aa-qq"),
        ("aaaq", 1, "aaaq"),
        ("aqqa", 2, "a-qa"),
        ("aqaa", 2, "--aa"),
        ("aaeee", 2, "aa-ee"),
        ("aaeea", 2, "-a-ea"),
        ("eaa", 2, "-aa"),
        ("qee", 1, "q-e"),
        ("eqq", 1, "e-q"),
    ],
)
def test_only_backups_with_enough_successors_are_expendable(kinds, keep, left):
    found = backups(kinds)

    gone = expendable(found, found[-1], keep)

    assert "".join("-" if each in gone else k for each, k in zip(found, kinds, strict=True)) == left


@pytest.mark.parametrize(("weaker", "factor"), [("qq", 2), ("ee", 2), ("qen", 4)])
def test_any_series_keeps_its_last_confirmed_backups_and_stays_bounded(weaker, factor):
    chance = random.Random(1)
    for _ in range(200):
        keep, kinds, present = chance.randint(1, 4), chance.choices(f"aaa{weaker}hwd", k=30), []
        series = list(zip(backups(kinds), kinds, strict=True))
        for new, kind in series:
            present.append(new)
            if kind not in "hwd":
                gone = expendable(chance.sample(present, len(present)), new, keep)
                present = [each for each in present if each not in gone]

        confirmed = [each for each, kind in series if kind == "a"]
        others = [each for each, kind in series if kind in "hwd"]
        assert all(each in present for each in [*confirmed[-keep:], *others])
        assert len(present) - len(others) <= factor * keep
